"""The exceptions of the SDK."""

from collections.abc import Sequence
from datetime import timedelta

# The two modules import each other, so that tools such as `mock.create_autospec` can evaluate the annotations.
from . import records


class BatonError(Exception):
    """Base class of all errors. `reason` is the server's `Error.Reason`, or empty if the client raised the error."""

    pushed: Sequence[records.Pushed] = ()
    """For `push_many` and `push_batch`, the results of the leading jobs known to be enqueued."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class Busy(BatonError):
    """The resource was not free at once, or within the timeout. An outage raises `Unavailable` instead."""


class Lost(BatonError):
    """The hold or job is no longer safe to rely on.

    `code` is the name of a `Lost.Code`, such as `RENEWAL_FAILED`, and `reason` describes the cause.
    """

    def __init__(self, message: str, code: str = "CODE_UNSPECIFIED") -> None:
        super().__init__(message, message)
        self.code = code


class Handoff(BatonError):
    """The shard must move. It is still owned, so fenced writes work until the handler returns."""


class Deadlock(BatonError):
    """Waiting would deadlock. The message describes the cycle."""


class Denied(BatonError):
    """The credentials are wrong or missing, or the user lacks a permission."""


class Unavailable(BatonError):
    """No endpoint served the call, which had no effect. The message names each endpoint and its last failure."""


class OutcomeUnknown(BatonError):
    """A write was sent but not confirmed. It may have taken effect."""


class Unsupported(BatonError):
    """The cluster is older than this client supports, or is not Baton."""


class Invalid(BatonError, ValueError):
    """An argument or a configuration value is invalid."""


class NotFound(BatonError):
    """The object does not exist."""


class Conflict(BatonError):
    """The request conflicts with the stored state, such as a semaphore's limit."""


class Compacted(Conflict):
    """Events that a watch has not delivered were compacted. Read the keys again, and start a new watch."""


class ClusterReset(Conflict):
    """The cluster was reset or restored during a watch. Read the keys again, and start a new watch."""


class QuotaExceeded(BatonError):
    """A quota or the store's size limit would be exceeded."""


class QueueFull(BatonError):
    """The queue's capacity would be exceeded."""


class JobDead(BatonError):
    """The awaited job was dead-lettered. The message has its last error."""


class Closed(BatonError):
    """The client is closed."""


class JobFailed(Exception):
    """Raised by a job handler to choose the retry delay, or to dead-letter the job at once."""

    def __init__(self, reason: str, *, retry_in: records.Duration | None = None, permanent: bool = False) -> None:
        super().__init__(reason)
        self.retry_in = None if retry_in is None else _delay("retry_in", retry_in)
        self.permanent = permanent


class Postpone(Exception):
    """Raised by a job handler to run the job again after `delay`, without using an attempt."""

    def __init__(self, delay: records.Duration) -> None:
        super().__init__(delay)
        self.delay = _delay("delay", delay)


def _delay(name: str, value: records.Duration) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not 0 <= seconds < float("inf"):
        raise Invalid(f"invalid {name} {value!r}: expected a non-negative number of seconds")
    return seconds
