// A value either arrives with its content, or is refused before anything is sent.

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import type { Job, NewJob, PushOptions, Queue } from "baton-client";

import { connect, mock, newQueue, unique } from "./support.js";

class Point {
  x = 1;
  get double(): number {
    return 2 * this.x;
  }
}

class Cart {
  items = [1];
  [Symbol.iterator](): Iterator<number> {
    return this.items.values();
  }
}

class Ping {
  describe(): string {
    return "ping";
  }
}

class Money {
  readonly #cents = 1;
  get cents(): number {
    return this.#cents;
  }
}

class Failure extends Error {
  status = 500;
}

function* numbers(): Generator<number> {
  yield 1;
}

async function* pages(): AsyncGenerator<number> {
  yield await Promise.resolve(1);
}

const iterator = (): unknown => [1].values().map(String);
const ITERATOR = "JSON cannot represent an object of type Iterator; convert it with Array.from";

/** Each value, with a pattern for its type and the remedy. */
const REFUSED: Record<string, [unknown, RegExp]> = {
  "an iterator helper": [iterator(), /Iterator; .*Array\.from$/],
  "a generator": [numbers(), /Generator; .*Array\.from$/],
  "an iterable object": [{ [Symbol.iterator]: numbers }, /Object; .*Array\.from$/],
  "an async generator": [pages(), /AsyncGenerator; .*Array\.fromAsync$/],
  "a stream": [Readable.from([1]), /Readable; .*Array\.fromAsync$/],
  "a promise": [Promise.resolve(1), /Promise; await it$/],
  "a thenable": [Object.assign(Object.create({ then: String }), { sql: "" }), /Object; await it$/],
  "a Map": [new Map([[1, 2]]), /Map; .*Object\.fromEntries$/],
  "a Map of another realm": [runInNewContext("new Map([[1, 2]])"), /Map; .*Object\.fromEntries$/],
  "a Set": [new Set([1]), /Set; .*Array\.from$/],
  "a WeakMap": [new WeakMap(), /WeakMap; .*plain object/],
  "an Error with a field": [new Failure("lost"), /Failure; .*plain object/],
  "a RegExp": [/a/, /RegExp; .*string/],
  "a typed array": [Float64Array.of(1), /Float64Array; .*base64/],
  "an ArrayBuffer": [new ArrayBuffer(1), /ArrayBuffer; .*base64/],
  URLSearchParams: [new URLSearchParams("a=1"), /URLSearchParams; .*Array\.from$/],
  "an instance with only private fields": [new Money(), /Money; .*toJSON/],
  "an object with only inherited values": [Object.create({ a: 1 }), /Object; .*plain object/],
  "an invalid Date": [new Date(NaN), /invalid Date; use/],
  "a function": [String, /a function; omit it/],
  "a symbol": [Symbol(), /a symbol; omit it/],
  "a boxed symbol": [Object(Symbol()), /a symbol; omit it/],
  NaN: [NaN, /NaN; use null/],
  "a boxed NaN": [Object(NaN), /NaN; use null/],
  "an infinity": [-Infinity, /-Infinity; use null/],
  "a Set from toJSON": [{ toJSON: () => new Set([1]) }, /Set; .*Array\.from$/],
};

for (const [name, [value, message]] of Object.entries(REFUSED)) {
  test(`a push refuses ${name}`, async (t) => {
    const queue = await newQueue(t);
    for (const payload of [value, [value], { value }]) await assert.rejects(queue.push(payload), { name: "Invalid", message });
  });
}

test("a push refuses undefined, unless it is a property", async (t) => {
  const queue = await newQueue(t);
  for (const payload of [undefined, [undefined], new Array(1)])
    await assert.rejects(queue.push(payload), { name: "Invalid", message: /undefined; use null/ });
});

test("a push refuses a cycle", async (t) => {
  const payload: unknown[] = [];
  payload.push(payload);
  await assert.rejects((await newQueue(t)).push(payload), { name: "Invalid", message: /circular/ });
});

test("a binary payload needs the encoding bytes", async (t) => {
  await assert.rejects((await newQueue(t)).push(Buffer.of(1)), { name: "Invalid", message: /encoding "bytes"/ });
});

/** Each value, with what a worker gets. */
const ACCEPTED: Record<string, [unknown, unknown]> = {
  null: [null, null],
  "an optional property": [{ a: undefined, b: null }, { b: null }],
  "an instance": [new Point(), { x: 1 }],
  "an iterable instance with fields": [new Cart(), { items: [1] }],
  "an instance without data": [new Ping(), {}],
  "an object without a prototype": [Object.assign(Object.create(null), { a: 1 }), { a: 1 }],
  "a proxy": [new Proxy({ a: [1] }, {}), { a: [1] }],
  "objects of another realm": [runInNewContext("({ a: [{}], b: new Date(0) })"), { a: [{}], b: "1970-01-01T00:00:00.000Z" }],
  "properties named then and next": [
    { then: 1, next: 2 },
    { then: 1, next: 2 },
  ],
  "boxed primitives": [[1, "a", true, 2n ** 60n].map(Object), [1, "a", true, 2n ** 60n]],
  "a Temporal value": [Temporal.PlainDate.from("2027-01-02"), "2027-01-02"],
  "a Set with toJSON": [Object.assign(new Set([1]), { toJSON: () => [1] }), [1]],
};

for (const [name, [value, expected]] of Object.entries(ACCEPTED)) {
  test(`a push keeps the content of ${name}`, async (t) => {
    const queue = await newQueue(t);
    const { id } = await queue.push({ value });
    assert.deepEqual((await queue.job(id)).payload, { value: expected });
  });
}

test("the encoding bytes accepts a Uint8Array of another realm", async (t) => {
  const queue = (await connect(t)).queue(unique(), { encoding: "bytes" });
  const { id } = await queue.push(runInNewContext("Uint8Array.of(255)") as Uint8Array);
  assert.deepEqual((await queue.job(id)).payload, Buffer.of(255));
});

test("a refusal names the path of the part", async (t) => {
  const shared = { a: {} };
  const payload = { before: [shared], users: [shared, { toJSON: () => ({ shared, "user ids": iterator() }) }] };
  await assert.rejects((await newQueue(t)).push(payload), { message: `invalid payload.users[1]["user ids"]: ${ITERATOR}` });
});

const good = { payload: 1 };
const bad = { payload: { ids: iterator() } };

/** Each call, by the path in its refusal. */
const CALLS: Record<string, (queue: Queue<unknown>) => Promise<unknown>> = {
  "jobs[1].payload.ids": (queue) => queue.pushMany([good, bad]),
  "parts[1].payload.ids": (queue) => queue.pushBatch([good, bad], [good]),
  "then[0].payload.ids": (queue) => queue.pushBatch([good], [bad]),
  "payload.ids": (queue) => queue.setSchedule("daily", "0 0 * * *", bad.payload),
};

for (const [path, call] of Object.entries(CALLS)) {
  test(`a call sends nothing if it refuses ${path}`, async (t) => {
    const proxy = await mock(t, ({ forward }) => forward());
    await assert.rejects(call(await newQueue(t, { endpoints: proxy.endpoint })), { message: `invalid ${path}: ${ITERATOR}` });
    assert.deepEqual(proxy.calls, []);
  });
}

const EFFECTS: Record<string, (job: Job<unknown>) => unknown> = {
  "payload.ids": (job) => job.thenPush("next", bad.payload),
  "parts[0].payload.ids": (job) => job.thenPushBatch("next", [bad], [good]),
  "output.ids": (job) => job.setOutput(bad.payload),
};

for (const [path, effect] of Object.entries(EFFECTS)) {
  test(`a job refuses an iterator at ${path}`, async (t) => {
    const queue = await newQueue(t);
    await queue.push(1);
    const outcome = new Promise((resolve) => queue.work((job) => resolve(Promise.try(effect, job))));
    await assert.rejects(outcome, { name: "Invalid", message: `invalid ${path}: ${ITERATOR}` });
  });
}

test("a task's result refuses an iterator", async (t) => {
  const result = (await connect(t)).once(unique()).run(() => bad.payload);
  await assert.rejects(result, { name: "Invalid", message: /invalid result\.ids: .* Iterator/ });
});

test("a list of jobs must be an array", async (t) => {
  const queue = await newQueue(t);
  for (const list of [new Map([[good, good]]), new Set([good]), [good].values(), good, "ab"]) {
    const jobs = list as unknown as NewJob<unknown>[];
    await assert.rejects(queue.pushMany(jobs), { name: "Invalid", message: /^invalid jobs .*: must be an array$/ });
    await assert.rejects(queue.pushBatch(jobs, [good]), { name: "Invalid", message: /^invalid parts .*: must be an array$/ });
    await assert.rejects(queue.pushBatch([good], jobs), { name: "Invalid", message: /^invalid then .*: must be an array$/ });
  }
});

test("a job in a list must be an object", async (t) => {
  const jobs = [good, new Map([["payload", 1]])] as NewJob<unknown>[];
  await assert.rejects((await newQueue(t)).pushMany(jobs), {
    message: /^invalid jobs\[1\] Map.*: must be an object with a payload$/,
  });
});

test("headers and options must not be collections, whose entries would be lost", async (t) => {
  const queue = await newQueue(t);
  for (const options of [{ headers: new Headers({ a: "b" }) }, { headers: new Map([["a", "b"]]) }, new Map([["delay", 1]])])
    await assert.rejects(queue.push(1, options as PushOptions), { name: "Invalid", message: /must be an? (plain )?object/ });
});
