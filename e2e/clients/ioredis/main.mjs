// Writes and reads keys on all shards using ioredis, and reports errors, delays and lost writes.
//
// HOST is the seed host name and CA is the CA certificate in PEM format. VALKEY_USER and
// VALKEY_PASSWORD are optional credentials. For each line on stdin, prints the statistics since the
// previous report as JSON. At EOF, reads every key back once more.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "ioredis";

const LANES = 4;
const KEYS = 250; // per lane (concurrent writer)
const PAUSE = 20; // milliseconds between a lane's writes

const client = new Cluster([{ host: process.env.HOST, port: 6379 }], {
  // Without this, the name of the Service is replaced by an address, which no certificate contains.
  dnsLookup: (name, done) => done(null, name),
  maxRedirections: 50,
  redisOptions: {
    username: process.env.VALKEY_USER,
    password: process.env.VALKEY_PASSWORD,
    tls: { ca: process.env.CA },
  },
});
// Node.js sends no server name by itself, and a gateway needs it to find the node.
client.on("+node", ({ options }) => {
  options.tls = { ...options.tls, servername: options.host };
});
const acknowledged = new Map();
let ended = false;
let figures;
clear();

function clear() {
  figures = { writes: 0, lost: 0, longest_ms: 0, errors: {} };
}

// Retries a command until it succeeds, counting every error.
async function untilDone(command) {
  const began = performance.now();
  for (;;) {
    try {
      const reply = await command();
      figures.longest_ms = Math.max(figures.longest_ms, Math.round(performance.now() - began));
      return reply;
    } catch (error) {
      const text = String(error);
      figures.errors[text] = (figures.errors[text] ?? 0) + 1;
      await sleep(PAUSE);
    }
  }
}

async function check(key) {
  const found = await untilDone(() => client.get(key));
  if (found !== (acknowledged.get(key) ?? null)) figures.lost += 1;
}

async function lane(number) {
  for (let count = 0; !ended; count++) {
    const key = `ioredis:${number}:${count % KEYS}`;
    await check(key);
    await untilDone(() => client.set(key, count));
    acknowledged.set(key, String(count));
    figures.writes += 1;
    await sleep(PAUSE);
  }
}

function answer() {
  console.log(JSON.stringify(figures));
  clear();
}

const lanes = Array.from({ length: LANES }, (_, number) => lane(number));
for await (const _ of createInterface({ input: process.stdin })) answer();
ended = true;
await Promise.all(lanes);
for (const key of acknowledged.keys()) await check(key);
answer();
client.disconnect();
