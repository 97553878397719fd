"""Durable writes with valkey-py."""

import os
import sys

from valkey.cluster import ValkeyCluster


def write_durably(cluster, timeout_ms, command, key, *arguments):
    """Returns whether the write is stored. The client's socket_timeout must exceed the timeout."""
    marker = f"{key}:durable" if "{" in key else f"{{{key}}}:durable"
    try:
        primary = cluster.get_valkey_connection(cluster.get_node_from_key(key))
        # A node's pipeline takes its own connection, and is only ever retried as a whole.
        pipeline = primary.pipeline(transaction=False)
        pipeline.execute_command(command, key, *arguments)
        pipeline.set(marker, "", px=1000)
        pipeline.waitaof(0, 1, timeout_ms)
        _, copies = pipeline.execute()[-1]
        return copies >= 1
    except Exception:
        cluster.nodes_manager.initialize()  # The slot may have a new primary.
        raise


def main():
    cluster = ValkeyCluster(
        host=os.environ["HOST"],
        username=os.environ["VALKEY_USER"],
        password=os.environ["VALKEY_PASSWORD"],
        dynamic_startup_nodes=False,
        socket_timeout=15,
    )
    for line in sys.stdin:
        key, member, timeout_ms = line.split()
        try:
            is_stored = write_durably(cluster, int(timeout_ms), "SADD", key, member)
            print("confirmed" if is_stored else "timeout", flush=True)
        except Exception as error:
            print("error", repr(error), flush=True)


if __name__ == "__main__":
    main()
