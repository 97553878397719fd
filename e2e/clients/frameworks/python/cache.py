"""Writes and reads a Django cache through django-redis. See ../README.md."""

from django.conf import settings
from django.core.cache import cache
from load import URL, say, submit_jobs

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}})


def write_and_read(number: int) -> None:
    cache.set(f"page-{number}", number)
    say(f"done {cache.get(f'page-{number}')}")


submit_jobs(write_and_read)
