// BullMQ: a store is so full of compressed jobs that it has no room to expand even one. Workers
// must finish all of them, also through a failover.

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

  // Every other job is kept, with its result.
  const add = (number) => {
    const token = randomBytes(300).toString("hex");
    return queue.add("job", { token, text: text(token) }, { removeOnComplete: number % 2 === 0 });
  };
  await Promise.all(range(JOBS).map(add));
  await redis.config("SET", "maxmemory", 1);
  await waitUntil("compression", async () => (await info("compressed_values")) >= JOBS);
  // Above the limit, no worker can take a job, as in Redis.
  const limit = (await info("used_memory")) + TEXT_BYTES / 2;
  await redis.config("SET", "maxmemory", limit);
  assert(JOBS * TEXT_BYTES > 5 * limit);

  // Nothing compresses a job again if a worker expands it.
  await redis.config("SET", "compress-values", "no");
  const done = new Set();
  const work = async (job) => {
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
  assert((await info("used_memory")) < limit);
  await worker.close();
});
