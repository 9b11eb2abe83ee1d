import assert from "node:assert/strict";
import { test } from "node:test";

import { detached, Invalid, JobFailed, Lost, PartlyPushed, QueueFull } from "baton-client";

import {
  aborted,
  block,
  connect,
  drained,
  expireSession,
  Gate,
  interceptOnce,
  mock,
  newQueue,
  post,
  reaches,
  server,
  unique,
  until,
} from "./support.js";

test("a worker gets JSON payloads by priority and acknowledges them", async (t) => {
  const queue = await newQueue<{ n: number }>(t);
  await queue.pushMany([{ payload: { n: 2 } }, { payload: { n: 3 } }]);
  await queue.push({ n: 1 }, { priority: 0 });
  const seen: number[] = [];
  queue.work((job) => seen.push(job.payload.n));
  await drained(queue);
  assert.deepEqual(seen, [1, 2, 3]);
});

test("a large integer keeps its value, and a number stays a number", async (t) => {
  const queue = await newQueue(t);
  let state = 1n;
  const random = (): bigint =>
    BigInt.asIntN(64, (state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n))) >> 4n;
  const integers = Array.from({ length: 500 }, random).filter((each) => !Number.isSafeInteger(Number(each)));
  const payload = { integers, numbers: integers.map(Number), others: [1e21, 0.1234567890123456, '\\" 12345678901234567890'] };
  assert.deepEqual((await queue.job((await queue.push(payload)).id)).payload, payload);
});

test("a tab after a large integer does not round it", async (t) => {
  const [client, name] = [await connect(t), unique()];
  const { id } = await client.queue(name, { encoding: "text" }).push("[1234567890123456789\t]");
  assert.deepEqual((await client.queue(name).job(id)).payload, [1234567890123456789n]);
});

test("whatever a handler throws counts as an attempt", async (t) => {
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const broken = (): never => {
    throw new TypeError();
  };
  const values = [
    revoked.proxy,
    Object.create(revoked.proxy) as object,
    null,
    Symbol(),
    Object.assign(new JobFailed(""), { message: 1n, retryIn: -1 }),
  ];
  for (const name of ["name", "stack", "cause"]) values.push(Object.defineProperty(new Error(), name, { get: broken }));
  const queue = await newQueue<number>(t);
  await queue.pushMany(values.map((_, payload) => ({ payload, attempts: 1 })));
  queue.work(({ payload }) => {
    throw values[payload] as Error;
  });
  await reaches(queue, { dead: values.length });
});

test("keys deduplicate, delays postpone and groups block", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1, { key: "k", delay: 600_000 });
  assert.deepEqual(await queue.push(2, { key: "k" }), { id, existed: true });
  await queue.pushMany([
    { payload: 3, group: "g" },
    { payload: 4, group: "g" },
  ]);
  assert.deepEqual(await queue.stats(), {
    available: 1,
    claimed: 0,
    delayed: 1,
    blocked: 1,
    dead: 0,
    completed: 0,
    idleWorkers: 0,
  });
});

test("a bulk push above the request limit keeps its order", async (t) => {
  const queue = await newQueue<string>(t);
  const pushed = await queue.pushMany(["a", "b", "c", "d", "e", "f"].map((letter) => ({ payload: letter.repeat(400_000) })));
  const seen: string[] = [];
  queue.work((job) => seen.push(`${job.payload[0]} ${job.id}`));
  await drained(queue);
  assert.deepEqual(
    seen,
    pushed.map(({ id }, index) => `${"abcdef"[index]} ${id}`),
  );
});

const LARGE = { payload: "é".repeat(240_000) };

test("the capacity refuses a bulk push above the request limit as a whole", async (t) => {
  const queue = await newQueue(t);
  await queue.setPolicy({ capacity: 4 });
  await assert.rejects(queue.pushMany(Array(5).fill(LARGE)), QueueFull);
  assert.equal((await queue.stats()).available, 0);
});

test("a bulk push that fails in a later part reports the jobs that it has pushed", async (t) => {
  const proxy = await mock(t, (call) => (call.body.admitted ? call.refuse("QUOTA_EXCEEDED") : call.forward()));
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  const error = await queue.pushMany(Array(5).fill(LARGE)).catch((error: unknown) => error);
  assert.ok(error instanceof PartlyPushed && error.reason === "QUOTA_EXCEEDED");
  assert.match(error.message, /^the first 2 of 5 jobs were pushed, and the rest were not: /);
  assert.equal(await queue.cancel(error.pushed.map(({ id }) => id)), 2);
});

test("a policy's capacity applies until null restores the default", async (t) => {
  const queue = await newQueue(t);
  assert.deepEqual(await queue.setPolicy({ capacity: 1, backoff: 5 }), { capacity: 1, backoff: 5 });
  await queue.push(1);
  await assert.rejects(queue.push(2), QueueFull);
  assert.deepEqual(await queue.setPolicy({ capacity: null }), { backoff: 5 });
});

test("a worker runs as many handlers as its concurrency, and claims no more", async (t) => {
  const [queue, gate] = [await newQueue(t), new Gate()];
  await queue.pushMany([1, 2, 3, 4, 5].map((payload) => ({ payload })));
  let started = 0;
  queue.work(() => (started++, gate.opened), { concurrency: 3 });
  await until(() => started >= 3);
  const { available } = await queue.stats();
  gate.open();
  assert.equal(available, 2);
  await drained(queue);
});

test("a synchronous handler's job is acknowledged before the next starts, and claims that must wait are returned", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue<number>(t, { endpoints: proxy.endpoint });
  await queue.pushMany([1100, 0, 0].map((payload) => ({ payload })));
  const count = (action: string): number => proxy.calls.filter(({ path }) => path === `/v1/queue/${action}`).length;
  const beforeNext = new Promise((resolve) => {
    queue.work((job) => (job.payload > 0 ? block(job.payload) : resolve([count("acknowledge"), count("return")])), {
      concurrency: 3,
    });
  });
  assert.deepEqual(await beforeNext, [1, 2]);
});

test("handlers that resume together and block for longer than the TTL in total keep their session", async (t) => {
  const [queue, gate] = [await newQueue(t, { ttl: 2000 }), new Gate()];
  await queue.pushMany(Array(10).fill({ payload: 1 }));
  let runs = 0;
  const errors: unknown[] = [];
  const handler = async (): Promise<void> => {
    if (++runs === 10) gate.open();
    await gate.opened;
    block(250);
  };
  queue.work(handler, { concurrency: 10, onError: (error) => errors.push(error) });
  await drained(queue);
  assert.deepEqual([runs, errors], [10, []]);
});

test("a job whose results are refused is failed instead of staying claimed", async (t) => {
  const [queue, key] = [await newQueue(t), unique()];
  await post("/v1/guard/add", { prefix: key, lock: unique() });
  await queue.push(1);
  queue.work((job) => job.setResult(key, ""), { attempts: 1 });
  await reaches(queue, { dead: 1 });
});

test("a bulk push that a proxy refuses for its size is split", async (t) => {
  const proxy = await interceptOnce(t, "/v1/queue/push-all", (call) => call.reply(413, "<html>Too Large</html>"));
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  assert.equal((await queue.pushMany(Array(3).fill({ payload: "x".repeat(400_000) }))).length, 3);
  await reaches(queue, { available: 3 });
});

test("a lost session is renewed for its handlers", async (t) => {
  // The client's deadline passes before its first renewal is due.
  const opened = await post("/v1/session/open", { ttl_ms: 60_000 });
  const proxy = await interceptOnce(t, "/v1/session/open", (call) => call.reply(200, { ...opened, safe_ms: 1000 }));
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.push(1);
  queue.work((job) => aborted(job.signal).then(() => until(isRenewed)));
  const isRenewed = (): boolean =>
    proxy.calls.some(({ path, body }) => path === "/v1/session/renew" && body.session === opened.session);
  await until(isRenewed);
  await reaches(queue, { idleWorkers: 1 });
});

test("a job whose results are too large for a proxy is failed without a retry", async (t) => {
  const proxy = await interceptOnce(t, "/v1/queue/acknowledge", (call) => call.reply(413, "<html>Too Large</html>"));
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.push(1);
  queue.work((job) => job.setResult(unique(), ""), { attempts: 1 });
  await reaches(queue, { dead: 1 });
  assert.match((await Array.fromAsync(queue.dead()))[0]?.lastError ?? "", /^Invalid: a proxy refused/);
});

test("a failing job is dead-lettered after the policy's attempts, and can be revived", async (t) => {
  const queue = await newQueue(t);
  await queue.setPolicy({ attempts: 2, backoff: 1 });
  const { id } = await queue.push("poison");
  const worker = queue.work(() => Promise.reject(new RangeError("boom \ud800")));
  await reaches(queue, { dead: 1 });
  await worker.stop();
  const dead = (await Array.fromAsync(queue.dead())).map((job) => [job.id, job.payload, job.attempt, job.lastError]);
  assert.deepEqual(dead, [[id, "poison", 2, "RangeError: boom \ufffd"]]);
  assert.equal(await queue.revive("all"), 1);
});

test("JobFailed dead-letters a job at once or chooses its delay", async (t) => {
  const queue = await newQueue<boolean>(t);
  await queue.setPolicy({ backoff: 600_000 });
  await queue.push(true);
  queue.work((job) => Promise.reject(new JobFailed("no", job.attempt === 1 ? { retryIn: 0 } : { permanent: true })));
  await reaches(queue, { dead: 1 });
  assert.equal((await Array.fromAsync(queue.dead()))[0]?.attempt, 2);
});

test("a payload that is not JSON fails its job", async (t) => {
  const client = await connect(t);
  const queue = client.queue(unique());
  await client.queue(queue.name, { encoding: "text" }).push("{");
  queue.work((job) => job.payload, { attempts: 1 });
  await reaches(queue, { dead: 1 });
  assert.match((await Array.fromAsync(queue.dead()))[0]?.lastError ?? "", /encoding "json"/);
});

test("the policy's time limit aborts the signal and fails the job", async (t) => {
  const queue = await newQueue(t);
  await queue.setPolicy({ timeLimit: 400, attempts: 1 });
  await queue.push(1);
  queue.work((job) => aborted(job.signal));
  await reaches(queue, { dead: 1 });
  assert.match((await Array.fromAsync(queue.dead()))[0]?.lastError ?? "", /time limit of 400 ms/);
});

test("cancelling a running job aborts its signal and reports Lost", async (t) => {
  const queue = await newQueue(t, { ttl: 4000 });
  await queue.push(1);
  const errors: unknown[] = [];
  queue.work((job) => queue.cancel([job.id]).then(() => aborted(job.signal)), { onError: (error) => errors.push(error) });
  await until(() => errors.length > 0);
  assert.ok(errors[0] instanceof Lost);
  assert.equal(errors[0].code, "JOB_REMOVED");
});

test("a stopping worker finishes a job within the grace period", async (t) => {
  const [queue, gate] = [await newQueue(t), new Gate()];
  await queue.pushMany([{ payload: 1 }, { payload: 2 }]);
  const started = new Gate();
  const worker = queue.work(() => (started.open(), gate.opened));
  await started.opened;
  const stopped = worker.stop();
  gate.open();
  await stopped;
  const { available, claimed } = await queue.stats();
  assert.deepEqual([available, claimed], [1, 0]);
});

test("a handler that gives up after the grace period returns its job without an attempt", async (t) => {
  const [queue, started] = [await newQueue(t), new Gate()];
  await queue.push(1);
  const worker = queue.work(async (job) => {
    started.open();
    await aborted(job.signal);
    job.check();
  });
  await started.opened;
  await worker.stop({ grace: 0 });
  assert.equal(await new Promise((resolve) => queue.work((job) => resolve(job.attempt))), 1);
});

test("stopping returns a job that an unanswered poll has claimed", async (t) => {
  const [direct, polled] = [await newQueue(t), new Gate()];
  const proxy = await mock(t, (call) => {
    if (!call.body.most || call.body.abandon) return call.forward();
    const id = { "Grpc-Metadata-Baton-Request-Id": String(call.headers["grpc-metadata-baton-request-id"]) };
    void post(call.path, call.body, undefined, id).then(polled.open);
  });
  await direct.push(1);
  const worker = (await connect(t, { endpoints: proxy.endpoint })).queue(direct.name).work(() => assert.fail());
  await polled.opened;
  await worker.stop();
  assert.equal((await direct.stats()).available, 1);
});

test("a claim of the session that no worker knows of is returned", async (t) => {
  const client = await connect(t, { ttl: 4000 });
  const queue = client.queue(unique());
  await queue.push(1);
  await using lock = await client.locks.acquire(unique());
  const session = (await client.locks.query(lock.name)).held[0]?.clientId;
  assert.ok((await post("/v1/queue/next", { queue: queue.name, session, client_renews: true })).jobs);
  await reaches(queue, { available: 1 });
});

test("an acknowledgement whose response is lost is not reported as Lost", async (t) => {
  const proxy = await interceptOnce(t, "/v1/queue/acknowledge", (call) => call.dropResponse());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.push(1);
  const errors: unknown[] = [];
  const worker = queue.work((job) => job.setResult(unique(), ""), { onError: (error) => errors.push(error) });
  await drained(queue);
  await worker.stop();
  assert.deepEqual(errors, []);
});

test("a worker continues after its session has expired", async (t) => {
  const client = await connect(t);
  const queue = client.queue(unique());
  const payload = new Promise((resolve) => queue.work((job) => resolve(job.payload)));
  await reaches(queue, { idleWorkers: 1 });
  await expireSession(client);
  await queue.push("later");
  assert.equal(await payload, "later");
});

test("a worker stops with Invalid if the server rejects its queue's name", async (t) => {
  await assert.rejects((await connect(t)).queue("a/b").work(Boolean).done, Invalid);
});

test("a handler can stop its worker and close the client, and its job is still acknowledged", async (t) => {
  const [client, queue] = [await connect(t), await newQueue(t)];
  await queue.push(1);
  const worker = client.queue(queue.name).work(async (): Promise<void> => {
    await worker.stop();
    await detached(() => worker.stop());
    await client.close();
  });
  await worker.done;
  const { available, claimed } = await queue.stats();
  assert.equal(available + claimed, 0);
});

test("close from a loss listener waits for the handlers, even if a worker opened the session", async (t) => {
  const [client, queue, started] = [await connect(t), await newQueue(t), new Gate()];
  await queue.push(1);
  client.queue(queue.name).work(
    async (job) => {
      started.open();
      await aborted(job.signal);
      await client.capabilities();
    },
    { grace: 1000 },
  );
  await started.opened;
  const lock = await client.locks.acquire(unique());
  const closed = new Promise((resolve) => lock.signal.addEventListener("abort", () => resolve(client.close())));
  await (await server()).revoke(lock);
  await aborted(lock.signal);
  await assert.rejects(lock.release(), Lost);
  await closed;
  assert.equal((await queue.stats()).claimed, 0);
});
