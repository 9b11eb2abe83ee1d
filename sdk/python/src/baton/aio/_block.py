"""The cancellation of a block by the loss of its hold, and how to tell it from any other cancellation."""

import asyncio
import sys
from collections.abc import Sequence

from .._core.hold import Entry
from ..errors import Lost

_MESSAGE = "the block's hold is lost or suspended"


class Block:
    """Cancels a task when its hold is lost or suspended, and turns that cancellation into `Lost`."""

    def __init__(self, entry: Entry) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.task = task
        self._entry = entry
        self._armed = False
        # The block's requests for cancellation that it has not withdrawn, and the cause of the latest.
        self._own_requests = 0
        self._loss: Lost | None = None
        self._requests_at_entry = task.cancelling()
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
        for _ in range(self._own_requests):
            self.task.uncancel()
        self._own_requests = 0

    def forget_loss(self) -> None:
        """Records that the task has dealt with its cancellation."""
        self._loss = None

    def _on_loss(self) -> None:
        # The task's own release also fires the signal.
        if self._entry.error():
            # Deferred, so that the task is suspended and receives the cancellation inside the block.
            self.task.get_loop().call_soon(self._cancel)

    def _cancel(self) -> None:
        if self._armed and self.task.cancel(_MESSAGE):
            self._own_requests += 1
            self._loss = self._entry.error()

    def has_other_cancellation(self) -> bool:
        """Returns whether something else has cancelled the task of a disarmed block."""
        return self.task.cancelling() > self._requests_at_entry

    def leave(self, raised: BaseException | None) -> Lost | None:
        """Returns the loss that `raised` stands for, if that is the block's own cancellation. Idempotent."""
        self.disarm()
        if self in self._entry.blocks:
            self._entry.blocks.remove(self)
        is_ours = isinstance(raised, asyncio.CancelledError) and not self.has_other_cancellation()
        return self._loss if is_ours else None


def withdraw_cancellation(blocks: Sequence[Block]) -> None:
    """Disarms the calling task's blocks of one hold. Raises `CancelledError` if the task stays cancelled."""
    raised = sys.exception()
    for block in blocks:
        block.disarm()
    if blocks[0].has_other_cancellation() if blocks else isinstance(raised, asyncio.CancelledError):
        # The task may catch this cancellation and work on.
        for block in blocks:
            if not block._entry.lost.is_set():
                block.arm()
        raise raised if isinstance(raised, asyncio.CancelledError) else asyncio.CancelledError
