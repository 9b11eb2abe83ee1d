// The OpenTelemetry setup.

import { appendFileSync, openSync } from "node:fs";
import { ExportResultCode } from "@opentelemetry/core";
import { NodeTracerProvider, SimpleSpanProcessor, type ReadableSpan, type SpanExporter } from "@opentelemetry/sdk-trace-node";

/** Returns a line of JSON with the field names of Go's `stdouttrace` exporter, so that one query reads the spans of both sides. */
function format(span: ReadableSpan): string {
  const record = {
    Name: span.name,
    SpanContext: { TraceID: span.spanContext().traceId, SpanID: span.spanContext().spanId },
    Parent: { SpanID: span.parentSpanContext?.spanId ?? "0000000000000000" },
    Attributes: Object.entries(span.attributes).map(([Key, Value]) => ({ Key, Value: { Value } })),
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
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
}
