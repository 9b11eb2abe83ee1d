"""Locks, semaphores, elections and their holds."""

import functools
import inspect
import threading
from collections.abc import Callable, Iterable, Mapping
from types import TracebackType

from .. import aio
from .._core import wire
from .._core.claimant import Ticket
from .._core.effect import Effect
from .._core.threads import this_thread
from ..aio._campaign import Campaign
from ..aio._election import check_listener
from ..aio._locks import hold_of
from ..errors import Busy, Invalid, Lost
from ..records import Content, Data, Leader, LockStatus, Participant
from .recipes import View
from .runner import Runner, Signal


class Hold:
    """An acquired lock, leadership or set of permits. The hold of a block or callback ends with it."""

    def __init__(self, run: Runner, inner: aio.Hold) -> None:
        self._run = run
        self._inner = inner
        self.token: int = inner.token
        """Fencing token, greater than that of every earlier exclusive holder."""
        self.key: bytes = inner.key
        """The key that represents the hold. Its create revision is the token."""
        self.lost: Signal = Signal(inner.lost)
        """Fires when work under the hold must stop, except at the release of an `acquire` by its own thread."""
        self.release_requested: Signal = Signal(inner.release_requested)
        """Fires when another client asks the holder to release. The request is advisory."""

    def __repr__(self) -> str:
        return repr(self._inner)

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by any `max_hold`. 0 once lost or ended."""
        return self._inner.time_left

    def check(self) -> None:
        """Raises `Lost` unless the hold is still safe. Reads the clock and does no IO."""
        self._inner.check()

    def resume(self) -> None:
        """Waits for the verdict on a hold that `session_grace` has suspended. Returns at once for a valid hold.

        If the cluster confirms the hold, it is valid again with the same token and a new `lost` signal, so call
        `on_lost` again. Nested work stays lost. Otherwise, or if the client is closing, raises `Lost`.
        """
        self._run(self._inner._resume)
        self.lost = Signal(self._inner.lost)

    def effect(self, name: str) -> Effect:
        """Returns a `with` block that reports a write to the resource `name` to `baton-chaos app`. Does not fence."""
        return self._inner.effect(name)

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls `callback` on another thread once `lost` has fired, which includes the end of a block or callback.

        One hold's callbacks run in order, and its release waits up to one stop margin for them.
        """
        self._run.when(self._inner._entry, self._inner.lost, callback)

    def release(self) -> None:
        """Releases the hold, and then raises `Lost` if it had been lost. Releasing again has no effect.

        If another thread has acquired the hold, `lost` fires first, and that thread's block ends with `Lost`.
        """
        self._run.clean_up(functools.partial(self._inner._release, this_thread()))

    def put(self, key: Data, value: Data) -> None:
        """Writes a key if the hold is still current, and raises `Lost` otherwise."""
        self._run(lambda: self._inner.put(key, value))

    def delete(self, key: Data) -> None:
        """Deletes a key if the hold is still current, and raises `Lost` otherwise."""
        self._run(lambda: self._inner.delete(key))

    def write(
        self,
        *,
        put: Mapping[str, Data] | Mapping[bytes, Data] | Mapping[Data, Data] | None = None,
        delete: Iterable[Data] = (),
    ) -> None:
        """Writes and deletes keys in one transaction if the hold is still current, and raises `Lost` otherwise."""
        keys = wire.many("delete", delete)
        self._run(lambda: self._inner.write(put=put, delete=keys))

    def proclaim(self, value: str) -> None:
        """Changes the value that other clients see for this holder, such as a leader's address."""
        self._run(lambda: self._inner.proclaim(value))

    def hand_over(self, to: Participant | str) -> None:
        """Transfers the leadership to a waiter that has a priority, given by `Election.status` or by its value.

        Success releases the hold, and after `OutcomeUnknown` it is lost. A background candidate's term first fires
        `lost` and waits for the listener, like `release`. After a refusal such as `Conflict`, the candidate leads again
        with a new hold. Any other leader must stop its work first, and still leads after a refusal.
        """
        self._run(functools.partial(self._inner._hand_over, to, this_thread()))


class Lock:
    """A distributed lock with the interface of `threading.Lock`. Threads may share one object or use one each.

    `with` raises `Busy` after the timeout. Leaving the block releases, and then raises `Lost` if the hold was lost.
    """

    def __init__(self, run: Runner, inner: aio.Lock) -> None:
        self._run = run
        self._inner = inner
        self._claimant = inner._claimant

    def __repr__(self) -> str:
        return repr(self._inner)

    def __enter__(self) -> Hold:
        claimant, ticket = self._claimant, Ticket(this_thread(), block=True)
        try:
            entry = self._run(lambda: claimant.take(ticket, claimant.timeout))
            return Hold(self._run, aio.Hold(claimant, ticket, entry))
        except BaseException as raised:
            self._undo(ticket, raised)
            raise

    def __exit__(
        self, kind: type[BaseException] | None, raised: BaseException | None, traceback: TracebackType | None
    ) -> None:
        picked: list[Ticket] = []
        try:
            error = self._give_back(picked, raised, block=True)
        except BaseException:
            if not picked:
                self._give_back(picked, raised, block=True)
            raise
        if error and raised is None:
            raise error

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquires the lock, or returns False if it stays busy. `held` gives the token and the loss signal."""
        wait = self._claimant.timeout_for(blocking, timeout)
        if wait and wait > threading.TIMEOUT_MAX:
            raise OverflowError(f"invalid timeout {wait!r}: the maximum is threading.TIMEOUT_MAX")
        ticket = Ticket(this_thread(), block=False)
        try:
            self._run(lambda: self._claimant.take(ticket, wait))
            return True
        except Busy:
            return False
        except BaseException as raised:
            self._undo(ticket, raised)
            raise

    def release(self) -> None:
        """Undoes an `acquire`, and then raises `Lost` if the hold had been lost."""
        picked: list[Ticket] = []
        try:
            error = self._give_back(picked, block=False)
        except BaseException as raised:
            if not picked and not isinstance(raised, RuntimeError):
                self._give_back(picked, block=False)
            raise
        if error:
            raise error

    def locked(self) -> bool:
        """Returns whether the lock is held through this object. Does not ask the cluster about other holders."""
        return self._claimant.locked()

    @property
    def held(self) -> Hold:
        """The calling thread's latest hold. Raises `RuntimeError` if it has none."""
        return Hold(self._run, hold_of(self._claimant, this_thread()))

    def status(self) -> LockStatus:
        """Returns the holders and waiters of all clients."""
        return self._run(self._inner.status)

    def ask_to_release(self, reason: str = "") -> int:
        """Fires `release_requested` for the holders, and returns how many were asked."""
        return self._run(lambda: self._inner.ask_to_release(reason))

    def _undo(self, ticket: Ticket, raised: BaseException | None = None) -> Lost | None:
        return self._run(lambda: self._claimant.give_back(ticket, raised)) if ticket.entry else None

    def _give_back(self, picked: list[Ticket], raised: BaseException | None = None, *, block: bool) -> Lost | None:
        """Releases one acquisition. `picked` tells an interrupted caller whether the release has begun."""
        owner = this_thread()

        async def give_back() -> Lost | None:
            picked.append(self._claimant.pick(owner, block=block))
            return await self._claimant.give_back(picked[0], raised, caller=None if block else owner)

        return self._run.clean_up(give_back)


class Semaphore(Lock):
    """A distributed semaphore. Each acquisition takes the number of permits that the object was created with."""

    _inner: aio.Semaphore

    def release(self, n: int = 1) -> None:
        """Undoes `n` calls of `acquire`, and then raises `Lost` if one of the holds had been lost."""
        lost = None
        for _ in range(wire.count("n", n)):
            try:
                super().release()
            except Lost as error:
                lost = error
        if lost:
            raise lost

    def set_limit(self, limit: int) -> None:
        """Changes the total number of permits. Permits that are already held stay valid."""
        self._run(lambda: self._inner.set_limit(limit))

    def delete(self) -> bool:
        """Deletes the stored limit, and returns whether there was one. Raises `Conflict` while it is in use."""
        return self._run(self._inner.delete)


class ReadWriteLock:
    """A FIFO lock with a shared and an exclusive mode."""

    def __init__(self, run: Runner, inner: aio.ReadWriteLock) -> None:
        self.read = Lock(run, inner.read)
        self.write = Lock(run, inner.write)


class Election:
    """An election, in which candidates lead in order of priority, and then in FIFO order."""

    def __init__(self, run: Runner, inner: aio.Election) -> None:
        self._run = run
        self._inner = inner

    def campaign(
        self,
        value: str = "",
        *,
        timeout: float | None = None,
        priority: int | None = None,
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> Lock:
        """Returns a lock that stands for one term as the leader. Releasing it resigns.

        `priority` ranges from 0 (elected first) to 65535. Candidates without one are elected before all others.
        `max_hold` limits the term. It and `background_release` are as for `Client.lock`.
        """
        return Lock(
            self._run,
            self._inner.campaign(
                value, timeout=timeout, priority=priority, max_hold=max_hold, background_release=background_release
            ),
        )

    def run[T](
        self, lead: Callable[[Hold], T], value: str = "", *, priority: int | None = None, max_hold: float | None = None
    ) -> T | None:
        """Calls `lead` as the leader, in this thread. After a loss, the next campaign starts once `lead` has ended.

        Resigns and returns the result when `lead` returns without a loss. Returns None when the client is closed.
        With `session_grace`, if `lead` ends during a suspension or raises an outage error, confirms the hold and calls
        `lead` again with the same token. An exception after the loss signal is logged, and does not propagate.
        Each call gets its own hold, whose `lost` fires when the call ends.
        """
        if inspect.iscoroutinefunction(lead):
            raise Invalid(f"lead {lead!r} is a coroutine function: use baton.aio")
        lock, engine = self.campaign(value, priority=priority, max_hold=max_hold), self._inner._engine()
        campaign, owner = Campaign(lock._claimant, engine.stopping), this_thread()
        while True:
            ticket = Ticket(owner, block=True)
            result: T | None = None
            error: Exception | None = None
            try:
                if not (term := self._run(functools.partial(campaign.win, ticket))):
                    self._run(functools.partial(engine.finish_close, owner))
                    return None
                while term:
                    try:
                        result, error = lead(Hold(self._run, term)), None
                    except Exception as raised:
                        error = raised
                    term = self._run(functools.partial(campaign.end_run, term, error))
                if self._run(functools.partial(campaign.end_term, ticket, error)):
                    continue
            except BaseException as raised:
                lock._undo(ticket, raised)
                raise
            if error is not None:
                raise error
            return result

    def candidate(
        self,
        value: str = "",
        *,
        priority: int | None = None,
        max_hold: float | None = None,
        on_change: Callable[[bool], object] | None = None,
        on_term: Callable[[bool, Hold], object] | None = None,
    ) -> Candidate:
        """Starts a background candidate. `on_change` gets each change of `is_leader`, in order and on another thread.

        Pass `on_term` instead to also get the term's hold. An exception of the call with True ends the term. The call
        with False is running work: the candidate releases the term only after it has returned, and `Client.close` waits
        for it up to the close timeout. In a listener, `resign` and both `close` methods do not wait for the release.
        """
        check_listener("on_term", on_term)
        listener = None if on_term is None else functools.partial(self._announce, on_term)
        inner = self._inner.candidate(
            value, priority=priority, max_hold=max_hold, on_change=on_change, on_term=listener
        )
        inner._new_listeners = self._run.loop.new_listeners
        return Candidate(self._run, inner)

    def _announce(self, on_term: Callable[[bool, Hold], object], is_leader: bool, term: aio.Hold) -> None:
        on_term(is_leader, Hold(self._run, term))

    def status(self) -> LockStatus:
        """Returns the leader as the holder, and the other candidates in order of succession."""
        return self._run(self._inner.status)

    def ask_to_release(self, reason: str = "") -> int:
        """Fires `release_requested` for the leader. Returns 1, or 0 if there is no leader."""
        return self._run(lambda: self._inner.ask_to_release(reason))

    def leader(self) -> Leader | None:
        """Returns the current leader, if there is one."""
        return self._run(self._inner.leader)

    def observe(self) -> View[Leader | None]:
        """Follows the leader. The view goes back to an earlier term only after a cluster reset or restore."""
        return View(self._run, self._inner.observe())


class Candidate:
    """A campaign that continues after each term until it is closed."""

    def __init__(self, run: Runner, inner: aio.Candidate) -> None:
        self._run = run
        self._inner = inner
        run.start(inner, inner.close)

    @property
    def leadership(self) -> Hold | None:
        """The current term, or None while the candidate does not lead."""
        term = self._inner.leadership
        return Hold(self._run, term) if term else None

    @property
    def is_leader(self) -> bool:
        """Whether the candidate leads. Reads the clock and does no IO."""
        return self._inner.is_leader

    def leader(self) -> Leader | None:
        """Returns the leader, which is this candidate exactly if `is_leader`. Otherwise asks the cluster."""
        return self._run(self._inner.leader)

    def wait_for_leadership(self, timeout: float | None = None) -> Hold:
        """Returns the current or next term.

        Raises `Busy` after the timeout, or the error with which the cluster is refusing the campaign, such as `Denied`.
        The campaign continues after both.
        """
        return Hold(self._run, self._run(lambda: self._inner.wait_for_leadership(timeout)))

    def resign(self) -> None:
        """Ends the current or suspended term, if any. The candidate then campaigns again.

        Waits for the release up to the close timeout. The leader's own work should call the term's `release`.
        """
        self._run.clean_up(functools.partial(self._inner._resign, wait=self._can_wait()))

    def close(self) -> None:
        """Resigns and stops campaigning, and waits like `resign`. Idempotent."""
        self._run.clean_up(functools.partial(self._inner._close, wait=self._can_wait()))

    def _can_wait(self) -> bool:
        """Returns False in a listener, which the release may be waiting for."""
        return not self._run.loop.callbacks.is_current()

    def __enter__(self) -> Candidate:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()


class Once:
    """A task that completes once across all processes."""

    def __init__(self, run: Runner, inner: aio.Once) -> None:
        self._run = run
        self._inner = inner

    def run(self, task: Callable[[Hold], Content | None], timeout: float | None = None) -> bytes:
        """Returns the task's result, and calls `task` under the task's lock unless a result is stored.

        The result is encoded like a job's output, and is empty for None. If `task` raises or loses its hold, the next
        waiter starts over. Raises `Busy` if the wait exceeds the timeout.
        """
        if inspect.iscoroutinefunction(task):
            raise Invalid(f"task {task!r} is a coroutine function: use baton.aio")
        lock = Lock(self._run, self._inner._lock(timeout))
        result, began = self._run(lambda: self._inner._read(timeout))
        if result is not None:
            return result
        with lock as hold:
            result = self._run(lambda: self._inner._result_since(began, hold._inner))
            if result is not None:
                return result
            returned = task(hold)
            return self._run(lambda: self._inner._complete(hold._inner, returned))

    def get(self) -> bytes | None:
        """Returns the stored result, or None if the task has not completed."""
        return self._run(self._inner.get)

    def forget(self) -> bool:
        """Deletes the result, so that the task can run again. Returns whether there was one."""
        return self._run(self._inner.forget)
