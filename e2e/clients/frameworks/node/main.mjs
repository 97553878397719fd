// Runs a BullMQ worker, and submits jobs to it. See ../README.md.
import assert from "node:assert";
import { setTimeout } from "node:timers/promises";
import { Queue, Worker } from "bullmq";

const report = (error) => console.log(`error ${String(error).replaceAll("\n", " ")}`);
const options = {
  connection: {
    host: process.env.HOST,
    username: process.env.VALKEY_USER || undefined,
    password: process.env.VALKEY_PASSWORD || undefined,
  },
  prefix: "{bull}",
};
const queue = new Queue("jobs", options).on("error", report);
for (const clear of [() => queue.drain(), () => queue.clean(0, 0, "wait"), () => queue.obliterate()]) {
  await queue.add("cleared", {});
  await clear();
  assert.equal(await queue.count(), 0);
}
const worker = new Worker("jobs", async (job) => console.log(`done ${job.data.number}`), options).on("error", report);
await new Promise((resolve) => worker.once("ready", resolve));
assert.equal(await queue.getWorkersCount(), 1);

process.stdin.on("end", () => process.exit()).resume();
for (let number = 0; ; number++) {
  await queue.add("job", { number }).then(() => console.log(`sent ${number}`), report);
  await setTimeout(100);
}
