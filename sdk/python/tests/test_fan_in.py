"""Batches of parts, and the jobs that wait for them."""

import asyncio

import handlers
import pytest
from support import PATIENCE, eventually
from test_jobs import Inbox, drained

import baton


@pytest.fixture
def jobs(client, name):
    return client.queue(name)


def run_all(jobs):
    """Returns the payloads in the order in which one worker runs them."""
    seen = []
    with jobs.worker(lambda job: seen.append(job.text)):
        eventually(lambda: drained(jobs))
    return seen


def test_waiting_jobs_run_after_the_parts(jobs):
    jobs.push_batch(["a", baton.NewJob("b")], [baton.NewJob("x", priority=0), "y"])
    assert run_all(jobs) == ["a", "b", "x", "y"]


def test_result_names_the_set_and_each_job(jobs):
    batch = jobs.push_batch(iter(["a", "b"]), iter(["x"]))
    assert [jobs.job(each.id).part_of for each in batch.parts] == [batch.set] * 2
    assert [jobs.job(each.id).after for each in batch.then] == [batch.set]


def test_batch_without_parts_runs_its_waiting_jobs(jobs):
    jobs.push_batch([], ["x", "y"])
    assert run_all(jobs) == ["x", "y"]


def test_batch_above_the_request_limit_sends_its_waiting_job_last(proxy, name):
    with baton.Client(proxy.endpoint) as client:
        batch = client.queue(name).push_batch([bytes(100_000)] * 30, ["x"])
        assert client.queue(name).info().sets == (baton.JobSetInfo(batch.set, 30, 0, batch.then[0].id, total=30),)
    *earlier, last = (request.body["jobs"] for request in proxy.seen("/v1/queue/push-all"))
    assert (bool(earlier), last[-1]["after"]) == (True, batch.set)


def test_repeated_batch_with_keys_adds_nothing(jobs):
    parts, then = [baton.NewJob("a", key="files/a")], [baton.NewJob("x", key="imports/7")]
    first, again = jobs.push_batch(parts, then), jobs.push_batch(parts, then)
    assert (again.set, again.parts[0].existed, again.then[0].existed) == (first.set, True, True)


def test_repeated_batch_reruns_nothing_within_unique_for(jobs):
    assert jobs.set_policy(baton.QueuePolicy(unique_for=3600)).unique_for == 3600
    parts, then = [baton.NewJob("a", key="a")], [baton.NewJob("x", key="x")]
    jobs.push_batch(parts, then)
    assert run_all(jobs) == ["a", "x"]
    jobs.push_batch(parts, then)
    assert run_all(jobs) == []


def test_waiting_job_that_allows_dead_parts_gets_the_outcome(jobs):
    seen = Inbox()

    def handler(job):
        seen.put(job.batch)
        assert job.text != "bad"

    jobs.push_batch(["good", baton.NewJob("bad", attempts=1)], [baton.NewJob("x", allow_dead_parts=True)])
    with jobs.worker(handler):
        assert [seen.next() for _ in range(3)] == [None, None, baton.BatchOutcome(total=2, finished=1, dead=1)]


def test_status_of_a_waiting_job_has_the_progress_of_its_parts(jobs):
    batch = jobs.push_batch(["a", "b"], ["x"])
    jobs.cancel(batch.parts[0].id)
    assert jobs.job(batch.then[0].id).batch == baton.BatchOutcome(total=2, finished=1, dead=0)


def test_set_is_named_after_the_first_key_of_the_waiting_jobs(jobs):
    assert jobs.push_batch(["a", baton.NewJob("b", key="b")], ["w", baton.NewJob("x", key="x")]).set == "x"


def test_another_batch_cannot_share_a_keyed_part(jobs):
    jobs.push_batch([baton.NewJob("a", key="a")], ["x"])
    with pytest.raises(baton.Invalid):
        jobs.push_batch([baton.NewJob("a", key="a")], ["y"])


def test_listing_and_purging_select_one_batch(jobs):
    abandoned, _ = jobs.push_batch(["a"], ["x"]), jobs.push_batch(["b"], ["y"])
    assert [job.data for job in jobs.jobs(set=abandoned.set)] == [b"a"]
    assert (jobs.purge(set=abandoned.set), run_all(jobs)) == (2, ["b", "y"])


@pytest.mark.parametrize(
    ("parts", "then", "message"),
    [
        ("abc", ["x"], "invalid parts"),
        (bytearray(b"abc"), ["x"], "invalid parts"),
        (["a"], b"x", "invalid then"),
        (["a"], {"to": "x"}, "invalid then"),
        (["a"], [], "then must not be empty"),
        ([baton.NewJob("a", part_of="s")], ["x"], "must not have part_of or after"),
        (["a"], [baton.NewJob("x", after="s")], "must not have part_of or after"),
    ],
)
def test_invalid_batch_pushes_nothing(jobs, parts, then, message):
    with pytest.raises(baton.Invalid, match=message):
        jobs.push_batch(parts, then)
    assert drained(jobs)


@pytest.mark.parametrize("processes", [False, True])
@pytest.mark.parametrize("parts", [[], ["a", "b"]])
def test_handler_pushes_a_batch_and_learns_its_set(client, jobs, name, parts, processes):
    jobs.set_policy(baton.QueuePolicy(completed_retention=3600))
    with jobs.worker(handlers.split, processes=processes):
        job_set = jobs.wait(jobs.push(parts, attempts=1).id, PATIENCE).text
    seen = Inbox()
    with client.queue(f"{name}-parts").worker(lambda job: seen.put((job.text, job.part_of, job.after))):
        assert [seen.next() for _ in parts] == [(part, job_set, "") for part in parts]
        assert seen.next() == ("summary", "", job_set)


def test_part_can_add_a_part(jobs):
    seen = Inbox()

    def handler(job):
        seen.put(job.text)
        if job.text == "a":
            job.then_push("", "b", part_of=job.part_of)

    jobs.push_batch(["a"], [baton.NewJob("x", priority=0)])
    with jobs.worker(handler):
        assert [seen.next() for _ in range(3)] == ["a", "b", "x"]


@pytest.mark.parametrize(
    ("parts", "then"), [(["a"] * 1000, "x"), (["a"], bytes(1 << 20)), (["a"], object())], ids=["count", "size", "type"]
)
def test_refused_batch_adds_no_follow_up(client, jobs, name, parts, then):
    def handler(job):
        with pytest.raises(baton.Invalid):
            job.then_push_batch(f"{name}-parts", parts, [then])
        job.then_push(f"{name}-parts", "instead")

    jobs.push("x", attempts=1)
    with jobs.worker(handler):
        eventually(lambda: drained(jobs))
    assert run_all(client.queue(f"{name}-parts")) == ["instead"]


def test_asyncio_pushes_and_lists_a_batch(baton_server, name):
    async def main():
        async with baton_server.aio_client() as client:
            jobs = client.queue(name)
            batch, _ = await jobs.push_batch(["a"], ["x"]), await jobs.push_batch(["b"], ["y"])
            assert [job.id async for job in jobs.jobs("BLOCKED", set=batch.set)] == [batch.then[0].id]

    asyncio.run(main())
