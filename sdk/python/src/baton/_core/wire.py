"""Conversions between Python values and the JSON of the protocol."""

import base64
import copy
import math
from collections import UserString
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from .. import errors
from ..records import Data, Duration

Json = dict[str, Any]

_ERRORS: dict[str, type[errors.BatonError]] = {
    "INVALID_ARGUMENT": errors.Invalid,
    "NOT_FOUND": errors.NotFound,
    "CONFLICT": errors.Conflict,
    "BUSY": errors.Busy,
    "DEADLOCK": errors.Deadlock,
    "STALE_HOLD_ID": errors.Conflict,
    "UNAUTHENTICATED": errors.Denied,
    "AUTH_FAILED": errors.Denied,
    "AUTH_NOT_ENABLED": errors.Denied,
    "PERMISSION_DENIED": errors.Denied,
    "QUOTA_EXCEEDED": errors.QuotaExceeded,
    "QUEUE_FULL": errors.QueueFull,
    "UNSUPPORTED": errors.Unsupported,
    "ALREADY_APPLIED": errors.BatonError,
}
# Iterating over one of these yields fragments of it.
_SINGLE_VALUES = (str, UserString, bytes, bytearray, memoryview, Mapping)
_LOSS_CODES = {"SESSION_EXPIRED": "SESSION_EXPIRED", "NOT_HELD": "RELEASED"}


def error_for(reason: str, message: str) -> errors.BatonError | None:
    """Returns the error that a reason stands for, or None if the member or the call's outcome is in doubt."""
    if reason in _LOSS_CODES:
        return errors.Lost(message, _LOSS_CODES[reason])
    return _ERRORS[reason](message, reason) if reason in _ERRORS else None


def about[Error: errors.BatonError](resource: str, error: Error) -> Error:
    """Returns a copy of an error whose message names the resource, such as `lock 'deploy'`."""
    # The cluster's release has nothing to do with the resource.
    if isinstance(error, errors.Unsupported) and not error.reason:
        return error
    # The server puts a name in double quotes.
    if resource in str(error) or resource.replace("'", '"') in str(error):
        return error
    named = copy.copy(error)
    named.args = (f"{error} ({resource})",)
    return named


def is_refusal(error: errors.BatonError) -> bool:
    """Returns whether an error is the server's definite response, which a retry would not change."""
    return isinstance(error, errors.Lost) or error.reason in _ERRORS


def loss(lost: Json) -> errors.Lost:
    return errors.Lost(lost.get("reason", "the hold was lost"), lost.get("code", "CODE_UNSPECIFIED"))


def to_bytes(name: str, value: Data) -> bytes:
    if isinstance(value, bytes):
        return value
    if not isinstance(value, str):
        raise errors.Invalid(f"invalid {name} {value!r}: expected str or bytes")
    try:
        return value.encode()
    except UnicodeError:
        raise errors.Invalid(f"invalid {name} {value!r}: the text cannot be encoded as UTF-8") from None


def text(name: str, value: str) -> str:
    """Validates a string."""
    if not isinstance(value, str):
        raise errors.Invalid(f"invalid {name} {value!r:.60}: expected str")
    to_bytes(name, value)
    return value


def display_text(value: str, limit: int = 1000) -> str:
    """Makes a message valid UTF-8. The default limit is the number of characters that the server stores."""
    return value[:limit].encode(errors="replace").decode()


def choice[T](name: str, value: T, choices: Sequence[str]) -> T:
    """Validates the name of an enum value."""
    if value not in choices:
        raise errors.Invalid(f"invalid {name} {value!r}: expected one of {', '.join(choices)}")
    return value


def encode(name: str, value: Data) -> str:
    return base64.b64encode(to_bytes(name, value)).decode()


def content(message: Json) -> bytes:
    """Returns the `text` or `data` of a job."""
    return str(message["text"]).encode() if "text" in message else base64.b64decode(message.get("data", ""))


def seconds(name: str, value: float, *, positive: bool = False) -> float:
    """Validates a duration."""
    if not isinstance(value, (int, float)) or not 0 <= value < math.inf or (positive and value == 0):
        raise errors.Invalid(
            f"invalid {name} {value!r}: expected a {'positive' if positive else 'non-negative'} number of seconds"
        )
    return value


def millis(name: str, value: float, *, positive: bool = False) -> int:
    """Converts seconds to milliseconds. A positive duration never becomes 0, which would select a default."""
    return max(round(seconds(name, value, positive=positive) * 1000), int(value > 0))


def duration(name: str, value: Duration, *, positive: bool = False) -> float:
    """Validates a duration that may be a timedelta, and returns it in seconds."""
    return seconds(name, value.total_seconds() if isinstance(value, timedelta) else value, positive=positive)


def duration_millis(name: str, value: Duration) -> int:
    return millis(name, duration(name, value))


def timestamp(message: Json, field: str) -> datetime | None:
    """Decodes a Unix time in milliseconds, in which 0 means none."""
    value = int(message.get(field, 0))
    return datetime.fromtimestamp(value / 1000, UTC) if value else None


def count(name: str, value: int) -> int:
    """Validates a number for which 0 would select a default."""
    if not isinstance(value, int) or value < 1:
        raise errors.Invalid(f"invalid {name} {value!r}: expected an integer of at least 1")
    return value


def many[T](name: str, items: Iterable[T]) -> list[T]:
    """Validates a collection, so that a string is not taken for its characters, nor a mapping for its keys."""
    if not isinstance(items, _SINGLE_VALUES):
        try:
            iterator = iter(items)
        except TypeError:
            pass
        else:
            return list(iterator)
    remedy = "pass its keys() or values(), or wrap" if isinstance(items, Mapping) else "wrap"
    raise errors.Invalid(f"invalid {name}: expected a list, not {type(items).__name__}; {remedy} it in a list")


def put_op(key: Data, value: Data) -> Json:
    return {"request_put": {"key": encode("key", key), "value": encode("value", value)}}


def prefix_range(prefix: Data) -> Json:
    start = to_bytes("prefix", prefix)
    stem = start.rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
    return {"key": encode("prefix", start or b"\0"), "range_end": encode("end", end)}
