"""Delivery of events to a client's state listeners and hooks."""

import asyncio
import functools
from collections.abc import Callable, Sequence
from contextvars import Context, copy_context
from typing import Any

from ..hooks import Completion, Hook, Operation, Outcome
from ..records import SessionState
from .log import log

Dispatch = Callable[[Callable[[], object]], object]


def _shielded(context: Context, function: Callable[..., object], *arguments: Any) -> None:
    try:
        context.run(function, *arguments)
    except Exception, asyncio.CancelledError:
        log.exception("a state listener or a hook failed")


class Observers:
    """Belongs to the client, so a forked child keeps its listeners and hooks."""

    def __init__(self, hooks: Sequence[Hook]) -> None:
        self.hooks = hooks
        # The threaded client replaces these, to keep application code off the thread that renews the session.
        self.to_listeners: Dispatch = lambda call: call()
        self.to_hooks: Dispatch = lambda call: call()
        self._listeners: dict[object, Callable[[SessionState], object]] = {}

    def subscribe(self, listener: Callable[[SessionState], object]) -> Callable[[], None]:
        key = object()
        self._listeners[key] = listener

        def unsubscribe() -> None:
            self._listeners.pop(key, None)

        return unsubscribe

    def report(self, state: SessionState) -> None:
        def notify(key: object) -> None:
            if listener := self._listeners.get(key):
                # An empty context, so that the listener is not nested in the block that opened the session.
                _shielded(Context(), listener, state)

        for hook in self.hooks:
            self.to_hooks(functools.partial(_shielded, Context(), hook.on_state, state))
        for key in self._listeners.copy():
            self.to_listeners(functools.partial(notify, key))

    def start(self, operation: Operation) -> Completion:
        """Reports the start of an operation. Only the first call of the returned function has an effect."""
        # A job has no caller: the context is that of whichever code started the worker.
        context = Context() if operation.kind == "job" else copy_context()
        completions: list[Completion | None] = []

        def begin(hook: Hook) -> None:
            completions.append(hook.start(operation))

        def complete(outcome: Outcome, error: BaseException | None) -> None:
            while completions:
                if completion := completions.pop(0):
                    _shielded(context, completion, outcome, error)

        for hook in self.hooks:
            self.to_hooks(functools.partial(_shielded, context, begin, hook))
        return lambda outcome, error: self.to_hooks(functools.partial(complete, outcome, error))
