"""Views, keys, services and the small coordination primitives."""

import builtins
import functools
import os
from collections.abc import Iterator, Mapping
from typing import Self

from .. import aio
from ..records import Data, Instance, KeyEvent, KeyValue, Status
from .runner import Runner, Signal


class _Wrapper[T]:
    def __init__(self, run: Runner, inner: T) -> None:
        self._run = run
        self._inner = inner


class View[T]:
    """A value that follows the cluster until the view or the client is closed.

    Iterating yields the current value and then each change, skipping those that the consumer was too slow for. During
    an outage the view keeps its last value.
    """

    def __init__(self, run: Runner, inner: aio.View[T]) -> None:
        self._run = run
        self._inner = inner
        self._pid = os.getpid()
        run.start(inner, inner.close)

    @property
    def current(self) -> T:
        """The latest value. In a forked child, the first read waits for a reload, up to the command timeout."""
        return self._reloaded().current

    @property
    def is_current(self) -> bool:
        """Whether `current` follows the cluster. False while the stream is down, and after the view has ended."""
        return self._reloaded().is_current

    def _reloaded(self) -> aio.View[T]:
        if self._pid != os.getpid():
            self._run.clean_up(self._inner._reload)
            self._pid = os.getpid()
        return self._inner

    def close(self) -> None:
        """Stops following, and ends any iteration. Idempotent."""
        self._run.clean_up(self._inner.close)

    def __enter__(self) -> View[T]:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[T]:
        seen = 0
        while state := self._run(functools.partial(self._inner._after, seen)):
            seen, value = state
            yield value


class Watch:
    """An iterator over the changes of keys, in order and exactly once, until the watch or the client is closed.

    The watch outlives any outage. It raises `Compacted` or `ClusterReset` if it cannot continue without a gap.
    """

    def __init__(self, run: Runner, inner: aio.Watch) -> None:
        self._run = run
        self._inner = inner
        run.start(inner, inner.close)

    def close(self) -> None:
        """Stops watching, and ends any iteration. Idempotent."""
        self._run.clean_up(self._inner.close)

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> KeyEvent:
        if event := self._run(self._inner._next):
            return event
        raise StopIteration


class Keys(_Wrapper[aio.Keys]):
    """The key-value store. Reads are linearizable."""

    def get(self, key: Data) -> KeyValue | None:
        """Returns a key, or None if it does not exist."""
        return self._run(lambda: self._inner.get(key))

    def put(self, key: Data, value: Data, *, ttl: float | None = None) -> int:
        """Writes a key and returns the new revision. With a `ttl`, the key expires, whether or not the client lives."""
        return self._run(lambda: self._inner.put(key, value, ttl=ttl))

    def put_if_absent(self, key: Data, value: Data, ttl: float | None = None) -> bool:
        """Creates a key as `put` does, or returns False if it exists."""
        return self._run(lambda: self._inner.put_if_absent(key, value, ttl))

    def delete(self, key: Data) -> bool:
        """Deletes a key and returns whether it existed."""
        return self._run(lambda: self._inner.delete(key))

    def list(self, prefix: Data) -> builtins.list[KeyValue]:
        """Returns the keys with a prefix in key order. All pages are read at one revision."""
        return self._run(lambda: self._inner.list(prefix))

    def compare_and_swap(self, key: Data, expected: Data | KeyValue | None, value: Data) -> bool:
        """Writes a key if it has the expected state, and returns whether it did.

        `expected` is a value, a `KeyValue` whose revision must still be current, or None if the key must not exist.
        """
        return self._run(lambda: self._inner.compare_and_swap(key, expected, value))

    def watch(self, key: Data, *, prefix: bool = False, from_revision: int | None = None) -> Watch:
        """Watches a key, or all keys with that prefix. `from_revision` is inclusive, and defaults to the next one."""
        return Watch(self._run, self._inner.watch(key, prefix=prefix, from_revision=from_revision))


class Barrier(_Wrapper[aio.Barrier]):
    """A gate that blocks its waiters while it is closed. A new barrier is open."""

    def close(self) -> None:
        """Closes the barrier."""
        self._run(self._inner.close)

    def open(self) -> None:
        """Opens the barrier and unblocks its waiters."""
        self._run(self._inner.open)

    def wait(self, timeout: float | None = None) -> None:
        """Waits until the barrier is open. Raises `Busy` after the timeout."""
        self._run(lambda: self._inner.wait(timeout))


class Latch(_Wrapper[aio.Latch]):
    """A countdown latch, which opens once enough participants have arrived."""

    def arrive(self, who: str = "") -> int:
        """Records an arrival and returns how many are missing. Arrivals with the same `who` count once."""
        return self._run(lambda: self._inner.arrive(who))

    def wait(self, timeout: float | None = None) -> None:
        """Waits until all participants have arrived. Raises `Busy` after the timeout."""
        self._run(lambda: self._inner.wait(timeout))

    def reset(self) -> None:
        """Deletes the count and all arrivals."""
        self._run(self._inner.reset)


class Counter(_Wrapper[aio.Counter]):
    """A 64-bit counter that starts at 0."""

    def add(self, amount: int = 1) -> int:
        """Adds atomically and returns the new value."""
        return self._run(lambda: self._inner.add(amount))

    def get(self) -> int:
        """Returns the current value."""
        return self._run(self._inner.get)


class RateLimiter(_Wrapper[aio.RateLimiter]):
    """A cluster-wide rate limit. All of its users should pass the same settings."""

    def acquire(self, blocking: bool = True, timeout: float | None = None, *, permits: int = 1) -> bool:
        """Waits for permits. Returns False, and consumes none, if they cannot become valid within the timeout."""
        return self._run(lambda: self._inner.acquire(blocking, timeout, permits=permits))


class Membership:
    """A presence in a group or a service, restored after a session loss."""

    def __init__(self, run: Runner, inner: aio.Membership) -> None:
        self._run = run
        self._inner = inner
        self.replaced: Signal = Signal(inner.replaced)
        """Fires when another client has replaced or removed this one, which then stays away."""
        run.start(inner, inner.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def close(self) -> None:
        """Leaves the group or service. Idempotent."""
        self._run.clean_up(self._inner.close)


class Registration(Membership):
    """A registered instance of a service."""

    _inner: aio.Registration

    @property
    def draining(self) -> Signal:
        """Set while the instance is draining, for example after `batonctl service drain`."""
        return Signal(self._inner.draining)

    def update(
        self, *, weight: int | None = None, status: Status | None = None, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Changes the given fields. Raises `Lost` if the registration has been replaced."""
        self._run(lambda: self._inner.update(weight=weight, status=status, metadata=metadata))

    def drain(self) -> None:
        """Tells clients to send no new requests to the instance."""
        self._run(self._inner.drain)


class Service(_Wrapper[aio.Service]):
    """A named set of instances."""

    def register(
        self,
        address: str,
        *,
        id: str = "",  # noqa: A002 (the protocol's name)
        weight: int = 1,
        status: Status = "READY",
        metadata: Mapping[str, str] | None = None,
    ) -> Registration:
        """Registers an instance, replacing any other with the same ID. The ID defaults to the address."""
        inner = self._inner.register(address, id=id, weight=weight, status=status, metadata=metadata)
        return Registration(self._run, inner)

    def find(self) -> list[Instance]:
        """Returns all instances, whatever their status, ordered by ID."""
        return self._run(self._inner.find)

    def watch(self) -> View[list[Instance]]:
        """Follows the result of `find`."""
        return View(self._run, self._inner.watch())


class Group(_Wrapper[aio.Group]):
    """A named set of live members."""

    def join(self, member: str, value: str = "") -> Membership:
        """Joins the group, replacing any member with the same name."""
        return Membership(self._run, self._inner.join(member, value))

    def members(self) -> dict[str, str]:
        """Returns the value of each member by name."""
        return self._run(self._inner.members)
