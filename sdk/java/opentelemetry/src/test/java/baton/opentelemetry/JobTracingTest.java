package baton.opentelemetry;

import static org.junit.jupiter.api.Assertions.assertEquals;

import baton.Client;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import io.opentelemetry.api.baggage.Baggage;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import io.opentelemetry.sdk.trace.data.SpanData;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;

@ExtendWith(BatonExtension.class)
class JobTracingTest {
    @RegisterExtension
    static final OpenTelemetryExtension OTEL = OpenTelemetryExtension.create();

    @Test
    void oneTraceSpansAJobAndItsFollowUp(BatonServer server) throws Exception {
        JobTracing tracing = new JobTracing(OTEL.getOpenTelemetry());
        Span request =
                OTEL.getOpenTelemetry().getTracer("test").spanBuilder("request").startSpan();
        Context caller = Context.root()
                .with(request)
                .with(Baggage.builder().put("tenant", "a").build());
        CompletableFuture<String> tenant = new CompletableFuture<>();
        try (Client client = server.clientBuilder()
                .pushMiddleware(tracing)
                .handlerMiddleware(tracing)
                .build()) {
            caller.wrap(() -> client.queue("first").push("x")).call();
            client.queue("first").work(1, job -> job.thenPush("second", "y"));
            client.queue("second")
                    .work(1, job -> tenant.complete(Baggage.current().getEntryValue("tenant")));
            assertEquals("a", tenant.get());
        }
        Map<String, SpanData> spans =
                OTEL.getSpans().stream().collect(Collectors.toMap(SpanData::getName, span -> span));
        assertEquals(
                request.getSpanContext().getSpanId(), spans.get("process first").getParentSpanId());
        assertEquals(
                spans.get("process first").getSpanId(),
                spans.get("process second").getParentSpanId());
    }
}
