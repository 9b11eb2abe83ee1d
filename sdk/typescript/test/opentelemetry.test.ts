import assert from "node:assert/strict";
import { test } from "node:test";

import { SpanStatusCode, type Attributes, type MeterProvider, type TracerProvider } from "@opentelemetry/api";
import { openTelemetryHook } from "baton-client/opentelemetry";

import { connect, unique } from "./support.js";

test("operations become spans, and metrics without the lock's name", async (t) => {
  const [spans, points]: [unknown[], unknown[]] = [[], []];
  const startSpan = (name: string, { attributes }: { attributes: Attributes }): object => {
    const span = { name, ...attributes };
    return {
      setAttribute: (key: string, value: string) => Object.assign(span, { [key]: value }),
      setStatus: (status: object) => Object.assign(span, status),
      recordException: () => undefined,
      end: () => spans.push(span),
    };
  };
  const create = (name: string): object => ({
    add: (value: number, attributes: Attributes) => points.push([name, value, attributes]),
    record: (_: number, attributes: Attributes) => points.push([name, attributes]),
  });
  const hook = openTelemetryHook({
    tracerProvider: { getTracer: () => ({ startSpan }) } as unknown as TracerProvider,
    meterProvider: {
      getMeter: () => ({ createHistogram: create, createCounter: create, createUpDownCounter: create }),
    } as unknown as MeterProvider,
  });
  const [client, name, lock] = [await connect(t, { hooks: [hook] }), unique(), { "baton.resource": "lock" }];
  let token = 0;
  await assert.rejects(
    client.locks.request(name, (hold) => {
      token = Number(hold.token);
      throw new RangeError();
    }),
  );
  assert.deepEqual(spans, [
    { name: "baton.acquire", ...lock, "baton.name": name, "baton.outcome": "ok" },
    {
      name: "baton.hold",
      ...lock,
      "baton.name": name,
      "baton.outcome": "error",
      "baton.fencing_token": token,
      code: SpanStatusCode.ERROR,
    },
  ]);
  assert.deepEqual(points, [
    ["baton.client.session.transitions", 1, { "baton.state": "connected" }],
    ["baton.client.acquire.duration", { ...lock, "baton.outcome": "ok" }],
    ["baton.client.holds", 1, lock],
    ["baton.client.holds", -1, lock],
    ["baton.client.hold.duration", { ...lock, "baton.outcome": "error" }],
  ]);
});
