// Times lock and unlock: latency.mjs baton|etcd URL NAME. ../README.md describes the input and output.

import process from "node:process";
import { createInterface } from "node:readline";
import { LOCKS } from "./locks.mjs";

const [system, url, name] = process.argv.slice(2);
const lock = LOCKS[system](url);
for await (const line of createInterface({ input: process.stdin })) {
  const nanoseconds = [];
  for (let cycles = Number(line); cycles > 0; cycles--) {
    const start = process.hrtime.bigint();
    const held = await lock(name);
    const locked = process.hrtime.bigint();
    await held.release();
    const unlocked = process.hrtime.bigint();
    nanoseconds.push(Number(locked - start), Number(unlocked - locked));
  }
  process.stdout.write(`${JSON.stringify(nanoseconds)}\n`);
}
process.exit();
