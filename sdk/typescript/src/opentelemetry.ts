// The hook for OpenTelemetry. No other module may import this one, because @opentelemetry/api is optional.

import {
  metrics,
  SpanStatusCode,
  trace,
  type Attributes,
  type Histogram,
  type MeterProvider,
  type TracerProvider,
} from "@opentelemetry/api";

import { now } from "./clock.js";
import { messageOf } from "./errors.js";
import type { Hook, Operation } from "./hooks.js";
import * as validate from "./validate.js";

/** In seconds. The default boundaries suit milliseconds. */
const BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600];

export interface OpenTelemetryOptions {
  /** Default: the global provider. */
  tracerProvider?: TracerProvider | undefined;
  /** Default: the global provider, which must already be registered. */
  meterProvider?: MeterProvider | undefined;
}

/** Returns a hook that records a client's operations as spans and metrics, with the tracer and the meter named "baton". */
export function openTelemetryHook(options: OpenTelemetryOptions = {}): Hook {
  const provider = validate.rule("a provider", validate.isObject);
  validate.options(options, { tracerProvider: provider, meterProvider: provider });
  const tracer = (options.tracerProvider ?? trace).getTracer("baton");
  const meter = (options.meterProvider ?? metrics).getMeter("baton");
  const histogram = (kind: Operation["kind"]): Histogram =>
    meter.createHistogram(`baton.client.${kind}.duration`, {
      description: `Duration of ${kind} operations`,
      unit: "s",
      advice: { explicitBucketBoundaries: BUCKETS },
    });
  const durations = { acquire: histogram("acquire"), hold: histogram("hold"), job: histogram("job") };
  const holds = meter.createUpDownCounter("baton.client.holds", {
    description: "Holds that are neither released nor lost",
    unit: "{hold}",
  });
  const transitions = meter.createCounter("baton.client.session.transitions", {
    description: "Changes of the session's state",
    unit: "{transition}",
  });
  return {
    onState: (state) => transitions.add(1, { "baton.state": state }),
    start({ kind, resource, name, token, jobId }) {
      const began = now();
      const named = { "baton.resource": resource, "baton.name": name };
      // The names of locks and semaphores are unbounded, and each would be a time series.
      const series = resource === "election" || resource === "queue" ? named : { "baton.resource": resource };
      const attributes: Attributes = { ...named };
      // An attribute cannot be a bigint. Tokens are revisions, which stay far below 2^53.
      if (token !== undefined) attributes["baton.fencing_token"] = Number(token);
      if (jobId !== undefined) attributes["baton.job.id"] = jobId;
      const span = tracer.startSpan(`baton.${kind}`, { attributes });
      if (kind === "hold") holds.add(1, series);
      return (outcome, error) => {
        if (kind === "hold") holds.add(-1, series);
        durations[kind].record((now() - began) / 1000, { ...series, "baton.outcome": outcome });
        span.setAttribute("baton.outcome", outcome);
        if (outcome === "lost" || outcome === "error") {
          span.setStatus({ code: SpanStatusCode.ERROR });
          if (error !== undefined) span.recordException(error instanceof Error ? error : messageOf(error));
        }
        span.end();
      };
    },
  };
}
