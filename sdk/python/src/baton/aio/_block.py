"""The cancellation of a block by the loss of its hold, and how to tell it from any other cancellation."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterable, Sequence
from typing import Any

from .._core.claimant import Claimant, Ticket
from ..errors import Lost

_MESSAGE = "the block's hold is lost or suspended"


class _CountedCancel:
    """Stands in for a task's `cancel` method before Python 3.11, and counts the requests that are not a block's."""

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._cancel = task.cancel
        self.requests = 0

    def __call__(self, msg: object = None) -> bool:
        self.requests += msg != _MESSAGE
        return self._cancel(msg)


def _requests(task: asyncio.Task[Any]) -> int:
    if sys.version_info >= (3, 11):
        return task.cancelling()
    return getattr(task.cancel, "requests", 0)


def _began_with_a_loss(cancellation: BaseException) -> bool:
    while isinstance(cancellation.__context__, asyncio.CancelledError):
        cancellation = cancellation.__context__
    return cancellation.args == (_MESSAGE,)


class Block:
    """Cancels a task when its hold is lost or suspended, and turns that cancellation into `Lost`."""

    def __init__(self, claimant: Claimant, ticket: Ticket) -> None:
        task, entry = asyncio.current_task(), ticket.entry
        assert task is not None
        assert entry is not None
        if sys.version_info < (3, 11) and entry.session.grace and not isinstance(task.cancel, _CountedCancel):
            task.cancel = _CountedCancel(task)  # type: ignore[method-assign]
        self.task = task
        self._claimant = claimant
        self._ticket = ticket
        self._entry = entry
        self._armed = False
        # The block's requests for cancellation that it has not withdrawn, and the cause of the latest.
        self._own_requests = 0
        self._loss: Lost | None = None
        self._requests_at_entry = self._requests_at_loss = _requests(task)
        entry.blocks.append(self)
        self.arm()

    def arm(self) -> None:
        """Follows the hold's current loss signal."""
        self._armed = True
        self._entry.lost._subscribe(self._on_loss)

    def disarm(self) -> None:
        """Withdraws the block's requests for cancellation, and makes no more."""
        self._armed = False
        self._entry.lost._unsubscribe(self._on_loss)
        if sys.version_info >= (3, 11):
            for _ in range(self._own_requests):
                self.task.uncancel()
        self._own_requests = 0

    def forget_loss(self) -> None:
        """Records that the task has dealt with its cancellation."""
        self._loss = None

    def discount_task_group(self, errors: Iterable[BaseException]) -> None:
        """Withdraws the cancellation that a `TaskGroup` leaves behind if a child fails after its body."""
        if sys.version_info >= (3, 11) and sys.version_info < (3, 13):
            groups = (error for error in errors if hasattr(error, "exceptions"))
            has_leaked = any(not isinstance(group.__context__, asyncio.CancelledError) for group in groups)
            if has_leaked and self.task.cancelling() > self._requests_at_entry + self._own_requests:
                self.task.uncancel()

    def _on_loss(self) -> None:
        # Deferred, so that the task is suspended and receives the cancellation inside the block.
        self.task.get_loop().call_soon(self._cancel)

    def _cancel(self) -> None:
        if self._armed and self.task.cancel(_MESSAGE):
            self._own_requests += 1
            self._loss, self._requests_at_loss = self._entry.error(), _requests(self.task)

    def has_other_cancellation(self, raised: BaseException | None) -> bool:
        """Returns whether something else has cancelled the task of a disarmed block."""
        requests = _requests(self.task)
        if sys.version_info >= (3, 11):
            return requests > self._requests_at_entry
        if self._loss and requests > self._requests_at_loss:
            return True
        if not isinstance(raised, asyncio.CancelledError):
            return False
        # Nothing withdraws the request of a timeout in these versions, so an earlier request alone proves nothing.
        if not self._loss or (requests > self._requests_at_entry and not _began_with_a_loss(raised)):
            return True
        # A lost enclosing block has cancelled the task as well.
        return any(entry.lost.is_set() for entry in self._ticket.parents())

    async def leave(self, raised: BaseException | None) -> None:
        self.disarm()
        self._entry.blocks.remove(self)
        is_ours = isinstance(raised, asyncio.CancelledError) and not self.has_other_cancellation(raised)
        error = await self._claimant.give_back(self._ticket, raised)
        if is_ours and (loss := self._loss):
            # Another task may have resumed the hold meanwhile.
            raise error or loss from None
        if error and raised is None:
            raise error from None


def withdraw_cancellation(blocks: Sequence[Block]) -> None:
    """Disarms the calling task's blocks of one hold. Raises `CancelledError` if the task stays cancelled."""
    raised = sys.exc_info()[1]
    for block in blocks:
        block.disarm()
    if blocks[0].has_other_cancellation(raised) if blocks else isinstance(raised, asyncio.CancelledError):
        # The task may catch this cancellation and work on.
        for block in blocks:
            if not block._entry.lost.is_set():
                block.arm()
        raise raised if isinstance(raised, asyncio.CancelledError) else asyncio.CancelledError
