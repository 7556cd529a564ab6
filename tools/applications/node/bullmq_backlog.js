// BullMQ: a worker works off a backlog, of which a fifth is due at one and the same moment.
const assert = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const { hostname: host, port } = new URL(process.env.STORE);
const connection = { host, port: Number(port) };
const JOBS = Number(process.env.JOBS);
const DUE = Math.floor(JOBS / 5);
const PLAIN = JOBS - DUE;
const AT_ONCE = 1000;

async function add(queue, from, to, opts) {
  for (let first = from; first < to; first += AT_ONCE) {
    const length = Math.min(AT_ONCE, to - first);
    await queue.addBulk(Array.from({ length }, (_, at) => ({ name: "note", data: first + at, opts: { ...opts } })));
    console.log(`progress added ${first + length}`);
  }
}

async function main() {
  const queue = new Queue("backlog", { connection });
  const timestamp = Date.now();
  await add(queue, 0, PLAIN, {});
  // They are due when the worker has just begun.
  await add(queue, PLAIN, JOBS, { timestamp, delay: Math.round(1.5 * (Date.now() - timestamp)) + 1000 });
  assert.deepStrictEqual(await queue.getJobCounts("wait", "delayed"), { wait: PLAIN, delayed: DUE });

  const runs = new Uint32Array(JOBS);
  let done = 0;
  const note = async (job) => { if (runs[job.data]++ === 0) done++; };
  const worker = new Worker("backlog", note, { connection, concurrency: 50 });
  worker.on("error", (error) => { console.error(error); process.exitCode = 1; });
  while ((await queue.getDelayedCount()) === DUE) {
    console.log(`progress done ${done}`);
    await sleep(50);
  }
  console.log("working"); // the due jobs are being moved to the waiting ones
  while ((await queue.getJobCountByTypes("wait", "delayed", "active")) > 0) {
    console.log(`progress done ${done}`);
    await sleep(200);
  }
  await worker.close();

  const [never, again] = [runs.filter((count) => count === 0).length, runs.filter((count) => count > 1).length];
  assert.deepStrictEqual({ never, again }, { never: 0, again: 0 });
  assert.deepStrictEqual(await queue.getJobCounts("completed", "failed"), { completed: JOBS, failed: 0 });
  await queue.close();
}

main().catch((error) => { console.error(error); process.exit(1); });
