// BullMQ: compressed jobs have filled a store beyond its limit, where a Redis would let no worker
// take one. Workers must finish all of them, also through a failover.

import { randomBytes } from "node:crypto";

import { assert, killTheLeader, load, ports, range, run, say, waitUntil } from "./common.mjs";

const { Queue, Worker } = load("bullmq");
const Redis = load("ioredis");

const connection = { host: "127.0.0.1", port: ports[1], maxRetriesPerRequest: null };

const JOBS = 50;
const TEXT_BYTES = 30_000;
const text = (token) => token.repeat(TEXT_BYTES / token.length);

run(async () => {
  const [queue, redis] = [new Queue("full", { connection }), new Redis(connection)];
  const info = async (name) => {
    return Number((await redis.info("everything")).match(`\n${name}:(\\d+)`)[1]);
  };
  await waitUntil("the highest level", async () => (await info("raft_level")) >= 9);

  // Every other job is kept, with its result. Some are delayed, or have a priority.
  const add = (number) => {
    const token = randomBytes(300).toString("hex");
    const options = [{}, { delay: 1 }, { priority: 1 }][number % 3];
    const removeOnComplete = number % 2 === 0;
    return queue.add("job", { token, text: text(token) }, { removeOnComplete, ...options });
  };
  await Promise.all(range(JOBS).map(add));
  const size = () => info("used_memory");
  await redis.config("SET", "maxmemory", 1);
  await waitUntil("compression", async () => (await info("compressed_values")) >= JOBS);
  // It is still above the limit when all jobs are done.
  const full = await size();
  await redis.config("SET", "maxmemory", Math.floor(full / 4));
  await assert.rejects(add(JOBS), /OOM/);

  // Nothing compresses a job again if a worker expands it.
  await redis.config("SET", "compress-values", "no");
  const done = new Set();
  const work = async (job, token) => {
    assert.equal(await job.extendLock(token, 30_000), 1);
    assert.equal(job.data.text, text(job.data.token));
    return job.id;
  };
  const worker = new Worker("full", work, { connection, concurrency: 8 });
  worker.on("completed", (job) => done.add(job.id));
  worker.on("error", (error) => say(error.message));
  await waitUntil("the first jobs", () => done.size > JOBS / 4);
  killTheLeader();
  await waitUntil("all jobs", () => done.size === JOBS);
  const kept = await queue.getCompleted(0, -1);
  assert(kept.length === JOBS / 2 && kept.every((job) => job.returnvalue === job.id));
  assert((await size()) < full);
  await worker.close();
});
