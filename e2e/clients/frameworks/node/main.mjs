// Runs a BullMQ worker, and submits jobs to it. See ../README.md.
import { setTimeout } from "node:timers/promises";
import { Queue, Worker } from "bullmq";

const report = (error) => console.log(`error ${String(error).replaceAll("\n", " ")}`);
const options = {
  connection: { host: process.env.HOST, password: process.env.VALKEY_PASSWORD || undefined },
  prefix: "{bull}",
};
new Worker("jobs", async (job) => console.log(`done ${job.data.number}`), options).on("error", report);
const queue = new Queue("jobs", options).on("error", report);

process.stdin.on("end", () => process.exit()).resume();
for (let number = 0; ; number++) {
  await queue.add("job", { number }).then(() => console.log(`sent ${number}`), report);
  await setTimeout(100);
}
