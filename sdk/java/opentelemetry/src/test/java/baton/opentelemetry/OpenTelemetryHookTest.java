package baton.opentelemetry;

import static io.opentelemetry.api.common.AttributeKey.longKey;
import static io.opentelemetry.api.common.AttributeKey.stringKey;
import static org.junit.jupiter.api.Assertions.assertEquals;

import baton.Hook;
import baton.SessionState;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import io.opentelemetry.sdk.trace.data.SpanData;
import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class OpenTelemetryHookTest {
    @RegisterExtension
    static final OpenTelemetryExtension OTEL = OpenTelemetryExtension.create();

    private Hook hook;

    @BeforeEach
    void createHookAfterTheExtensionHasResetItsMeters() {
        hook = new OpenTelemetryHook(OTEL.getOpenTelemetry());
    }

    private static Hook.Operation hold(String resource) {
        return new Hook.Operation(Hook.Kind.HOLD, resource, "a", 7, "");
    }

    @Test
    void anOperationIsAChildSpanOfTheCaller() {
        Span parent =
                OTEL.getOpenTelemetry().getTracer("test").spanBuilder("request").startSpan();
        io.opentelemetry.context.Context.root()
                .with(parent)
                .wrap(() -> hook.start(hold("lock")).end(Hook.Outcome.LOST, new IllegalStateException()))
                .run();
        SpanData span = OTEL.getSpans().get(0);
        assertEquals("baton.hold", span.getName());
        assertEquals(parent.getSpanContext(), span.getParentSpanContext());
        assertEquals(StatusCode.ERROR, span.getStatus().getStatusCode());
        assertEquals("lost", span.getAttributes().get(stringKey("baton.outcome")));
        assertEquals(7, span.getAttributes().get(longKey("baton.fencing_token")));
    }

    @Test
    void metricsNameElectionsButNotLocks() {
        hook.start(hold("lock")).end(Hook.Outcome.OK, null);
        hook.start(hold("election"));
        hook.onState(SessionState.AT_RISK);
        List<String> series = OTEL.getMetrics().stream()
                .flatMap(metric -> metric.getLongSumData().getPoints().stream()
                        .map(point -> metric.getName() + point.getAttributes() + " " + point.getValue()))
                .sorted()
                .toList();
        assertEquals(
                List.of(
                        "baton.client.holds{baton.name=\"a\", baton.resource=\"election\"} 1",
                        "baton.client.holds{baton.resource=\"lock\"} 0",
                        "baton.client.session.transitions{baton.state=\"at_risk\"} 1"),
                series);
    }
}
