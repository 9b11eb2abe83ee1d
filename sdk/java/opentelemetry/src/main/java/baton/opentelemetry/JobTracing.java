package baton.opentelemetry;

import baton.Job;
import baton.JobPostponedException;
import baton.PushMiddleware;
import baton.Worker;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.baggage.propagation.W3CBaggagePropagator;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import io.opentelemetry.context.propagation.TextMapPropagator;
import java.util.Map;

/**
 * Carries the W3C trace context and baggage from a job's producer to its handler. Pass it to both {@link
 * baton.Client.Builder#pushMiddleware} and {@link baton.Client.Builder#handlerMiddleware}.
 */
public final class JobTracing implements PushMiddleware, Worker.Middleware {
    /** Half of a job's limit for headers. Baggage often comes from a remote caller, and must not fail a push. */
    private static final int MAX_BAGGAGE_LENGTH = 4 << 10;

    /** The format that all of Baton's SDKs share, whatever the application's propagator is. */
    private static final TextMapPropagator W3C =
            TextMapPropagator.composite(W3CTraceContextPropagator.getInstance(), W3CBaggagePropagator.getInstance());

    private static final TextMapGetter<Map<String, String>> HEADERS = Map::get;

    private final Tracer tracer;

    /** Creates middleware that uses the tracer named "baton". */
    public JobTracing(OpenTelemetry telemetry) {
        tracer = telemetry.getTracer("baton");
    }

    /** Writes the current context to the headers. Omits baggage above 4 KiB. */
    @Override
    public void beforePush(String queue, Map<String, String> headers) {
        W3C.inject(Context.current(), headers, Map::put);
        if (headers.getOrDefault("baggage", "").length() > MAX_BAGGAGE_LENGTH) {
            headers.remove("baggage");
        }
    }

    /** Runs the handler in a current consumer span, which is a child of the span in the job's headers. */
    @Override
    public void handle(Job job, Worker.Handler next) throws Exception {
        Context parent = W3C.extract(Context.root(), job.headers(), HEADERS);
        Span span = tracer.spanBuilder("process " + job.queue())
                .setParent(parent)
                .setSpanKind(SpanKind.CONSUMER)
                .setAttribute("messaging.system", "baton")
                .setAttribute("messaging.operation.type", "process")
                .setAttribute("messaging.destination.name", job.queue())
                .setAttribute("messaging.message.id", job.id())
                .setAttribute("baton.job.attempt", job.attempt())
                .startSpan();
        Scope scope = parent.with(span).makeCurrent();
        try {
            next.handle(job);
        } catch (Exception | Error e) {
            if (!(e instanceof JobPostponedException)) {
                span.setStatus(StatusCode.ERROR).recordException(e);
            }
            throw e;
        } finally {
            scope.close();
            span.end();
        }
    }
}
