"""A Django cache backend that does not need FLUSHDB."""

from django_redis.cache import RedisCache


class PrefixCache(RedisCache):
    def clear(self):
        self.delete_pattern("*")
