package batonotel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"baton.example/baton"
	"baton.example/baton/batontest"
	batonotel "baton.example/baton/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestAFailedHoldHasChildSpansAndMetricsWithoutTheLockName(t *testing.T) {
	spans, reader := tracetest.NewSpanRecorder(), metric.NewManualReader()
	tracers := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	hook, err := batonotel.NewHook(tracers, metric.NewMeterProvider(metric.WithReader(reader)))
	if err != nil {
		t.Fatal(err)
	}
	client := batontest.Start(t).NewClient(baton.Options{Hooks: []baton.Hook{hook}})
	ctx, parent := tracers.Tracer("test").Start(t.Context(), "request")
	var token int64
	_ = client.WithLock(ctx, "a", func(_ context.Context, h *baton.Hold) error {
		token = h.Token()
		return errors.New("failed")
	})

	var got []string
	add := func(name string, set attribute.Set, value any) {
		got = append(got, fmt.Sprint(name, " ", set.Encoded(attribute.DefaultEncoder()), " ", value))
	}
	for _, span := range spans.Ended() {
		if span.Parent().Equal(parent.SpanContext()) {
			add(span.Name(), attribute.NewSet(span.Attributes()...), span.Status().Code)
		}
	}
	var collected metricdata.ResourceMetrics
	if err := reader.Collect(ctx, &collected); err != nil {
		t.Fatal(err)
	}
	for _, m := range collected.ScopeMetrics[0].Metrics {
		switch data := m.Data.(type) {
		case metricdata.Histogram[float64]:
			add(m.Name, data.DataPoints[0].Attributes, data.DataPoints[0].Count)
		case metricdata.Sum[int64]:
			add(m.Name, data.DataPoints[0].Attributes, data.DataPoints[0].Value)
		}
	}
	for _, want := range []string{
		"baton.acquire baton.name=a,baton.outcome=ok,baton.resource=lock Unset",
		fmt.Sprintf("baton.hold baton.fencing_token=%d,baton.name=a,baton.outcome=error,baton.resource=lock Error", token),
		"baton.client.acquire.duration baton.outcome=ok,baton.resource=lock 1",
		"baton.client.hold.duration baton.outcome=error,baton.resource=lock 1",
		"baton.client.holds baton.resource=lock 0",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%q is missing from %q", want, got)
		}
	}
}
