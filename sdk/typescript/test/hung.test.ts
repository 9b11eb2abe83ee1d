import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import type { Job, Queue } from "baton-client";

import { connect, drained, Gate, newQueue, reaches, unique, until } from "./support.js";

async function pushOverdue(queue: Queue<unknown>, count: number): Promise<void> {
  await queue.pushMany(Array.from({ length: count }, () => ({ payload: "hang", timeLimit: 50, attempts: 1 })));
}

/** Keeps an overdue job available until `isDone`. In a stalled process, jobs time out before their handlers start. */
function supplyOverdue(queue: Queue<unknown>, isDone: () => boolean | Promise<boolean>): Promise<void> {
  return until(async () => {
    if ((await queue.stats()).available === 0) await pushOverdue(queue, 1);
    return isDone();
  });
}

/** Returns a handler that hangs in each job with the payload "hang", until `resume` is called. */
function hanging(t: TestContext): { handler: (job: Job<unknown>) => unknown; resume: () => void } {
  const gate = new Gate();
  t.after(gate.open);
  return { handler: (job) => job.payload !== "hang" || gate.opened, resume: gate.open };
}

// The cases run concurrently, because a handler needs 2 s to count as hung.
test("hung handlers", { concurrency: true }, async (t) => {
  await Promise.all([
    t.test("free their slots up to the bound", async (t) => {
      const [{ handler }, client] = [hanging(t), await connect(t)];
      const queue = client.queue(unique());
      await pushOverdue(queue, 32);
      await queue.push("healthy");
      queue.work(handler, { concurrency: 32 });
      await drained(queue);
      assert.deepEqual([(await queue.stats()).dead, (await client.health()).healthy], [32, true]);
    }),

    t.test("of a cancelled job free their slots, and do not delay close", async (t) => {
      const [{ handler }, client] = [hanging(t), await connect(t, { ttl: 3000, closeTimeout: 3_600_000 })];
      const queue = client.queue(unique());
      const { id } = await queue.push("hang");
      await queue.push("healthy");
      queue.work(handler, { grace: 0 });
      await reaches(queue, { claimed: 1 });
      await queue.cancel([id]);
      await drained(queue);
      await client.close();
    }),

    t.test("add no slot when they return late", async (t) => {
      const [{ handler, resume }, gate] = [hanging(t), new Gate()];
      t.after(gate.open);
      const queue = await newQueue(t);
      await pushOverdue(queue, 1);
      await queue.pushMany([{ payload: 1 }, { payload: 2 }, { payload: 3 }]);
      queue.work((job) => (job.payload === 1 ? resume() : job.payload === "hang" ? handler(job) : gate.opened));
      await reaches(queue, { dead: 1, claimed: 1, available: 1 });
    }),

    t.test("end a foreground worker beyond the bound", async (t) => {
      const [{ handler }, queue] = [hanging(t), await newQueue(t)];
      await pushOverdue(queue, 33);
      const { done } = queue.work(handler, { concurrency: 32, grace: 3_600_000 });
      let hasEnded = false;
      const ending = assert.rejects(done, { name: "Busy", message: /33 handlers .* are hung/ }).finally(() => (hasEnded = true));
      await Promise.all([ending, supplyOverdue(queue, () => hasEnded)]);
    }),

    t.test("make a background worker unhealthy until it is within the bound", async (t) => {
      const [{ handler, resume }, client] = [hanging(t), await connect(t)];
      const queue = client.queue(unique());
      await pushOverdue(queue, 33);
      queue.work(handler, { concurrency: 32 });
      await supplyOverdue(queue, async () => /are hung/.test((await client.health()).error?.message ?? ""));
      resume();
      await queue.push("healthy");
      await drained(queue);
      await until(async () => (await client.health()).healthy);
    }),
  ]);
});
