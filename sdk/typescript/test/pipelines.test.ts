// Backpressure, fan-in batches, and the filters for tenants and sets.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Invalid, type Job, type Queue } from "baton-client";

import { drained, faulty, newQueue, reaches, until } from "./support.js";

const PARTS = [{ payload: "a" }, { payload: "b" }];
const THEN = [{ payload: "whole" }];

/** Runs a job that has one attempt, and two follow-ups for a queue with room for one. */
async function overfill(t: TestContext) {
  const [queue, full] = [await newQueue(t), await newQueue(t)];
  await full.setPolicy({ capacity: 1 });
  await full.push("filler", { delay: 3_600_000 });
  await queue.push("job", { attempts: 1 });
  queue.work((job) => ["a", "b"].forEach((payload) => job.thenPush(full, payload)));
  return { queue, full };
}

/** Runs one job through `handle`, and rethrows what `handle` throws. */
async function inHandler<T>(queue: Queue<unknown>, handle: (job: Job<unknown>) => T): Promise<T> {
  const results: PromiseSettledResult<T>[] = [];
  await queue.push("job");
  const worker = queue.work(async (job) => {
    results.push(...(await Promise.allSettled([new Promise<T>((resolve) => resolve(handle(job)))])));
  });
  await drained(queue);
  await worker.stop();
  const [result] = results;
  if (result?.status !== "fulfilled") throw result?.reason;
  return result.value;
}

test("a follow-up exceeds the capacity", async (t) => {
  await reaches((await overfill(t)).full, { available: 2, delayed: 1 });
});

test("info names the overfilled queue", async (t) => {
  const { queue, full } = await overfill(t);
  await until(async () => (await queue.info()).heldBackBy === full.name);
});

test("the waiting jobs run after the parts", async (t) => {
  const [queue, seen] = [await newQueue(t), [] as unknown[]];
  await queue.pushBatch(PARTS, [{ payload: "whole", priority: 0 }]);
  queue.work((job) => seen.push(job.payload));
  await until(() => seen.length === 3);
  assert.deepEqual(seen, ["a", "b", "whole"]);
});

test("the result names the set and each job", async (t) => {
  const queue = await newQueue(t);
  const { set, parts, then } = await queue.pushBatch(PARTS, THEN);
  const [part, whole] = [await queue.job(parts[1]?.id ?? ""), await queue.job(then[0]?.id ?? "")];
  assert.deepEqual([set.length, part.partOf, whole.after], [32, set, set]);
});

test("the result is not a thenable", async (t) => {
  const batch = await (await newQueue(t)).pushBatch(PARTS, THEN);
  assert.equal(await Promise.resolve(batch), batch);
});

test("a batch may have no parts", async (t) => {
  const queue = await newQueue(t);
  await queue.pushBatch([], THEN);
  assert.equal((await queue.stats()).available, 1);
});

test("a batch above the request limit sends its waiting job last", async (t) => {
  const { endpoint, calls } = await faulty(t);
  const parts = Array.from({ length: 4 }, () => ({ payload: "x".repeat(600_000) }));
  await (await newQueue(t, { endpoints: endpoint })).pushBatch(parts, THEN);
  const requests = calls.filter(({ path }) => path === "/v1/queue/push-all");
  const waits = requests.map(({ body }) => JSON.stringify(body).includes('"after"'));
  assert.deepEqual(waits, [false, false, false, true]);
});

test("a repeated batch with keys adds nothing", async (t) => {
  const queue = await newQueue(t);
  const push = () => queue.pushBatch([{ payload: 1, key: "p" }], [{ payload: 2, key: "w" }]);
  await push();
  const { parts, then } = await push();
  assert.deepEqual([parts[0]?.existed, then[0]?.existed], [true, true]);
});

test("only a waiting job's key names the set", async (t) => {
  const queue = await newQueue(t);
  assert.equal((await queue.pushBatch([{ payload: 1, key: "p" }], [{ payload: 2, key: "w" }])).set, "w");
  assert.notEqual((await queue.pushBatch([{ payload: 1, key: "k" }], THEN)).set, "k");
});

test("an invalid batch is refused", async (t) => {
  const queue = await newQueue(t);
  await assert.rejects(queue.pushBatch(PARTS, []), Invalid);
  await assert.rejects(queue.pushBatch([{ payload: 1, partOf: "s" }], THEN), Invalid);
  await assert.rejects(queue.pushBatch(PARTS, [{ payload: 1, after: "s" }]), Invalid);
});

test("a handler pushes a batch and learns its set", async (t) => {
  const [queue, target] = [await newQueue(t), await newQueue<string>(t)];
  const set = await inHandler(queue, (job) => job.thenPushBatch(target, PARTS, THEN));
  assert.deepEqual(
    (await target.sets()).map(({ name, parts }) => [name, parts]),
    [[set, 2]],
  );
});

test("a refused batch adds no follow-up", async (t) => {
  const [queue, target] = [await newQueue(t), await newQueue(t)];
  const parts = Array.from({ length: 1000 }, (_, payload) => ({ payload }));
  await assert.rejects(
    inHandler(queue, (job) => job.thenPushBatch(target, parts, THEN)),
    Invalid,
  );
  assert.equal((await target.stats()).available, 0);
});

/** Pushes two batches, and returns the second one. */
async function twoBatches(t: TestContext) {
  const queue = await newQueue(t);
  await queue.pushBatch([{ payload: 1, tenant: "other" }], THEN);
  return { queue, set: (await queue.pushBatch([{ payload: 2, tenant: "t" }], THEN)).set };
}

test("jobs selects a tenant or a set", async (t) => {
  const { queue, set } = await twoBatches(t);
  for (const filter of [{ tenant: "t" }, { set }]) {
    assert.deepEqual(
      (await Array.fromAsync(queue.jobs(filter))).map((job) => job.payload),
      [2],
    );
  }
});

test("purge selects a tenant or a set", async (t) => {
  const { queue, set } = await twoBatches(t);
  assert.deepEqual([await queue.purge({ set }), await queue.purge({ tenant: "other" })], [2, 1]);
});

test("an empty or missing name is invalid", async (t) => {
  const queue = await newQueue(t);
  for (const filter of [{ tenant: "" }, { tenant: "t", set: "" }, { set: undefined }]) {
    await assert.rejects(queue.purge(filter), Invalid);
  }
  await assert.rejects(Array.fromAsync(queue.jobs({ set: "" })), Invalid);
});

test("revive outlasts the timeout of an ordinary call", async (t) => {
  const { endpoint, faults } = await faulty(t);
  faults.set("/v1/queue/revive", (call) => setTimeout(call.forward, 300));
  const queue = await newQueue(t, { endpoints: endpoint, commandTimeout: 100 });
  assert.equal(await queue.revive("all"), 0);
});
