"""Shared helpers for the Python programs. See ../README.md."""

import itertools
import os
import select
import sys
from collections.abc import Callable

URL = f"redis://{os.environ['VALKEY_USER']}:{os.environ['VALKEY_PASSWORD']}@{os.environ['HOST']}:6379/0"


def say(line: str) -> None:
    os.write(1, line.replace("\n", " ").encode() + b"\n")


def submit_jobs(submit: Callable[[int], object], is_alive: Callable[[], bool] = lambda: True) -> None:
    for number in itertools.count():
        is_input_closed, _, _ = select.select([sys.stdin], [], [], 0.1)
        if is_input_closed or not is_alive():
            return
        try:
            submit(number)
            say(f"sent {number}")
        except Exception as error:
            say(f"error {error!r}")
