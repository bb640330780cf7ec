// Adds jobs in bulk, processes them, and prints a row of redis-benchmark's CSV. A job's latency
// lasts from the moment the worker takes it until it is marked as completed.
const { Queue, Worker } = require(process.argv[1]);
const [port, jobs, concurrency, bytes] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port };
const BULK = 500;

async function main() {
  const queue = new Queue(`bench-${process.pid}`, { connection });
  const job = { name: "mail", data: "x".repeat(bytes), opts: { removeOnComplete: 100 } };
  await queue.waitUntilReady();
  const start = performance.now();
  for (let left = jobs; left > 0; left -= BULK) {
    await queue.addBulk(Array(Math.min(left, BULK)).fill(job));
  }
  const latencies = [];
  await new Promise((resolve, reject) => {
    new Worker(queue.name, async () => 1, { connection, concurrency })
      .on("completed", (done) => latencies.push(Date.now() - done.processedOn) === jobs && resolve())
      .on("failed", (_, error) => reject(error))
      .on("error", reject);
  });
  const rate = (jobs / (performance.now() - start)) * 1000;
  latencies.sort((a, b) => a - b);
  const [p50, p99] = [0.5, 0.99].map((share) => latencies[Math.floor(share * jobs)]);
  console.log('"test","rps","p50_latency_ms","p99_latency_ms"');
  console.log(`"BullMQ","${rate}","${p50}","${p99}"`);
  process.exit(0);
}

main();
