// node-redis's Bloom filter calls in both protocols, and deduplication while the leader dies.

import { assert, killTheLeader, load, ports, range, run } from "./common.mjs";

const { createClient, RESP_TYPES } = load("redis");

const ITEMS = 400;

const connect = (position, RESP) =>
  createClient({ url: `redis://127.0.0.1:${ports[position]}`, RESP }).connect();

async function tour(client, key) {
  assert.equal(await client.bf.reserve(key, 0.001, 2, { EXPANSION: 4 }), "OK");
  assert.equal(await client.bf.add(key, "a"), true);
  assert.deepEqual(await client.bf.mAdd(key, ["a", "b", "c"]), [false, true, true]);
  assert.deepEqual(await client.bf.insert(key, ["c", "d"], { NOCREATE: true }), [false, true]);
  assert.equal(await client.bf.exists(key, "d"), true);
  assert.deepEqual(await client.bf.mExists(key, ["a", "z"]), [true, false]);
  assert.equal(await client.bf.card(key), 4);
  const info = await client.bf.info(key);
  assert.deepEqual([info.Capacity, info["Number of filters"]], [10, 2]);
  const binary = client.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });
  let part = await binary.bf.scanDump(key, 0);
  while (part.iterator !== 0) {
    await client.bf.loadChunk(`${key}:copy`, part.iterator, part.chunk);
    part = await binary.bf.scanDump(key, part.iterator);
  }
  assert.deepEqual(await binary.dump(`${key}:copy`), await binary.dump(key));
  assert((await client.moduleList()).some((module) => module.name === "bf"));
  await assert.rejects(client.topK.reserve("k", 3), /does not support Top-K sketches/);
}

await run(async () => {
  const clients = [await connect(1, 2), await connect(2, 3)];
  await Promise.all(clients.map((client, number) => tour(client, `filter:${number}`)));
  await clients[0].bf.reserve("seen", 1e-9, 50);
  const fresh = [];
  const deduplicate = async (client) => {
    for (const item of range(ITEMS)) {
      if (!(await client.bf.add("seen", `${item}`))) continue;
      if (fresh.push(item) === ITEMS / 10) killTheLeader();
    }
  };
  await Promise.all(clients.map(deduplicate));
  assert.deepEqual(fresh.sort((a, b) => a - b), range(ITEMS));
});
