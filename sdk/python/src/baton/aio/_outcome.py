"""The outcome of an attempt, and its encoding."""

import contextlib
import traceback
from dataclasses import dataclass
from typing import Literal

from .._core import wire
from .._core.wire import Json
from ..errors import JobFailed

# The server stores less. This limit only keeps the request small.
_STACK_TRACE_MAX = 16_000
# The modules whose frames precede the handler's.
_CALLERS = ("baton.", "asyncio.", "concurrent.futures.")


@dataclass(frozen=True)
class Verdict:
    """The call that ends an attempt, and the exception or loss that led to it."""

    verb: Literal["acknowledge", "fail", "return"]
    cause: BaseException | None = None
    delay_ms: int = 0
    """For how long a `return` postpones the job."""

    @property
    def is_success(self) -> bool:
        """Whether this is an acknowledgement, or a postponement that the handler asked for."""
        return self.verb == "acknowledge" or self.delay_ms > 0


class ChildFailed(JobFailed):
    """The exception of a handler in a child process, or the crash of that process."""

    def __init__(
        self, reason: str, stack_trace: str = "", retry_in: float | None = None, permanent: bool = False
    ) -> None:
        super().__init__(reason, retry_in=retry_in, permanent=permanent)
        self.stack_trace = stack_trace


def postponement(delay: float) -> Verdict:
    # A delay of 0 would be a plain return, after which the job keeps its position.
    return Verdict("return", delay_ms=max(wire.millis("delay", delay), 1))


def reason(raised: BaseException) -> str:
    """Never raises, although it calls the application's `__str__`."""
    try:
        text = str(raised) if isinstance(raised, JobFailed) else f"{type(raised).__name__}: {raised}"
    except BaseException:
        text = f"{type(raised).__name__}, whose message cannot be printed"
    return wire.display_text(text)


def stack_trace(raised: BaseException) -> str:
    if isinstance(raised, ChildFailed):
        return raised.stack_trace
    if raised.__traceback__ is None:
        return ""
    frames = raised.__traceback__
    while frames.tb_next and str(frames.tb_frame.f_globals.get("__name__")).startswith(_CALLERS):
        frames = frames.tb_next
    try:
        text = "".join(traceback.format_exception(type(raised), raised, frames))
    except BaseException:
        text = "".join(traceback.format_tb(frames))
    if len(text) > _STACK_TRACE_MAX:
        text = f"{text[: _STACK_TRACE_MAX // 2]}\n...\n{text[-_STACK_TRACE_MAX // 2 :]}"
    return wire.display_text(text, len(text))


def acknowledgement(effects: Json) -> Json:
    """Returns the fields of AcknowledgeJob."""
    return {**effects, "results": [{"key": key, "data": data} for key, data in effects.get("results", {}).items()]}


def failure(raised: BaseException, attempts: int, *, with_stack_trace: bool) -> Json:
    """Returns the fields of FailJob."""
    fields = {"reason": reason(raised), "attempts": attempts}
    if with_stack_trace:
        fields["stack_trace"] = stack_trace(raised)
    # A subclass can have invalid or missing attributes, which leave the retry to the queue's policy.
    with contextlib.suppress(BaseException):
        if isinstance(raised, JobFailed) and raised.permanent:
            fields["attempts"] = 1
        elif isinstance(raised, JobFailed) and raised.retry_in is not None:
            fields["retry_ms"] = wire.millis("retry_in", raised.retry_in)
    return fields
