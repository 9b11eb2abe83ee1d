import assert from "node:assert/strict";
import { test } from "node:test";

import { Busy } from "baton-client";

import {
  CAPABILITIES,
  connect,
  drained,
  interceptOnce,
  member,
  mock,
  newQueue,
  post,
  reaches,
  unique,
  until,
  type Call,
} from "./support.js";

const PUSH_BATCH = "/v1/queue/push/batch";
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const acknowledges = ({ body }: Call): boolean => Array.isArray(body.acknowledge) && body.acknowledge.length > 0;

test("the first of a burst of pushes is sent at once, and the others share a request", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  const pushed = await Promise.all(range(20).map((payload) => queue.push(payload)));
  assert.deepEqual(proxy.calls.map(({ path }) => path).sort(), [CAPABILITIES, "/v1/queue/push", PUSH_BATCH]);
  assert.deepEqual(await Promise.all(pushed.map(async ({ id }) => (await queue.job(id)).payload)), range(20));
});

test("pushes to a group share a request up to a repeated key", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  const pushed = await Promise.all(["a", "b", "c", "b", "d"].map((key, payload) => queue.push(payload, { group: "g", key })));
  assert.deepEqual(
    proxy.calls.filter(({ body }) => body.jobs).map(({ body }) => (body.jobs as unknown[]).length),
    [3, 2],
  );
  assert.deepEqual(await Promise.all(pushed.map(async ({ id }) => (await queue.job(id)).payload)), [0, 1, 2, 1, 4]);
});

test("pushes to a group fill the queue in call order", async (t) => {
  const queue = await newQueue(t);
  await queue.setPolicy({ capacity: 2 });
  const results = await Promise.allSettled(range(3).map((payload) => queue.push(payload, { group: "g" })));
  assert.deepEqual(
    results.map((result) => result.status === "fulfilled" || (result.reason as Error).name),
    [true, true, "QueueFull"],
  );
});

test("pushes to a group take effect once if their response is lost", async (t) => {
  const proxy = await interceptOnce(t, "/v1/queue/push-all", (call) => call.dropResponse());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await Promise.all(range(10).map((payload) => queue.push(payload, { group: "g" })));
  assert.equal((await queue.stats()).blocked, 9);
});

test("a refusal fails only its own call of a batch", async (t) => {
  const [client, busy] = [await connect(t), unique()];
  await client.locks.acquire(busy);
  const results = await Promise.allSettled([unique(), busy, unique()].map((name) => client.locks.acquire(name, { timeout: 0 })));
  assert.deepEqual(
    results.map((result) => result.status === "fulfilled" || (result.reason as Error).name),
    [true, Busy.name, true],
  );
});

const FAULTS: Record<string, (call: Call) => void> = {
  "its response is lost": (call) => call.dropResponse(),
  "its response has no results": (call) => call.reply(200, {}),
  "a proxy does not allow its path": (call) => call.reply(404, "<html>Not Found</html>"),
  "a proxy refuses its size": (call) => call.reply(413, "<html>Too Large</html>"),
};

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`each push of a batch takes effect once if ${name}`, async (t) => {
    const queue = await newQueue(t, { endpoints: (await interceptOnce(t, PUSH_BATCH, fault)).endpoint });
    await Promise.all(range(10).map((payload) => queue.push(payload)));
    assert.equal((await queue.stats()).available, 10);
  });
}

test("a backlog of batches that are being served is not an outage", async (t) => {
  // At this pace, the backlog lasts for 4 s.
  const slow = await member(t, (call) =>
    setTimeout(() => call.reply(200, { results: range(64).map(() => ({ result: {} })) }), 500),
  );
  const queue = await newQueue(t, { endpoints: slow.endpoint, commandTimeout: 3000 });
  await assert.doesNotReject(Promise.all(range(2000).map((payload) => queue.push(payload))));
});

test("the pushes of a batch without a response are OutcomeUnknown", async (t) => {
  const queue = await newQueue(t, { endpoints: (await member(t, () => undefined)).endpoint, commandTimeout: 1000 });
  await Promise.all(range(3).map((payload) => assert.rejects(queue.push(payload), { name: "OutcomeUnknown" })));
});

test("cancelling an acquisition in a batch frees its lock, and leaves the others alone", async (t) => {
  const [cancel, name] = [new AbortController(), unique()];
  const proxy = await interceptOnce(t, "/v1/session/acquire/batch", (call) => {
    call.forward();
    cancel.abort();
  });
  const { locks } = await connect(t, { endpoints: proxy.endpoint });
  await Promise.all([
    locks.acquire(unique()),
    assert.rejects(locks.acquire(name, { signal: cancel.signal })),
    locks.acquire(unique()),
  ]);
  await until(async () => (await locks.query(name)).held.length === 0);
});

test("a busy worker acknowledges with its claims", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.pushMany(range(5).map((payload) => ({ payload })));
  queue.work(Boolean);
  await drained(queue);
  assert.ok(proxy.calls.some(acknowledges));
});

const CLAIM_FAULTS: Record<string, (call: Call) => void> = {
  "loses its response": (call) => call.dropResponse(),
  "is refused": (call) => call.refuse("OVERLOADED"),
};

for (const [name, fault] of Object.entries(CLAIM_FAULTS)) {
  test(`each job runs once if a claim with acknowledgements ${name}`, async (t) => {
    let faults = 0;
    const proxy = await mock(t, (call) => (acknowledges(call) && faults++ === 0 ? fault(call) : call.forward()));
    const queue = await newQueue(t, { endpoints: proxy.endpoint });
    await queue.pushMany(range(5).map((payload) => ({ payload })));
    const seen: unknown[] = [];
    const worker = queue.work((job) => seen.push(job.payload), { onError: (error) => seen.push(error) });
    await drained(queue);
    await worker.stop();
    assert.deepEqual(seen, range(5));
  });
}

test("a worker that stops during a claim with acknowledgements returns the claimed job", async (t) => {
  const stop = new AbortController();
  const proxy = await mock(t, (call) => {
    if (acknowledges(call)) stop.abort();
    call.forward();
  });
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.pushMany(range(2).map((payload) => ({ payload })));
  await queue.work(() => reaches(queue, { claimed: 1 }), { signal: stop.signal }).done;
  const { available, claimed } = await queue.stats();
  assert.deepEqual([available, claimed], [1, 0]);
});

test("a job that was cancelled before the claim that acknowledges it is reported as Lost", async (t) => {
  const queue = await newQueue(t);
  await queue.push(1);
  const errors: string[] = [];
  queue.work((job) => post("/v1/queue/cancel", { queue: queue.name, ids: [job.id] }), {
    onError: (error) => errors.push((error as Error).name),
  });
  await until(() => errors.length > 0);
  assert.deepEqual(errors, ["Lost"]);
});
