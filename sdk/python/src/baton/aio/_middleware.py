"""The composition of a worker's handler. Each result is picklable if its parts are."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import TypeVar

from .._core import wire
from ..errors import Invalid

J = TypeVar("J")
R = TypeVar("R")


def wrap(
    handler: Callable[[J], R],
    middleware: Iterable[Callable[[J, Callable[[J], R]], R]],
    guard: Callable[[Callable[[J], R]], Callable[[J], R]] = lambda inner: inner,
) -> Callable[[J], R]:
    """Applies middleware, of which the first is the outermost. `guard` wraps the function that each one calls."""
    if callable(middleware):
        raise Invalid(f"invalid middleware {middleware!r}: expected a list")
    for outer in reversed(wire.many("middleware", middleware)):
        if not callable(outer):
            raise Invalid(f"invalid middleware {outer!r}: expected a function of the job and the next handler")
        handler = functools.partial(_apply, outer, guard(handler))
    return handler


def _apply(outer: Callable[[J, Callable[[J], R]], R], inner: Callable[[J], R], job: J) -> R:
    return outer(job, inner)
