"""Spans, metrics and trace propagation for OpenTelemetry. Requires the extra `baton-sdk[opentelemetry]`."""

import contextlib
import functools
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, overload

from opentelemetry import context, metrics, trace
from opentelemetry.baggage.propagation import W3CBaggagePropagator
from opentelemetry.propagators.composite import CompositePropagator
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from . import Handler, Job, aio
from .errors import Postpone
from .hooks import Completion, Hook, Operation, Outcome
from .records import SessionState

__all__ = ["OpenTelemetryHook", "TraceJobs", "inject"]

# In seconds. The default boundaries suit milliseconds.
_BUCKETS = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600)
# The format that all of Baton's SDKs share, whatever the global propagator is.
_W3C = CompositePropagator([TraceContextTextMapPropagator(), W3CBaggagePropagator()])
# Half of a job's limit for headers. Baggage often comes from a remote caller, and must not fail a push.
_BAGGAGE_BYTES = 4 << 10


class OpenTelemetryHook(Hook):
    """Records a client's operations. Pass it in `hooks`. The providers default to the global ones."""

    def __init__(
        self,
        *,
        tracer_provider: trace.TracerProvider | None = None,
        meter_provider: metrics.MeterProvider | None = None,
    ) -> None:
        self._providers: dict[str, Any] = {"tracer_provider": tracer_provider, "meter_provider": meter_provider}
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

    def __reduce__(self) -> tuple[object, ...]:
        # Instruments cannot be pickled, so a child process creates its own from its global providers.
        return functools.partial(type(self), **self._providers), ()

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


def inject(queue: str, headers: dict[str, str]) -> None:
    """Push middleware that writes the current W3C trace context and baggage to a job. Omits baggage above 4 KiB."""
    _W3C.inject(headers)
    if len(headers.get("baggage", "")) > _BAGGAGE_BYTES:
        del headers["baggage"]


class TraceJobs:
    """Handler middleware for both APIs. Runs each attempt in a consumer span, as a child of the job's trace context.

    The provider defaults to the global one. With `processes=True`, keep that default and set the global provider when
    the handler's module is imported.
    """

    def __init__(self, *, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._provider = tracer_provider
        # Created on first use, so that the middleware can be sent to a child process.
        self._tracer: trace.Tracer | None = None

    def __getstate__(self) -> dict[str, object]:
        return {**vars(self), "_tracer": None}

    @overload
    def __call__(self, job: Job, call_next: Handler) -> object: ...

    @overload
    def __call__(self, job: aio.Job, call_next: aio.Handler) -> Awaitable[object]: ...

    def __call__(self, job: Job | aio.Job, call_next: Callable[[Any], Any]) -> object:
        if isinstance(job, aio.Job):
            return self._call_async(job, call_next)
        with self._span(job):
            return call_next(job)

    async def _call_async(self, job: aio.Job, call_next: aio.Handler) -> object:
        with self._span(job):
            return await call_next(job)

    @contextlib.contextmanager
    def _span(self, job: Job | aio.Job) -> Iterator[None]:
        self._tracer = self._tracer or trace.get_tracer("baton", tracer_provider=self._provider)
        attributes: dict[str, str | int] = {
            "messaging.system": "baton",
            "messaging.operation.type": "process",
            "messaging.destination.name": job.queue,
            "messaging.message.id": job.id,
            "baton.job.attempt": job.attempt,
        }
        # An empty context, so that the job does not join the trace of the code that started the worker.
        parent = _W3C.extract(job.headers, context.Context())
        span = self._tracer.start_span(f"process {job.queue}", parent, trace.SpanKind.CONSUMER, attributes)
        token = context.attach(trace.set_span_in_context(span, parent))
        try:
            yield
        except Postpone:
            raise
        except BaseException as error:
            span.set_status(trace.StatusCode.ERROR)
            span.record_exception(error)
            raise
        finally:
            context.detach(token)
            span.end()
