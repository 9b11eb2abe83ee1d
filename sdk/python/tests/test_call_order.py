"""The order of overlapping calls. The conformance workload tests it end to end."""

import asyncio

import baton
from baton._core.call_order import Batchable, CallOrder

PUSH_ALL = "/v1/queue/push-all"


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


def push_to_group(endpoint, name, keys, capacity=100):
    """Returns for each of the overlapping pushes its job's payload, or its error's type."""

    async def push(queue, key):
        try:
            return (await queue.job((await queue.push(key, group="g", key=key)).id)).data.decode()
        except baton.BatonError as error:
            return type(error)

    async def main():
        async with baton.aio.Client(endpoint) as client:
            await client.queue(name).set_policy(baton.QueuePolicy(capacity=capacity))
            return await asyncio.gather(*(push(client.queue(name), key) for key in keys))

    return asyncio.run(main())


def test_waiting_pushes_to_a_group_share_a_request_up_to_a_repeated_key(proxy, name):
    assert push_to_group(proxy.endpoint, name, "abcbd") == list("abcbd")
    assert {"".join(job["key"] for job in seen.body["jobs"]) for seen in proxy.seen(PUSH_ALL)} == {"bc", "bd"}


def test_pushes_to_a_group_fill_the_queue_in_call_order(baton_server, name):
    assert push_to_group(baton_server.endpoint, name, "abcd", 3) == ["a", "b", "c", baton.QueueFull]


def test_a_batch_outlives_its_first_call_and_decides_the_outcome_of_the_others():
    async def main():
        async def send(items):
            calls[1].cancel()
            await asyncio.wait([calls[1]])
            raise baton.OutcomeUnknown("no response")

        order, batchable = CallOrder(0), Batchable("a", {}, send)
        calls = [asyncio.ensure_future(order.run(["a"], lambda: asyncio.sleep(0), batchable)) for _ in range(4)]
        return await asyncio.gather(*calls, return_exceptions=True)

    assert list(map(type, asyncio.run(main())[2:])) == [baton.OutcomeUnknown] * 2
