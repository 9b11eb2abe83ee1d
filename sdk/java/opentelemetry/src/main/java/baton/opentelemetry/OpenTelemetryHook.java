package baton.opentelemetry;

import baton.Hook;
import baton.SessionState;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.metrics.DoubleHistogram;
import io.opentelemetry.api.metrics.LongCounter;
import io.opentelemetry.api.metrics.LongUpDownCounter;
import io.opentelemetry.api.metrics.Meter;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import java.util.EnumMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Records a client's operations as spans and metrics. Pass it to {@link baton.Client.Builder#hook}. */
public final class OpenTelemetryHook implements Hook {
    private static final AttributeKey<String> RESOURCE = AttributeKey.stringKey("baton.resource");
    private static final AttributeKey<String> NAME = AttributeKey.stringKey("baton.name");
    private static final AttributeKey<String> OUTCOME = AttributeKey.stringKey("baton.outcome");
    private static final AttributeKey<String> STATE = AttributeKey.stringKey("baton.state");
    /** In seconds. The default boundaries suit milliseconds. */
    private static final List<Double> BUCKETS =
            List.of(0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 3600.0);

    private final Tracer tracer;
    private final Map<Kind, DoubleHistogram> durations = new EnumMap<>(Kind.class);
    private final LongUpDownCounter holds;
    private final LongCounter transitions;

    /** Creates a hook that uses the tracer and the meter named "baton". */
    public OpenTelemetryHook(OpenTelemetry telemetry) {
        tracer = telemetry.getTracer("baton");
        Meter meter = telemetry.getMeter("baton");
        for (Kind kind : Kind.values()) {
            DoubleHistogram duration = meter.histogramBuilder("baton.client." + label(kind) + ".duration")
                    .setDescription("Duration of " + label(kind) + " operations")
                    .setUnit("s")
                    .setExplicitBucketBoundariesAdvice(BUCKETS)
                    .build();
            durations.put(kind, duration);
        }
        holds = meter.upDownCounterBuilder("baton.client.holds")
                .setDescription("Holds that are neither released nor lost")
                .setUnit("{hold}")
                .build();
        transitions = meter.counterBuilder("baton.client.session.transitions")
                .setDescription("Changes of the session's state")
                .setUnit("{transition}")
                .build();
    }

    @Override
    public void onState(SessionState state) {
        transitions.add(1, Attributes.of(STATE, label(state)));
    }

    @Override
    public Completion start(Operation operation) {
        long began = System.nanoTime();
        Span span = startSpan(operation);
        // The names of locks and semaphores are unbounded, and each would be a time series.
        Attributes series = operation.resource().equals("election") || operation.kind() == Kind.JOB
                ? Attributes.of(RESOURCE, operation.resource(), NAME, operation.name())
                : Attributes.of(RESOURCE, operation.resource());
        if (operation.kind() == Kind.HOLD) {
            holds.add(1, series);
        }
        return (outcome, error) -> {
            if (operation.kind() == Kind.HOLD) {
                holds.add(-1, series);
            }
            Attributes result = series.toBuilder().put(OUTCOME, label(outcome)).build();
            durations.get(operation.kind()).record((System.nanoTime() - began) / 1e9, result);
            span.setAttribute(OUTCOME, label(outcome));
            if (outcome == Outcome.LOST || outcome == Outcome.ERROR) {
                span.setStatus(StatusCode.ERROR);
                if (error != null) {
                    span.recordException(error);
                }
            }
            span.end();
        };
    }

    private Span startSpan(Operation operation) {
        SpanBuilder span = tracer.spanBuilder("baton." + label(operation.kind()))
                .setAttribute(RESOURCE, operation.resource())
                .setAttribute(NAME, operation.name());
        if (operation.token() != 0) {
            span.setAttribute("baton.fencing_token", operation.token());
        }
        if (operation.kind() == Kind.JOB) {
            span.setAttribute("baton.job.id", operation.jobId());
        }
        return span.startSpan();
    }

    private static String label(Enum<?> constant) {
        return constant.name().toLowerCase(Locale.ROOT);
    }
}
