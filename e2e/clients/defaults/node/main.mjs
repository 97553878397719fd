// Runs commands from stdin using the library named by the first argument. See ../README.md.

import { createInterface } from "node:readline";

const { HOST: host, CHANNEL: channel, VALKEY_USER: username, VALKEY_PASSWORD: password, TUNED: isTuned } = process.env;
const port = 6379;
const onMessage = () => console.log("message");

// Client factories by library. Passing a listener creates a subscriber.
const libraries = {
  async ioredis(listener) {
    const { Cluster } = await import("ioredis");
    const timeouts = { socketTimeout: 3000, connectTimeout: 2000, keepAlive: 3000 };
    const client = new Cluster([{ host, port }], { redisOptions: { username, password, ...(isTuned && timeouts) } });
    client.on("error", console.error);
    if (listener) await client.on("message", listener).subscribe(channel);
    return client;
  },
  async "node-redis"(listener) {
    const { createCluster } = await import("redis");
    const timeouts = { pingInterval: 1000, socket: { socketTimeout: 3000, reconnectStrategy: 200 } };
    const defaults = { username, password, ...(isTuned && timeouts) };
    const client = createCluster({ rootNodes: [{ socket: { host, port } }], defaults });
    await client.on("error", console.error).connect();
    if (listener) await client.subscribe(channel, listener);
    return client;
  },
  async glide(listener) {
    const { GlideClusterClient, GlideClusterClientConfiguration } = await import("@valkey/valkey-glide");
    const channelsAndPatterns = { [GlideClusterClientConfiguration.PubSubChannelModes.Exact]: new Set([channel]) };
    return GlideClusterClient.createClient({
      addresses: [{ host, port }],
      credentials: { username, password },
      ...(isTuned && { periodicChecks: { duration_in_sec: 1 } }),
      pubsubSubscriptions: listener && { channelsAndPatterns, callback: listener },
    });
  },
};

async function execute(client, command, key, value) {
  try {
    if (command === "get") return `ok ${(await client.get(key)) ?? ""}`;
    await client.set(key, value);
    return "ok";
  } catch (error) {
    return `error ${String(error).replaceAll("\n", " ")}`;
  }
}

const connect = libraries[process.argv[2]];
await connect(onMessage);
const clients = { busy: await connect(), idle: await connect() };
for await (const line of createInterface({ input: process.stdin })) {
  const [id, client, ...command] = line.split(" ");
  execute(clients[client], ...command).then((result) => console.log(id, result));
}
process.exit(0);
