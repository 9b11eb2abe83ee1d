"""Spans and metrics for OpenTelemetry. Requires the extra `baton-sdk[opentelemetry]`."""

from __future__ import annotations

import time

from opentelemetry import metrics, trace

from .hooks import Completion, Hook, Operation, Outcome
from .records import SessionState

__all__ = ["OpenTelemetryHook"]

# In seconds. The default boundaries suit milliseconds.
_BUCKETS = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600)


class OpenTelemetryHook(Hook):
    """Records a client's operations. Pass it in `hooks`. The providers default to the global ones."""

    def __init__(
        self,
        *,
        tracer_provider: trace.TracerProvider | None = None,
        meter_provider: metrics.MeterProvider | None = None,
    ) -> None:
        self._tracer = trace.get_tracer("baton", tracer_provider=tracer_provider)
        meter = metrics.get_meter("baton", meter_provider=meter_provider)
        self._durations = {
            kind: meter.create_histogram(
                f"baton.client.{kind}.duration",
                "s",
                f"Duration of {kind} operations",
                explicit_bucket_boundaries_advisory=_BUCKETS,
            )
            for kind in ("acquire", "hold", "job")
        }
        self._holds = meter.create_up_down_counter(
            "baton.client.holds", "{hold}", "Holds that are neither released nor lost"
        )
        self._transitions = meter.create_counter(
            "baton.client.session.transitions", "{transition}", "Changes of the session's state"
        )

    def on_state(self, state: SessionState) -> None:
        self._transitions.add(1, {"baton.state": state})

    def start(self, operation: Operation) -> Completion:
        began = time.perf_counter()
        series = {"baton.resource": operation.resource, "baton.name": operation.name}
        span = self._tracer.start_span(f"baton.{operation.kind}", attributes=series)
        if operation.token is not None:
            span.set_attribute("baton.fencing_token", operation.token)
        if operation.job_id is not None:
            span.set_attribute("baton.job.id", operation.job_id)
        if operation.resource not in ("election", "queue"):
            # The names of locks and semaphores are unbounded, and each would be a time series.
            series = {"baton.resource": operation.resource}
        if operation.kind == "hold":
            self._holds.add(1, series)

        def end(outcome: Outcome, error: BaseException | None) -> None:
            if operation.kind == "hold":
                self._holds.add(-1, series)
            self._durations[operation.kind].record(time.perf_counter() - began, {**series, "baton.outcome": outcome})
            span.set_attribute("baton.outcome", outcome)
            if outcome in ("lost", "error"):
                span.set_status(trace.StatusCode.ERROR)
                if error:
                    span.record_exception(error)
            span.end()

        return end
