import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import type { Job, Queue } from "baton-client";

import { aborted, drained, Gate, mock, newQueue, post, reaches, until } from "./support.js";

/** Claims the next jobs in a session of their own, and ends that session, as a crash does. */
async function crash({ name }: Queue<unknown>, most = 1): Promise<void> {
  const { session } = await post("/v1/session/open", { ttl_ms: 60_000 });
  assert.ok((await post("/v1/queue/next", { queue: name, session, most, client_renews: true, wait_ms: 60_000 })).jobs);
  await post("/v1/session/close", { session });
}

test("a job fails at the time limit, although its handler goes on", async (t) => {
  const [warnings, gate] = [[] as string[], new Gate()];
  const queue = await newQueue(t, { logger: { warn: (message) => void warnings.push(message) } });
  const { id } = await queue.push(1);
  queue.work(() => gate.opened, { timeLimit: 200, attempts: 1 });
  await reaches(queue, { dead: 1 });
  gate.open();
  assert.equal(warnings[0], `baton: queue "${queue.name}": job ${id} exceeded its time limit of 200 ms`);
});

test("a time limit that an operator has extended does not end the attempt", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.push(1);
  const handler = async (job: Job<unknown>): Promise<void> => {
    await post("/v1/queue/extend-job", { queue: queue.name, id: job.id, fencing_token: `${job.token}`, time_limit_ms: 60_000 });
    await until(() => job.timeLeft > 1000 || job.signal.aborted);
  };
  queue.work(handler, { timeLimit: 700, attempts: 1 });
  await drained(queue);
  assert.equal((await queue.stats()).dead, 0);
});

for (const [verb, end] of Object.entries({ acknowledge: (): unknown => undefined, return: () => Promise.reject(new Error()) })) {
  test(`after the session's deadline, a worker still delivers "${verb}" before it closes the session`, async (t) => {
    const proxy = await mock(t, (call) => {
      // The server keeps the session for longer than the client expects.
      if (call.path === "/v1/session/open") {
        void post(call.path, { ttl_ms: 60_000 }).then(({ session }) => call.reply(200, { session, ttl_ms: 1000, safe_ms: 900 }));
      } else if (call.path === "/v1/session/renew") call.refuse("OVERLOADED");
      else call.forward();
    });
    const queue = await newQueue(t, { endpoints: proxy.endpoint });
    await queue.push(1);
    const worker = queue.work((job): Promise<unknown> => Promise.all([worker.stop(), aborted(job.signal)]).then(end));
    await worker.done;
    const { available, claimed, delayed } = await queue.stats();
    assert.deepEqual([available, claimed, delayed], [verb === "return" ? 1 : 0, 0, 0]);
    assert.ok(proxy.calls.some(({ path }) => path === `/v1/queue/${verb}`));
  });
}

test("a suspect runs alone", async (t) => {
  const [queue, gate, events] = [await newQueue<string>(t), new Gate(), [] as string[]];
  await queue.setPolicy({ backoff: 1, attempts: 2 });
  await queue.push("suspect");
  await crash(queue);
  await reaches(queue, { available: 1 });
  await queue.push("before", { priority: 0 });
  await queue.push("after", { priority: 2000 });
  const handler = async ({ payload }: Job<string>): Promise<void> => {
    events.push(`+${payload}`);
    await (payload === "before" ? gate.opened : queue.stats());
    events.push(`-${payload}`);
  };
  queue.work(handler, { concurrency: 2 });
  await reaches(queue, { claimed: 2 });
  gate.open();
  await drained(queue);
  assert.equal(events.join(" "), "+before -before +suspect -suspect +after -after");
});

/** Returns a queue with one suspect for each limit on attempts, and an isolation time of 1 ms. */
async function withSuspects(t: TestContext, limits: number[]): Promise<Queue<unknown>> {
  const proxy = await mock(t, (call) => {
    if (call.path !== "/v1/queue/next") return call.forward();
    post(call.path, { ...call.body, wait_ms: 100 }).then(
      (body) =>
        call.reply(200, { ...body, jobs: (body.jobs as object[] | undefined)?.map((job) => ({ ...job, isolation_ms: 1 })) }),
      call.forward,
    );
  });
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  await queue.setPolicy({ backoff: 1 });
  for (const attempts of limits) await queue.push(attempts, { attempts });
  await crash(queue, limits.length);
  await crash(queue, limits.length);
  return queue;
}

test("long suspects regain their concurrency", async (t) => {
  const [queue, gate] = [await withSuspects(t, [9, 9, 9]), new Gate()];
  let started = 0;
  queue.work(() => (++started === 3 ? gate.open() : gate.opened), { concurrency: 3 });
  await drained(queue);
});

for (const first of [3, 9]) {
  test(`suspects do not overlap if the ${first === 3 ? "first" : "second"} is on its last attempt`, async (t) => {
    const [queue, gate] = [await withSuspects(t, [first, first === 3 ? 9 : 3]), new Gate()];
    let started = 0;
    queue.work(() => ++started === 1 && gate.opened, { concurrency: 2 });
    await reaches(queue, { claimed: 2 });
    // The server takes back a suspect that does not start.
    await reaches(queue, { claimed: 1 });
    gate.open();
    assert.equal(started, 1);
  });
}

test("a failure has the stack traces of the error and its cause", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1);
  queue.work(() => Promise.reject(new Error("outer", { cause: new RangeError("inner") })), { attempts: 1 });
  await reaches(queue, { dead: 1 });
  const { failures } = await post("/v1/queue/job", { queue: queue.name, id });
  assert.match(
    (failures as { stack_trace: string }[])[0]?.stack_trace ?? "",
    /^Error: outer\n +at .*Caused by: RangeError: inner/s,
  );
});

test("a claim that is gone is logged as information", async (t) => {
  const levels: string[] = [];
  const queue = await newQueue(t, { logger: { warn: () => void levels.push("warn"), info: () => void levels.push("info") } });
  await queue.push(1);
  const worker = queue.work((job): Promise<unknown> => Promise.all([worker.stop(), queue.cancel([job.id])]));
  await worker.done;
  assert.deepEqual(levels, ["info"]);
});

test("plain JavaScript can assign a job's signal", async (t) => {
  const [queue, { signal }] = [await newQueue(t), new AbortController()];
  await queue.push(1);
  const job = await new Promise<Job<unknown>>((resolve) => queue.work(resolve));
  assert.equal(Object.assign(job, { signal }).signal, signal);
});

test("a signal that is first read after the time limit has aborted, also in a copy of the job", async (t) => {
  const [queue, gate] = [await newQueue(t), new Gate()];
  await queue.push(1);
  const job = await new Promise<Pick<Job<unknown>, "signal"> | undefined>((resolve) => {
    queue.work(() => gate.opened, { timeLimit: 200, attempts: 1, onError: (_, failed) => resolve(failed) });
  });
  gate.open();
  assert.throws(() => ({ ...job }).signal?.throwIfAborted(), { code: "TIME_LIMIT" });
});
