"""The encoding of payloads, new jobs and follow-ups."""

import base64
import contextlib
import dataclasses
import json
import math
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set, ValuesView
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import chain
from typing import Any, TypedDict, get_args
from uuid import UUID

from .._core import wire
from .._core.wire import Json
from ..errors import Invalid
from ..records import Content, Duration, NewJob, OnDuplicate, Pushed, PushedBatch, PushMiddleware

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# Covers the numeric fields and the framing of one follow-up.
_FOLLOW_UP_OVERHEAD = 128
_SCALARS = frozenset({str, int, float, bool, type(None)})


class PushOptions(TypedDict, total=False):
    """Keyword arguments of a push."""

    priority: int | None
    """From 0 (first) to 65535. Default: 1000."""
    delay: Duration
    """Time after which the job becomes available."""
    group: str
    """The jobs of one group run one at a time, in order."""
    key: str
    """Deduplication key. See `on_duplicate`."""
    headers: Mapping[str, str] | None
    """Metadata for the handler and its middleware. At most 64 headers and 8 KiB."""
    attempts: int | None
    """Attempts after which the job is dead-lettered. Overrides the worker's option and the queue's policy."""
    time_limit: Duration | None
    """Maximum duration of each attempt. Overrides the worker's option and the queue's policy."""
    start_at: datetime | None
    """When the job becomes available. Needs a time zone, and cannot be combined with `delay` or `group`."""
    on_duplicate: OnDuplicate
    """The effect of the push if the queue has a job with the same `key`. Default: `SKIP`."""
    tenant: str
    """Within a priority, tenants take turns. A follow-up inherits the tenant by default."""
    part_of: str
    """Adds the job to the set with this name, in the job's queue. `push_batch` creates a set."""
    after: str
    """Blocks the job until this set has no unfinished part. Prefer `push_batch`."""
    allow_dead_parts: bool
    """Lets a waiting job start once every part has finished or is dead. Its handler reads `job.batch`."""


class _WaitingJob(NewJob):
    """A waiting job of a batch. Its set may be empty, because the batch has all of the parts."""


class Batch:
    """Parts, and the jobs that wait for them. See "Batches" in `docs/internals/worker-protocol.md`."""

    def __init__(self, parts: Iterable[NewJob | Content], then: Iterable[NewJob | Content]) -> None:
        self._parts, self._then = wire.many("parts", parts), wire.many("then", then)
        if not self._then:
            raise Invalid("then must not be empty: a batch needs a job that waits for its parts")
        self.with_options = [job for job in (*self._then, *self._parts) if isinstance(job, NewJob)]
        if any(job.part_of or job.after for job in self.with_options):
            raise Invalid("a job of a batch must not have part_of or after: the batch names its own set")
        # A repeated batch must name the same set, or its keys would belong to another one.
        keys = (wire.text("key", job.key) for job in self._then if isinstance(job, NewJob) and job.key)
        self.set = next(keys, None) or os.urandom(16).hex()

    def __iter__(self) -> Iterator[NewJob]:
        """Yields the waiting jobs last, so that none starts before the last part is pushed."""
        for job in self._parts:
            yield dataclasses.replace(new_job(job), part_of=self.set)
        for job in self._then:
            yield dataclasses.replace(_WaitingJob(**vars(new_job(job))), after=self.set)

    def result(self, pushed: list[Pushed]) -> PushedBatch:
        return PushedBatch(self.set, pushed[: len(self._parts)], pushed[len(self._parts) :])


def new_job(job: NewJob | Content) -> NewJob:
    return job if isinstance(job, NewJob) else NewJob(job)


def _to_json(value: object) -> object:
    """Converts the types whose content JSON keeps, and raises `TypeError` for any other."""
    match value:
        case None | str() | int():
            return value
        case float():
            if not math.isfinite(value):
                raise TypeError(f"JSON cannot represent the float {value}; pass None or a string")
            return value
        case Mapping():
            return _to_object(value)
        case list() | tuple():
            return [_to_json(item) for item in value]
        case date() | time():
            return value.isoformat()
        # A JSON number would lose digits of a Decimal in most consumers.
        case UUID() | Decimal():
            return str(value)
        case Enum():
            return _to_json(value.value)
        case NewJob():
            raise TypeError("NewJob is only for push_many and batches; pass its payload and options")
        case _ if dataclasses.is_dataclass(value) and not isinstance(value, type):
            return {field.name: _to_json(getattr(value, field.name)) for field in dataclasses.fields(value)}
        case bytes() | bytearray() | memoryview():
            remedy = "pass bytes as the whole value, or encode them as text"
        case Iterator() | Set() | ValuesView() | Sequence():
            remedy = "convert it with list()"
        case _:
            remedy = "pass str, bytes, a dataclass or a JSON value"
    raise TypeError(f"JSON cannot represent a value of type {type(value).__name__}; {remedy}")


def _to_object(mapping: Mapping[object, object]) -> Json:
    members: Json = {}
    for key, value in mapping.items():
        if not (key is None or isinstance(key, (str, int, float))):
            raise TypeError(f"JSON cannot represent a key of type {type(key).__name__}; convert it with str()")
        name = key if isinstance(key, str) else json.dumps(_to_json(key))
        if name in members:
            raise TypeError(f"two keys of a {type(mapping).__name__} become {name!r} in JSON; use distinct str keys")
        members[name] = _to_json(value)
    return members


_ENCODER = json.JSONEncoder(allow_nan=False, default=_to_json)


def _has_only_plain_mappings(value: object) -> bool:
    """Returns whether the encoder keeps all items of the mappings in an acyclic value.

    Checks a whole level of nesting at a time, which needs no recursion and keeps most loops in C.
    """
    level: list[Any] = [value]
    while level:
        below: list[Any] = []
        kinds = set(map(type, level))
        for kind in kinds - _SCALARS:
            if not issubclass(kind, (list, tuple, Mapping)):
                continue
            items: list[Any] = level if len(kinds) == 1 else [item for item in level if type(item) is kind]
            if issubclass(kind, Mapping):
                if kind.items is not dict.items or not _has_distinct_keys(items):
                    return False
                below += chain.from_iterable(map(dict.values, items))
            else:
                below += chain.from_iterable(items)
        level = below
    return True


def _has_distinct_keys(dicts: list[dict[object, object]]) -> bool:
    """Returns whether each dict has only str keys or only int keys, which cannot collide in JSON."""
    if set(map(type, set().union(*dicts))) <= {str}:
        return True
    return all(set(map(type, each)) in ({str}, {int}, set()) for each in dicts)


def _encode(value: object) -> str:
    """Converts the whole value, which is slow, only for an unusual mapping or to explain a refusal."""
    with contextlib.suppress(TypeError, ValueError):
        text = _ENCODER.encode(value)
        if _has_only_plain_mappings(value):
            return text
    return _ENCODER.encode(_to_json(value))


def serialize(name: str, value: Content) -> bytes:
    """Returns the bytes of a payload or an output."""
    if not isinstance(value, (str, bytes)):
        try:
            value = _encode(value)
        except (TypeError, ValueError) as error:
            raise Invalid(f"invalid {name}: {error}") from None
        except RecursionError:
            raise Invalid(
                f"invalid {name}: the {type(value).__name__} contains a cycle or is nested too deeply; flatten it"
            ) from None
    return wire.to_bytes(name, value)


def content(payload: Content, priority: int | None) -> Json:
    body: Json = {"data": base64.b64encode(serialize("payload", payload)).decode()}
    return body if priority is None else {**body, "priority": priority}


def encode_job(queue: str, job: NewJob, middleware: Sequence[PushMiddleware]) -> Json:
    """Returns the message NewJob. Omits the options that have their default."""
    body = content(job.payload, job.priority)
    body["group"], body["key"] = job.group, job.key
    if job.delay != 0:
        body["delay_ms"] = wire.duration_millis("delay", job.delay)
    if job.attempts:
        body["attempts"] = wire.count("attempts", job.attempts)
    if job.time_limit:
        body["time_limit_ms"] = wire.duration_millis("time_limit", job.time_limit)
    if job.start_at is not None:
        body["start_ms"] = _start_millis(job.start_at)
    if job.on_duplicate != "SKIP":
        body["on_duplicate"] = wire.choice("on_duplicate", job.on_duplicate, get_args(OnDuplicate))
    for field in ("tenant", "part_of", "after"):
        if (name := getattr(job, field)) != "":
            body[field] = wire.text(field, name)
    if job.allow_dead_parts:
        body["allow_dead_parts"] = True
    if isinstance(job, _WaitingJob):
        body["allow_empty_set"] = True
    if (job.headers or middleware) and (headers := _headers(queue, job.headers or {}, middleware)):
        body["headers"] = headers
    return body


def order_names(queue: str, jobs: Iterable[NewJob | Content]) -> set[str]:
    """Returns the names under which a push is ordered among others. A queue's name contains no slash."""
    fields = ((field, getattr(job, field)) for job in jobs if isinstance(job, NewJob) for field in ("group", "key"))
    return {order_name(queue, field, value) for field, value in fields if value}


def order_name(queue: str, field: str, value: str) -> str:
    return f"{queue}/{field}/{value}"


def _start_millis(start: datetime) -> int:
    if not isinstance(start, datetime) or start.utcoffset() is None:
        raise Invalid(f"invalid start_at {start!r}: expected a datetime with a time zone, such as datetime.UTC")
    # Rounding up keeps the job from starting early.
    return max(-((_EPOCH - start) // timedelta(milliseconds=1)), 1)


def _headers(queue: str, given: Mapping[str, str], middleware: Sequence[PushMiddleware]) -> dict[str, str]:
    if not isinstance(given, Mapping):
        raise Invalid(f"invalid headers {given!r:.60}: expected a dict")
    headers = dict(given)
    for edit in middleware:
        edit(queue, headers)
    return {wire.text("header name", name): wire.text(f"header {name}", value) for name, value in headers.items()}


def encode_follow_up(
    queue: str, job: NewJob, middleware: Sequence[PushMiddleware], parent_headers: Mapping[str, str]
) -> tuple[Json, int]:
    """Returns the message FollowUp and its size. Checks every type, because the acknowledgement must be encodable."""
    texts = [wire.text("queue", queue), wire.text("group", job.group), wire.text("key", job.key)]
    if job.priority is not None and not isinstance(job.priority, int):
        raise Invalid(f"invalid priority {job.priority!r}: expected an integer from 0 to 65535")
    body = encode_job(queue, job, middleware)
    texts += [job.tenant, job.part_of, job.after]
    headers = body.setdefault("headers", {})
    # A tracestate is valid only with its traceparent.
    for name in ("baggage",) if "traceparent" in headers else ("baggage", "traceparent", "tracestate"):
        if parent_headers.get(name):
            headers.setdefault(name, wire.text(f"header {name}", parent_headers[name]))
    payload_size = len(body["data"].rstrip("=")) * 3 // 4
    text_size = sum(len(text.encode()) for text in (*texts, *headers, *headers.values()))
    return {"queue": queue, "job": body}, _FOLLOW_UP_OVERHEAD + payload_size + text_size
