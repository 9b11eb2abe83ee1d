"""Generates load from threads: load.py baton|redis|etcd URL NAME. ../README.md describes the input and output."""

import sys
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from typing import NamedTuple

import baton
import dramatiq
from dramatiq.brokers.redis import RedisBroker
from locks import LOCKS, Lock

PAYLOAD = "x" * 100

Call = Callable[[], object]


class Queue(NamedTuple):
    push: Call
    work: Callable[[int], Call]  # Starts a worker, and returns the function that stops it.


def baton_queue(url: str, name: str) -> Queue:
    queue = baton.Client([url]).queue(name)
    return Queue(partial(queue.push, PAYLOAD), lambda concurrency: queue.worker(lambda _: None, concurrency=concurrency).stop)


def dramatiq_queue(url: str, name: str) -> Queue:
    # redis-py's default pool fails a call when its 100 connections are in use.
    broker = RedisBroker(url=f"{url}?max_connections=10000")
    actor = dramatiq.actor(lambda _: None, actor_name="job", queue_name=name, broker=broker)

    def work(concurrency: int) -> Call:
        worker = dramatiq.Worker(broker, worker_threads=concurrency)
        middleware = list(broker.middleware)
        worker.start()

        def stop() -> None:
            worker.stop()
            broker.middleware = middleware  # Each worker adds one, which would slow down later rounds.

        return stop

    return Queue(partial(actor.send, PAYLOAD), work)


def repeat(calls: Sequence[Call], counts: list[int]) -> Call:
    """Repeats each call in its own thread, and returns the function that stops the threads."""
    counts += [0] * (len(calls) - len(counts))
    # Starting a thread is slow while others compete for the GIL.
    started = threading.Barrier(len(calls) + 1)
    stopped = threading.Event()

    def run(caller: int) -> None:
        started.wait()
        while not stopped.is_set():
            calls[caller]()
            counts[caller] += 1

    pool = ThreadPoolExecutor(len(calls))
    results = pool.map(run, range(len(calls)))
    started.wait()

    def stop() -> None:
        stopped.set()
        pool.shutdown()
        list(results)  # Raises a caller's exception.

    return stop


def cycle(lock: Lock) -> None:
    unlock = lock()
    unlock()


def main() -> None:
    system, url, name = sys.argv[1:]
    queue = cache(lambda: {"baton": baton_queue, "redis": dramatiq_queue}[system](url, name))
    locks = cache(lambda: LOCKS[system](url))
    counts: list[int] = []
    for line in sys.stdin:
        command, argument = line.split()
        concurrency = int(argument)
        if command == "work":
            stop = queue().work(concurrency)
        elif command == "push":
            stop = repeat([queue().push] * concurrency, counts)
        elif command == "lock":
            stop = repeat([partial(cycle, locks()(f"{name}/{caller}")) for caller in range(concurrency)], counts)
        elif command == "stop":
            stop()
        print(sum(counts), flush=True)


if __name__ == "__main__":
    main()
