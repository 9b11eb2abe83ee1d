"""Session states, health checks, time limits and hooks."""

import asyncio
import queue
import subprocess
import sys
import threading

import pytest
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import PATIENCE, Mock, eventually, refusal, reply, run_under

import baton
from baton._core.timing import now
from baton.opentelemetry import OpenTelemetryHook


def granting(ttl_ms, **overrides):
    """Returns a mock that grants every lock. `overrides` has responses by the last part of the path."""
    granted = reply({"session": "1", "ttl_ms": ttl_ms, "safe_ms": ttl_ms * 9 // 10, "state": "HELD"})
    responses = {"watch": refusal("OVERLOADED"), **overrides}
    return Mock(lambda request: responses.get(request.path.rpartition("/")[2], granted))


class Recorder(baton.Hook):
    def __init__(self):
        self.ended = []

    def start(self, operation):
        return lambda outcome, error: self.ended.append(f"{operation.kind} {outcome}")


class Failing(baton.Hook):
    def start(self, operation):
        raise RuntimeError


def test_listeners_see_each_state_and_a_health_check_replaces_a_lost_session():
    states, unsubscribed = queue.Queue(), []
    with granting(1000, renew=refusal("OVERLOADED")) as mock, baton.Client(mock.endpoint) as client:
        client.on_state(lambda state: 1 / 0)
        client.on_state(states.put)
        client.on_state(unsubscribed.append)()
        assert client.state == "idle"
        client.health(PATIENCE)
        assert [states.get(timeout=PATIENCE) for _ in range(3)] == ["connected", "at_risk", "lost"]
        assert client.health(PATIENCE).time_left > 0
        assert states.get(timeout=PATIENCE) == "connected"
    assert states.queue[-1] == "closed"
    assert unsubscribed == []
    assert isinstance(client.health().error, baton.Closed)


def test_a_blocked_listener_or_hook_does_not_stop_renewals():
    unblock, hook = threading.Event(), baton.Hook()
    hook.start = lambda operation: unblock.wait() and None
    with granting(1000) as mock, baton.Client(mock.endpoint, hooks=[hook]) as client:
        client.on_state(lambda state: unblock.wait())
        try:
            with client.lock("a"):
                eventually(lambda: mock.seen("/v1/session/renew"))
        finally:
            unblock.set()


def test_a_health_check_returns_its_error():
    with granting(1000, open=refusal("PERMISSION_DENIED")) as mock, baton.Client(mock.endpoint) as client:
        health = client.health(PATIENCE)
    assert (health.healthy, health.state, type(health.error)) == (False, "idle", baton.Denied)


def test_the_stop_margin_shortens_the_safe_time():
    with granting(60_000) as mock, baton.Client(mock.endpoint, ttl=60, stop_margin=30) as client:
        with client.lock("a") as held:
            assert 0 < held.time_left < 30
        assert held.time_left == 0


def test_the_stop_margin_is_at_most_half_of_the_ttl(monkeypatch):
    monkeypatch.setenv("BATON_STOP_MARGIN", "5001ms")
    with pytest.raises(baton.Invalid, match=r"BATON_STOP_MARGIN.*raise the TTL"):
        baton.Client()


def test_an_enclosing_max_hold_caps_the_time_left():
    with granting(600_000) as mock, baton.Client(mock.endpoint) as client:
        with client.semaphore("a", 1, max_hold=60), client.lock("b") as inner:
            assert 0 < inner.time_left < 60


def test_an_overdue_hold_is_released_under_its_work_and_nested_holds_are_only_signalled(client, other, name):
    def hang(outer):
        with client.lock(f"inner-{name}") as inner:
            assert other.lock(name).acquire(timeout=PATIENCE)
            assert now() > began + 1.5
            assert inner.lost.is_set()
            assert not other.lock(f"inner-{name}").acquire(blocking=False)

    began = now()
    with pytest.raises(baton.Lost) as raised, client.lock(name, max_hold=0.5) as outer:
        hang(outer)
    assert raised.value.code == "TIME_LIMIT"


def test_an_overdue_rlock_cannot_be_entered_again():
    with granting(1000) as mock, baton.Client(mock.endpoint) as client:
        lock = client.rlock("a", max_hold=0.05)
        lock.acquire()
        eventually(lambda: mock.seen("/v1/session/release"))
        with pytest.raises(baton.Lost):
            lock.acquire()


def test_a_candidate_campaigns_again_one_stop_margin_after_its_max_hold():
    changes, began = queue.Queue(), now()
    with granting(3000) as mock, baton.Client(mock.endpoint) as client:
        client.election("a").candidate(max_hold=0.05, on_change=changes.put)
        assert [changes.get(timeout=PATIENCE) for _ in range(3)] == [True, False, True]
        assert now() > began + 0.35


def test_hooks_get_each_outcome_once(baton_server, name):
    recorder = Recorder()
    with baton_server.client(hooks=[Failing(), recorder]) as client:
        with client.lock(name):
            client.lock(name).acquire(blocking=False)
        with pytest.raises(ZeroDivisionError), client.lock(name):
            _ = 1 / 0
        assert run_under(client, "lock", name, baton_server.revoke)
        run_under(client, "job", name, lambda job: None)
        client.lock(name).acquire()
    assert ", ".join(recorder.ended) == (
        "acquire ok, acquire busy, hold ok, acquire ok, hold error, acquire ok, hold lost, job ok, "
        "acquire ok, hold cancelled"
    )


def test_asyncio_reports_states_and_an_overdue_block():
    async def main(endpoint):
        async with baton.aio.Client(endpoint, hooks=[recorder]) as client:
            client.on_state(states.append)
            assert (await client.health(PATIENCE)).healthy
            with pytest.raises(baton.Lost, match="maximum hold time"):
                async with client.lock("a", max_hold=0.05):
                    await asyncio.sleep(PATIENCE)

    recorder, states = Recorder(), []
    with granting(60_000) as mock:
        asyncio.run(main(mock.endpoint))
    assert (states, recorder.ended) == (["connected", "closed"], ["acquire ok", "hold lost"])


def test_opentelemetry_gets_child_spans_and_metrics_without_lock_names():
    spans, reader, tracing = InMemorySpanExporter(), InMemoryMetricReader(), TracerProvider()
    tracing.add_span_processor(SimpleSpanProcessor(spans))
    hook = OpenTelemetryHook(tracer_provider=tracing, meter_provider=MeterProvider([reader]))
    with granting(60_000) as mock, baton.Client(mock.endpoint, hooks=[hook]) as client:
        with tracing.get_tracer("test").start_as_current_span("request") as parent, client.lock("a"):
            pass
    assert [
        (span.name, span.attributes["baton.name"], span.parent) for span in spans.get_finished_spans() if span.parent
    ] == [(kind, "a", parent.get_span_context()) for kind in ("baton.acquire", "baton.hold")]
    metrics = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
    points = {metric.name: metric.data.data_points[0] for metric in metrics}
    assert points["baton.client.hold.duration"].attributes == {"baton.resource": "lock", "baton.outcome": "ok"}
    assert points["baton.client.hold.duration"].explicit_bounds[0] == 0.001
    assert points["baton.client.holds"].value == 0
    assert points["baton.client.session.transitions"].attributes == {"baton.state": "connected"}


def test_importing_the_sdk_does_not_load_opentelemetry():
    subprocess.run([sys.executable, "-c", "import baton, sys; assert 'opentelemetry' not in sys.modules"], check=True)
