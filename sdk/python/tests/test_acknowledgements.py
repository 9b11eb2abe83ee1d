"""Acknowledgements that are sent with the next claim."""

from collections.abc import Callable

from support import Proxy, Seen, eventually, refusal

import baton

NEXT, ACKNOWLEDGE = "/v1/queue/next", "/v1/queue/acknowledge"
IDLE = baton.QueueStats(0, 0, 0, 0, 0, idle_workers=1)


def intercept(proxy: Proxy, rule: Callable[[Seen], bytes | None]) -> None:
    """Applies a rule to the claims that acknowledge."""
    proxy.rules[NEXT] = lambda request: (rule if "acknowledge" in request.body else proxy.forward)(request)


def work_off(proxy: Proxy, name: str, handler: Callable[[baton.Job], object] = repr) -> list[BaseException]:
    """Runs two jobs, and returns the worker's errors."""
    errors: list[BaseException] = []
    with baton.Client(proxy.endpoint, ttl=600) as client:
        jobs = client.queue(name)
        jobs.push_many(["a", "b"])
        with jobs.worker(handler, on_error=errors.append):
            eventually(lambda: jobs.stats() == IDLE)
    return errors


def test_busy_worker_acknowledges_with_a_claim_that_does_not_wait(proxy: Proxy, name: str) -> None:
    work_off(proxy, name)
    assert [poll.body["wait_ms"] for poll in proxy.seen(NEXT) if "acknowledge" in poll.body] == [0, 0]
    assert not proxy.seen(ACKNOWLEDGE)


def test_refused_claim_does_not_hold_back_acknowledgements(proxy: Proxy, name: str) -> None:
    intercept(proxy, lambda request: refusal("OVERLOADED"))
    assert (work_off(proxy, name), len(proxy.seen(ACKNOWLEDGE))) == ([], 2)


def test_claim_in_doubt_is_retried_with_its_acknowledgements(proxy: Proxy, name: str) -> None:
    def fail_once(request: Seen) -> bytes:
        proxy.rules.clear()
        proxy.forward(request)
        return refusal("OUTCOME_UNKNOWN")

    intercept(proxy, fail_once)
    assert (work_off(proxy, name), proxy.seen(ACKNOWLEDGE), proxy.rules) == ([], [], {})


def test_skipped_acknowledgement_is_reported_as_lost(proxy: Proxy, other: baton.Client, name: str) -> None:
    errors = work_off(proxy, name, lambda job: job.text == "a" and other.queue(name).cancel(job.id))
    assert list(map(type, errors)) == [baton.Lost]


def test_acknowledgement_does_not_wait_behind_a_long_poll(proxy: Proxy, name: str) -> None:
    def await_poll(job: baton.Job) -> None:
        eventually(lambda: any(poll.body["most"] == 1 and poll.body["wait_ms"] for poll in proxy.seen(NEXT)))

    with baton.Client(proxy.endpoint) as client:
        client.queue(name).push("a")
        with client.queue(name).worker(await_poll, concurrency=2):
            eventually(lambda: proxy.seen(ACKNOWLEDGE))


def test_stop_returns_the_jobs_of_a_claim_that_acknowledges(proxy: Proxy, name: str) -> None:
    with baton.Client(proxy.endpoint, ttl=600) as client:
        jobs, handled = client.queue(name), list[baton.Job]()
        with jobs.worker(handled.append) as worker:
            intercept(proxy, lambda request: eventually(worker._inner._stopping.is_set) and proxy.forward(request))
            # On a busy machine, the first acknowledgements can go separately.
            jobs.push_many(["a"] * 100)
            eventually(lambda: any("acknowledge" in poll.body for poll in proxy.seen(NEXT)))
        assert jobs.stats() == baton.QueueStats(100 - len(handled), 0, 0, 0, 0, 0)
