// Tenants, sets and supersession.

import assert from "node:assert/strict";
import { test } from "node:test";

import type { JobInfo, PushedBatch } from "baton-client";

import { drained, newQueue, reaches, until } from "./support.js";

test("a queue shows its tenants and sets", async (t) => {
  const queue = await newQueue(t);
  assert.deepEqual(await queue.setPolicy({ tenantConcurrency: 2 }), { tenantConcurrency: 2 });
  await queue.push(1, { tenant: "t", partOf: "s" });
  const { id } = await queue.push(2, { after: "s" });
  assert.deepEqual(await queue.tenants(), [{ tenant: "t", available: 1, claimed: 0 }]);
  assert.deepEqual(await queue.sets(), [{ name: "s", parts: 1, dead: 0, waitingJob: id, total: 1, finished: 0 }]);
});

test("listed and claimed jobs have their relations", async (t) => {
  const [queue, seen] = [await newQueue(t), [] as string[]];
  const relations = (job: JobInfo<unknown>): string => [job.tenant, job.partOf, job.after].join();
  const pushed = await queue.pushMany([
    { payload: 1, tenant: "t", partOf: "s" },
    { payload: 2, after: "s" },
  ]);
  assert.deepEqual(await Promise.all(pushed.map(({ id }) => queue.job(id).then(relations))), ["t,s,", ",,s"]);
  queue.work((job) => {
    seen.push(relations(job));
    if (job.payload === 1) job.thenPush(queue, 3, { tenant: "u", partOf: job.partOf });
  });
  await until(() => seen.length === 3);
  assert.deepEqual(seen, ["t,s,", "u,s,", ",,s"]);
});

test("a push supersedes the dead job with its key", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1, { key: "k", attempts: 1 });
  queue.work(() => assert.fail());
  await reaches(queue, { dead: 1 });
  await queue.push(2, { key: "k" });
  assert.deepEqual([(await queue.job(id)).superseded, (await Array.fromAsync(queue.dead()))[0]?.superseded], [true, true]);
});

test("only force revives a superseded job", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1, { key: "k", attempts: 1 });
  queue.work((job) => assert.equal(job.payload, 2));
  await reaches(queue, { dead: 1 });
  await queue.push(2, { key: "k" });
  await drained(queue);
  assert.deepEqual([await queue.revive([id]), await queue.revive([id], { force: true })], [0, 1]);
});

test("a waiting job that allows dead parts gets the outcome", async (t) => {
  const [queue, seen] = [await newQueue(t), [] as unknown[]];
  await queue.pushBatch([{ payload: "good" }, { payload: "bad", attempts: 1 }], [{ payload: "x", allowDeadParts: true }]);
  queue.work((job) => {
    seen.push(job.batch);
    assert.notEqual(job.payload, "bad");
  });
  await until(() => seen.length === 3);
  assert.deepEqual(seen, [undefined, undefined, { total: 2, finished: 1, dead: 1 }]);
});

test("the status of a waiting job has the progress of its parts", async (t) => {
  const queue = await newQueue(t);
  const { parts, then } = await queue.pushBatch([{ payload: "a" }, { payload: "b" }], [{ payload: "x" }]);
  await queue.cancel([parts[0]?.id ?? ""]);
  assert.deepEqual((await queue.job(then[0]?.id ?? "")).batch, { total: 2, finished: 1, dead: 0 });
});

test("a repeated batch reruns nothing within uniqueFor", async (t) => {
  const queue = await newQueue(t);
  assert.deepEqual(await queue.setPolicy({ uniqueFor: 3_600_000 }), { uniqueFor: 3_600_000 });
  const push = (): Promise<PushedBatch> => queue.pushBatch([{ payload: "a", key: "a" }], [{ payload: "x", key: "x" }]);
  queue.work(Boolean);
  await queue.wait((await push()).then[0]?.id ?? "");
  const { parts, then } = await push();
  assert.deepEqual([parts[0]?.existed, then[0]?.existed], [true, true]);
});
