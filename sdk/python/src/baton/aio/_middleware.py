"""The composition of a worker's handler from routes and middleware. Each result is picklable if its parts are."""

import functools
from collections.abc import Callable, Iterable, Mapping

from .._core import wire
from ..errors import Invalid
from ._job import BaseJob
from ._unfinished import refuse_generator


def wrap[J: BaseJob, R](
    handler: Callable[[J], R],
    middleware: Iterable[Callable[[J, Callable[[J], R]], R]],
    guard: Callable[[Callable[[J], R]], Callable[[J], R]],
) -> Callable[[J], R]:
    """Applies middleware, of which the first is the outermost. `guard` wraps the function that each one calls."""
    refuse_generator(handler)
    if callable(middleware):
        raise Invalid(f"invalid middleware {middleware!r}: expected a list")
    for outer in reversed(wire.many("middleware", middleware)):
        if not callable(outer):
            raise Invalid(f"invalid middleware {outer!r}: expected a function of the job and the next handler")
        refuse_generator(outer)
        handler = functools.partial(_apply, outer, guard(handler))
    return handler


def _apply[J: BaseJob, R](outer: Callable[[J, Callable[[J], R]], R], inner: Callable[[J], R], job: J) -> R:
    return outer(job, inner)


def route[J: BaseJob, R](
    handlers: Mapping[str, Callable[[J], R]], weights: Mapping[str, int] | None
) -> tuple[Callable[[J], R], dict[str, int]]:
    """Returns a handler that passes each job to the handler of its queue, and the weight of every queue."""
    if not isinstance(handlers, Mapping) or not handlers or not all(map(callable, handlers.values())):
        raise Invalid(f"invalid handlers {handlers!r:.100}: expected a non-empty dict of handlers by queue name")
    for handler in handlers.values():
        refuse_generator(handler)
    weights = weights or {}
    if not isinstance(weights, Mapping):
        raise Invalid(f"invalid weights {weights!r:.100}: expected a dict of integers by queue name")
    for name in weights:
        if name not in handlers:
            raise Invalid(f"queue {name!r} has a weight but no handler")
    every = {
        wire.text("queue", name): wire.count(f"weight of queue {name!r}", weights.get(name, 1)) for name in handlers
    }
    return functools.partial(_dispatch, dict(handlers)), every


def _dispatch[J: BaseJob, R](handlers: Mapping[str, Callable[[J], R]], job: J) -> R:
    return handlers[job._origin.queue](job)
