// Package batonotel records the operations of a Baton client as OpenTelemetry spans and metrics.
package batonotel

import (
	"context"
	"errors"
	"time"

	"baton.example/baton"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"
)

// buckets are in seconds. The default boundaries suit milliseconds.
var buckets = []float64{0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600}

type recorder struct {
	tracer      trace.Tracer
	durations   map[baton.OperationKind]metric.Float64Histogram
	holds       metric.Int64UpDownCounter
	transitions metric.Int64Counter
}

// NewHook returns a hook for [baton.Options.Hooks], which uses the tracer and the meter named "baton".
func NewHook(tracers trace.TracerProvider, meters metric.MeterProvider) (baton.Hook, error) {
	r := &recorder{tracer: tracers.Tracer("baton"), durations: map[baton.OperationKind]metric.Float64Histogram{}}
	meter := meters.Meter("baton")
	var holdsErr, transitionsErr error
	r.holds, holdsErr = meter.Int64UpDownCounter("baton.client.holds",
		metric.WithDescription("Holds that are neither released nor lost"), metric.WithUnit("{hold}"))
	r.transitions, transitionsErr = meter.Int64Counter("baton.client.session.transitions",
		metric.WithDescription("Changes of the session's state"), metric.WithUnit("{transition}"))
	err := errors.Join(holdsErr, transitionsErr)
	for _, kind := range []baton.OperationKind{baton.OperationAcquire, baton.OperationHold, baton.OperationJob} {
		duration, failure := meter.Float64Histogram("baton.client."+string(kind)+".duration",
			metric.WithDescription("Duration of "+string(kind)+" operations"), metric.WithUnit("s"),
			metric.WithExplicitBucketBoundaries(buckets...))
		r.durations[kind], err = duration, errors.Join(err, failure)
	}
	if err != nil {
		return baton.Hook{}, err
	}
	return baton.Hook{OnState: r.onState, Start: r.start}, nil
}

func (r *recorder) onState(state baton.State) {
	r.transitions.Add(context.Background(), 1, metric.WithAttributes(attribute.String("baton.state", string(state))))
}

func (r *recorder) start(ctx context.Context, operation baton.Operation) func(baton.Outcome, error) {
	began := time.Now()
	resource, name := attribute.String("baton.resource", operation.Resource), attribute.String("baton.name", operation.Name)
	attributes := []attribute.KeyValue{resource, name}
	if operation.Token != 0 {
		attributes = append(attributes, attribute.Int64("baton.fencing_token", operation.Token))
	}
	if operation.JobID != "" {
		attributes = append(attributes, attribute.String("baton.job.id", operation.JobID))
	}
	ctx, span := r.tracer.Start(context.WithoutCancel(ctx), "baton."+string(operation.Kind), trace.WithAttributes(attributes...))

	// The names of locks and semaphores are unbounded, and each would be a time series.
	series := metric.WithAttributes(resource)
	if operation.Resource == "election" || operation.Resource == "queue" {
		series = metric.WithAttributes(resource, name)
	}
	if operation.Kind == baton.OperationHold {
		r.holds.Add(ctx, 1, series)
	}
	return func(outcome baton.Outcome, err error) {
		if operation.Kind == baton.OperationHold {
			r.holds.Add(ctx, -1, series)
		}
		result := attribute.String("baton.outcome", string(outcome))
		r.durations[operation.Kind].Record(ctx, time.Since(began).Seconds(), series, metric.WithAttributes(result))
		span.SetAttributes(result)
		if outcome == baton.OutcomeLost || outcome == baton.OutcomeError {
			span.SetStatus(codes.Error, "")
			span.RecordError(err)
		}
		span.End()
	}
}
