// Tenants, sets, supersession, and follow-ups whose queue is full.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Lost, QueueFull, Unsupported, type Job, type JobInfo } from "baton-client";

import { collect, connect, faulty, newQueue, passDeadline, reaches, skip, unique, until } from "./support.js";

test("a queue shows its tenants and sets", async (t) => {
  const queue = await newQueue(t);
  assert.deepEqual(await queue.setPolicy({ tenantConcurrency: 2 }), { tenantConcurrency: 2 });
  await queue.push(1, { tenant: "t", partOf: "s" });
  const { id } = await queue.push(2, { after: "s" });
  assert.deepEqual(await queue.tenants(), [{ tenant: "t", available: 1, claimed: 0 }]);
  assert.deepEqual(await queue.sets(), [{ name: "s", parts: 1, dead: 0, waitingJob: id }]);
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
  assert.deepEqual([(await queue.job(id)).superseded, (await collect(queue.dead()))[0]?.superseded], [true, true]);
});

test("pushes and policies need the capability", async (t) => {
  const { endpoint, faults } = await faulty(t);
  faults.set("/v1/capabilities", (call) => call.reply(200, { features: ["job-options"] }));
  const queue = await newQueue(t, { endpoints: endpoint });
  await queue.push(1, { attempts: 1, tenant: "" });
  for (const option of ["tenant", "partOf", "after"]) {
    await assert.rejects(queue.push(1, { attempts: 1, [option]: "a" }), Unsupported);
  }
  await assert.rejects(queue.setPolicy({ rateLimit: 1, tenantConcurrency: 1 }), Unsupported);
});

for (const reason of ["INVALID_ARGUMENT", "UNSUPPORTED"]) {
  test(`a follow-up is Unsupported after ${reason}`, async (t) => {
    const { endpoint, faults } = await faulty(t);
    faults.set("/v1/queue/acknowledge", (call) => call.reply(400, { code: 3, message: "unknown field", reason }));
    const queue = await newQueue(t, { endpoints: endpoint });
    const { id } = await queue.push(1, { attempts: 1 });
    queue.work((job) => job.thenPush(queue, 2, { tenant: "t" }));
    await assert.rejects(queue.wait(id), { name: "JobDead", message: /Unsupported/ });
  });
}

/** Runs a job with one attempt until a full queue has refused its follow-ups. */
async function blockJob(t: TestContext, { isOwnQueue = false } = {}) {
  const [proxy, errors] = [await faulty(t), [] as unknown[]];
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: 60_000 });
  const queue = client.queue<string>(unique());
  const full = isOwnQueue ? queue : client.queue<string>(unique());
  const { id } = await queue.push(full.name, { attempts: 1 });
  await full.push("filler", { delay: 3_600_000 });
  await full.setPolicy({ capacity: 2 });
  // A single follow-up would take the place of the job in its own queue.
  const handler = (job: Job<string>): void => ["a", "b"].forEach((payload) => job.thenPush(job.payload, payload));
  const worker = queue.work(handler, { concurrency: 2, grace: 0, onError: (it) => errors.push(it) });
  await until(() => errors[0] instanceof QueueFull);
  return { proxy, client, queue, full, id, worker, errors };
}

test("a job waits for room, and is reported once", async (t) => {
  const { proxy, full, errors } = await blockJob(t);
  await until(() => proxy.calls.filter(({ path }) => path === "/v1/queue/acknowledge").length >= 3);
  await full.purge(["DELAYED"]);
  await reaches(full, { available: 2 });
  assert.equal(errors.length, 1);
});

test("a waiting job does not hold up other acknowledgements", async (t) => {
  const [{ queue }, next] = [await blockJob(t), await newQueue(t)];
  await queue.push(next.name);
  await reaches(next, { available: 2 });
});

test("a cancellation ends the wait for room", async (t) => {
  const { queue, id, errors } = await blockJob(t);
  await queue.cancel([id]);
  await until(() => errors[1] instanceof Lost);
});

test("a stop returns a waiting job without using an attempt", async (t) => {
  const { queue, id, worker } = await blockJob(t);
  await worker.stop();
  const { state, attempt } = await queue.job(id);
  assert.deepEqual([state, attempt], ["AVAILABLE", 0]);
});

test("a lost session returns a waiting job", async (t) => {
  const { proxy, client, queue } = await blockJob(t);
  await queue.pause();
  await passDeadline(client, proxy);
  await until(() => proxy.calls.some(({ path }) => path === "/v1/queue/return"));
});

test("a worker that serves the full queue postpones the job", async (t) => {
  const { proxy } = await blockJob(t, { isOwnQueue: true });
  skip(5000);
  await until(() => proxy.calls.some(({ path, body }) => path === "/v1/queue/return" && body.delay_ms === 1000));
});
