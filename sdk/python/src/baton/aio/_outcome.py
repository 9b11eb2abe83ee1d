"""The outcome of an attempt, and its encoding."""

from __future__ import annotations

import traceback
from dataclasses import dataclass
from typing import Literal

from .._core import wire
from .._core.wire import Json
from ..errors import JobFailed

_REASON_MAX = 1000
# The server stores less. This limit only keeps the request small.
_STACK_TRACE_MAX = 16_000


@dataclass(frozen=True)
class Verdict:
    """The call that ends an attempt, and the exception or loss that led to it."""

    verb: Literal["acknowledge", "fail", "return"]
    cause: BaseException | None = None


class ChildFailed(JobFailed):
    """The exception of a handler in a child process, or the crash of that process."""

    def __init__(
        self, reason: str, stack_trace: str = "", retry_in: float | None = None, permanent: bool = False
    ) -> None:
        super().__init__(reason, retry_in=retry_in, permanent=permanent)
        self.stack_trace = stack_trace


def reason(raised: BaseException) -> str:
    text = str(raised) if isinstance(raised, JobFailed) else f"{type(raised).__name__}: {raised}"
    return _as_utf8(text[:_REASON_MAX])


def stack_trace(raised: BaseException) -> str:
    if isinstance(raised, ChildFailed):
        return raised.stack_trace
    if raised.__traceback__ is None:
        return ""
    text = "".join(traceback.format_exception(type(raised), raised, raised.__traceback__))
    if len(text) > _STACK_TRACE_MAX:
        text = f"{text[: _STACK_TRACE_MAX // 2]}\n...\n{text[-_STACK_TRACE_MAX // 2 :]}"
    return _as_utf8(text)


def acknowledgement(effects: Json) -> Json:
    """Returns the fields of AcknowledgeJob."""
    return {**effects, "results": [{"key": key, "data": data} for key, data in effects.get("results", {}).items()]}


def failure(raised: BaseException, attempts: int, *, with_stack_trace: bool) -> Json:
    """Returns the fields of FailJob."""
    fields = {"reason": reason(raised), "attempts": attempts}
    if with_stack_trace:
        fields["stack_trace"] = stack_trace(raised)
    if isinstance(raised, JobFailed) and raised.permanent:
        fields["attempts"] = 1
    elif isinstance(raised, JobFailed) and raised.retry_in is not None:
        fields["retry_ms"] = wire.millis("retry_in", raised.retry_in)
    return fields


def _as_utf8(text: str) -> str:
    return text.encode(errors="replace").decode()
