// The hook and the job middleware for OpenTelemetry. No other module may import this one, because @opentelemetry/api is optional.

import {
  context,
  metrics,
  propagation,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace,
  type Attributes,
  type Histogram,
  type MeterProvider,
  type Span,
  type TracerProvider,
} from "@opentelemetry/api";

import { now } from "./clock.js";
import { messageOf } from "./errors.js";
import type { Hook, Operation } from "./hooks.js";
import { Postpone } from "./job.js";
import * as validate from "./validate.js";
import type { Middleware } from "./worker.js";

/** In seconds. The default boundaries suit milliseconds. */
const BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600];
/** Half of a job's limit for headers. Baggage often comes from a remote caller, and must not fail a push. */
const BAGGAGE_BYTES_MAX = 4096;
const provider = validate.rule("a provider", validate.isObject);

export interface OpenTelemetryOptions {
  /** Default: the global provider. */
  tracerProvider?: TracerProvider | undefined;
  /** Default: the global provider, which must already be registered. */
  meterProvider?: MeterProvider | undefined;
}

/** Returns a hook that records a client's operations as spans and metrics, with the tracer and the meter named "baton". */
export function openTelemetryHook(options: OpenTelemetryOptions = {}): Hook {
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
        if (outcome === "lost" || outcome === "error") markFailed(span, error);
        span.end();
      };
    },
  };
}

/** Push middleware that writes the active context to a job's headers, with the global propagator. Omits baggage above 4 KiB. */
export function injectTraceContext(_queue: string, headers: Record<string, string>): void {
  propagation.inject(context.active(), headers);
  if (Buffer.byteLength(headers.baggage ?? "") > BAGGAGE_BYTES_MAX) delete headers.baggage;
}

/** Returns worker middleware that runs each attempt in an active consumer span, as a child of the span in the job's headers. */
export function traceJobs(options: Pick<OpenTelemetryOptions, "tracerProvider"> = {}): Middleware {
  validate.options(options, { tracerProvider: provider });
  const tracer = (options.tracerProvider ?? trace).getTracer("baton");
  return (job, next) => {
    const attributes = {
      "messaging.system": "baton",
      "messaging.operation.type": "process",
      "messaging.destination.name": job.queue,
      "messaging.message.id": job.id,
      "baton.job.attempt": job.attempt,
    };
    // The active context is that of the code that started the worker.
    const parent = propagation.extract(ROOT_CONTEXT, job.headers);
    return tracer.startActiveSpan(`process ${job.queue}`, { kind: SpanKind.CONSUMER, attributes }, parent, async (span) => {
      try {
        return await next();
      } catch (error) {
        if (!(error instanceof Postpone)) markFailed(span, error);
        throw error;
      } finally {
        span.end();
      }
    });
  };
}

function markFailed(span: Span, error: unknown): void {
  span.setStatus({ code: SpanStatusCode.ERROR });
  if (error !== undefined) span.recordException(error instanceof Error ? error : messageOf(error));
}
