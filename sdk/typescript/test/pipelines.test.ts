// Backpressure, fan-in batches, and the filters for tenants and sets.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Invalid, QueueFull, Unsupported, type ClientOptions, type Job, type Queue } from "baton-client";

import { drained, faulty, newQueue, post, reaches, until, type Faulty } from "./support.js";

const PARTS = [{ payload: "a" }, { payload: "b" }];
const THEN = [{ payload: "whole" }];

/** Starts a proxy that hides the capability, as in a cluster with older members. */
async function older(t: TestContext): Promise<Faulty> {
  const proxy = await faulty(t);
  proxy.faults.set("/v1/capabilities", (call) => call.reply(200, { features: ["job-options", "job-relations"] }));
  proxy.faults.set("/v1/queue/next", (call) => {
    if (call.body.abandon) return call.forward();
    post(call.path, { ...call.body, wait_ms: 50 }).then(
      (response) => call.reply(200, { ...response, has_job_pipelines: false }),
      () => call.response.destroy(),
    );
  });
  return proxy;
}

/** Runs a job that has one attempt, and a follow-up for a full queue. */
async function overfill(t: TestContext, options?: ClientOptions) {
  const [queue, full, errors] = [await newQueue(t, options), await newQueue(t), [] as unknown[]];
  await full.setPolicy({ capacity: 1 });
  await full.push("filler", { delay: 3_600_000 });
  await queue.push("job", { attempts: 1 });
  const worker = queue.work((job) => job.thenPush(full, "next"), { onError: (error) => errors.push(error) });
  return { queue, full, worker, errors };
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
  await reaches((await overfill(t)).full, { available: 1, delayed: 1 });
});

test("info names the overfilled queue", async (t) => {
  const { queue, full } = await overfill(t);
  await until(async () => (await queue.info()).heldBackBy === full.name);
});

test("a job that an older cluster refuses is returned with a delay", async (t) => {
  const { endpoint, calls } = await older(t);
  await overfill(t, { endpoints: endpoint });
  await until(() => calls.some(({ path, body }) => path === "/v1/queue/return" && body.delay_ms === 1000));
});

test("a job that an older cluster refuses keeps its only attempt", async (t) => {
  const { full, errors } = await overfill(t, { endpoints: (await older(t)).endpoint });
  await until(() => errors[0] instanceof QueueFull);
  await full.purge(["DELAYED"]);
  await reaches(full, { available: 1 });
});

test("a refused return does not fail the job", async (t) => {
  const { endpoint, calls, faults } = await older(t);
  faults.set("/v1/queue/return", (call) => call.reply(400, { code: 3, message: "refused", reason: "INVALID_ARGUMENT" }));
  const { worker, errors } = await overfill(t, { endpoints: endpoint });
  await until(() => errors[1] instanceof Invalid);
  await worker.stop();
  assert.ok(!calls.some(({ path }) => path.startsWith("/v1/queue/fail")));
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

test("batches need the capability", async (t) => {
  const queue = await newQueue(t, { endpoints: (await older(t)).endpoint });
  await assert.rejects(queue.pushBatch(PARTS, THEN), Unsupported);
  await assert.rejects(
    inHandler(queue, (job) => job.thenPushBatch(queue, PARTS, THEN)),
    Unsupported,
  );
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

test("filters need the capability", async (t) => {
  const queue = await newQueue(t, { endpoints: (await older(t)).endpoint });
  await assert.rejects(queue.purge({ set: "s" }), Unsupported);
  await assert.rejects(Array.fromAsync(queue.jobs({ tenant: "t" })), Unsupported);
});

test("revive outlasts the timeout of an ordinary call", async (t) => {
  const { endpoint, faults } = await faulty(t);
  faults.set("/v1/queue/revive", (call) => setTimeout(call.forward, 300));
  const queue = await newQueue(t, { endpoints: endpoint, commandTimeout: 100 });
  assert.equal(await queue.revive("all"), 0);
});
