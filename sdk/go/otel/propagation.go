package batonotel

import (
	"context"
	"errors"

	"baton.example/baton"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// baggageBytesMax is half of a job's limit for headers. Baggage often comes from a remote caller, and must not fail a push.
const baggageBytesMax = 4 << 10

// w3c is the format that all of Baton's SDKs share, whatever the global propagator is.
var w3c = propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{})

// Inject is a [baton.PushMiddleware] that writes the W3C trace context and baggage of ctx to a job's headers. It omits
// baggage above 4 KiB.
func Inject(ctx context.Context, _ string, headers map[string]string) error {
	w3c.Inject(ctx, propagation.MapCarrier(headers))
	if len(headers["baggage"]) > baggageBytesMax {
		delete(headers, "baggage")
	}
	return nil
}

// Trace returns middleware for [baton.Use] that runs each attempt in a consumer span, as a child of the span in the job's
// headers. The handler's context carries the span and the baggage.
func Trace(tracers trace.TracerProvider) baton.Middleware {
	tracer := tracers.Tracer("baton")
	return func(next baton.Handler) baton.Handler {
		return func(ctx context.Context, job *baton.Job[[]byte]) error {
			ctx = w3c.Extract(ctx, propagation.MapCarrier(job.Headers()))
			ctx, span := tracer.Start(ctx, "process "+job.Queue, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
				attribute.String("messaging.system", "baton"),
				attribute.String("messaging.operation.type", "process"),
				attribute.String("messaging.destination.name", job.Queue),
				attribute.String("messaging.message.id", job.ID),
				attribute.Int("baton.job.attempt", job.Attempt),
			))
			// This error remains after a panic.
			err := errNoReturn
			defer func() {
				if err != nil && !errors.Is(err, baton.ErrPostponed) {
					span.SetStatus(codes.Error, "")
					span.RecordError(err)
				}
				span.End()
			}()
			err = next(ctx, job)
			return err
		}
	}
}

var errNoReturn = errors.New("the handler panicked or exited its goroutine")
