// Generates load for the throughput benchmark: load.mjs baton|redis|etcd URL NAME. ../README.md describes the input and output.

import process from "node:process";
import { createInterface } from "node:readline";
import { URL } from "node:url";
import { Client } from "../../typescript/dist/index.js";
import { LOCKS } from "./locks.mjs";

const PAYLOAD = "x".repeat(100);
const [system, url, name] = process.argv.slice(2);

/** @typedef {() => Promise<unknown>} Stop */
/** @type {Record<string, () => Promise<{ push(): Promise<unknown>, work(concurrency: number): Stop }>>} */
const QUEUES = {
  async baton() {
    const queue = new Client({ endpoints: url.split(",") }).queue(name);
    return {
      push: () => queue.push(PAYLOAD),
      work(concurrency) {
        const worker = queue.work(async () => {}, { concurrency });
        return () => worker.stop();
      },
    };
  },
  async redis() {
    const { Queue, Worker } = await import("bullmq");
    const { hostname, port } = new URL(url);
    const connection = { host: hostname, port: Number(port) };
    // Baton, asynq and Dramatiq delete a completed job by default.
    const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
    return {
      push: () => queue.add("job", PAYLOAD),
      work(concurrency) {
        const worker = new Worker(name, async () => {}, { connection, concurrency });
        return () => worker.close();
      },
    };
  },
};

let calls = 0;

/** @type {(concurrency: number, call: (caller: number) => Promise<unknown>) => Stop} */
function repeat(concurrency, call) {
  let stopped = false;
  const callers = Array.from({ length: concurrency }, async (_, caller) => {
    for (; !stopped; calls++) await call(caller);
  });
  return () => {
    stopped = true;
    return Promise.all(callers);
  };
}

const queue = await QUEUES[system]?.();
const lock = LOCKS[system]?.(url);
/** @type {Stop} */
let stop;
for await (const line of createInterface({ input: process.stdin })) {
  const [command, argument] = line.split(" ");
  const concurrency = Number(argument);
  if (command === "work") stop = queue.work(concurrency);
  if (command === "push") stop = repeat(concurrency, queue.push);
  if (command === "lock") stop = repeat(concurrency, async (caller) => (await lock(`${name}/${caller}`)).release());
  if (command === "stop") await stop();
  process.stdout.write(`${calls}\n`);
}
process.exit();
