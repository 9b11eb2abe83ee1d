package main

import (
	"cmp"
	"os"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// startTracing appends each span to TRACE_FILE as a line of JSON. In production, use an OTLP exporter.
func startTracing() error {
	file, err := os.OpenFile(cmp.Or(os.Getenv("TRACE_FILE"), "spans.jsonl"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	exporter, err := stdouttrace.New(stdouttrace.WithWriter(file))
	if err != nil {
		return err
	}
	// A syncer exports a job's span before the acknowledgement. A batcher would lose its last spans in a crash.
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)))
	return nil
}
