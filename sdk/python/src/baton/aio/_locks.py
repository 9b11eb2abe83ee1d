"""Locks, semaphores and their holds."""

import asyncio
import base64
from collections.abc import Iterable, Mapping
from types import TracebackType

from .._core import wire
from .._core.claimant import Claimant, Ticket
from .._core.effect import Effect
from .._core.engine import EngineRef
from .._core.hold import Entry
from .._core.pickling import ProcessLocal, Shared, refusal
from .._core.timing import Signal
from .._core.transport import Request, request_id
from .._core.wire import Json
from ..errors import Busy, Invalid, Lost
from ..records import Blocker, Data, LockStatus, Participant
from ._block import Block, withdraw_cancellation


class Hold(ProcessLocal):
    """An acquired lock, leadership or set of permits. The hold of a block or callback ends with it."""

    _refusal = ("a hold", "pass its token, or pass the client and acquire in the other process")

    def __init__(self, claimant: Claimant, ticket: Ticket, entry: Entry) -> None:
        self._claimant = claimant
        self._ticket = ticket
        self._entry = entry
        self._run = entry.run
        self._has_candidate = False
        self.token: int = entry.token
        """Fencing token, greater than that of every earlier exclusive holder."""
        self.key: bytes = base64.b64decode(entry.key)
        """The key that represents the hold. Its create revision is the token."""
        self.lost: Signal = entry.lost
        """Fires when work under the hold must stop, except at the release of an `acquire` by its own task."""
        self.release_requested: Signal = entry.release_requested
        """Fires when another client asks the holder to release. The request is advisory."""

    def __repr__(self) -> str:
        return f"<hold of {self._claimant} with token {self.token}>"

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by any `max_hold`. 0 once lost or ended."""
        return self._entry.time_left() if self._is_latest() else 0.0

    def check(self) -> None:
        """Raises `Lost` unless the hold is still safe. Reads the clock and does no IO."""
        self._entry.check(self._run)

    def _is_latest(self) -> bool:
        """Returns False once a leader's callback has run again in the same term."""
        return self._run == self._entry.run

    async def resume(self) -> None:
        """Waits for the verdict on a hold that `session_grace` has suspended. Returns at once for a valid hold.

        If the cluster confirms the hold, it is valid again with the same token and a new `lost` signal. Nested work
        stays lost. Otherwise, or if the client is closing, raises `Lost`.

        In a block, call it in the `except` clause for `CancelledError`. It withdraws the block's own cancellation, and
        raises `CancelledError` again if anything else has cancelled the task.
        """
        task = asyncio.current_task()
        # The blocks of a later run are not this handle's.
        blocks = [block for block in self._entry.blocks if block.task is task and self._is_latest()]
        withdraw_cancellation(blocks)
        await self._resume()
        for block in blocks:
            block.forget_loss()

    async def _resume(self) -> None:
        entry = self._entry
        if entry.phase() == "suspended" and self._is_latest() and not entry.run_has_ended:
            await self._claimant.confirm(entry)
        self.check()
        self.lost = entry.lost
        for block in self._entry.blocks:
            block.arm()

    def effect(self, name: str) -> Effect:
        """Returns a `with` block that reports a write to the resource `name` to `baton-chaos app`. Does not fence."""
        return Effect(name, self.token, key=self.key.decode(errors="replace"))

    async def release(self) -> None:
        """Releases the hold, and then raises `Lost` if it had been lost. Releasing again has no effect.

        If another task has acquired the hold, `lost` fires first, and that task's block ends with `Lost`.
        """
        await self._release(asyncio.current_task())

    async def _release(self, caller: object) -> None:
        if not self._is_latest():
            return
        if self._entry.handover and self._entry.surrendered:
            # Work that releases at its signal must not preempt the handover. The candidate releases after that call.
            self._entry.dismiss(Lost("the hold has been released", "RELEASED"))
        elif error := await self._claimant.release_early(self._ticket, caller):
            raise error

    async def put(self, key: Data, value: Data) -> None:
        """Writes a key if the hold is still current, and raises `Lost` otherwise."""
        await self.write(put={key: value})

    async def delete(self, key: Data) -> None:
        """Deletes a key if the hold is still current, and raises `Lost` otherwise."""
        await self.write(delete=[key])

    async def write(
        self,
        *,
        put: Mapping[str, Data] | Mapping[bytes, Data] | Mapping[Data, Data] | None = None,
        delete: Iterable[Data] = (),
    ) -> None:
        """Writes and deletes keys in one transaction if the hold is still current, and raises `Lost` otherwise."""
        operations = [wire.put_op(self._outside_wait_queue(key), value) for key, value in (put or {}).items()]
        operations += [
            {"request_delete_range": {"key": wire.encode("key", key)}} for key in wire.many("delete", delete)
        ]
        while True:
            self.check()
            fences = self._entry.fences()
            compare = [
                {"key": each.key, "target": "CREATE", "result": "EQUAL", "create_revision": str(each.token)}
                for each in fences
            ]
            headers = {**request_id(), "Grpc-Metadata-Baton-Fencing-Token": str(self.token)}
            request = Request("/v3/kv/txn", {"compare": compare, "success": operations}, headers, write=True)
            if (await self._claimant.engine().send(request)).get("succeeded"):
                return
            # An enclosing hold that was released during the call is not a loss, so the write is retried without it.
            if not any(each.ended for each in fences[1:]):
                break
        message = f"the write was refused: {self._claimant} is no longer held with token {self.token}"
        if len(fences) > 1:
            message += ", or an enclosing hold is lost"
        if not self._entry.ended:
            self._entry.lose(Lost(message, "RELEASED"))
        raise Lost(message, "RELEASED")

    async def proclaim(self, value: str) -> None:
        """Changes the value that other clients see for this holder, such as a leader's address."""
        self.check()
        body = {self._claimant.kind: self._claimant.name, "fencing_token": str(self.token), "value": value}
        await self._claimant.engine().write("/v1/proclaim", body)
        self._entry.value = value

    async def hand_over(self, to: Participant | str) -> None:
        """Transfers the leadership to a waiter that has a priority, given by `Election.status` or by its value.

        Success releases the hold, and after `OutcomeUnknown` it is lost. A background candidate's term first fires
        `lost` and waits for the listener, like `release`. After a refusal such as `Conflict`, the candidate leads again
        with a new hold. Any other leader must stop its work first, and still leads after a refusal.
        """
        await self._hand_over(to, asyncio.current_task())

    async def _hand_over(self, to: Participant | str, caller: object) -> None:
        if self._claimant.kind != "election":
            raise Invalid(f"cannot hand over {self._claimant}: only an election supports a handover")
        successor = {"session": str(to.session)} if isinstance(to, Participant) else {"value": to}
        await self._surrender("/v1/hand-over", {"election": self._claimant.name, **successor}, caller)

    async def _surrender(self, path: str, body: Json, caller: object) -> None:
        """Sends a write that ends the hold on the server, and then releases the hold's ID unless a candidate does."""
        self.check()
        request = Request(path, {**body, "fencing_token": str(self.token)}, request_id(), write=True)
        entry, finished = self._entry, Signal()
        try:
            with entry.surrender(request):
                if self._has_candidate:
                    entry.handover = finished
                    entry.end_run()
                    await entry.await_listeners(caller)
                await self._claimant.engine().send(request)
        finally:
            finished._set()
        if not self._has_candidate:
            await self._release(caller)

    def _outside_wait_queue(self, key: Data) -> Data:
        """Rejects a key under the lock's name, which would count as a holder that never releases."""
        claimant = self._claimant
        if claimant.kind in ("lock", "election"):
            for name in (claimant.name, *claimant.body.get("also", ())):
                if wire.to_bytes("key", key).startswith(f"{name}/".encode()):
                    resource = f"{claimant.kind} {name!r}"
                    raise Invalid(
                        f"invalid key {key!r}: it would block the wait queue of {resource}; use another prefix"
                    )
        return key


class Lock(Shared):
    """A distributed lock. Tasks may share one object or use one each.

    `async with` raises `Busy` after the timeout. A loss cancels the block, which then ends with `Lost`.
    """

    def __init__(self, claimant: Claimant) -> None:
        self._claimant = claimant
        self._blocks: dict[Ticket, Block] = {}

    def __repr__(self) -> str:
        return f"<{'locked' if self.locked() else 'unlocked'} {self._claimant} object at {id(self):#x}>"

    def __reduce__(self) -> tuple[object, ...]:
        if self.locked():
            raise refusal(f"{self._claimant} while it is held", "pass the hold's token, or an object that is not held")
        return type(self), (self._claimant,)

    async def __aenter__(self) -> Hold:
        ticket = Ticket(asyncio.current_task(), block=True)
        hold = Hold(self._claimant, ticket, await self._claimant.take(ticket, self._claimant.timeout))
        self._blocks[ticket] = Block(hold._entry)
        return hold

    async def __aexit__(
        self, kind: type[BaseException] | None, raised: BaseException | None, traceback: TracebackType | None
    ) -> None:
        ticket = self._claimant.pick(asyncio.current_task(), block=True)
        loss = self._blocks.pop(ticket).leave(raised)
        error = await self._claimant.give_back(ticket, raised)
        # After a suspension, another task may have resumed the hold, so that only the block knows of the loss.
        if (loss or raised is None) and (error := error or loss):
            raise error from None

    async def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquires the lock, or returns False if it stays busy. A loss does not cancel the task: see `held`."""
        ticket = Ticket(asyncio.current_task(), block=False)
        try:
            await self._claimant.take(ticket, self._claimant.timeout_for(blocking, timeout))
        except Busy:
            return False
        return True

    async def release(self) -> None:
        """Undoes an `acquire`, and then raises `Lost` if the hold had been lost."""
        task = asyncio.current_task()
        if error := await self._claimant.give_back(self._claimant.pick(task, block=False), caller=task):
            raise error

    def locked(self) -> bool:
        """Returns whether the lock is held through this object. Does not ask the cluster about other holders."""
        return self._claimant.locked()

    @property
    def held(self) -> Hold:
        """The calling task's latest hold. Raises `RuntimeError` if it has none."""
        return hold_of(self._claimant, asyncio.current_task())

    async def status(self) -> LockStatus:
        """Returns the holders and waiters of all clients."""
        line = await self._claimant.engine().read("/v1/line", {self._claimant.kind: self._claimant.name})
        places = [
            each for each in (*line.get("places", ()), *line.get("candidates", ())) if not each.get("foreign_key")
        ]
        return LockStatus(
            [_participant(place) for place in places if place.get("holds")],
            [_participant(place) for place in places if not place.get("holds")],
            line.get("limit") or None,
            [_blocker(entry) for entry in line.get("places", ()) if entry.get("foreign_key")],
        )

    async def ask_to_release(self, reason: str = "") -> int:
        """Fires `release_requested` for the holders, and returns how many were asked."""
        body = {self._claimant.kind: self._claimant.name, "reason": reason}
        return int((await self._claimant.engine().write("/v1/ask-to-release", body)).get("asked", 0))


class Semaphore(Lock):
    """A distributed semaphore. Each acquisition takes the number of permits that the object was created with."""

    async def set_limit(self, limit: int) -> None:
        """Changes the total number of permits. Permits that are already held stay valid."""
        body = {"semaphore": self._claimant.name, "limit": wire.count("limit", limit)}
        await self._claimant.engine().write("/v1/semaphore/limit", body)
        # Otherwise the next acquisition would warn of a different limit.
        self._claimant.body["limit"] = limit

    async def delete(self) -> bool:
        """Deletes the stored limit, and returns whether there was one. Raises `Conflict` while it is in use."""
        body = {"semaphore": self._claimant.name}
        return bool((await self._claimant.engine().write("/v1/semaphore/delete", body)).get("deleted"))


class ReadWriteLock:
    """A FIFO lock with a shared and an exclusive mode."""

    def __init__(
        self,
        engine: EngineRef,
        name: str,
        timeout: float | None,
        value: str,
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> None:
        def lock(body: Json) -> Lock:
            return Lock(Claimant(engine, body, timeout, max_hold=max_hold, background_release=background_release))

        self.read = lock({"lock": name, "value": value, "read": True})
        self.write = lock({"lock": name, "value": value})


def hold_of(claimant: Claimant, owner: object) -> Hold:
    found = claimant.newest(owner)
    if found is None:
        raise RuntimeError(f"the caller has not acquired {claimant} through this object")
    return Hold(claimant, *found)


def _blocker(entry: Json) -> Blocker:
    key = base64.b64decode(entry["foreign_key"]).decode(errors="replace")
    return Blocker(key, int(entry.get("fencing_token", 0)), int(entry.get("session", 0)), entry.get("label", ""))


def _participant(place: Json) -> Participant:
    return Participant(
        int(place.get("fencing_token", 0)),
        int(place.get("session", 0)),
        place.get("value", ""),
        place.get("label", ""),
        bool(place.get("read")),
        place.get("permits", 0),
        place.get("priority"),
    )
