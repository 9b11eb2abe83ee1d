"""The retries of background work after an error that is not an outage."""

import math
import traceback

from ..errors import BatonError, Lost, OutcomeUnknown, Unavailable
from .timing import entropy, now

_FIRST_DELAY = 0.4
_DELAY_MAX = 5.0
# The time without a failure after which the delay starts over.
_STABLE_AFTER = 60.0


def is_transient(error: BatonError) -> bool:
    """Returns whether an error can be the result of an outage."""
    return type(error) in (Lost, Unavailable, OutcomeUnknown, BatonError)


class Retries:
    """Paces the retries of one candidate, worker or registration, and keeps the error for `health()`."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._error: BatonError | None = None
        self._delay = _FIRST_DELAY
        self._failed_at = -math.inf

    def error(self) -> BatonError | None:
        return self._error

    def fail(self, error: Exception) -> None:
        if isinstance(error, BatonError):
            self._error = error
        else:
            description = "".join(traceback.format_exception_only(error)).strip()
            self._error = BatonError(f"{self._name} has failed: {description}")
            self._error.__cause__ = error
        is_repeated = now() - self._failed_at < _STABLE_AFTER
        self._delay = min(2 * self._delay, _DELAY_MAX) if is_repeated else _FIRST_DELAY
        self._failed_at = now()

    def delay(self) -> float:
        """Returns the time to wait after the latest failure."""
        return self._delay * entropy.uniform(0.5, 1)

    def recover(self) -> None:
        self._error = None
