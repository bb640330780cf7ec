// The cluster clients of ioredis and node-redis, and BullMQ, on three shards. sharded.rs describes
// the phases.

import { assert, load, ports, range, run, say, sleep, waitUntil, within } from "./common.mjs";

const { Queue, Worker } = load("bullmq");
const { Cluster } = load("ioredis");
const { createCluster } = load("redis");

// Two hash tags for each of the three initial slot ranges.
const TAGS = [..."bfcgad"];
const INCREMENT = "return redis.call('INCR', KEYS[1])";

// Without a listener, an error would end the process.
const quiet = (emitter) => emitter.on("error", () => {});

// ioredis reports a server's own `sunsubscribe` as an error event. If it has already seen the new
// slot map and is closing that connection, it has removed all listeners, so the event is thrown.
process.on("uncaughtException", (error) => {
  if (!/^Command queue state error.* Last reply: sunsubscribe,/.test(error.message)) throw error;
});

const connectIoredis = (options) =>
  quiet(new Cluster([{ host: "127.0.0.1", port: ports[1] }], options));

const connectNodeRedis = () =>
  quiet(createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${ports[2]}` }] })).connect();

async function ioredis() {
  const client = connectIoredis();
  await client.ping();
  assert.equal(client.nodes("master").length, 3);
  const reader = connectIoredis({ scaleReads: "slave" });
  for (const tag of TAGS) {
    await client.set(`ioredis:{${tag}}:tour`, tag);
    assert.equal(await reader.get(`ioredis:{${tag}}:tour`), tag);
  }
  reader.disconnect();
  await work("ioredis", client, {
    transact: async (key) => (await client.multi().incr(key).get(key).exec())[0][1],
    script: (key) => client.eval(INCREMENT, 1, key),
    pop: async (key) => (await connectIoredis().blpop(key, 0))[1],
    push: (key, value) => client.rpush(key, value),
    spublish: (channel, message) => client.spublish(channel, message),
    async subscribe(channel, receive) {
      // ioredis ignores `sunsubscribe`, and subscribes again when its slot map changes.
      const subscriber = connectIoredis({ shardedSubscribers: true, slotsRefreshInterval: 1000 });
      await subscriber.ping();
      for (const event of ["message", "smessage"]) subscriber.on(event, (_, it) => receive(it));
      await subscriber.subscribe(channel);
      await subscriber.ssubscribe(channel);
    },
  });
}

async function nodeRedis() {
  const client = await connectNodeRedis();
  assert.equal(client.masters.length, 3);
  // node-redis does not follow MOVED for a transaction. Any other command updates its slot map.
  async function transact(key) {
    try {
      return (await client.multi().incr(key).get(key).exec())[0];
    } catch (error) {
      if (!error.message.startsWith("MOVED")) throw error;
      return client.get(key).then(() => transact(key));
    }
  }
  await work("node-redis", client, {
    transact,
    script: (key) => client.eval(INCREMENT, { keys: [key] }),
    pop: async (key) => (await (await connectNodeRedis()).blPop(key, 0)).element,
    push: (key, value) => client.rPush(key, value),
    spublish: (channel, message) => client.sPublish(channel, message),
    async subscribe(channel, receive) {
      await client.subscribe(channel, receive);
      await client.sSubscribe(channel, receive);
    },
    // Its cluster client drops a subscription at `sunsubscribe`, and does not renew it.
    resubscribe: (channel, receive) => client.sSubscribe(channel, receive),
  });
}

/** Repeats `round` until the last phase. It may fail only once a leader is being killed. */
async function inRounds(name, client, round) {
  const phase = () => waitUntil("the phase", () => client.get("phase").catch(() => null));
  for (let current; (current = await phase()) !== "done"; await sleep(20)) {
    try {
      await round(current);
      await client.incr(`rounds:${name}`);
    } catch (error) {
      if (!["killing", "done"].includes(await phase())) throw new Error(`${name}: ${error.stack}`);
      say(`${name}, after the kill: ${error.message.split("\n")[0]}`);
    }
  }
}

async function work(name, client, library) {
  const [channel, queue, received] = [`${name}:{b}`, `${name}:{b}:queue`, new Set()];
  const exchangeMessages = () => {
    received.clear();
    return waitUntil(`the messages of ${name}`, async () => {
      await client.publish(channel, "plain");
      await library.spublish(channel, "sharded");
      return received.size === 2;
    });
  };
  const receive = (message) => received.add(message);
  await library.subscribe(channel, receive);
  await exchangeMessages();
  let popped = library.pop(queue);
  const counts = new Map(TAGS.map((tag) => [`${name}:{${tag}}`, 0]));
  await inRounds(name, client, async (phase) => {
    if (phase === "moved" && popped) {
      await library.push(queue, "element");
      assert.equal(await within("the blocked client", popped), "element");
      await library.resubscribe?.(channel, receive);
      await exchangeMessages();
      popped = null;
    }
    for (const key of counts.keys()) {
      for (const increment of [(key) => client.incr(key), library.transact, library.script]) {
        const previous = counts.get(key);
        counts.set(key, await increment(key));
        assert.equal(counts.get(key), previous + 1);
      }
    }
  });
  for (const [key, acknowledged] of counts) assert(Number(await client.get(key)) >= acknowledged);
}

/** The queue's name is a hash tag, so all its keys are in one slot. */
async function bullmq() {
  const [connection, results] = [connectIoredis(), new Map()];
  const queue = quiet(new Queue("{b}", { connection }));
  const options = { connection, concurrency: 2, lockDuration: 4000, stalledInterval: 1000 };
  quiet(new Worker("{b}", async ({ id, data }) => void results.set(id, data.number), options));
  const added = [];
  await inRounds("bullmq", connection, async () => {
    for (const number of range(2)) added.push(await queue.add("job", { number }));
    await waitUntil("all jobs", () => added.every((job) => results.has(job.id)));
  });
  for (const job of added) assert.equal(results.get(job.id), job.data.number);
}

run(() => Promise.all([ioredis(), nodeRedis(), bullmq()]));
