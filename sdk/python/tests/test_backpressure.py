"""Follow-ups whose queue is full."""

import handlers
import pytest
from support import eventually, shorten_ttl
from test_jobs import Inbox, drained

import baton
from baton.aio import _attempt


@pytest.fixture
def client(proxy):
    with baton.Client(proxy.endpoint) as client:
        yield client


@pytest.fixture
def full(other, name):
    queue = other.queue(f"{name}-full")
    queue.set_policy(baton.QueuePolicy(capacity=1))
    queue.push("x", delay=3600)
    return queue


@pytest.fixture
def blocked(other, name, full):
    """The ID of a job with one attempt, for which `continue_in` pushes to the full queue."""
    return other.queue(name).push(f"{name}-full", attempts=1).id


def test_job_waits_for_room_and_is_reported_once(proxy, client, name, full, blocked):
    jobs, errors = client.queue(name), []
    with jobs.worker(handlers.continue_in, on_error=errors.append):
        eventually(lambda: errors and len(proxy.seen("/v1/queue/acknowledge")) >= 3)
        full.purge()
        eventually(lambda: drained(jobs))
    assert (full.stats().available, list(map(type, errors))) == (1, [baton.QueueFull])


def test_waiting_job_does_not_hold_up_other_acknowledgements(client, name, blocked):
    jobs, errors = client.queue(name), Inbox()
    with jobs.worker(handlers.continue_in, concurrency=2, grace=0, on_error=errors.put):
        errors.next()
        jobs.push(f"{name}-next")
        eventually(lambda: client.queue(f"{name}-next").stats().available)


def test_cancellation_ends_the_wait(client, name, blocked):
    jobs, errors = client.queue(name), Inbox()
    with jobs.worker(handlers.continue_in, on_error=errors.put):
        errors.next()
        jobs.cancel(blocked)
        assert isinstance(errors.next(), baton.Lost)


def test_stop_returns_a_waiting_job_without_using_an_attempt(client, name, blocked):
    jobs, errors = client.queue(name), Inbox()
    with jobs.worker(handlers.continue_in, grace=0, on_error=errors.put):
        errors.next()
    assert (jobs.job(blocked).state, jobs.job(blocked).attempt) == ("AVAILABLE", 0)


def test_lost_session_returns_a_waiting_job(proxy, client, name, blocked):
    jobs, errors, miss_deadline = client.queue(name), Inbox(), shorten_ttl(proxy)
    with jobs.worker(handlers.continue_in, grace=0, on_error=errors.put):
        errors.next()
        jobs.pause()
        miss_deadline(client)
        eventually(lambda: jobs.job(blocked).state == "AVAILABLE")


def test_worker_that_serves_the_full_queue_postpones_the_job(monkeypatch, client, name, blocked):
    monkeypatch.setattr(_attempt, "_OWN_QUEUE_TIMEOUT", 0)
    with client.worker({name: handlers.continue_in, f"{name}-full": repr}):
        eventually(lambda: client.queue(name).job(blocked).state == "DELAYED")
