"""The order of overlapping calls. The conformance workload tests it end to end."""

import asyncio

import baton
from baton._core.call_order import CallOrder


def test_a_cancelled_waiter_lets_no_later_call_overtake():
    async def main():
        order, gate, calls = CallOrder(60), asyncio.Event(), []

        async def call(number):
            calls.append(number)
            await gate.wait()

        tasks = [asyncio.ensure_future(order.run(["a"], lambda number=number: call(number))) for number in range(3)]
        await asyncio.sleep(0)
        tasks[1].cancel()
        await asyncio.wait(tasks[1:2])
        assert calls == [0]
        gate.set()
        await tasks[2]
        assert calls == [0, 2]

    asyncio.run(main())


def test_overlapping_writes_of_a_key_take_effect_in_call_order(baton_server, name):
    async def main():
        async with baton.aio.Client(baton_server.endpoint) as client:
            kv = client.kv
            writes = kv.put(name, "x" * 300_000), kv.delete(name), kv.put_if_absent(name, "a")
            return await asyncio.gather(*writes, kv.compare_and_swap(name, "a", "b"))

    assert asyncio.run(main())[1:] == [True, True, True]


def test_an_outage_fails_the_waiting_calls_without_sending_them():
    async def time_out():
        await asyncio.sleep(0)
        raise baton.OutcomeUnknown("no response")

    async def main():
        order = CallOrder(0)
        return await asyncio.gather(*(order.run(["a"], time_out) for _ in range(3)), return_exceptions=True)

    assert list(map(type, asyncio.run(main()))) == [baton.OutcomeUnknown, baton.Unavailable, baton.Unavailable]
