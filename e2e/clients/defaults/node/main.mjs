// Runs commands from stdin using the library named by the first argument. See ../README.md.

import { createInterface } from "node:readline";

const { HOST: host, CHANNEL: channel, VALKEY_USER: username, VALKEY_PASSWORD: password, TUNED: isTuned } = process.env;
const isStandalone = "STANDALONE" in process.env;
const port = 6379;
const onMessage = () => console.log("message");

// Client factories by library. Passing a listener creates a subscriber.
const libraries = {
  async ioredis(listener) {
    const { Cluster, Redis } = await import("ioredis");
    const timeouts = { socketTimeout: 3000, connectTimeout: 2000, keepAlive: 3000 };
    const redisOptions = { username, password, ...(isTuned && timeouts) };
    const client = isStandalone ? new Redis(port, host, redisOptions) : new Cluster([{ host, port }], { redisOptions });
    client.on("error", console.error);
    if (listener) await client.on("message", listener).subscribe(channel);
    return client;
  },
  async "node-redis"(listener) {
    const { createClient, createCluster } = await import("redis");
    const timeouts = { pingInterval: 1000, socket: { socketTimeout: 3000, reconnectStrategy: 200 } };
    const defaults = { username, password, ...(isTuned && timeouts) };
    const client = isStandalone
      ? createClient({ ...defaults, socket: { ...defaults.socket, host, port } })
      : createCluster({ rootNodes: [{ socket: { host, port } }], defaults });
    await client.on("error", console.error).connect();
    if (listener) await client.subscribe(channel, listener);
    return client;
  },
  async glide(listener) {
    const { GlideClient, GlideClusterClient, GlideClusterClientConfiguration } = await import("@valkey/valkey-glide");
    const channelsAndPatterns = { [GlideClusterClientConfiguration.PubSubChannelModes.Exact]: new Set([channel]) };
    return (isStandalone ? GlideClient : GlideClusterClient).createClient({
      addresses: [{ host, port }],
      credentials: { username, password },
      ...(isTuned && { periodicChecks: { duration_in_sec: 1 } }),
      pubsubSubscriptions: listener && { channelsAndPatterns, callback: listener },
    });
  },
};

// Functions that find the keys for a pattern on all primaries, by library.
const keyFinders = {
  async ioredis(client, pattern) {
    return (await Promise.all(client.nodes("master").map((node) => node.keys(pattern)))).flat();
  },
  async "node-redis"(client, pattern) {
    const nodes = await Promise.all(client.masters.map((primary) => client.nodeClient(primary)));
    return (await Promise.all(nodes.map((node) => node.keys(pattern)))).flat();
  },
  async glide(client, pattern) {
    const { ClusterScanCursor } = await import("@valkey/valkey-glide");
    const keys = [];
    for (let cursor = new ClusterScanCursor(), page; !cursor.isFinished(); keys.push(...page)) {
      [cursor, page] = await client.scan(cursor, { match: pattern });
    }
    return keys;
  },
};

async function clear(client, name) {
  for (const key of await keyFinders[process.argv[2]](client, `${name}::*`)) await client.unlink([key]);
}

async function execute(client, command, key, value) {
  try {
    if (command === "get") return `ok ${(await client.get(key)) ?? ""}`;
    await (command === "clear" ? clear(client, key) : client.set(key, value));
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
