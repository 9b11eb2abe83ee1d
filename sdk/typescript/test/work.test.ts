// An application's work ends before its hold passes on.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";

import { Busy, Conflict, Lost, type Client, type Hook, type Leadership } from "baton-client";

import { aborted, connect, faulty, Gate, hang, server, skipMargin, unique, until } from "./support.js";

const HOUR = 3_600_000;

interface Handle {
  signal: AbortSignal;
  timeLeft: number;
  check(): void;
}

/** Each starts one run, whose hold ends with a call to the path. */
const RUNS: Record<string, [path: string, start: (client: Client, work: (handle: Handle) => void) => Promise<unknown>]> = {
  "a lock's callback": ["/v1/session/release", (client, work) => client.locks.request(unique(), work)],
  "a leader's callback": ["/v1/session/release", (client, work) => client.election(unique()).run("v", work)],
  "a run-once task": ["/v1/once/complete", (client, work) => client.once(unique()).run(work)],
  "a job handler": [
    "/v1/queue/acknowledge",
    async (client, work) => {
      const queue = client.queue(unique());
      await queue.push(1);
      // With a result, the acknowledgement is a call of its own.
      queue.work((job) => (job.setResult(unique(), ""), work(job)));
    },
  ],
  "a shard handler": ["/v1/shards/release", (client, work) => client.shards(unique(), { count: 1 }).run(work)],
};

for (const [name, [path, start]] of Object.entries(RUNS)) {
  test(`the handle of ${name} ends before its hold does`, async (t) => {
    const proxy = await faulty(t);
    let first: { handle: Handle; signal: AbortSignal } | undefined;
    const wasSignalled = new Promise((resolve) =>
      proxy.faults.set(path, (call) => {
        resolve(first?.signal.aborted);
        call.forward();
      }),
    );
    const client = await connect(t, { endpoints: proxy.endpoint });
    const running = start(client, (handle) => void (first ??= { handle, signal: handle.signal }));
    assert.equal(await wasSignalled, true);
    assert.throws(() => first?.handle.check(), Lost);
    assert.equal(first?.handle.timeLeft, 0);
    await Promise.all([running, client.close()]);
  });
}

test("a run that releases its hold keeps its result and its outcome", async (t) => {
  const outcomes: string[] = [];
  const hook: Hook = { start: () => (outcome) => outcomes.push(outcome) };
  const { locks } = await connect(t, { hooks: [hook] });
  assert.equal(await locks.request(unique(), (lock) => lock.release().then(() => lock.signal.aborted)), true);
  assert.deepEqual(outcomes, ["ok", "ok"]);
});

test("the end of a run does not lose its nested work", async (t) => {
  const [{ locks }, started, ended] = [await connect(t), new Gate(), new Gate()];
  const { nested } = await locks.request(unique(), async () => {
    const nested = locks.request(unique(), (inner) => (started.open(), ended.opened.then(() => inner.put(unique(), ""))));
    await started.opened;
    return { nested };
  });
  ended.open();
  await nested;
});

test("a listener that releases the hold does not hide a loss from the run", async (t) => {
  const proxy = await faulty(t);
  proxy.faults.set("/v1/session/watch", hang);
  const { locks } = await connect(t, { endpoints: proxy.endpoint, ttl: HOUR, commandTimeout: HOUR });
  const request = locks.request(unique(), async (lock) => {
    lock.signal.addEventListener("abort", () => void lock.release());
    await (await server()).revoke(lock);
  });
  await assert.rejects(request, Lost);
});

test("a failed leader keeps its term for the stop margin, unless it resigns", async (t) => {
  const [election, error] = [(await connect(t, { ttl: HOUR })).election(unique()), new Error("boom")];
  const started = Promise.withResolvers<Leadership>();
  const running = election.run("a", (term) => (started.resolve(term), Promise.reject(error)));
  const rejected = assert.rejects(running, error);
  const term = await started.promise;
  await aborted(term.signal);
  assert.equal((await election.leader())?.token, term.token);
  await term.resign();
  await rejected;
});

test("a listener's stop does not overtake its start, and the signal does not wait for either", async (t) => {
  const [client, loaded, events] = [await connect(t), new Gate(), [] as string[]];
  const candidate = client.election(unique()).candidate("a", {
    onChange: async (isLeader, term) => {
      if (isLeader) await loaded.opened;
      events.push(`${String(isLeader)} ${term.token}`);
    },
  });
  const { signal, token } = await candidate.waitForLeadership();
  const closed = candidate.close();
  await aborted(signal);
  await setImmediate();
  loaded.open();
  await closed;
  assert.deepEqual(events, [`true ${token}`, `false ${token}`]);
});

test("a slow listener does not delay that of another candidate", async (t) => {
  const [client, stopped] = [await connect(t), new Gate()];
  const slow = client.election(unique()).candidate("a", { onChange: (isLeader) => isLeader || stopped.opened });
  const other = client.election(unique()).candidate("a", { onChange: (isLeader) => isLeader || stopped.open() });
  await Promise.all([slow.waitForLeadership(), other.waitForLeadership()]);
  await Promise.all([slow.close(), other.close()]);
});

test("the release of a candidate's term waits for its listener", async (t) => {
  const [election, leaders] = [(await connect(t, { ttl: HOUR })).election(unique()), [] as unknown[]];
  const onChange = async (isLeader: boolean): Promise<unknown> => isLeader || leaders.push((await election.leader())?.token);
  const term = await election.candidate("a", { onChange }).waitForLeadership();
  await term.resign();
  assert.deepEqual(leaders, [term.token]);
});

test("the release of a candidate's term waits for a hung listener for only one stop margin", async (t) => {
  const [election, hung] = [(await connect(t)).election(unique()), new Gate()];
  const term = await election.candidate("a", { onChange: () => hung.opened }).waitForLeadership();
  await term.resign().finally(hung.open);
});

test("a listener that releases its term does not wait for itself", async (t) => {
  const [election, resigned] = [(await connect(t, { ttl: HOUR })).election(unique()), new Gate()];
  let calls = 0;
  election.candidate("a", { onChange: (_, term) => ++calls === 1 && term.resign().then(resigned.open) });
  await resigned.opened;
});

test("a candidate's handover waits for its listener, even if the work releases the term", async (t) => {
  const [proxy, name, events] = [await faulty(t), unique(), [] as string[]];
  proxy.faults.set("/v1/hand-over", (call) => (events.push("handover"), call.forward()));
  const election = (await connect(t, { endpoints: proxy.endpoint, ttl: HOUR })).election(name);
  const onChange = async (isLeader: boolean, term: Leadership): Promise<void> => {
    if (isLeader) return;
    await term.release();
    events.push(`stopped under ${(await election.leader())?.value}`);
  };
  const term = await election.candidate("a", { onChange }).waitForLeadership();
  const successor = (await connect(t)).election(name).candidate("b", { priority: 1 });
  await until(async () => (await election.status()).waiters.length === 1);
  await term.handOver("b");
  await successor.waitForLeadership();
  assert.deepEqual(events, ["stopped under a", "handover"]);
});

test("a candidate's refused handover starts another run with the same token", async (t) => {
  const [election, changes] = [(await connect(t, { ttl: HOUR })).election(unique()), [] as boolean[]];
  const candidate = election.candidate("a", {
    onChange: (isLeader, { signal }) => changes.push(isLeader) && isLeader && setTimeout(HOUR, null, { signal }),
  });
  const first = await candidate.waitForLeadership();
  await assert.rejects(first.handOver("absent"), Conflict);
  const second = await candidate.waitForLeadership();
  assert.deepEqual([first.signal.aborted, second.token, changes], [true, first.token, [true, false, true]]);
  await second.put(unique(), "");
});

test("a release during a handover takes effect after its refusal", async (t) => {
  const election = (await connect(t)).election(unique());
  const candidate = election.candidate("a");
  const first = await candidate.waitForLeadership();
  await Promise.all([assert.rejects(first.handOver("absent"), Conflict), first.release()]);
  assert.ok((await candidate.waitForLeadership()).token > first.token);
});

test("a listener that hands its term over does not wait for itself", async (t) => {
  const [election, refusal] = [(await connect(t, { ttl: HOUR })).election(unique()), Promise.withResolvers()];
  let calls = 0;
  election.candidate("a", { onChange: (_, term) => ++calls === 1 && term.handOver("absent").catch(refusal.resolve) });
  assert.ok((await refusal.promise) instanceof Conflict);
  await until(() => calls === 3);
});

test("resign and close stop waiting for a hung listener, which keeps the term and fails the health check", async (t) => {
  const [hung, log] = [new Gate(), [] as string[]];
  const client = await connect(t, { ttl: HOUR, closeTimeout: 10, logger: { warn: (line) => log.push(line) } });
  const election = client.election(unique());
  const candidate = election.candidate("a", { onChange: (isLeader) => isLeader || hung.opened });
  const { token } = await candidate.waitForLeadership();
  await candidate.resign();
  await candidate.close();
  assert.equal(log.filter((line) => line.includes("onChange listener")).length, 2);
  assert.ok((await client.health()).error instanceof Busy);
  assert.equal((await election.leader())?.token, token);
  hung.open();
  await until(async () => (await election.leader()) === null);
  assert.equal((await client.health()).healthy, true);
});

test("a leader that stops at the signal of a release campaigns again, and has not failed", async (t) => {
  const [name, log] = [unique(), [] as string[]];
  const election = (await connect(t, { ttl: HOUR, logger: { warn: (line) => line.includes(name) && log.push(line) } })).election(
    name,
  );
  const started = Promise.withResolvers<Leadership>();
  let runs = 0;
  const running = election.run("a", (term) => {
    started.resolve(term);
    return ++runs === 1 ? setTimeout(HOUR, 0n, { signal: term.signal }) : term.token;
  });
  const first = await started.promise;
  await first.release();
  assert.ok(((await running) ?? 0n) > first.token);
  const candidate = election.candidate("a", { onChange: (isLeader, { signal }) => isLeader && setTimeout(HOUR, null, { signal }) });
  await (await candidate.waitForLeadership()).release();
  await candidate.waitForLeadership();
  assert.deepEqual(log, []);
});

test("a listener that fails at the start ends its term, and the candidate campaigns again", async (t) => {
  const [error, changes, healths] = [new RangeError("boom"), [] as boolean[], [] as Promise<unknown>[]];
  const logger = {
    warn: (line: string) => line.includes("boom") && healths.push(failing.health().then((health) => health.error?.cause)),
  };
  const failing: Client = await connect(t, { ttl: HOUR, logger });
  failing.election(unique()).candidate("a", {
    onChange: (isLeader, term) => {
      if (changes.push(isLeader) > 1) return;
      skipMargin(term, HOUR);
      throw error;
    },
  });
  await until(() => changes.length === 3);
  assert.deepEqual([changes, await healths[0], (await failing.health()).healthy], [[true, false, true], error, true]);
});

test("a candidate names itself exactly while it leads", async (t) => {
  const [name, stopped] = [unique(), new Gate()];
  const predecessor = await (await connect(t)).election(name).campaign("a");
  const election = (await connect(t, { label: "own" })).election(name);
  const candidate = election.candidate("b", { onChange: (isLeader) => isLeader || stopped.opened });
  assert.equal((await candidate.leader())?.token, predecessor.token);
  await predecessor.resign();
  const term = await candidate.waitForLeadership();
  await term.proclaim("c");
  assert.deepEqual(await candidate.leader(), { value: "c", token: term.token, label: "own" });
  const closed = candidate.close();
  assert.deepEqual([await candidate.leader(), (await election.leader())?.token], [null, term.token]);
  stopped.open();
  await closed;
});

test("a candidate that has not learnt of its election names no leader", async (t) => {
  const [name, proxy] = [unique(), await faulty(t)];
  proxy.faults.set("/v1/session/watch", hang);
  const predecessor = await (await connect(t)).election(name).campaign("a");
  const election = (await connect(t, { endpoints: proxy.endpoint, ttl: HOUR })).election(name);
  const candidate = election.candidate("b");
  await until(async () => (await election.status()).waiters.length === 1);
  await predecessor.resign();
  await until(async () => (await election.leader())?.value === "b");
  const leader = await candidate.leader();
  assert.equal(leader !== null, candidate.isLeader);
});

test("a semaphore warns once of another limit, but not of one that it has set", async (t) => {
  const [name, log] = [unique(), [] as string[]];
  const client = await connect(t, { logger: { warn: (line) => line.includes(name) && log.push(line) } });
  const first = client.semaphore(name, { limit: 2 });
  await first.setLimit(3);
  await first.request(Boolean);
  assert.deepEqual(log, []);
  for (let round = 0; round < 2; round++) await client.semaphore(name, { limit: 1 }).request(Boolean);
  assert.equal(log.length, 1);
});
