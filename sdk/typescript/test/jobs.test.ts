import assert from "node:assert/strict";
import { test } from "node:test";

import { Busy, Invalid, JobDead, Lost, Postpone, type Job, type Middleware } from "baton-client";

import { aborted, connect, drained, Gate, mock, newQueue, reaches, unique, until } from "./support.js";

test("wait returns the output, and the completed job lists its follow-ups", async (t) => {
  const client = await connect(t);
  const [queue, next] = [client.queue<number>(unique()), client.queue(unique(), { encoding: "bytes" })];
  await queue.setPolicy({ completedRetention: 60_000 });
  const { id } = await queue.push(21);
  const output = queue.wait(id);
  queue.work((job) => {
    const buffer = Buffer.of(0xff);
    job.thenPush(next, buffer);
    // @ts-expect-error The payload must have the queue's type.
    assert.throws(() => job.thenPush(next, 1), Invalid);
    buffer.fill(0);
    job.setOutput({ doubled: 2 * job.payload });
  });
  assert.deepEqual(await output, { doubled: 42 });
  const [followUp] = await Array.fromAsync(next.jobs());
  assert.deepEqual(followUp?.payload, Buffer.of(0xff));
  assert.deepEqual((await queue.job(id)).followUps, [{ queue: next.name, id: followUp.id }]);
});

test("wait has distinct errors for a timeout, a dead job and a missing one", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1, { attempts: 1 });
  await assert.rejects(queue.wait(id, { timeout: 20 }), Busy);
  queue.work(() => Promise.reject(new Error("boom")));
  await assert.rejects(queue.wait(id), (error) => error instanceof JobDead && error.job.failures[0]?.error === "Error: boom");
  await queue.cancel([id]);
  await assert.rejects(queue.wait(id), { name: "NotFound", message: /completedRetention/ });
});

test("jobs filters by state and error", async (t) => {
  const queue = await newQueue<string>(t);
  await queue.pushMany([{ payload: "Timeout" }, { payload: "refused" }]);
  queue.work((job) => Promise.reject(new Error(job.payload)), { attempts: 1 });
  await reaches(queue, { dead: 2 });
  const found = await Array.fromAsync(queue.jobs({ state: "DEAD", error: "timeout" }));
  assert.equal(found.map(({ payload }) => payload).join(), "Timeout");
});

test("progress is coalesced, and the latest value wins", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const queue = await newQueue(t, { endpoints: proxy.endpoint });
  const { id } = await queue.push(1);
  queue.work(
    (job) => {
      for (let percent = 0; percent <= 200; percent += 0.5) job.reportProgress(percent, "step");
      return aborted(job.signal);
    },
    { grace: 0 },
  );
  await until(async () => (await queue.job(id)).progress?.percent === 100);
  assert.equal(proxy.calls.filter(({ path }) => path === "/v1/queue/progress").length, 2);
});

test("a refused follow-up fails the job, and none is pushed", async (t) => {
  const [queue, next] = [await newQueue(t), await newQueue(t)];
  const { id } = await queue.push(1, { attempts: 1 });
  queue.work((job) => [next.name, "bad/name"].forEach((name) => job.thenPush(name, 2)));
  await assert.rejects(queue.wait(id), { name: "JobDead", message: /Invalid/ });
  assert.equal((await next.stats()).available, 0);
});

test("outputs and follow-ups are refused above their limits, and after the handler has returned", async (t) => {
  const [queue, next] = [await newQueue(t), await newQueue(t)];
  await queue.push(1);
  const worker = { job: undefined as Job<unknown> | undefined };
  queue.work(
    (job) => {
      worker.job = job;
      assert.throws(() => job.setOutput("é".repeat(32 * 1024)), Invalid);
      assert.throws(() => job.thenPush(next, "x".repeat(1024 * 1024)), Invalid);
      for (let count = 0; count < 1000; count++) job.thenPush(next, count);
      assert.throws(() => job.thenPush(next, 0), Invalid);
    },
    { attempts: 1 },
  );
  await drained(queue);
  assert.equal((await next.stats()).available, 1000);
  assert.throws(() => worker.job?.setOutput(1), Lost);
});

test("a follow-up gets push middleware, and inherits the trace headers that it lacks", async (t) => {
  const client = await connect(t, { pushMiddleware: [(queue, headers) => (headers.queue = queue)] });
  const [queue, next] = [client.queue(unique()), client.queue(unique())];
  await queue.push(1, { headers: { traceparent: "p", tracestate: "s", baggage: "b", other: "o" } });
  queue.work((job) => {
    job.thenPush(next, 1);
    job.thenPush(next, 2, { headers: { traceparent: "own" } });
  });
  await drained(queue);
  assert.deepEqual(
    (await Array.fromAsync(next.jobs())).map(({ headers }) => headers),
    [
      { queue: next.name, traceparent: "p", tracestate: "s", baggage: "b" },
      { queue: next.name, traceparent: "own", baggage: "b" },
    ],
  );
});

test("the first middleware is the outermost, and decides the outcome", async (t) => {
  const [queue, calls] = [await newQueue(t), [] as string[]];
  await queue.push(1, { attempts: 1 });
  const middleware: Middleware[] = [
    (_, next) => (calls.push("outer"), next().catch(() => calls.push("caught"))),
    (_, next) => (calls.push("inner"), next()),
  ];
  queue.work(() => assert.fail(), { middleware });
  await drained(queue);
  assert.deepEqual([calls, (await queue.stats()).dead], [["outer", "inner", "caught"], 0]);
});

test("a worker of several queues follows their weights within one concurrency budget", async (t) => {
  const client = await connect(t);
  const [heavy, light] = [client.queue<string>(unique()), client.queue(unique(), { encoding: "text" })];
  await light.push("light");
  await heavy.pushMany(Array(3).fill({ payload: "heavy" }));
  const seen: string[] = [];
  const handler = async ({ payload }: Job<string>): Promise<unknown> => seen.push(payload, await heavy.stats().then(() => "end"));
  client.workQueues([light.route(handler), heavy.route(handler, { weight: 2 ** 31 })]);
  await drained(light);
  assert.equal(seen.join(" "), "heavy end heavy end heavy end light end");
});

test("REPLACE changes a waiting job, and RUN_AFTER queues one behind a running job", async (t) => {
  const [queue, gate, seen] = [await newQueue(t), new Gate(), [] as unknown[]];
  await queue.push(1, { key: "k" });
  await queue.push(2, { key: "k", onDuplicate: "REPLACE" });
  queue.work((job) => (seen.push(job.payload), gate.opened));
  await until(() => seen.length > 0);
  await queue.push(3, { key: "k", onDuplicate: "RUN_AFTER" });
  gate.open();
  await until(() => seen.length > 1);
  assert.deepEqual(seen, [2, 3]);
});

test("postponing uses no attempt and is not an error", async (t) => {
  const [queue, attempts, errors] = [await newQueue(t), [] as number[], [] as unknown[]];
  await queue.push(1);
  const handler = (job: Job<unknown>): unknown => attempts.push(job.attempt) < 3 && Promise.reject(new Postpone(0));
  queue.work(handler, { attempts: 1, onError: (error) => errors.push(error) });
  await drained(queue);
  assert.deepEqual([attempts, errors], [[1, 1, 1], []]);
});

test("a job's own attempts and time limit override the worker's", async (t) => {
  const queue = await newQueue(t);
  await queue.setPolicy({ backoff: 1 });
  const { id } = await queue.push(1, { attempts: 2, timeLimit: 50 });
  queue.work((job) => aborted(job.signal), { attempts: 1, timeLimit: 600_000 });
  await assert.rejects(queue.wait(id), { message: /in attempt 2: .*time limit of 50 ms/ });
});

test("startAt delays a job, and purge deletes only the given states", async (t) => {
  const queue = await newQueue(t);
  await queue.pushMany([{ payload: 1 }, { payload: 2, startAt: new Date("2100-01-01") }]);
  assert.deepEqual([await queue.purge([]), await queue.purge(["DELAYED"]), await queue.purge()], [0, 1, 1]);
});

test("info shows the policy and a pause", async (t) => {
  const [queue, policy] = [await newQueue(t), { rateLimit: 5, ratePeriod: 60_000 }];
  await queue.setPolicy(policy);
  await queue.pause();
  assert.deepEqual(await queue.info(), { stats: await queue.stats(), policy, paused: true, oldestAge: undefined, heldBackBy: "" });
  await queue.resume();
  assert.equal((await queue.info()).paused, false);
});

test("a job has the limit on attempts that applies to it", async (t) => {
  const cases = [
    { limit: 25 },
    { policy: 0, limit: Infinity },
    { policy: 2, limit: 2 },
    { policy: 2, worker: 3, limit: 3 },
    { policy: 2, worker: 3, own: 4, limit: 4 },
  ];
  for (const { policy = null, worker, own, limit } of cases) {
    const queue = await newQueue(t);
    await queue.setPolicy({ attempts: policy });
    await queue.push(1, { attempts: own });
    assert.equal(await new Promise((resolve) => queue.work((job) => resolve(job.maxAttempts), { attempts: worker })), limit);
  }
});

test("runNow ends the delay of only the given jobs", async (t) => {
  const queue = await newQueue(t);
  const { id } = await queue.push(1, { delay: 3_600_000 });
  await queue.push(2, { delay: 3_600_000 });
  assert.deepEqual([await queue.runNow([id]), (await queue.job(id)).state, (await queue.stats()).delayed], [1, "AVAILABLE", 1]);
});

test("a schedule runs its last missed tick by default", async (t) => {
  assert.equal((await (await newQueue(t)).setSchedule("s", "@yearly", 1)).missed, "LAST");
});

test("a schedule keeps the options of its jobs", async (t) => {
  const options = { missed: "SKIP", tenant: "t", key: "k", attempts: 3 } as const;
  const { missed, tenant, key, attempts } = await (await newQueue(t)).setSchedule("s", "@yearly", 1, options);
  assert.deepEqual({ missed, tenant, key, attempts }, options);
});

test("decoding drops a byte order mark and refuses invalid UTF-8", async (t) => {
  const client = await connect(t);
  const raw = client.queue(unique(), { encoding: "bytes" });
  const [marked, invalid] = [await raw.push(Buffer.from("\ufeff[1]")), await raw.push(Buffer.from('"Zo\xeb"', "latin1"))];
  for (const [encoding, payload] of [
    ["text", "[1]"],
    ["json", [1]],
  ] as const) {
    const queue = client.queue(raw.name, { encoding });
    assert.deepEqual((await queue.job(marked.id)).payload, payload);
    const job = await queue.job(invalid.id);
    assert.throws(() => job.payload, { name: "Invalid" });
  }
});
