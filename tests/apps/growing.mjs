// BullMQ's producer and workers for growing.rs. Usage: growing.mjs PORT PORT PORT

import { assert, load, ports, range, run, sleep, waitUntil } from "./common.mjs";

const { Queue, Worker } = load("bullmq");
const Redis = load("ioredis");

const JOBS_MAX = 6000;

const at = (node) => ({
  connection: { host: "127.0.0.1", port: ports[node], db: 2, maxRetriesPerRequest: null },
});

run(async () => {
  const control = new Redis(ports[0], "127.0.0.1");
  const tolerate = async (error) => {
    if ((await control.get("phase")) === "growing") throw error;
  };
  const queue = new Queue("work", at(0));
  // A job whose reply was lost in the crash runs again when its lock has expired.
  const recovery = { lockDuration: 15000, stalledInterval: 1000, runRetryDelay: 100 };
  for (const node of [1, 2]) {
    const double = async (job) => 2 * job.data.number;
    new Worker("work", double, { ...at(node), ...recovery }).on("error", tolerate);
  }
  let added = 0;
  while ((await control.get("phase")) !== "done") {
    assert(added < JOBS_MAX);
    // The id makes it safe to repeat a request whose outcome is unknown.
    const options = { jobId: `j${added}`, delay: (added % 2) * 500 };
    await queue.add("double", { number: added }, options).then(() => added++, tolerate);
    await control.incr("rounds:bullmq");
    await sleep(50);
  }
  await waitUntil("all jobs", async () => (await queue.getCompletedCount()) === added);
  for (const number of range(added)) {
    assert.equal((await queue.getJob(`j${number}`)).returnvalue, 2 * number);
  }
});
