"""The rules for acquisitions and releases in an outage."""

import asyncio
import contextlib
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, Proxy, await_line, background, dead_endpoint, eventually, line, reply, shorten_ttl

import baton
from baton._core import timing
from baton.testing import Server

# Timeouts that outlast a test, so that they cannot be what ends a call.
UNHURRIED: dict[str, Any] = {"ttl": 3600, "command_timeout": 3600}
ACQUIRE = "/v1/session/acquire"
BAD_GATEWAY = reply(b"", 502)


@contextlib.contextmanager
def failing(proxy: Proxy, *calls: str) -> Iterator[None]:
    proxy.rules.update({f"/v1/session/{call}": lambda request: BAD_GATEWAY for call in calls})
    try:
        yield
    finally:
        proxy.rules.clear()


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.lock("a").acquire(timeout=0.001),
        lambda client: client.once("a").run(lambda held: None, 0.001),
        lambda client: client.election("a").candidate().wait_for_leadership(0.001),
    ],
    ids=["lock", "once", "candidate"],
)
def test_timeout_in_an_outage_is_unavailable(call: Callable[[baton.Client], object]) -> None:
    with dead_endpoint(silent=True) as dead, baton.Client(dead, **UNHURRIED) as client:
        assert isinstance(background(call, client).exception(PATIENCE), baton.Unavailable)


def test_short_timeouts_get_past_a_silent_member(baton_server: Server, name: str) -> None:
    def attempt() -> bytes:
        with contextlib.suppress(baton.Unavailable):
            return client.once(name).run(lambda held: "done", 0.001)
        return b""

    with dead_endpoint(silent=True) as dead, baton.Client([dead, baton_server.endpoint], **UNHURRIED) as client:
        eventually(attempt)


def test_waiter_whose_withdrawal_is_unanswered_is_not_busy(
    baton_server: Server, proxy: Proxy, other: baton.Client, name: str
) -> None:
    with other.lock(name), baton.Client(proxy.endpoint, **UNHURRIED) as client:
        proxy.rules[ACQUIRE] = lambda request: BAD_GATEWAY if request.body["no_wait"] else proxy.forward(request)
        with pytest.raises(baton.Unavailable):
            client.lock(name).acquire(timeout=2)
        await_line(baton_server, name, 1)


def test_timeout_includes_the_wait_for_the_clients_thread(
    client: baton.Client, other: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The call seems to have waited for an hour when the event loop begins it.
    monkeypatch.setattr("baton._core.work.now", lambda: timing.now() - 3600)
    with other.lock(name):
        assert isinstance(background(client.lock(name, timeout=600).acquire).exception(PATIENCE), baton.Unavailable)


def test_cancelled_wait_does_not_wait_for_its_release(
    baton_server: Server, proxy: Proxy, other: baton.Client, name: str
) -> None:
    async def main() -> None:
        async with baton.aio.Client(proxy.endpoint, **UNHURRIED) as client:
            with failing(proxy, "release"):
                waiter = asyncio.create_task(client.lock(name).acquire())
                await asyncio.to_thread(await_line, baton_server, name, 2)
                waiter.cancel()
                await asyncio.wait([waiter], timeout=PATIENCE)
                assert waiter.cancelled()
            await asyncio.to_thread(await_line, baton_server, name, 1)

    with other.lock(name):
        asyncio.run(main())


def test_interrupted_wait_does_not_wait_for_its_release(
    baton_server: Server, proxy: Proxy, other: baton.Client, name: str
) -> None:
    def interrupt() -> None:
        await_line(baton_server, name, 2)
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with other.lock(name), baton.Client(proxy.endpoint, **UNHURRIED) as client:
        background(interrupt)
        with failing(proxy, "release"), pytest.raises(KeyboardInterrupt):
            client.lock(name).acquire()
        await_line(baton_server, name, 1)
    signal.signal(signal.SIGUSR1, previous)


def test_interrupted_block_leaves_its_release_to_the_background(baton_server: Server, proxy: Proxy, name: str) -> None:
    with baton.Client(proxy.endpoint, **UNHURRIED) as client:
        with failing(proxy, "release"), pytest.raises(KeyboardInterrupt), client.lock(name):
            raise KeyboardInterrupt
        await_line(baton_server, name, 0)


def test_barrier_whose_stream_is_down_is_not_busy(proxy: Proxy, other: baton.Client, name: str) -> None:
    def serve_once(request: object) -> bytes:
        proxy.down = True
        return reply({"result": {}})

    proxy.rules["/v1/barrier/wait"] = serve_once
    with baton.Client(proxy.endpoint) as client, pytest.raises(baton.Unavailable):
        client.barrier(name).wait(2)


def test_lost_session_releases_each_hold_once_its_work_has_stopped(
    baton_server: Server, proxy: Proxy, name: str
) -> None:
    miss_deadline = shorten_ttl(proxy)
    with baton.Client(proxy.endpoint, ttl=600) as client:
        stopped, running = client.lock(name), client.lock(name + "2")
        assert stopped.acquire()
        assert running.acquire()
        miss_deadline(client)
        with pytest.raises(baton.Lost):
            stopped.release()
        await_line(baton_server, name, 0)
        assert len(line(baton_server, name + "2")) == 1


def test_lost_session_is_closed_however_long_the_outage_lasts(baton_server: Server, proxy: Proxy, name: str) -> None:
    miss_deadline = shorten_ttl(proxy)
    with baton.Client(proxy.endpoint, ttl=600) as client:
        with failing(proxy, "release", "close"):
            with pytest.raises(baton.Lost), client.lock(name):
                miss_deadline(client)
            eventually(lambda: len(proxy.seen("/v1/session/close")) > 3)
            del proxy.rules["/v1/session/close"]
            await_line(baton_server, name, 0)
