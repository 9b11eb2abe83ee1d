import codecs
import queue
import sys
import threading

import pytest
from support import PATIENCE, Mock, background, call, eventually, line, refusal, reply

import baton

EMPTY = baton.QueueStats(0, 0, 0, 0, 0, 0)


class Inbox(queue.SimpleQueue):
    def next(self):
        return self.get(timeout=PATIENCE)


def drained(jobs):
    stats = jobs.stats()
    return stats.available + stats.claimed + stats.delayed + stats.blocked == 0


def give_up_when_signalled(started):
    def handler(job):
        started.put(job)
        job.lost.wait(PATIENCE)
        job.check()

    return handler


def test_jobs_arrive_by_priority_with_their_payloads(client, name):
    jobs, seen = client.queue(name), Inbox()
    jobs.push_many(["text", b"\xff", baton.NewJob({"a": 1}, priority=0)])
    with jobs.worker(seen.put):
        assert (seen.next().json(), seen.next().text, seen.next().data) == ({"a": 1}, "text", b"\xff")
    assert drained(jobs)


def test_decoding_drops_a_byte_order_mark_and_refuses_invalid_utf8(client, name):
    jobs, seen = client.queue(name), Inbox()
    jobs.push_many([codecs.BOM_UTF8 + b"[1]", b'"Zo\xeb"', b'"\xed\xa0\x80"', "[1]".encode("utf-16")])
    with jobs.worker(seen.put):
        marked, *invalid = (seen.next() for _ in range(4))
    for each in (marked, baton.JobOutput(marked.data)):
        assert (each.text, each.json(), each.data[:3]) == ("[1]", [1], codecs.BOM_UTF8)
    for each in (*invalid, *(baton.JobOutput(job.data) for job in invalid)):
        with pytest.raises(UnicodeDecodeError):
            each.json()


def test_run_now_ends_the_delay_of_only_the_given_jobs(client, name):
    jobs = client.queue(name)
    first, _ = jobs.push_many([baton.NewJob("x", delay=3600)] * 2)
    assert (jobs.run_now([first.id]), jobs.job(first.id).state, jobs.stats().delayed) == (1, "AVAILABLE", 1)


def test_push_options(client, name):
    jobs = client.queue(name)
    first = jobs.push("a", key="k")
    assert jobs.push("b", key="k") == baton.Pushed(first.id, existed=True)
    jobs.push("later", delay=3600)
    jobs.push_many([baton.NewJob("1", group="g"), baton.NewJob("2", group="g")])
    assert jobs.stats() == baton.QueueStats(available=2, claimed=0, delayed=1, blocked=1, dead=0, idle_workers=0)


def test_bulk_push_above_the_request_limit_is_refused_as_a_whole(client, name):
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(capacity=25))
    with pytest.raises(baton.QueueFull) as raised:
        jobs.push_many([bytes(100_000)] * 30)
    assert (list(raised.value.pushed), jobs.stats()) == ([], EMPTY)


def test_bulk_push_announces_its_later_jobs_and_reports_the_parts_before_a_failure():
    def serve(request):
        if "remaining" not in request.body:
            return refusal("PERMISSION_DENIED")
        return reply({"jobs": [{"id": "1"}] * len(request.body["jobs"])})

    with Mock(serve) as mock, baton.Client(mock.endpoint) as client:
        with pytest.raises(baton.Denied, match="pushed the first 2 of 3 jobs") as raised:
            client.queue("q").push_many([bytes(600_000)] * 3)
    sent = [(request.body.get("remaining"), request.body.get("admitted")) for request in mock.requests]
    assert (sent, len(raised.value.pushed)) == ([(2, None), (1, True), (None, True)], 2)


def test_bulk_push_that_a_proxy_refuses_for_its_size_is_split(proxy, other, name):
    proxy.once("/v1/queue/push-all", lambda request: reply(b"<html>", 413))
    with baton.Client(proxy.endpoint) as client:
        assert len(client.queue(name).push_many([bytes(300_000)] * 3)) == other.queue(name).stats().available == 3


def test_policy_is_merged_and_its_capacity_enforced(client, name):
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(backoff=0.25))
    assert jobs.set_policy(baton.QueuePolicy(capacity=1)) == baton.QueuePolicy(backoff=0.25, capacity=1)
    jobs.push("a")
    with pytest.raises(baton.QueueFull):
        jobs.push("b")


def test_concurrency_is_reached_and_not_exceeded(client, name):
    jobs, together, threads = client.queue(name), threading.Barrier(3), set()

    def handler(job):
        together.wait(PATIENCE)
        threads.add(threading.current_thread())
        assert jobs.stats().claimed <= 3

    jobs.push_many(["x"] * 9)
    with jobs.worker(handler, concurrency=3, attempts=1):
        eventually(lambda: drained(jobs))
    assert (len(threads), jobs.dead()) == (3, [])
    assert not any(thread.is_alive() for thread in threads)


def test_results_are_written_with_the_acknowledgement_during_a_long_poll(client, name):
    jobs = client.queue(name)
    with jobs.worker(lambda job: job.set_result(f"{name}/out", job.text), concurrency=2):
        jobs.push("done")
        assert eventually(lambda: client.kv.get(f"{name}/out")).value == b"done"


def test_failing_job_is_retried_then_dead_lettered_and_can_be_revived(client, name):
    jobs, errors = client.queue(name), Inbox()
    jobs.set_policy(baton.QueuePolicy(attempts=2, backoff=0.01))
    jobs.push("x")
    with jobs.worker(lambda job: {}[job.attempt], on_error=errors.put):
        [dead] = eventually(jobs.dead)
    assert (dead.attempts, dead.last_error, type(errors.next())) == (2, "KeyError: 2", KeyError)
    assert (jobs.revive([dead.id]), jobs.stats().available) == (1, 1)


@pytest.mark.parametrize(("policy", "attempts"), [(None, 25), (27, 27)])
def test_attempts_default_to_the_policy_or_25(client, name, policy, attempts):
    def handler(job):
        raise baton.JobFailed("again", retry_in=0)

    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(attempts=policy, backoff=3600))
    jobs.push("x")
    with jobs.worker(handler):
        assert eventually(jobs.dead)[0].attempts == attempts


@pytest.mark.parametrize(
    ("policy", "worker", "own", "limit"),
    [(None, None, None, 25), (0, None, None, None), (2, None, None, 2), (2, 3, None, 3), (2, 3, 4, 4)],
)
def test_job_has_the_limit_on_attempts_that_applies(client, name, policy, worker, own, limit):
    jobs, seen = client.queue(name), Inbox()
    jobs.set_policy(baton.QueuePolicy(attempts=policy), reset=True)
    jobs.push("x", attempts=own)
    with jobs.worker(seen.put, attempts=worker):
        assert seen.next().max_attempts == limit


def test_system_exit_in_a_handler_fails_only_the_job(client, name):
    jobs = client.queue(name)
    jobs.push_many(["a", "b"])
    with jobs.worker(lambda job: sys.exit(1), attempts=1):
        eventually(lambda: len(jobs.dead()) == 2)


def test_time_limit_of_the_policy_signals_and_then_fails_the_job(client, name):
    jobs, errors = client.queue(name), Inbox()
    jobs.set_policy(baton.QueuePolicy(attempts=1, time_limit=1))
    jobs.push("x")
    with jobs.worker(lambda job: job.lost.wait(PATIENCE), on_error=errors.put):
        assert errors.next().code == "TIME_LIMIT"
        assert "time limit" in eventually(jobs.dead)[0].last_error


def test_cancelled_job_is_signalled(baton_server, name):
    started, errors = Inbox(), Inbox()
    with baton_server.client(ttl=3) as client:
        jobs = client.queue(name)
        jobs.push("x")
        with jobs.worker(give_up_when_signalled(started), on_error=errors.put):
            assert jobs.cancel(started.next().id)
            assert errors.next().code == "JOB_REMOVED"


def test_refused_acknowledgement_is_reported_as_lost(client, name):
    jobs, errors = client.queue(name), Inbox()
    jobs.push("x")
    with jobs.worker(lambda job: jobs.cancel(job.id), on_error=errors.put):
        assert isinstance(errors.next(), baton.Lost)


def test_refused_results_fail_the_job(baton_server, client, name):
    call(baton_server, "/v1/guard/add", prefix=f"data-{name}/", lock=name)
    jobs = client.queue(name)
    jobs.push("x")
    with jobs.worker(lambda job: job.set_result(f"data-{name}/a", "1"), attempts=1):
        eventually(jobs.dead)


def test_result_that_is_too_large_for_a_proxy_fails_the_job(proxy, name):
    proxy.rules["/v1/queue/acknowledge"] = lambda request: reply(b"<html>Request Entity Too Large</html>", 413)
    with baton.Client(proxy.endpoint) as client:
        jobs = client.queue(name)
        jobs.push("x")
        with jobs.worker(lambda job: job.set_result(f"{name}/out", "1"), attempts=1):
            [dead] = eventually(jobs.dead)
    assert dead.last_error.startswith("Invalid: a proxy refused")
    assert len(proxy.seen("/v1/queue/acknowledge")) == 1


def test_stop_returns_unfinished_jobs_without_counting_an_attempt(client, name):
    jobs, started = client.queue(name), Inbox()
    jobs.push_many(["first", "second"])
    with jobs.worker(give_up_when_signalled(started), grace=0.1):
        started.next()
    assert (jobs.stats().available, started.empty()) == (2, True)
    with jobs.worker(started.put):
        assert started.next().attempt == 1


def test_close_lets_a_running_handler_finish_and_use_the_client(client, other, name):
    started = threading.Event()

    def handler(job):
        started.set()
        eventually(client._inner._engine().stopping.is_set)
        with client.lock(name):
            job.check()

    other.queue(name).push("x")
    working = background(client.queue(name).work, handler)
    assert started.wait(PATIENCE)
    client.close()
    assert (working.result(PATIENCE), other.queue(name).stats()) == (None, EMPTY)


def test_handler_can_close_its_client_and_work_returns_once_it_is_closed(client, other, name):
    client.queue(name).push("x")
    client.queue(name).work(lambda job: client.close())
    assert (client.state, other.queue(name).stats()) == ("closed", EMPTY)


def test_handler_can_stop_its_worker(client, name):
    worker = client.queue(name).worker(lambda job: worker.stop())
    client.queue(name).push("x")
    worker.wait()
    assert drained(client.queue(name))


def test_stop_returns_the_jobs_of_an_unanswered_poll(proxy, other, name):
    def withhold(request):
        response = proxy.forward(request)
        return response if request.body.get("abandon") or not request.body["most"] else None

    proxy.rules["/v1/queue/next"] = withhold
    other.queue(name).push("x")
    with baton.Client(proxy.endpoint) as client:
        with client.queue(name).worker(print):
            eventually(lambda: other.queue(name).stats().claimed)
        eventually(lambda: other.queue(name).stats().available)


def test_claim_that_no_poll_reported_is_returned(baton_server, name):
    with baton_server.client(ttl=3) as client, client.lock(name):
        jobs = client.queue(name)
        jobs.push("x")
        session = line(baton_server, name)[0]["session"]
        assert call(baton_server, "/v1/queue/next", queue=name, session=session, client_renews=True)["jobs"]
        eventually(lambda: jobs.stats().available)


def test_claim_of_a_slow_poll_is_not_taken_for_a_stray(proxy, name):
    def respond_late(request):
        response = proxy.forward(request)
        if request.body["most"] and not request.body.get("abandon"):
            proxy.rules.clear()
            eventually(lambda: client._inner._engine()._session._strays)
        return response

    proxy.rules["/v1/queue/next"] = respond_late
    seen, errors = [], []
    with baton.Client(proxy.endpoint, ttl=3) as client:
        jobs = client.queue(name)
        jobs.push("x")
        with jobs.worker(seen.append, on_error=errors.append):
            eventually(lambda: drained(jobs))
    assert (len(seen), errors) == (1, [])


@pytest.mark.parametrize("path", ["/v1/queue/push", "/v1/queue/acknowledge"])
def test_lost_response_has_one_effect(proxy, name, path):
    proxy.lose_next_response(path)
    seen, errors = [], []
    with baton.Client(proxy.endpoint) as client:
        jobs = client.queue(name)
        jobs.push("x")
        # The result keeps the acknowledgement out of the next claim.
        with jobs.worker(lambda job: seen.append(job.set_result(f"{name}-out", "1")), on_error=errors.append):
            eventually(lambda: drained(jobs))
    assert (len(seen), errors, len(proxy.seen(path)) >= 2) == (1, [], True)


def test_worker_survives_the_loss_of_its_session(baton_server, client, name):
    jobs, started = client.queue(name), Inbox()
    jobs.push("x")
    with jobs.worker(give_up_when_signalled(started), grace=0):
        session = call(baton_server, "/v1/queue/job", queue=name, id=started.next().id)["session"]
        call(baton_server, "/v1/session/close", session=session)
        assert started.next().attempt == 2


def test_denied_worker_stops_with_the_error(proxy, name):
    proxy.rules["/v1/queue/next"] = lambda request: refusal("PERMISSION_DENIED")
    with baton.Client(proxy.endpoint) as client, pytest.raises(baton.Denied):
        client.queue(name).work(print)


def test_coroutine_function_is_not_a_threaded_handler(client, name):
    async def handler(job):
        pass

    with pytest.raises(baton.Invalid, match=r"baton\.aio"):
        client.queue(name).worker(handler)


def test_a_schedule_can_be_set_paused_resumed_and_deleted(client, name):
    jobs = client.queue(name)
    stored = jobs.set_schedule("s", "@yearly", [1], time_zone="Asia/Tokyo", priority=0, missed="ALL", overlap="FORBID")
    assert (stored.data, stored.priority, stored.missed, stored.overlap) == (b"[1]", 0, "ALL", "FORBID")
    assert (stored.next_run.month, stored.next_run.day, stored.next_run.hour) == (12, 31, 15)
    assert jobs.pause_schedule("s").paused
    assert jobs.resume_schedule("s") == stored
    assert jobs.delete_schedule("s")
    assert jobs.schedules() == []


def test_schedule_runs_its_last_missed_tick_by_default(client, name):
    assert client.queue(name).set_schedule("s", "@yearly").missed == "LAST"


def test_schedule_keeps_the_options_of_its_jobs(client, name):
    stored = client.queue(name).set_schedule("s", "@yearly", missed="SKIP", tenant="t", key="k", attempts=3)
    assert (stored.missed, stored.tenant, stored.key, stored.attempts) == ("SKIP", "t", "k", 3)


def test_schedules_reads_all_pages(proxy, name):
    def shorten(request):
        request.body["most"] = 1
        return proxy.forward(request)

    proxy.rules["/v1/schedule/list"] = shorten
    with baton.Client(proxy.endpoint) as client:
        for each in "abc":
            client.queue(name).set_schedule(each, "@yearly")
        assert [schedule.name for schedule in client.queue(name).schedules()] == ["a", "b", "c"]
