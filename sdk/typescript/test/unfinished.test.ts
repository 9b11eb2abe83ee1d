import assert from "node:assert/strict";
import { PassThrough, Readable } from "node:stream";
import { finished } from "node:stream/promises";
import { test } from "node:test";

import type { Handler, Middleware } from "baton-client";

import { drained, newQueue } from "./support.js";

function* generator(): Generator<number> {
  yield 1;
}

async function* asyncGenerator(): AsyncGenerator<number> {
  yield await Promise.resolve(1);
}

test("a generator or a callback-style function is refused", async (t) => {
  const queue = await newQueue(t);
  for (const handler of [generator, asyncGenerator, (_: unknown, done: () => void) => done()]) {
    assert.throws(() => queue.work(handler as Handler<unknown>), { name: "Invalid", message: /generator|callback/ });
  }
  assert.throws(() => queue.work(Boolean, { middleware: [generator] }), { name: "Invalid", message: /generator/ });
});

const UNFINISHED: Record<string, () => unknown> = {
  "a generator": generator,
  "an async generator": asyncGenerator,
  "a lazy iterator": () => [1].values().map(String),
  "a pipe": () => Readable.from(["a"]).pipe(new PassThrough()),
  "a readable web stream": () => new ReadableStream(),
  "a writable web stream": () => new WritableStream(),
};
const dropResult: Middleware = (_, next) => next().then(() => undefined);

for (const [name, work] of Object.entries(UNFINISHED)) {
  test(`returning ${name} fails the attempt, with or without middleware`, async (t) => {
    for (const middleware of [[], [dropResult]]) {
      const queue = await newQueue(t);
      const { id } = await queue.push(1, { attempts: 1 });
      queue.work(() => work(), { middleware });
      await assert.rejects(queue.wait(id), { name: "JobDead", message: /the handler returned/ });
    }
  });
}

test("the result of finished work is acknowledged", async (t) => {
  const [queue, stream] = [await newQueue<number>(t), Readable.from(["a"])];
  await finished(stream.resume());
  const results = [stream, new Response("a"), [1].values()];
  await queue.pushMany(results.map((_, payload) => ({ payload, attempts: 1 })));
  queue.work((job) => results[job.payload]);
  await drained(queue);
  assert.equal((await queue.stats()).dead, 0);
});
