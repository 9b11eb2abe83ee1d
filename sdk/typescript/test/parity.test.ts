import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { Busy, Closed, Compacted, Conflict, Lost, OutcomeUnknown, Unavailable, type KeyEvent } from "baton-client";

import { aborted, connect, expireSession, Gate, interceptOnce, mock, post, unique, until, waiters } from "./support.js";

async function nextEvent(events: AsyncGenerator<KeyEvent, void>): Promise<string> {
  const { value } = await events.next();
  return value ? `${value.type} ${value.value}` : "done";
}

test("a semaphore lists its participants, and asks its holders to release", async (t) => {
  const semaphore = (await connect(t)).semaphore(unique(), { limit: 3 });
  const hold = await semaphore.acquire({ permits: 2, value: "a" });
  const waiting = semaphore.acquire({ permits: 3 });
  const { holders, waiters, limit } = await semaphore.status();
  assert.deepEqual([holders[0]?.token, holders[0]?.value, waiters[0]?.permits, limit], [hold.token, "a", 3, 3]);
  assert.equal(await semaphore.askToRelease("deploy"), 1);
  await aborted(hold.releaseRequested);
  await hold.release();
  await waiting;
});

test("a schedule can be set, paused, listed and deleted", async (t) => {
  const queue = (await connect(t)).queue<{ n: number }>(unique());
  const created = await queue.setSchedule("nightly", "@daily", { n: 1 }, { priority: 0, overlap: "FORBID" });
  assert.ok(created.nextRun instanceof Date);
  await queue.pauseSchedule("nightly");
  const listed = (await Array.fromAsync(queue.schedules())).map((each) => [each.payload, each.priority, each.overlap, each.paused]);
  assert.deepEqual(listed, [[{ n: 1 }, 0, "FORBID", true]]);
  assert.equal((await queue.resumeSchedule("nightly")).paused, false);
  assert.deepEqual([await queue.deleteSchedule("nightly"), await queue.deleteSchedule("nightly")], [true, false]);
});

test("a key with a TTL expires, and blocks putIfAbsent until then", async (t) => {
  const [{ kv }, key] = [await connect(t), unique()];
  assert.deepEqual([await kv.putIfAbsent(key, "a", { ttl: 60_000 }), await kv.putIfAbsent(key, "b")], [true, false]);
  await kv.put(key, "c", { ttl: 1000 });
  await until(async () => (await kv.get(key)) === null);
});

test("a refused write revokes its lease", async (t) => {
  const proxy = await interceptOnce(t, "/v3/kv/put", (call) => call.refuse("PERMISSION_DENIED"));
  await assert.rejects((await connect(t, { endpoints: proxy.endpoint })).kv.put(unique(), "", { ttl: 60_000 }));
  assert.equal(proxy.calls.at(-1)?.path, "/v1/session/close");
});

test("a write whose TTL has passed is retried once with a new lease", async (t) => {
  const proxy = await mock(t, (call) => (call.path === "/v3/kv/put" ? call.refuse("SESSION_EXPIRED") : call.forward()));
  await assert.rejects((await connect(t, { endpoints: proxy.endpoint })).kv.put(unique(), "", { ttl: 1000 }), Unavailable);
  assert.equal(new Set(proxy.calls.filter((call) => call.path === "/v3/kv/put").map((call) => call.body.lease)).size, 2);
});

test("a candidate holds its term until its listener has settled, even if the listener closes it", async (t) => {
  const [client, name] = [await connect(t), unique()];
  const observer = (await connect(t)).election(name);
  let leader: string | undefined;
  const candidate = client.election(name).candidate("a", {
    onChange: async (isLeader): Promise<void> => {
      if (isLeader) return;
      await Promise.all([candidate.resign(), candidate.close(), client.close()]);
      leader = (await observer.leader())?.value;
    },
  });
  await candidate.waitForLeadership();
  await client.close();
  assert.deepEqual([leader, await observer.leader()], ["a", null]);
});

test("a candidate campaigns again after a resignation and a loss", async (t) => {
  const [client, changes] = [await connect(t), [] as boolean[]];
  const candidate = client.election(unique()).candidate("a", { onChange: (isLeader) => changes.push(isLeader) });
  await candidate.waitForLeadership();
  await candidate.resign();
  await candidate.waitForLeadership();
  await expireSession(client);
  await candidate.waitForLeadership();
  await candidate.close();
  assert.deepEqual(changes, [true, false, true, false, true, false]);
  await assert.rejects(candidate.waitForLeadership(), Closed);
});

test("a candidate keeps its successor out during the stop margin", async (t) => {
  const [name, began] = [unique(), performance.now()];
  const elected = new Gate();
  (await connect(t, { stopMargin: 1500 })).election(name).candidate("a", { maxHold: 100, onChange: elected.open });
  await elected.opened;
  await (await connect(t)).election(name).campaign("b");
  assert.ok(performance.now() - began >= 1500);
});

test("a task's result is encoded like an output, and one that cannot be does not repeat the task", async (t) => {
  const client = await connect(t);
  assert.equal((await client.once(unique()).run(() => ({ rows: 42 }))).value, '{"rows":42}');
  const once = client.once(unique());
  await assert.rejects(
    once.run(() => NaN),
    /has completed with an empty result/,
  );
  assert.equal((await once.run(() => "again")).value, "");
});

test("a task runs once, even if its result is forgotten before a waiter's turn", async (t) => {
  const [name, started, finish, forgotten] = [unique(), new Gate(), new Gate(), new Gate()];
  let reads = 0;
  const proxy = await mock(t, (call) => {
    if (call.path === "/v3/kv/range" && ++reads === 2) void forgotten.opened.then(call.forward);
    else call.forward();
  });
  const [client, other] = [await connect(t), await connect(t, { endpoints: proxy.endpoint })];
  const once = client.once(name);
  await assert.rejects(
    once.run(() => Promise.reject(new RangeError())),
    RangeError,
  );
  const first = once.run(async () => {
    started.open();
    await finish.opened;
    return "first";
  });
  await started.opened;
  await assert.rejects(
    once.run(() => "busy", { timeout: 0 }),
    Busy,
  );
  const second = other.once(name).run(() => "second");
  await waiters(client, `baton.recipes/once/${name}/line`, 1);
  finish.open();
  assert.deepEqual([(await first).value, (await once.get())?.value, await once.forget()], ["first", "first", true]);
  forgotten.open();
  assert.equal((await second).value, "first");
});

test("a watch delivers each event once across a broken stream, and ends with the client", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const [client, prefix] = [await connect(t, { endpoints: proxy.endpoint }), unique()];
  const events = await client.kv.watch(prefix, { prefix: true });
  await client.kv.put(`${prefix}a`, "1");
  assert.equal(await nextEvent(events), "PUT 1");
  proxy.calls.find((call) => call.path === "/v3/watch")?.response.destroy();
  await client.kv.delete(`${prefix}a`);
  await client.kv.put(`${prefix}b`, "2");
  assert.deepEqual([await nextEvent(events), await nextEvent(events)], ["DELETE ", "PUT 2"]);
  assert.equal((await Promise.all([nextEvent(events), client.close()]))[0], "done");
});

test("an idle watch advances past a compaction", async (t) => {
  let progress = 0n;
  let endStream = (): void => undefined;
  const proxy = await mock(t, (call) => {
    if (call.path === "/v3/watch") {
      call.response.on("pipe", (upstream) => {
        // A clean end lets the client read every message that the proxy has forwarded.
        endStream = () => void (upstream.unpipe(), call.response.end());
        createInterface(upstream)
          .on("error", () => undefined)
          .on("line", (line) => {
            const { result } = JSON.parse(line) as { result: { created?: boolean; header: { revision: string } } };
            if (!result.created) progress = BigInt(result.header.revision);
          });
      });
    }
    call.forward();
  });
  const streams = (): number => proxy.calls.filter(({ path }) => path === "/v3/watch").length;
  const [{ kv }, key] = [await connect(t), unique()];
  const event = nextEvent(await (await connect(t, { endpoints: proxy.endpoint })).kv.watch(key));
  await until(() => progress > 0n);

  // The compaction must pass the watch's start revision, which is that of the first write.
  await kv.put(unique(), "");
  const revision = await kv.put(unique(), "");
  await until(() => progress >= revision);
  await post("/v3/kv/compaction", { revision: String(revision) });

  const opened = streams();
  endStream();
  await until(() => streams() > opened);
  await kv.put(key, "late");
  assert.equal(await event, "PUT late");
});

test("a watch fails if its events were compacted", async (t) => {
  const [{ kv }, key] = [await connect(t), unique()];
  const fromRevision = await kv.put(key, "1");
  await post("/v3/kv/compaction", { revision: String(await kv.put(key, "2")) });
  await assert.rejects(nextEvent(await kv.watch(key, { fromRevision })), Compacted);
});

test("a refused handover keeps the term, and one in doubt loses it", async (t) => {
  let reason = "CONFLICT";
  const proxy = await mock(t, (call) => (call.path === "/v1/hand-over" ? call.refuse(reason) : call.forward()));
  const leadership = await (await connect(t, { endpoints: proxy.endpoint })).election(unique()).campaign("a");
  await assert.rejects(leadership.handOver("b"), Conflict);
  leadership.check();
  reason = "INTERNAL";
  await assert.rejects(leadership.handOver("b"), OutcomeUnknown);
  assert.ok(leadership.signal.reason instanceof Lost);
});

test("a handover elects the chosen candidate, and ends the handle without an error", async (t) => {
  const name = unique();
  const enter = async (value: string, priority: number) => (await connect(t)).election(name).candidate(value, { priority });
  const election = (await connect(t)).election(name);
  const leadership = await (await enter("a", 5)).waitForLeadership();
  const [chosen] = [await enter("b", 9), await enter("c", 1)];
  const succession = async (): Promise<string> => (await election.status()).waiters.map(({ value }) => value).join();
  await until(async () => (await succession()) === "c,b");
  await leadership.handOver((await election.status()).waiters[1] ?? "");
  assert.equal(leadership.signal.aborted, true);
  await (await chosen.waitForLeadership()).put(unique(), "fenced with the final token");
  await until(async () => (await succession()) === "c,a");
});
