"""The refusal of handlers that return before their work has run, which would acknowledge the job."""

import asyncio
import concurrent.futures
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator

from ..errors import Invalid


def refuse_generator(handler: object) -> None:
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise Invalid(f"invalid handler {handler!r}: a call does not run the body of a generator; remove the yield")


def check_result[R](result: R) -> R:
    """Raises `Invalid` if a handler's result stands for work that has not finished."""
    if result is None:
        return result
    if inspect.iscoroutine(result):
        result.close()
        raise Invalid("the handler returned a coroutine: await it, in a handler of baton.aio")
    if isinstance(result, (asyncio.Future, concurrent.futures.Future)):
        if not result.done() or result.cancelled() or result.exception():
            raise Invalid("the handler returned a future that has not succeeded: wait for its result in the handler")
    elif inspect.isawaitable(result):
        raise Invalid(f"the handler returned an awaitable {type(result).__name__}: await it, in a handler of baton.aio")
    # Not every iterator: a database cursor or an HTTP response is the result of finished work.
    elif isinstance(result, (Generator, AsyncGenerator, map, filter)):
        raise Invalid(f"the handler returned a lazy {type(result).__name__}: iterate over it in the handler")
    return result


def checked[J](handler: Callable[[J], Awaitable[object]]) -> Callable[[J], Awaitable[object]]:
    """Applies `check_result` to an asyncio handler."""

    async def call(job: J) -> object:
        return check_result(await handler(job))

    return call
