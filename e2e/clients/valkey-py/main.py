"""Writes and reads keys on all shards using valkey-py, and reports errors, delays and lost writes.

HOST is the seed host name and CA is the CA certificate in PEM format. VALKEY_USER and
VALKEY_PASSWORD are optional credentials. For each line on stdin, prints the statistics since the
previous report as JSON. At EOF, reads every key back once more.
"""

import asyncio
import json
import os
import sys
import time
from collections import Counter
from itertools import count

from valkey.asyncio import ValkeyCluster

LANES = 4
KEYS = 250  # per lane (concurrent writer)
PAUSE = 0.02  # seconds between a lane's writes


class Load:
    def __init__(self):
        # The client without asyncio ignores `ssl_check_hostname`.
        self.client = ValkeyCluster(
            host=os.environ["HOST"],
            username=os.environ.get("VALKEY_USER"),
            password=os.environ.get("VALKEY_PASSWORD"),
            ssl=True,
            ssl_ca_data=os.environ["CA"],
            ssl_check_hostname=True,
            # Keeps the Service as the first address, since the addresses of all Pods can change.
            dynamic_startup_nodes=False,
            cluster_error_retry_attempts=20,
            decode_responses=True,
        )
        self.acknowledged = {}
        self.ended = False
        self.clear()

    def clear(self):
        self.writes = self.lost = self.longest = 0
        self.errors = Counter()

    async def until_done(self, command, *arguments):
        """Retries a command until it succeeds, counting every error."""
        began = time.monotonic()
        while True:
            try:
                reply = await command(*arguments)
                self.longest = max(self.longest, time.monotonic() - began)
                return reply
            except Exception as error:
                self.errors[f"{type(error).__name__}: {error}"] += 1
                await asyncio.sleep(PAUSE)

    async def check(self, key):
        if await self.until_done(self.client.get, key) != self.acknowledged.get(key):
            self.lost += 1

    async def lane(self, number):
        for value in map(str, count()):
            if self.ended:
                return
            key = f"valkey-py:{number}:{int(value) % KEYS}"
            await self.check(key)
            await self.until_done(self.client.set, key, value)
            self.acknowledged[key] = value
            self.writes += 1
            await asyncio.sleep(PAUSE)

    def answer(self):
        longest = round(1000 * self.longest)
        figures = {"writes": self.writes, "lost": self.lost, "longest_ms": longest, "errors": self.errors}
        print(json.dumps(figures), flush=True)
        self.clear()


async def main():
    load = Load()
    lanes = [asyncio.create_task(load.lane(number)) for number in range(LANES)]
    while await asyncio.to_thread(sys.stdin.readline):
        load.answer()
    load.ended = True
    await asyncio.gather(*lanes)
    for key in load.acknowledged:
        await load.check(key)
    load.answer()
    await load.client.aclose()


asyncio.run(main())
