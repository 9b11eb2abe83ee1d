"""How leaders and renewals get through an outage and a slow recovery."""

import asyncio
import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, Proxy, Seen, background, eventually, refusal, reply, shorten_ttl

import baton
from baton.testing import Server

ACQUIRE, RENEW = (f"/v1/session/{call}" for call in ("acquire", "renew"))


@pytest.fixture
def suspend(proxy: Proxy) -> Callable[[Any], None]:
    return shorten_ttl(proxy)


@pytest.fixture
def client(proxy: Proxy, suspend: object) -> Iterator[baton.Client]:
    with baton.Client(proxy.endpoint, ttl=600, session_grace=3600, close_timeout=0) as client:
        yield client


def acquired(client: baton.Client, name: str) -> baton.Hold:
    lock = client.lock(name)
    assert lock.acquire()
    return lock.held


def caused_by(cause: Exception) -> Exception:
    error = RuntimeError("the work failed")
    error.__cause__ = cause
    return error


def tokens_after(client: baton.Client, name: str, error: Exception, before: Callable[..., object] = id) -> list[int]:
    """Runs a leader whose first call runs `before` and raises `error`. Returns each call's token."""
    tokens: list[int] = []

    def lead(term: baton.Hold) -> None:
        tokens.append(term.token)
        if len(tokens) == 1:
            before(term)
            raise error

    client.election(name).run(lead)
    return tokens


def end_renewal(proxy: Proxy) -> None:
    """Fails the renewal that began before `suspend`, which does not shorten that call's deadline."""
    failed = threading.Event()
    proxy.rules[RENEW] = lambda request: failed.set() or refusal("INTERNAL")
    assert failed.wait(PATIENCE)


def respond_late(proxy: Proxy, path: str, respond: Callable[[Seen], bytes] | None = None) -> None:
    """Holds back each response until the client has started another attempt."""
    arrivals = itertools.count(1)
    latest, arrived = 0, threading.Condition()

    def rule(request: Seen) -> bytes | None:
        nonlocal latest
        response = (respond or proxy.forward)(request)
        with arrived:
            latest = own = next(arrivals)
            arrived.notify_all()
            return response if arrived.wait_for(lambda: latest > own, PATIENCE) else None

    proxy.rules[path] = rule


@pytest.mark.parametrize(
    "error",
    [
        baton.Unavailable("down"),
        baton.OutcomeUnknown("down"),
        baton.Lost("another client's hold", "RENEWAL_FAILED"),
        caused_by(baton.Unavailable("down")),
    ],
    ids=repr,
)
def test_leader_keeps_its_token_after_an_outage_error(client: baton.Client, name: str, error: Exception) -> None:
    first, second = tokens_after(client, name, error)
    assert first == second


def test_leader_is_confirmed_before_it_runs_again(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str
) -> None:
    proxy.rules["/v1/session/watch"] = lambda request: None
    first, second = tokens_after(client, name, baton.Unavailable("down"), baton_server.revoke)
    assert first < second


def test_leader_without_a_grace_period_campaigns_again_after_a_wrapped_outage_error(
    other: baton.Client, name: str
) -> None:
    first, second = tokens_after(other, name, caused_by(baton.Unavailable("down")))
    assert first < second


def test_other_error_of_a_valid_term_propagates(client: baton.Client, name: str) -> None:
    with pytest.raises(KeyError):
        tokens_after(client, name, KeyError())


def test_any_error_after_a_suspension_keeps_the_term(
    proxy: Proxy, suspend: Callable[[Any], None], client: baton.Client, name: str
) -> None:
    first, second = tokens_after(client, name, KeyError(), lambda term: (suspend(client), proxy.rules.pop(RENEW)))
    assert first == second


def test_any_error_after_a_loss_is_logged_and_the_campaign_continues(
    baton_server: Server, client: baton.Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    def depose(term: baton.Hold) -> None:
        baton_server.revoke(term)
        assert term.lost.wait(PATIENCE)

    assert len(tokens_after(client, name, KeyError("aborted"), depose)) == 2
    assert "KeyError: 'aborted'" in caplog.text


@pytest.mark.parametrize(("grace", "terms"), [(0, 2), (3600, 1)])
def test_leader_outlives_an_outage_error_in_a_task_group(
    baton_server: Server, name: str, grace: int, terms: int
) -> None:
    tokens: list[int] = []

    async def child() -> None:
        if len(tokens) == 1:
            raise baton.Unavailable("down")

    async def lead(term: baton.aio.Hold) -> None:
        tokens.append(term.token)
        async with asyncio.TaskGroup() as group:
            group.create_task(child())

    async def main() -> None:
        async with baton_server.aio_client(session_grace=grace) as client:
            await client.election(name).run(lead)

    asyncio.run(main())
    assert (len(tokens), len(set(tokens))) == (2, terms)


def test_cancelled_leader_stops_although_it_raises_a_wrapped_outage_error(baton_server: Server, name: str) -> None:
    calls = itertools.count()

    async def lead(term: baton.aio.Hold) -> None:
        if next(calls) == 0:
            asyncio.current_task().cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(PATIENCE)
            raise caused_by(baton.Unavailable("down"))

    async def main() -> None:
        async with baton_server.aio_client() as client:
            with pytest.raises(RuntimeError):
                await asyncio.create_task(client.election(name).run(lead))

    asyncio.run(main())


def test_late_renewal_ends_a_suspension(
    proxy: Proxy, suspend: Callable[[Any], None], client: baton.Client, name: str
) -> None:
    acquired(client, name)
    suspend(client)
    end_renewal(proxy)
    respond_late(proxy, RENEW)
    eventually(lambda: client.state == "connected")


def test_late_refusal_ends_a_suspension(
    proxy: Proxy, suspend: Callable[[Any], None], client: baton.Client, name: str
) -> None:
    acquired(client, name)
    suspend(client)
    end_renewal(proxy)
    respond_late(proxy, RENEW, lambda request: refusal("SESSION_EXPIRED"))
    eventually(lambda: client.state == "lost")


def test_late_confirmation_resumes_a_hold(
    proxy: Proxy, suspend: Callable[[Any], None], client: baton.Client, name: str
) -> None:
    held = acquired(client, name)
    suspend(client)
    respond_late(proxy, ACQUIRE)
    del proxy.rules[RENEW]
    background(held.resume).result(PATIENCE)


@pytest.mark.parametrize("grace", [0, 3600])
def test_another_incarnation_ends_a_live_session(proxy: Proxy, suspend: object, name: str, grace: int) -> None:
    with baton.Client(proxy.endpoint, ttl=600, session_grace=grace) as client:
        held = acquired(client, name)
        proxy.rules[RENEW] = lambda request: reply({"safe_ms": 600_000, "cluster_incarnation": "1"})
        assert held.lost.wait(PATIENCE)
        with pytest.raises(baton.Lost, match="restored"):
            held.check()


def await_renewal(proxy: Proxy, seen: int, revision: int = 0) -> dict[str, Any]:
    """Responds to renewals with `revision`, and returns the first one that has seen `seen`."""
    bodies: list[dict[str, Any]] = []

    def respond(request: Seen) -> bytes:
        if request.body["seen_revision"] == str(seen):
            bodies.append(request.body)
        return reply({"safe_ms": 600_000, "revision": str(revision)})

    proxy.rules[RENEW] = respond
    eventually(lambda: bodies)
    return bodies[0]


def test_renewal_carries_the_highest_token_and_the_incarnation(proxy: Proxy, client: baton.Client, name: str) -> None:
    proxy.rules[RENEW] = lambda request: reply({"safe_ms": 600_000})
    acquired(client, f"{name}-older")
    assert int(await_renewal(proxy, acquired(client, name).token)["cluster_incarnation"])


def test_renewal_carries_the_revision_of_an_earlier_one(proxy: Proxy, client: baton.Client, name: str) -> None:
    acquired(client, name)
    await_renewal(proxy, 2**52, revision=2**52)


def test_renewal_without_an_incarnation_is_no_difference(
    proxy: Proxy, suspend: Callable[[Any], None], client: baton.Client, name: str
) -> None:
    held = acquired(client, name)
    suspend(client)
    proxy.rules[RENEW] = lambda request: reply({"safe_ms": 600_000})
    held.resume()
