"""Runs commands from stdin using redis-py. See ../README.md."""

import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from redis import Redis, RedisCluster

type Client = Redis | RedisCluster


def connect() -> Client:
    client = Redis if "STANDALONE" in os.environ else RedisCluster
    return client(
        host=os.environ["HOST"],
        username=os.environ["VALKEY_USER"],
        password=os.environ["VALKEY_PASSWORD"],
    )


def say(line: str) -> None:
    os.write(sys.stdout.fileno(), line.replace("\n", " ").encode() + b"\n")


def listen(client: Client) -> None:
    """Resumes listening after each error, which redis-py leaves to the application."""
    subscription = client.pubsub(ignore_subscribe_messages=True)
    subscription.subscribe(os.environ["CHANNEL"])
    while True:
        try:
            if subscription.get_message(timeout=1):
                say("message")
        except Exception as error:
            print(error, file=sys.stderr)
            time.sleep(0.1)


def execute(client: Client, request: str, command: str, key: str, value: str = "") -> None:
    try:
        if command == "set":
            client.set(key, value)
            say(f"{request} ok")
        elif command == "clear":
            client.delete(*client.scan_iter(f"{key}::*"))
            say(f"{request} ok")
        else:
            say(f"{request} ok {(client.get(key) or b'').decode()}")
    except Exception as error:
        say(f"{request} error {error!r}")


def main() -> None:
    threading.Thread(target=listen, args=(connect(),), daemon=True).start()
    clients = {"busy": connect(), "idle": connect()}
    threads = ThreadPoolExecutor(max_workers=32)
    for line in sys.stdin:
        request, client, *command = line.split()
        threads.submit(execute, clients[client], request, *command)
    os._exit(0)


main()
