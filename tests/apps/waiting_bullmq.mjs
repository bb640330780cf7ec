// BullMQ for waiting.py. Its workers wait with BZPOPMIN for a marker, and take the job by a script.

import { createInterface } from "node:readline";

import { load, range, say } from "./common.mjs";

const { Queue, Worker } = load("bullmq");

function at(url) {
  const { hostname, port, pathname } = new URL(url);
  return { connection: { host: hostname, port: Number(port), db: Number(pathname.slice(1)) } };
}

const work = async (job) => void say(`done ${job.data.number}`);

range(Number(process.env.MAYFLY_WAITING_WORKERS)).forEach(() => {
  // Without a listener an error would end the process.
  new Worker("jobs", work, at(process.env.MAYFLY_WORK_AT)).on("error", () => {});
});

const queue = new Queue("jobs", at(process.env.MAYFLY_PUSH_AT));
for await (const line of createInterface({ input: process.stdin })) {
  if (line === "look") {
    const kept = await queue.getJobs(["active", "failed"]);
    kept.filter(Boolean).forEach((job) => say(`kept ${job.data.number}`));
    say("kept -1");
  } else {
    await queue.add("job", { number: Number(line) }, { removeOnComplete: true });
    say(`acknowledged ${line}`);
  }
}
