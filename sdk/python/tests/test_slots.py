"""The FIFO semaphore that limits a client's calls."""

import asyncio
import math

from baton._core.timing import Signal, Slots


def test_cancelled_waiters_leave_without_a_search(monkeypatch):
    comparisons = []

    def equals(signal, other):
        comparisons.append(signal)
        return signal is other

    async def main():
        slots = Slots(0)
        waiters = [asyncio.create_task(slots.acquire(math.inf)) for _ in range(100)]
        await asyncio.sleep(0)
        for waiter in reversed(waiters[2:]):
            waiter.cancel()
        await asyncio.wait(waiters[2:])
        for waiter in waiters[:2]:
            slots.release()
            assert await waiter

    monkeypatch.setattr(Signal, "__eq__", equals, raising=False)
    asyncio.run(main())
    assert not comparisons
