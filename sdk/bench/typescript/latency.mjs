// Times lock and unlock: latency.mjs baton|etcd URL NAME. ../README.md describes the input and output.

import process from "node:process";
import { createInterface } from "node:readline";
import { Etcd3 } from "etcd3";
import { Client } from "../../typescript/dist/index.js";

const TTL_SECONDS = 60;

function batonLock(url, name) {
  const client = new Client({ endpoints: [url], ttl: TTL_SECONDS * 1000 });
  return () => client.locks.acquire(name);
}

function etcdLock(url, name) {
  const client = new Etcd3({ hosts: url });
  return () => client.lock(name).ttl(TTL_SECONDS).acquire();
}

const [system, url, name] = process.argv.slice(2);
const lock = { baton: batonLock, etcd: etcdLock }[system](url, name);
for await (const line of createInterface({ input: process.stdin })) {
  const nanoseconds = [];
  for (let cycles = Number(line); cycles > 0; cycles--) {
    const start = process.hrtime.bigint();
    const held = await lock();
    const locked = process.hrtime.bigint();
    await held.release();
    const unlocked = process.hrtime.bigint();
    nanoseconds.push(Number(locked - start), Number(unlocked - locked));
  }
  process.stdout.write(`${JSON.stringify(nanoseconds)}\n`);
}
process.exit();
