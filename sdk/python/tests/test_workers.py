"""Workers with time limits, crashes, outages, signals and child processes."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time

import handlers
import pytest
from support import PATIENCE, call, eventually, refusal, reply
from test_jobs import Inbox, drained, give_up_when_signalled

import baton


def info(server, name, job):
    return call(server, "/v1/queue/job", queue=name, id=job.id)


def abandon(server, name, count=1):
    """Claims jobs with a session that then ends, as that of a crashed worker does."""
    session = call(server, "/v1/session/open", ttl_ms=60_000)["session"]
    claim = {"queue": name, "session": session, "client_renews": True, "most": count, "wait_ms": 20_000}
    assert len(call(server, "/v1/queue/next", **claim)["jobs"]) == count
    call(server, "/v1/session/close", session=session)


def test_stop_gives_up_on_a_handler_that_is_past_its_limit(client, name):
    jobs, resume = client.queue(name), threading.Event()
    jobs.push("x")
    with jobs.worker(lambda job: resume.wait(), time_limit=0.1, attempts=1, grace=0):
        eventually(jobs.dead)
    resume.set()


def test_extension_by_an_operator_postpones_the_limit(baton_server, client, name):
    def handler(job):
        first = job.time_left
        claim = {"queue": name, "id": job.id, "fencing_token": job.token}
        call(baton_server, "/v1/queue/extend-job", **claim, time_limit_ms=60_000)
        eventually(lambda: job.time_left > first or job.lost.is_set())
        job.check()

    jobs = client.queue(name)
    jobs.push("x")
    with jobs.worker(handler, time_limit=1, attempts=1):
        eventually(lambda: drained(jobs))
    assert jobs.dead() == []


def test_failure_has_a_stack_trace_and_respects_the_jobs_own_attempts(baton_server, client, name):
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(backoff=0.01))
    call(baton_server, "/v1/queue/push", queue=name, text="raise", attempts=2)
    with jobs.worker(handlers.obey, attempts=1):
        [dead] = eventually(jobs.dead)
    first_frames = [each["stack_trace"].splitlines()[1] for each in info(baton_server, name, dead)["failures"]]
    assert ["in obey" in frame for frame in first_frames] == [True, True]


def test_outcomes_are_delivered_after_the_session_is_presumed_lost(proxy, baton_server, other, name):
    def handler(job):
        job.lost.wait(PATIENCE)
        worker.stop()
        if job.text == "gives up":
            job.check()

    # The server keeps the session for a minute, and the client for a second.
    opened = call(baton_server, "/v1/session/open", ttl_ms=60_000)
    proxy.once("/v1/session/open", lambda request: reply({**opened, "safe_ms": 1000}))
    proxy.rules["/v1/session/renew"] = lambda request: refusal("OVERLOADED")
    proxy.once("/v1/queue/acknowledge", lambda request: refusal("INTERNAL"))
    pushed = other.queue(name).push_many(["succeeds", "gives up"])
    with baton.Client(proxy.endpoint) as client:
        worker = client.queue(name).worker(handler, concurrency=2)
        worker.wait()
    assert other.queue(name).stats() == baton.QueueStats(1, 0, 0, 0, 0, 0)
    assert "attempt" not in info(baton_server, name, pushed[1])["job"]


def test_lost_session_is_renewed_for_its_handlers(proxy, baton_server, other, name):
    def handler(job):
        job.lost.wait(PATIENCE)
        worker.stop()
        eventually(lambda: proxy.seen("/v1/session/renew"))

    # The client's deadline passes before its first renewal is due.
    opened = call(baton_server, "/v1/session/open", ttl_ms=60_000)
    proxy.once("/v1/session/open", lambda request: reply({**opened, "safe_ms": 1000}))
    other.queue(name).push("x")
    with baton.Client(proxy.endpoint) as client:
        worker = client.queue(name).worker(handler)
        worker.wait()
    assert drained(other.queue(name))


def test_suspect_runs_alone(baton_server, client, name):
    jobs, events, resume = client.queue(name), Inbox(), threading.Event()

    def handler(job):
        events.put(f"start {job.text}")
        if job.text == "before":
            resume.wait(PATIENCE)
        elif job.text == "suspect":
            jobs.push("after")
        events.put(f"end {job.text}")

    jobs.set_policy(baton.QueuePolicy(attempts=2, backoff=0.01))
    suspect = jobs.push("suspect")
    abandon(baton_server, name)
    jobs.push("before", priority=0)
    with jobs.worker(handler, concurrency=3):
        assert events.next() == "start before"
        eventually(lambda: info(baton_server, name, suspect)["state"] == "CLAIMED")
        resume.set()
        assert [events.next() for _ in range(4)] == ["end before", "start suspect", "end suspect", "start after"]


def push_suspects(server, client, name, **attempts):
    """Pushes a job for each keyword, with that limit on attempts, and abandons all of them twice."""
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(backoff=0.01))
    pushed = [jobs.push(text, attempts=limit) for text, limit in attempts.items()]
    for _ in range(2):
        abandon(server, name, len(pushed))
    return pushed


def test_long_suspects_regain_their_concurrency(baton_server, client, name):
    jobs, together = client.queue(name), threading.Barrier(4)
    push_suspects(baton_server, client, name, a=9, b=9, c=9)
    with jobs.worker(lambda job: together.wait(PATIENCE), concurrency=3):
        together.wait(PATIENCE)


def shorten_isolation(server, proxy):
    def rule(request):
        response = call(server, request.path, **{**request.body, "wait_ms": 100})
        for job in response.get("jobs", ()):
            job["isolation_ms"] = 1
        return reply(response)

    proxy.rules["/v1/queue/next"] = rule


@pytest.mark.parametrize("attempts", [3, 9])
def test_suspect_can_wait_for_its_parts(baton_server, proxy, other, name, attempts):
    jobs, together = other.queue(name), threading.Barrier(3)

    def handler(job):
        if job.text == "whole":
            jobs.push("part")
        together.wait(PATIENCE)

    push_suspects(baton_server, other, name, whole=attempts)
    shorten_isolation(baton_server, proxy)
    with baton.Client(proxy.endpoint) as client, client.queue(name).worker(handler, concurrency=2):
        together.wait(PATIENCE)


@pytest.mark.parametrize(("first", "second"), [(3, 9), (9, 3)])
def test_suspects_do_not_overlap_if_one_is_on_its_last_attempt(baton_server, proxy, other, name, first, second):
    later, resume = f"{name}-2", threading.Event()
    push_suspects(baton_server, other, name, first=first)
    [waiting] = push_suspects(baton_server, other, later, second=second)
    other.queue(later).pause()
    shorten_isolation(baton_server, proxy)
    routes = dict.fromkeys([name, later], lambda job: resume.wait(PATIENCE))
    with baton.Client(proxy.endpoint) as client, client.worker(routes, concurrency=2):
        eventually(lambda: proxy.seen("/v1/queue/start"))
        other.queue(later).resume()
        # The server takes back a suspect that does not start.
        eventually(lambda: info(baton_server, later, waiting)["state"] == "CLAIMED")
        eventually(lambda: info(baton_server, later, waiting)["state"] != "CLAIMED")
        assert len(proxy.seen("/v1/queue/start")) == 1
        resume.set()


def test_status_names_isolation_while_it_lasts(baton_server, client, name):
    def is_reported():
        problems = call(baton_server, "/v1/overview").get("problems", ())
        return any(each["kind"] == "ISOLATED_JOBS" and name in each["message"] for each in problems)

    jobs, resume = client.queue(name), threading.Event()
    push_suspects(baton_server, client, name, suspect=9)
    with jobs.worker(lambda job: resume.wait(2 * PATIENCE), concurrency=2):
        eventually(is_reported)
        jobs.push("neighbour")
        eventually(lambda: not is_reported())
        resume.set()


def test_acknowledgement_goes_out_between_handlers_that_block_the_event_loop(proxy, name):
    events = []

    async def main():
        together = asyncio.Event()

        async def handler(job):
            if job.text == "last":
                asyncio.get_running_loop().call_soon(together.set)
            await together.wait()
            events.append(len(proxy.seen("/v1/queue/acknowledge")))
            time.sleep(0.2)  # noqa: ASYNC251

        async with baton.aio.Client(proxy.endpoint) as client:
            await client.queue(name).push_many(["first", "last"])
            async with client.queue(name).worker(handler, concurrency=2):
                await together.wait()

    asyncio.run(main())
    assert events == [0, 1]


def test_many_handler_threads_keep_the_session_while_the_clients_loop_is_starved(baton_server, name):
    started, resume = Inbox(), threading.Event()
    with baton_server.client(ttl=3) as client:
        client.queue(name).push_many(["x"] * 8)
        with client.queue(name).worker(lambda job: (started.put(job), resume.wait(PATIENCE)), concurrency=8):
            session = [started.next() for _ in range(8)][-1]._claim.session
            client._run.loop.post(lambda: resume.wait(PATIENCE))
            try:
                for _ in range(2):
                    eventually(lambda before=session._deadline: session._deadline > before)
            finally:
                resume.set()


def test_a_crash_a_hang_or_an_exception_in_a_child_fails_only_its_job(baton_server, client, name):
    jobs = client.queue(name)
    jobs.push_many(["crash", "raise", "refuse", f"write {name}"])
    call(baton_server, "/v1/queue/push", queue=name, text="hang", time_limit_ms=300, priority=0)
    with jobs.worker(handlers.obey, processes=True, attempts=1):
        eventually(lambda: drained(jobs))
    dead = {job.data: job for job in jobs.dead()}
    assert {data: job.last_error.partition(" (")[0] for data, job in dead.items()} == {
        b"hang": "Lost: the job exceeded its time limit of 0.3 s",
        b"crash": "the handler's process was killed by signal 9",
        b"raise": "ValueError: bad job",
        b"refuse": "malformed",
    }
    assert "in obey" in info(baton_server, name, dead[b"raise"])["failures"][0]["stack_trace"]
    with pytest.raises(ProcessLookupError):
        os.kill(int(client.kv.get(name).value), 0)


def test_handler_that_cannot_reach_a_child_is_refused(client, name, monkeypatch):
    with pytest.raises(baton.Invalid, match="cannot send the handler"):
        client.queue(name).work(lambda job: None, processes=True)
    monkeypatch.setattr(handlers.obey, "__qualname__", "only_in_the_parent")
    monkeypatch.setattr(handlers, "only_in_the_parent", handlers.obey, raising=False)
    with pytest.raises(baton.Invalid, match=r"cannot load the handler.*only_in_the_parent"):
        client.queue(name).work(handlers.obey, processes=True)


SCRIPT = """
import baton, signal, sys, time

def handle(job):
    job.on_lost(lambda: print("signalled", flush=True))
    print("started", flush=True)
    time.sleep(600)

if __name__ == "__main__":
    # A shell's background job starts with SIGINT ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with baton.Client(sys.argv[1]) as client:
        client.queue(sys.argv[2]).work(handle, processes=sys.argv[3] == "True", stop_on_signals=True, grace=600)
    print(signal.getsignal(signal.SIGINT) is signal.default_int_handler)
"""


@pytest.fixture
def start_script(baton_server, client, name, tmp_path):
    """Starts a worker process, and waits until its handler hangs."""
    started = []

    def start(processes):
        client.queue(name).push("x")
        (tmp_path / "worker.py").write_text(SCRIPT)
        command = [sys.executable, "-W", "error", tmp_path / "worker.py", baton_server.endpoint, name, str(processes)]
        started.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        assert started[0].stdout.readline() == "started\n"
        return started[0]

    yield start
    for process in started:
        with process:
            process.kill()


@pytest.mark.parametrize("processes", [False, True])
def test_second_signal_returns_the_running_job_without_an_attempt(start_script, client, name, processes):
    process, jobs = start_script(processes), Inbox()
    process.send_signal(signal.SIGTERM)
    process.send_signal(signal.SIGINT)
    assert (process.communicate(timeout=PATIENCE)[0], process.returncode) == ("signalled\nTrue\n", 0)
    with client.queue(name).worker(give_up_when_signalled(jobs), grace=0):
        assert jobs.next().attempt == 1


def test_children_die_with_their_parent(start_script):
    process = start_script(processes=True)
    process.kill()
    # The output ends when the child, which shares the pipe, has gone.
    process.communicate(timeout=PATIENCE)


def test_cancelling_a_job_kills_its_child(baton_server, name):
    with baton_server.client(ttl=3) as client:
        jobs = client.queue(name)
        stuck = jobs.push("hang")
        with jobs.worker(handlers.announce_and_obey, processes=True):
            eventually(lambda: jobs.job(stuck.id).progress)
            jobs.push(f"write {name}")
            jobs.cancel(stuck.id)
            eventually(lambda: client.kv.get(name))


class Uninitialized(baton.JobFailed):
    def __init__(self):
        pass


class Hostile(baton.JobFailed):
    def __init__(self):
        self.retry_in = "soon"

    def __str__(self):
        raise asyncio.CancelledError


@pytest.mark.parametrize("error", [Uninitialized(), Hostile(), GeneratorExit(), baton.JobFailed("a", retry_in=1e300)])
def test_any_exception_of_a_coroutine_counts_as_an_attempt(baton_server, name, error):
    async def handler(job):
        raise error

    async def main():
        async with baton.aio.Client(baton_server.endpoint) as client:
            jobs = client.queue(name)
            pushed = await jobs.push("x", attempts=1)
            async with jobs.worker(handler):
                with pytest.raises(baton.JobDead):
                    await jobs.wait(pushed.id, PATIENCE)

    asyncio.run(main())
