"""Follow-ups whose queue is full."""

import handlers
import pytest
from support import eventually
from test_jobs import Inbox, drained

import baton


@pytest.fixture
def full(other, name):
    queue = other.queue(f"{name}-full")
    queue.set_policy(baton.QueuePolicy(capacity=1))
    queue.push("x", delay=3600)
    return queue


@pytest.fixture
def source(other, name, full):
    """A queue with one job of one attempt, for which `continue_in` pushes to the full queue."""
    queue = other.queue(name)
    queue.push(f"{name}-full", attempts=1)
    return queue


@pytest.mark.parametrize("processes", [False, True])
def test_follow_up_exceeds_the_capacity(source, full, processes):
    errors = []
    with source.worker(handlers.continue_in, processes=processes, on_error=errors.append):
        eventually(lambda: drained(source))
    assert (full.stats().available, errors) == (1, [])


def test_info_names_the_overfilled_queue_until_it_has_room(name, source, full):
    source.push(f"{name}-full")
    with source.worker(handlers.continue_in):
        assert eventually(lambda: source.info().held_back_by) == f"{name}-full"
        full.purge()
        eventually(lambda: source.info().held_back_by == "")


def test_one_worker_drains_a_pipeline_and_runs_each_handler_once(client, name):
    seen = Inbox()

    def split(job):
        seen.put(job.text)
        for part in "abc":
            job.then_push(f"{name}-send", job.text + part)

    client.queue(f"{name}-send").set_policy(baton.QueuePolicy(capacity=2))
    client.queue(name).push_many(list("01234"))
    with client.worker({name: split, f"{name}-send": lambda job: seen.put(job.text)}, concurrency=2):
        assert len({seen.next() for _ in range(20)}) == 20
    assert seen.empty()
