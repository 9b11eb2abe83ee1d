"""A claimed job, as its handler sees it."""

import json
from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Protocol, Unpack

from .._core import wire
from .._core.effect import Effect
from .._core.engine import Engine
from .._core.hold import Tenure
from .._core.pickling import ProcessLocal
from .._core.timing import Signal
from .._core.wire import Json
from ..errors import Invalid, Lost
from ..records import BatchOutcome, Content, Data, NewJob, PushMiddleware
from . import _push
from ._job_info import batch_outcome
from ._progress import ProgressWriter
from ._push import PushOptions

_OUTPUT_BYTES = 64 << 10
_FOLLOW_UPS = 1000
# Leaves room for the output and the results within the server's default request limit of 1.5 MiB.
_FOLLOW_UP_BYTES = 1 << 20
_FOLLOW_UP_REMEDY = "push one follow-up whose handler pushes the rest"


@dataclass(frozen=True)
class Origin:
    """The queue and client that a job was claimed from."""

    queue: str = ""
    push_middleware: tuple[PushMiddleware, ...] = ()


_NO_ORIGIN = Origin()


class Claim(Protocol):
    """The part of a `Tenure` that a handler uses. A child process has a replica."""

    token: int
    lost: Signal
    ended: bool

    def time_left(self) -> float: ...

    def check(self) -> None: ...


class BaseJob(ProcessLocal, ABC):
    """A claimed job. Returning from the handler acknowledges the job, and raising an exception fails it."""

    _refusal = ("a claimed job", "pass its data and token, or run the worker with processes=True")

    def __init__(self, message: Json, claim: Claim, origin: Origin) -> None:
        self._origin = origin
        self._message = message
        self._claim = claim
        # The handler's part of the acknowledgement, by field. It is JSON, so that a child process can send it.
        self._effects: Json = {}
        self._follow_up_bytes = 0
        self.queue: str = origin.queue
        """Name of the job's queue."""
        self.id: str = message["id"]
        self.token: int = claim.token
        """Fencing token of the claim."""
        self.data: bytes = wire.content(message)
        self.attempt: int = message.get("attempt", 1)
        """Number of this attempt, starting at 1."""
        self.max_attempts: int | None = message.get("max_attempts") or None
        """Number of the attempt whose failure dead-letters the job. `None` means unlimited."""
        self.last_error: str = message.get("last_error", "")
        self.group: str = message.get("group", "")
        self.key: str = message.get("key", "")
        self.tenant: str = message.get("tenant", "")
        self.part_of: str = message.get("part_of", "")
        self.after: str = message.get("after", "")
        self.batch: BatchOutcome | None = batch_outcome(message)
        """The outcome of the parts that this job has waited for, if any."""
        self.headers: dict[str, str] = message.get("headers", {})

    def __repr__(self) -> str:
        return f"<job {self.id}, attempt {self.attempt}>"

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8 without a byte order mark. Invalid UTF-8 raises `UnicodeDecodeError`."""
        return self.data.decode("utf-8-sig")

    def json(self) -> Any:
        """Parses `text` as JSON."""
        return json.loads(self.text)

    @property
    def enqueued_at(self) -> datetime | None:
        """When the job was pushed, if that was recorded. For the job of a schedule, the time of its tick."""
        return wire.timestamp(self._message, "enqueued_ms")

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by the time limit. 0 once lost or ended."""
        return self._claim.time_left()

    def check(self) -> None:
        """Raises `Lost` if the handler should stop: after a loss, the time limit, or a stopping worker's grace."""
        self._claim.check()

    def effect(self, name: str) -> Effect:
        """Returns a `with` block that reports a write to the resource `name` to `baton-chaos app`. Does not fence."""
        return Effect(name, self.token, job=self.id)

    def set_result(self, key: str, value: Data) -> None:
        """Adds a key to write atomically with the acknowledgement."""
        name, data = wire.to_bytes("key", key).decode(), wire.encode("value", value)
        self._effects.setdefault("results", {})[name] = data

    def report_progress(self, percent: float, message: str = "") -> None:
        """Publishes the progress for `Queue.job`. Neither blocks nor fails.

        The worker writes the latest value in the background, at most once a second. `percent` is clamped to 0-100.
        """
        clamped = int(min(percent, 100)) if percent > 0 else 0
        self._publish_progress({"percent": clamped, "message": wire.display_text(str(message))})

    @abstractmethod
    def _publish_progress(self, progress: Json) -> None: ...

    def set_output(self, value: Content) -> None:
        """Sets the result that `Queue.wait` returns. It is encoded like a payload, and limited to 64 KiB."""
        data = _push.serialize("output", value)
        if len(data) > _OUTPUT_BYTES:
            raise Invalid(
                f"the output has {len(data)} bytes, but must have at most {_OUTPUT_BYTES}; "
                "store it elsewhere and output a reference"
            )
        self._check_running("set_output")
        self._effects["output"] = {"data": wire.encode("output", data)}

    def then_push(self, queue: str, payload: Content, **options: Unpack[PushOptions]) -> None:
        """Adds a follow-up: a job that is pushed atomically with the acknowledgement of this one. Does no IO.

        An empty `queue` means the job's own. Raises `Invalid` beyond 1000 follow-ups or 1 MiB in total. If the server
        refuses a follow-up, none is pushed and the attempt fails. A capacity or quota refuses no follow-up:
        the server slows the tenant's next jobs in this job's queue instead.
        """
        self._add_follow_ups("then_push", queue, [NewJob(payload, **options)])

    def then_push_batch(self, queue: str, parts: Iterable[NewJob | Content], then: Iterable[NewJob | Content]) -> str:
        """Like `Queue.push_batch`, as follow-ups. Returns the name of the batch's set. Does no IO.

        The limits of `then_push` apply. A call that raises adds no follow-up.
        """
        batch = _push.Batch(parts, then)
        self._add_follow_ups("then_push_batch", queue, batch)
        return batch.set

    def _add_follow_ups(self, call: str, queue: str, jobs: Iterable[NewJob]) -> None:
        """Adds all of the jobs or none, because the handler may catch the error and succeed."""
        middleware = self._origin.push_middleware
        encoded = [_push.encode_follow_up(queue or self.queue, job, middleware, self.headers) for job in jobs]
        self._check_running(call)
        if len(self._effects.get("follow_ups", ())) + len(encoded) > _FOLLOW_UPS:
            raise Invalid(f"a job must have at most {_FOLLOW_UPS} follow-ups; {_FOLLOW_UP_REMEDY}")
        if (total := self._follow_up_bytes + sum(size for _, size in encoded)) > _FOLLOW_UP_BYTES:
            raise Invalid(
                f"the follow-ups would have {total} bytes, but must have at most {_FOLLOW_UP_BYTES}; "
                f"use smaller payloads, or {_FOLLOW_UP_REMEDY}"
            )
        self._follow_up_bytes = total
        self._effects.setdefault("follow_ups", []).extend(follow_up for follow_up, _ in encoded)

    def _check_running(self, call: str) -> None:
        # Not `check`: a handler that succeeds after the loss signal is still acknowledged.
        if self._claim.ended:
            raise Lost(f"cannot call {call}: the attempt at job {self.id} has ended", "CLAIM_ENDED")


class Job(BaseJob):
    """A claimed job. Its handler is cancelled when `lost` fires."""

    _claim: Tenure

    def __init__(self, message: Json, claim: Tenure, origin: Origin = _NO_ORIGIN, engine: Engine | None = None) -> None:
        super().__init__(message, claim, origin)
        self._engine = engine
        self._progress: ProgressWriter | None = None
        # Fires at the time limit.
        self._overdue = Signal()
        # Fires when a stopping worker no longer waits for the handler.
        self._abandoned = Signal()

    @property
    def lost(self) -> Signal:
        """Fires when the handler should stop."""
        return self._claim.lost

    def _is_removed(self) -> bool:
        """Returns whether the server has reported the end of the claim, as after a cancellation."""
        loss = self._claim.loss()
        return loss is not None and loss.code == "JOB_REMOVED"

    def _identity(self) -> Json:
        return {"queue": self._origin.queue, "id": self.id, "fencing_token": str(self.token)}

    def _publish_progress(self, progress: Json) -> None:
        if self._engine:
            self._progress = self._progress or ProgressWriter(self._engine, self._claim, self._identity())
            self._progress.report(progress)
