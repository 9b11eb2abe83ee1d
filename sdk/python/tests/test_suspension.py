"""The grace period, in which a session that has missed its deadline is suspended."""

import asyncio
import contextlib
import queue
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, Proxy, await_line, background, eventually, line, reply, run_under, shorten_ttl

import baton
from baton._core import timing
from baton.testing import Server

RENEW = "/v1/session/renew"


class Link:
    """Suspends the sessions of its clients without letting their leases expire."""

    def __init__(self, proxy: Proxy) -> None:
        self.proxy = proxy
        self.suspend = shorten_ttl(proxy)

    def client(self, **options: Any) -> baton.Client:
        return baton.Client(self.proxy.endpoint, **{"ttl": 600, "session_grace": 3600, **options})

    def heal(self) -> None:
        self.proxy.rules.pop(RENEW)

    def interrupt(self, client: baton.Client | baton.aio.Client) -> None:
        """Suspends the session, and waits until the cluster has confirmed it."""
        self.suspend(client)
        self.heal()
        eventually(lambda: client.state == "connected")

    def run(self, test: Callable[[baton.aio.Client], Awaitable[object]]) -> None:
        async def main() -> None:
            async with baton.aio.Client(self.proxy.endpoint, ttl=600, session_grace=3600) as client:
                await test(client)

        asyncio.run(main())


@pytest.fixture
def link(proxy: Proxy) -> Link:
    return Link(proxy)


@pytest.fixture
def client(link: Link) -> Iterator[baton.Client]:
    with link.client() as client:
        yield client


def acquired(client: baton.Client, name: str) -> baton.Hold:
    lock = client.lock(name)
    assert lock.acquire()
    return lock.held


def loss_code(call: Callable[[], object]) -> str:
    with pytest.raises(baton.Lost) as raised:
        call()
    return raised.value.code


async def forever() -> None:
    await asyncio.sleep(PATIENCE)
    pytest.fail("the task was not cancelled")


def test_suspended_hold_is_invalid_until_it_is_resumed(link: Link, client: baton.Client, name: str) -> None:
    with client.lock(name) as held:
        before = held.lost
        link.interrupt(client)
        assert loss_code(lambda: held.put(name, "x")) == "SUSPENDED"
        held.resume()
        held.put(name, "x")
        assert (before.is_set(), held.lost.is_set()) == (True, False)


def test_suspended_client_is_unhealthy(link: Link, client: baton.Client) -> None:
    assert client.health(PATIENCE).healthy
    link.suspend(client)
    health = client.health()
    assert (health.healthy, health.state, health.time_left) == (False, "suspended", 0)


def test_block_that_only_watches_its_signal_ends_as_after_a_loss(
    baton_server: Server, link: Link, client: baton.Client, name: str
) -> None:
    def work(held: baton.Hold) -> None:
        link.suspend(client)
        assert held.lost.wait(PATIENCE)

    assert run_under(client, "lock", name, work).code == "SUSPENDED"
    await_line(baton_server, name, 0)


def test_hold_does_not_resume_after_an_unnoticed_forced_release(
    baton_server: Server, link: Link, client: baton.Client, name: str
) -> None:
    link.proxy.rules["/v1/session/watch"] = lambda request: None
    held = acquired(client, name)
    link.interrupt(client)
    baton_server.revoke(held)
    assert loss_code(held.resume) == "RELEASED"


def test_hold_does_not_resume_in_another_incarnation(link: Link, client: baton.Client, name: str) -> None:
    held = acquired(client, name)
    link.suspend(client)
    link.proxy.rules[RENEW] = lambda request: reply({"safe_ms": 600_000, "cluster_incarnation": "1"})
    assert loss_code(held.resume) == "SESSION_EXPIRED"


def test_end_of_the_grace_period_is_a_loss(link: Link, name: str) -> None:
    with link.client(session_grace=0.3) as client:
        held = acquired(client, name)
        link.suspend(client)
        assert loss_code(held.resume) == "RENEWAL_FAILED"


def test_hold_that_is_neither_resumed_nor_released_ends_with_the_grace_period(
    baton_server: Server, link: Link, name: str
) -> None:
    with link.client(session_grace=3) as client:
        held = acquired(client, name)
        link.interrupt(client)
        await_line(baton_server, name, 0)
        assert loss_code(held.resume) == "RENEWAL_FAILED"


def test_nested_hold_does_not_resume(link: Link, client: baton.Client, name: str) -> None:
    with client.lock(name) as outer:
        with contextlib.suppress(baton.Lost), client.lock(name + "2") as inner:
            link.interrupt(client)
            outer.resume()
            assert loss_code(inner.resume) == "SUSPENDED"
        with client.lock(name + "2"):
            pass


def test_waiter_keeps_its_position_but_is_not_granted_while_suspended(
    baton_server: Server, link: Link, client: baton.Client, other: baton.Client, name: str
) -> None:
    with other.lock(name):
        waiter = background(lambda: (acquired(client, name).token, client.state))
        position = int(await_line(baton_server, name, 2)[1]["fencing_token"])
        link.suspend(client)
    with pytest.raises(baton.Unavailable):
        client.lock(name + "2").acquire(timeout=0.001)
    link.heal()
    assert waiter.result(PATIENCE) == (position, "connected")


def test_leader_is_called_again_with_the_same_token(link: Link, client: baton.Client, name: str) -> None:
    terms: list[baton.Hold] = []

    def lead(term: baton.Hold) -> None:
        terms.append(term)
        if len(terms) == 1:
            link.interrupt(client)
        term.check()
        assert [each.lost.is_set() for each in terms] == [True, False]

    client.election(name).run(lead)
    assert [term.token for term in terms] == [terms[0].token] * 2


def test_candidate_leads_again_with_the_same_token(link: Link, client: baton.Client, name: str) -> None:
    changes: queue.SimpleQueue[bool] = queue.SimpleQueue()
    with client.election(name).candidate(priority=1, on_change=changes.put) as candidate:
        token = candidate.wait_for_leadership(PATIENCE).token
        link.suspend(client)
        assert [changes.get(timeout=PATIENCE), changes.get(timeout=PATIENCE)] == [True, False]
        link.heal()
        assert changes.get(timeout=PATIENCE)
        assert candidate.wait_for_leadership(PATIENCE).token == token


def test_candidate_that_resigns_while_suspended_gives_up_its_token(link: Link, client: baton.Client, name: str) -> None:
    with client.election(name).candidate() as candidate:
        token = candidate.wait_for_leadership(PATIENCE).token
        link.suspend(client)
        candidate.resign()
        link.heal()
        assert candidate.wait_for_leadership(PATIENCE).token > token


def test_close_ends_the_wait_for_the_verdict(link: Link, client: baton.Client, name: str) -> None:
    held = acquired(client, name)
    link.suspend(client)
    verdict = background(held.resume)
    client.close()
    assert isinstance(verdict.exception(PATIENCE), baton.Lost)


def test_suspension_stops_jobs_and_shards_and_they_start_again(link: Link, client: baton.Client, name: str) -> None:
    running: queue.SimpleQueue[baton.Job | baton.Shard] = queue.SimpleQueue()
    works: list[baton.Job | baton.Shard] = []

    def handle(work: baton.Job | baton.Shard) -> None:
        running.put(work)
        (work.stopping if isinstance(work, baton.Shard) else work.lost).wait(PATIENCE)
        work.check()

    client.queue(name).push("x")
    with client.queue(name).worker(handle, grace=0), client.shards(name, count=1).worker(handle):
        works += (running.get(timeout=PATIENCE) for _ in range(2))
        link.suspend(client)
        assert all(work.lost.wait(PATIENCE) for work in works)
        link.heal()
        assert {type(running.get(timeout=PATIENCE)) for _ in range(2)} == {baton.Job, baton.Shard}


def test_hooks_see_a_lost_hold_and_then_a_new_one(link: Link, name: str) -> None:
    outcomes: list[str] = []

    class Recorder(baton.Hook):
        def start(self, operation: baton.Operation) -> Callable[[str, object], None] | None:
            return (lambda outcome, error: outcomes.append(outcome)) if operation.kind == "hold" else None

    with link.client(hooks=[Recorder()]) as client, client.lock(name) as held:
        link.interrupt(client)
        held.resume()
    assert outcomes == ["lost", "ok"]


@pytest.mark.parametrize("depth", [1, 2])
def test_block_resumes_from_each_cancellation(link: Link, name: str, depth: int) -> None:
    async def test(client: baton.aio.Client) -> None:
        lock = client.rlock(name)
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(depth):
                held = await stack.enter_async_context(lock)
            for _ in range(2):
                interruption = background(link.interrupt, client)
                try:
                    await asyncio.gather(forever(), asyncio.sleep(0), return_exceptions=True)
                except asyncio.CancelledError:
                    await held.resume()
                await asyncio.wrap_future(interruption)
        assert asyncio.current_task().cancelling() == 0

    link.run(test)


def test_block_that_resumes_after_a_failed_check_is_not_cancelled(link: Link, name: str) -> None:
    async def test(client: baton.aio.Client) -> None:
        async with client.lock(name) as held:
            client._engine()._session._deadline = timing.now()
            assert loss_code(held.check) == "SUSPENDED"
            await held.resume()

    link.run(test)


@pytest.mark.parametrize("form", ["block", "leader"])
@pytest.mark.parametrize("moment", ["alone", "before", "after", "during the wait"])
def test_resume_does_not_swallow_another_cancellation(
    baton_server: Server, link: Link, name: str, form: str, moment: str
) -> None:
    async def work(client: baton.aio.Client, held: baton.aio.Hold) -> None:
        task, loop = asyncio.current_task(), asyncio.get_running_loop()
        cancel = {
            "before": task.cancel,
            "after": lambda: loop.call_soon(task.cancel),
            "during the wait": lambda: loop.call_later(0.05, task.cancel),
        }.get(moment)
        if cancel:
            held.lost._subscribe(cancel)
            background(link.suspend, client)
        else:
            task.cancel()
        await forever()

    async def block(client: baton.aio.Client) -> None:
        async with client.lock(name) as held:
            try:
                await work(client, held)
            except asyncio.CancelledError:
                await held.resume()

    async def test(client: baton.aio.Client) -> None:
        task = asyncio.create_task(
            block(client) if form == "block" else client.election(name).run(lambda held: work(client, held))
        )
        await asyncio.wait([task], timeout=PATIENCE)
        assert task.cancelled()

    link.run(test)
    assert line(baton_server, name) == []


def test_cancelled_leader_is_called_again_with_the_same_token(link: Link, name: str) -> None:
    tokens: list[int] = []

    async def test(client: baton.aio.Client) -> None:
        async def lead(term: baton.aio.Hold) -> None:
            tokens.append(term.token)
            if len(tokens) == 1:
                background(link.interrupt, client)
                await forever()

        await client.election(name).run(lead)

    link.run(test)
    assert tokens == [tokens[0]] * 2


def test_cancelled_leader_campaigns_again_if_its_hold_is_not_confirmed(
    baton_server: Server, link: Link, name: str
) -> None:
    tokens: list[int] = []

    async def test(client: baton.aio.Client) -> None:
        def depose(term: baton.aio.Hold) -> None:
            link.suspend(client)
            eventually(term.lost.is_set)
            baton_server.revoke(term)
            link.heal()

        async def lead(term: baton.aio.Hold) -> None:
            tokens.append(term.token)
            if len(tokens) == 1:
                background(depose, term)
                await forever()

        await client.election(name).run(lead)

    link.run(test)
    assert tokens[0] < tokens[1]
