"""Concurrent calls that share a request. The first call of each burst is sent alone."""

import asyncio
import threading
import time
from collections.abc import Sequence
from typing import Any

import pytest
from support import PATIENCE, Mock, Proxy, Seen, dead_endpoint, refusal, reply

import baton
from baton._core import batch

BATCH = "/v1/counter/batch"


def add_to(endpoint: str, names: Sequence[str], **options: Any) -> list[Any]:
    async def main() -> list[Any]:
        async with baton.aio.Client(endpoint, **options) as client:
            return await asyncio.gather(*(client.counter(name).add() for name in names), return_exceptions=True)

    return asyncio.run(main())


def serve(request: Seen) -> bytes:
    result = {"value": "7"}
    return reply({"results": [{"result": result} for _ in request.body["calls"]]} if request.path == BATCH else result)


def test_each_call_of_a_batch_has_its_own_result(proxy: Proxy, name: str) -> None:
    _, invalid, valid = add_to(proxy.endpoint, [name + "a", "", name])
    assert (type(invalid), valid, len(proxy.seen(BATCH)[0].body["calls"])) == (baton.Invalid, 1, 2)


def test_calls_take_effect_once_if_the_response_is_lost(proxy: Proxy, name: str) -> None:
    proxy.lose_next_response(BATCH)
    assert sorted(add_to(proxy.endpoint, [name] * 4)) == [1, 2, 3, 4]
    assert not proxy.rules


@pytest.mark.parametrize("response", [refusal("UNSUPPORTED"), reply(b"", 403), reply(b"", 413)])
def test_calls_are_sent_alone_after_a_refused_batch(response: bytes) -> None:
    with Mock(lambda request: response if request.path == BATCH else serve(request)) as mock:
        assert add_to(mock.endpoint, "abcd") == [7] * 4
    assert len(mock.seen(BATCH)) == 1


def test_calls_of_an_unsent_batch_are_unavailable() -> None:
    with dead_endpoint() as dead:
        assert set(map(type, add_to(dead, "abc", command_timeout=0.1))) == {baton.Unavailable}


def test_calls_of_an_unanswered_batch_have_an_unknown_outcome() -> None:
    ended = threading.Event()
    with Mock(lambda request: ended.wait(PATIENCE) and None) as mock:
        errors = add_to(mock.endpoint, "abc", command_timeout=1)
        ended.set()
    assert set(map(type, errors)) == {baton.OutcomeUnknown}


def test_call_that_is_cancelled_before_its_batch_is_written_is_left_out() -> None:
    async def main() -> None:
        async with baton.aio.Client(mock.endpoint) as client:
            # Otherwise the calls would wait for the check of the floor instead.
            await client.counter("a").get()
            calls = [asyncio.ensure_future(client.counter(name).add()) for name in "abcd"]
            await asyncio.sleep(0)
            calls.pop(1).cancel()
            assert await asyncio.gather(*calls) == [7] * 3

    with Mock(serve) as mock:
        asyncio.run(main())
    assert [call["request"]["counter"] for call in mock.seen(BATCH)[0].body["calls"]] == ["c", "d"]


def test_hung_batch_delays_neither_a_cancellation_nor_later_calls() -> None:
    arrived, resume = threading.Event(), threading.Event()

    def hang(request: Seen) -> bytes:
        if request.path == BATCH:
            arrived.set()
            resume.wait(PATIENCE)
        return serve(request)

    async def main() -> None:
        async with baton.aio.Client(mock.endpoint) as client:
            first, cancelled, kept = (asyncio.ensure_future(client.counter(name).add()) for name in "abc")
            await asyncio.to_thread(arrived.wait, PATIENCE)
            cancelled.cancel()
            await asyncio.wait([first, cancelled])
            assert await client.counter("d").add() == 7
            resume.set()
            assert await kept == 7

    with Mock(hang) as mock:
        asyncio.run(main())


def test_backlog_of_batches_is_not_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batch, "CALLS_MAX", 2)
    monkeypatch.setattr(batch, "_BATCHES_MAX", 1)
    with Mock(lambda request: time.sleep(0.05) or serve(request)) as mock:
        assert add_to(mock.endpoint, "c" * 50, command_timeout=1) == [7] * 50
