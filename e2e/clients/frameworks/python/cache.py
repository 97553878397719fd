"""Writes and reads a Django cache through django-redis. See ../README.md."""

from django.conf import settings
from django.core.cache import cache
from load import URL, say, submit_jobs

CACHES = {"default": {"BACKEND": "backends.PrefixCache", "LOCATION": URL, "KEY_PREFIX": "{django}"}}
settings.configure(CACHES=CACHES)


def check_clearing() -> None:
    values = {"page-a": 1, "page-b": 2, "user-a": 3, "user-b": 4, "menu-a": 5, "menu-b": 6}
    cache.set_many(values)
    cache.delete_pattern("page-*")
    cache.delete_many(["user-a", "user-b"])
    assert cache.get_many(values) == {"menu-a": 5, "menu-b": 6}
    cache.clear()
    assert cache.get_many(values) == {}


def write_and_read(number: int) -> None:
    cache.set(f"page-{number}", number)
    say(f"done {cache.get(f'page-{number}')}")


check_clearing()
submit_jobs(write_and_read)
