// Durable writes with ioredis.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { Cluster, Command } from "ioredis";

// Resolves to whether the write is stored. The cluster client must be ready.
async function writeDurably(cluster, timeoutMs, command, key, ...args) {
  const marker = key.includes("{") ? `${key}:durable` : `{${key}}:durable`;
  let primary;
  try {
    const address = cluster.slots[new Command("get", [key]).getSlot()]?.[0];
    const node = cluster.nodes().find(({ options }) => `${options.host}:${options.port}` === address);
    if (!node) throw new Error(`no known primary for ${key}`);
    // WAITAOF would block the shared connection. This one must not reconnect, or it would resend WAITAOF alone.
    primary = node.duplicate({ retryStrategy: null, commandTimeout: timeoutMs + 5000 });
    primary.on("error", () => {}); // The commands are rejected as well.
    const [, , [, copies]] = await Promise.all([
      primary.call(command, key, ...args),
      primary.set(marker, "", "PX", 1000),
      primary.call("WAITAOF", 0, 1, timeoutMs),
    ]);
    return copies >= 1;
  } catch (error) {
    await cluster.exists(key); // Finds the slot's current primary, and reconnects if necessary.
    throw error;
  } finally {
    primary?.disconnect();
  }
}

const cluster = new Cluster([{ host: process.env.HOST, port: 6379 }], {
  redisOptions: { username: process.env.VALKEY_USER, password: process.env.VALKEY_PASSWORD },
});
await once(cluster, "ready");
for await (const line of createInterface({ input: process.stdin })) {
  const [key, member, timeoutMs] = line.split(" ");
  try {
    const isStored = await writeDurably(cluster, Number(timeoutMs), "SADD", key, member);
    console.log(isStored ? "confirmed" : "timeout");
  } catch (error) {
    console.log("error", error.message);
  }
}
cluster.disconnect();
