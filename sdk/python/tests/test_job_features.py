"""Outputs, follow-ups, headers, push options, progress, postponing and workers of several queues."""

import asyncio
import dataclasses
import json
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import handlers
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import PATIENCE, eventually, refusal
from test_jobs import Inbox, drained

import baton
from baton.opentelemetry import TraceJobs, inject

HOUR = timedelta(hours=1)
TRACE = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01", "tracestate": "a=b", "baggage": "c=d"}
in_threads_and_processes = pytest.mark.parametrize("processes", [False, True])


@pytest.fixture
def jobs(client, name):
    """A queue that keeps its completed jobs."""
    queue = client.queue(name)
    queue.set_policy(baton.QueuePolicy(completed_retention=HOUR))
    return queue


@in_threads_and_processes
def test_output_and_follow_up_pass_through_middleware(baton_server, jobs, name, processes):
    with baton.Client(baton_server.endpoint, push_middleware=[handlers.stamp]) as client:
        pushed = client.queue(name).push(f"{name}-next", headers={**TRACE, "tenant": "t"})
        middleware = [handlers.outer, handlers.inner]
        with client.queue(name).worker(handlers.continue_in, middleware=middleware, processes=processes):
            assert jobs.wait(pushed.id, PATIENCE).json() == {"queue": name, "path": "outer inner"}
        [reference] = jobs.job(pushed.id).follow_ups
        follow_up = client.queue(reference.queue).job(reference.id)
    assert (follow_up.headers, follow_up.priority) == ({**TRACE, "stamped-for": f"{name}-next"}, 7)


def test_refused_follow_up_fails_the_job(jobs):
    with jobs.worker(handlers.continue_in), pytest.raises(baton.JobDead, match="Invalid"):
        jobs.wait(jobs.push("bad/name", attempts=1).id, PATIENCE)


def test_limits_are_enforced_in_the_call_that_exceeds_them(client, jobs, name):
    seen = Inbox()

    def handler(job):
        seen.put(job)
        with pytest.raises(baton.Invalid, match="at most 65536"):
            job.set_output(bytes(65537))
        with pytest.raises(baton.Invalid, match="invalid key"):
            job.then_push("", "x", key=b"k")
        job.set_output(bytes(65536))
        job.then_push(f"{name}-next", bytes(880_000))
        with pytest.raises(baton.Invalid, match="at most 1048576"):
            job.then_push("", bytes(200_000))
        for _ in range(999):
            job.then_push(f"{name}-next", "")
        with pytest.raises(baton.Invalid, match="at most 1000 follow-ups"):
            job.then_push("", "")

    with jobs.worker(handler, attempts=1):
        jobs.wait(jobs.push("x").id, PATIENCE)
    assert client.queue(f"{name}-next").stats().available == 1000
    with pytest.raises(baton.Lost, match="has ended"):
        seen.next().then_push("", "late")


def test_middleware_cannot_hide_a_handler_that_returns_a_coroutine(jobs):
    with jobs.worker(lambda job: asyncio.sleep(0), middleware=[handlers.outer], attempts=1):
        with pytest.raises(baton.JobDead, match="returned a coroutine"):
            jobs.wait(jobs.push("x").id, PATIENCE)


def test_wait_tells_a_timeout_from_a_missing_job(jobs):
    pushed = jobs.push("x")
    with pytest.raises(baton.Busy, match="AVAILABLE"):
        jobs.wait(pushed.id, timedelta(milliseconds=20))
    jobs.cancel(pushed.id)
    with pytest.raises(baton.NotFound, match="completed_retention"):
        jobs.wait(pushed.id)


def test_one_trace_spans_a_blocking_producer_and_an_asyncio_pipeline(baton_server, jobs, name):
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))

    async def handler(job):
        if job.text == "first":
            job.then_push("", "second")

    async def work(job_id):
        async with baton.aio.Client(baton_server.endpoint, push_middleware=[inject]) as client:
            queue = client.queue(name)
            async with queue.worker(handler, middleware=[TraceJobs(tracer_provider=provider)]):
                await queue.wait(job_id, PATIENCE)
                assert await queue.wait((await queue.job(job_id)).follow_ups[0].id, PATIENCE) is None

    with baton.Client(baton_server.endpoint, push_middleware=[inject]) as client:
        with provider.get_tracer("test").start_as_current_span("order"):
            [pushed] = client.queue(name).push_many(["first"])
    asyncio.run(work(pushed.id))
    order, first, second = spans.get_finished_spans()
    assert (first.parent.span_id, second.parent.span_id) == (order.context.span_id, first.context.span_id)


def test_payload_may_hold_dataclasses_uuids_dates_and_decimals(jobs):
    order = dataclasses.make_dataclass("Order", ["id", "days", "total"])
    pushed = jobs.push(order(uuid.UUID(int=1), [date(2026, 1, 2)], Decimal("0.10")))
    expected = {"id": str(uuid.UUID(int=1)), "days": ["2026-01-02"], "total": "0.10"}
    assert json.loads(jobs.job(pushed.id).data) == expected


def test_replace_updates_a_waiting_job(jobs):
    first = jobs.push("old", key="k", delay=HOUR, on_duplicate="REPLACE")
    start = datetime(2100, 1, 1, tzinfo=UTC)
    assert jobs.push("new", key="k", start_at=start, on_duplicate="REPLACE") == baton.Pushed(first.id, existed=True)
    assert (jobs.job(first.id).data, jobs.job(first.id).due_at) == (b"new", start)


@pytest.mark.parametrize(
    "options", [{"start_at": datetime(2100, 1, 1)}, {"on_duplicate": "merge"}, {"headers": {"a": 1}}, {"delay": -HOUR}]
)
def test_invalid_push_option_is_refused(client, name, options):
    with pytest.raises(baton.Invalid, match="invalid"):
        client.queue(name).push("x", **options)


@in_threads_and_processes
def test_progress_is_coalesced_and_clamped(proxy, jobs, name, processes):
    pushed = jobs.push("x")
    with baton.Client(proxy.endpoint) as client:
        with client.queue(name).worker(handlers.count_until_lost, processes=processes, grace=0):
            eventually(lambda: jobs.job(pushed.id).progress == baton.JobProgress(100, "step 199"))
    assert len(proxy.seen("/v1/queue/progress")) < 10


@in_threads_and_processes
def test_postponing_uses_no_attempt(jobs, processes):
    pushed, errors = jobs.push("x"), Inbox()
    with jobs.worker(handlers.postpone, attempts=1, processes=processes, on_error=errors.put):
        eventually(lambda: jobs.stats().delayed)
    info = jobs.job(pushed.id)
    assert (info.attempt, info.due_at - info.enqueued_at >= HOUR, errors.empty()) == (0, True, True)


def test_refused_postponement_fails_the_job(proxy, jobs, name):
    proxy.rules["/v1/queue/return"] = lambda request: refusal("QUOTA_EXCEEDED", "no room")
    with baton.Client(proxy.endpoint) as client, client.queue(name).worker(handlers.postpone, attempts=1):
        with pytest.raises(baton.JobDead, match="no room"):
            jobs.wait(jobs.push("x").id, PATIENCE)


def test_jobs_are_listed_across_pages_and_by_error(jobs):
    jobs.push_many(["raise", "refuse"])
    with jobs.worker(handlers.obey, attempts=1):
        eventually(lambda: jobs.stats().dead == 2)
    [dead] = jobs.jobs("DEAD", error="MALFORMED")
    assert (dead.data, [failure.error for failure in dead.failures]) == (b"refuse", ["malformed"])
    pushed = jobs.push_many(["x"] * 150)
    assert [job.id for job in jobs.jobs()] == [job.id for job in pushed]


def test_info_shows_the_pause_state_and_the_policy(jobs):
    jobs.set_policy(baton.QueuePolicy(rate_limit=5, rate_period=HOUR))
    jobs.pause()
    policy = baton.QueuePolicy(completed_retention=3600, rate_limit=5, rate_period=3600)
    assert (jobs.info().paused, jobs.info().policy) == (True, policy)
    jobs.resume()
    assert not jobs.info().paused


def test_purge_deletes_only_the_given_states(jobs):
    jobs.push_many(["a", "b", baton.NewJob("later", delay=HOUR)])
    assert (jobs.purge([]), jobs.purge(["DELAYED"]), jobs.purge()) == (0, 1, 2)


@in_threads_and_processes
def test_one_worker_routes_each_queue_to_its_handler(client, jobs, name, processes):
    second = client.queue(f"{name}-next")
    with client.worker({f"{name}-next": handlers.postpone, name: handlers.continue_in}, processes=processes):
        assert jobs.wait(jobs.push(f"{name}-next").id, PATIENCE).json()["queue"] == name
        eventually(lambda: second.stats().delayed)


def test_worker_of_several_queues_sends_its_weights_and_caps_its_claims(proxy, client, name):
    names = [f"{name}-a", f"{name}-b"]

    async def work():
        async with baton.aio.Client(proxy.endpoint) as client:
            routes = dict.fromkeys(names, lambda job: asyncio.sleep(0))
            async with client.worker(routes, weights={names[0]: 3}, concurrency=5):
                await asyncio.to_thread(eventually, lambda: all(map(drained, queues)))

    queues = [client.queue(each) for each in names]
    for queue in queues:
        queue.push_many(["x"] * 5)
    asyncio.run(work())
    assert [each["weight"] for each in proxy.seen("/v1/queue/select")[0].body["queues"]] == [3, 1]
    assert max((poll.body["most"], poll.body["wait_ms"]) for poll in proxy.seen("/v1/queue/next")) == (2, 0)
