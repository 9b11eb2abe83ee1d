package batonotel_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
	batonotel "baton.example/baton/otel"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestOneTraceSpansTheProducerTheHandlerAndItsFollowUp(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	tracers := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	queue := batontest.Start(t).NewClient(baton.Options{PushMiddleware: []baton.PushMiddleware{batonotel.Inject}}).Queue("q")
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()

	producing, producer := tracers.Tracer("test").Start(ctx, "request")
	if _, err := queue.Push(producing, "first"); err != nil {
		t.Fatal(err)
	}
	err := baton.Work(ctx, queue, func(ctx context.Context, job *baton.Job[string]) error {
		if job.Payload == "first" {
			return job.ThenPush(ctx, "q", "second")
		}
		stop()
		panic("boom")
	}, baton.Use(batonotel.Trace(tracers)), baton.OnError(func(error) {}))
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	parent := producer.SpanContext()
	for _, span := range spans.Ended() {
		got = append(got, fmt.Sprint(span.Name(), " ", span.Status().Code, " ", span.Parent().Equal(parent.WithRemote(true))))
		parent = span.SpanContext()
	}
	if want := []string{"process q Unset true", "process q Error true"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}
