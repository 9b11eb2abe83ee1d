"""Generates load from asyncio tasks: load_asyncio.py baton URL NAME. ../README.md describes the input and output."""

import asyncio
import sys
from collections.abc import Awaitable, Callable

import baton.aio

PAYLOAD = "x" * 100


async def main() -> None:
    system, urls, name = sys.argv[1:]
    client = baton.aio.Client(urls.split(","))
    queue = client.queue(name)
    stopped = asyncio.Event()
    calls = 0

    async def handle(_: object) -> None:
        pass

    async def work(concurrency: int) -> None:
        async with queue.worker(handle, concurrency=concurrency):
            await stopped.wait()

    async def push(_: int) -> None:
        await queue.push(PAYLOAD)

    async def lock(caller: int) -> None:
        async with client.lock(f"{name}/{caller}", background_release=system == "baton-no-wait"):
            pass

    async def repeat(call: Callable[[int], Awaitable[None]], caller: int) -> None:
        nonlocal calls
        while not stopped.is_set():
            await call(caller)
            calls += 1

    async with client:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command, concurrency = line.split()
            if command == "work":
                tasks = [asyncio.create_task(work(int(concurrency)))]
            elif call := {"push": push, "lock": lock}.get(command):
                tasks = [asyncio.create_task(repeat(call, caller)) for caller in range(int(concurrency))]
            elif command == "stop":
                stopped.set()
                await asyncio.gather(*tasks)
                stopped.clear()
            print(calls, flush=True)


if __name__ == "__main__":
    asyncio.run(main())
