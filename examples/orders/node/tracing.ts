// The OpenTelemetry setup.

import { appendFileSync, openSync } from "node:fs";
import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { CompositePropagator, ExportResultCode, W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";
import { SimpleSpanProcessor, TracerProvider, type ReadableSpan, type SpanExporter } from "@opentelemetry/sdk-trace";

/** Returns a line of JSON with the field names of Go's `stdouttrace` exporter, so that one query reads the spans of both sides. */
function format(span: ReadableSpan): string {
  const record = {
    Name: span.name,
    SpanContext: { TraceID: span.spanContext().traceId, SpanID: span.spanContext().spanId },
    Parent: { SpanID: span.parentSpanContext?.spanId ?? "0000000000000000" },
    Attributes: Object.entries(span.attributes).map(([key, value]) => ({ [key]: value })),
  };
  return `${JSON.stringify(record)}\n`;
}

/** Appends each span to TRACE_FILE. In production, use an OTLP exporter. */
export function startTracing(): void {
  const file = openSync(process.env.TRACE_FILE ?? "spans.jsonl", "a");
  const exporter: SpanExporter = {
    export(spans, done) {
      appendFileSync(file, spans.map(format).join(""));
      done({ code: ExportResultCode.SUCCESS });
    },
    shutdown: () => Promise.resolve(),
  };
  // This processor exports a job's span before the acknowledgement. A batching one would lose its last spans in a crash.
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
}
