// With a concurrency of 100, a worker claims 40 more jobs while it starts its first 60.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import type { Job, Queue } from "baton-client";

import {
  block,
  connect,
  drained,
  expireSession,
  Gate,
  mock,
  newQueue,
  post,
  reaches,
  unique,
  until,
  type Call,
} from "./support.js";

const OPTIONS = { concurrency: 100 };
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const isExchange = ({ body }: Call): boolean => "acknowledge" in body;

async function fill(queue: Queue<number>, count: number): Promise<Queue<number>> {
  await queue.pushMany(range(count).map((payload) => ({ payload, priority: payload < 60 ? 0 : 2000 })));
  return queue;
}

const backlog = async (t: TestContext, count: number): Promise<Queue<number>> => fill(await newQueue(t), count);

test("the next claim is sent before a batch starts, for the remaining slots", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await fill(await newQueue(t, { endpoints: proxy.endpoint }), 100);
  queue.work(Boolean, OPTIONS);
  await drained(queue);
  const { most, acknowledge } = proxy.calls.find(isExchange)?.body ?? {};
  assert.deepEqual({ most, acknowledge }, { most: 40, acknowledge: [] });
});

test("overlapping claims do not exceed the concurrency", async (t) => {
  const [queue, gate] = [await backlog(t, 300), new Gate()];
  let started = 0;
  queue.work(() => ++started > 100 && gate.opened, OPTIONS);
  await until(async () => started >= 200 && (await queue.stats()).available <= 100);
  const { available } = await queue.stats();
  gate.open();
  assert.equal(available, 100);
});

for (const delay of [0, 1100]) {
  test(`jobs start in order if the first handler blocks for ${delay} ms`, async (t) => {
    const [queue, seen] = [await backlog(t, 200), [] as number[]];
    queue.work((job) => seen.push(job.payload) === 1 && block(delay), OPTIONS);
    await drained(queue);
    assert.deepEqual(seen, range(200));
  });
}

test("a worker that stops returns the jobs of an overlapping claim", async (t) => {
  const [queue, stop] = [await backlog(t, 100), new AbortController()];
  await queue.work((job) => job.payload === 59 && stop.abort(), { ...OPTIONS, signal: stop.signal }).done;
  const { available, claimed } = await queue.stats();
  assert.deepEqual([available, claimed], [40, 0]);
});

test("the jobs of an overlapping claim do not start in a lost session", async (t) => {
  const header = "grpc-metadata-baton-request-id";
  const response = Promise.withResolvers<{ jobs?: { id: string }[] }>();
  let requestId: string | undefined;
  const proxy = await mock(t, (call) => {
    if (isExchange(call) && requestId === undefined) {
      requestId = String(call.headers[header]);
      const claim = post(call.path, call.body, undefined, { [header]: requestId });
      response.resolve(claim.then(() => expireSession(client)).then(() => claim));
    }
    // A hedge of the claim must not get the jobs while the session is live either.
    if (!isExchange(call) || call.headers[header] !== requestId) return call.forward();
    void response.promise.then((body) => call.reply(200, body));
  });
  const client = await connect(t, { endpoints: proxy.endpoint });
  const [queue, started] = [await fill(client.queue(unique()), 100), [] as Job<number>[]];
  await queue.setPolicy({ backoff: 1 });
  queue.work((job) => started.push(job), OPTIONS);
  // A stalled worker returns a part of its first batch, which the claim can then get.
  const claimed = (await response.promise).jobs?.[0]?.id;
  await until(() => started.some(({ id }) => id === claimed));
  assert.equal(started.find(({ id }) => id === claimed)?.attempt, 2);
});

test("a suspect from an overlapping claim runs alone", async (t) => {
  const queue = await newQueue<number>(t);
  await queue.setPolicy({ backoff: 1 });
  await queue.push(-1, { attempts: 2 });
  const { session } = await post("/v1/session/open", { ttl_ms: 60_000 });
  await post("/v1/queue/next", { queue: queue.name, session, most: 1, client_renews: true });
  await post("/v1/session/close", { session });
  await reaches(queue, { available: 1 });
  await fill(queue, 100);
  const gate = new Gate();
  let claims = 0;
  const handler = async ({ payload }: Job<number>): Promise<void> => {
    if (payload < 0) claims = (await queue.stats()).claimed;
    else await gate.opened;
  };
  queue.work(handler, OPTIONS);
  await reaches(queue, { claimed: 61 });
  gate.open();
  await drained(queue);
  assert.equal(claims, 1);
});
