"""The parts of the driver protocol that the two drivers share. See sdk/conformance/README.md."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import logging
import os
import sys
from collections.abc import Iterator
from typing import Any

import baton

Command = dict[str, Any]

work_numbers = itertools.count(1)
# The error of each hold's last failed `put`.
_put_errors: dict[object, baton.BatonError] = {}
logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")


class Failed(Exception):
    """The failure that `finish` asks for."""


def emit(command: Command, event: str, **fields: object) -> None:
    identity = {"id": command["id"]} if command else {}
    os.write(sys.stdout.fileno(), json.dumps({**identity, "event": event, **fields}).encode() + b"\n")


def describe(error: BaseException) -> dict[str, str]:
    cancelled = isinstance(error, (KeyboardInterrupt, asyncio.CancelledError))
    return {"error": "Cancelled" if cancelled else type(error).__name__, "message": str(error)}


@contextlib.contextmanager
def reporting(command: Command) -> Iterator[dict[str, object]]:
    """Emits `done` with the yielded fields, or with the error that ends the block."""
    fields: dict[str, object] = {}
    try:
        yield fields
    except BaseException as error:
        fields.update(describe(error))
    emit(command, "done", **fields)


def started(command: Command, number: int, held: Any) -> None:
    fields: dict[str, object] = {}
    if isinstance(held, (baton.Job, baton.aio.Job)):
        fields = {"payload": held.text, "attempt": held.attempt}
    elif isinstance(held, (baton.Shard, baton.aio.Shard)):
        fields = {"shard": held.id}
    emit(command, "started", work=number, token=str(held.token), **fields)


def describe_owner(owner: baton.ShardOwner | None) -> dict[str, str]:
    if not owner:
        return {}
    return {"shard": owner.shard, "worker": owner.worker, "address": owner.address, "token": str(owner.token)}


def emit_leader(command: Command, leader: baton.Leader | None) -> None:
    emit(command, "leader", **({"token": str(leader.token), "value": leader.value} if leader else {}))


def timeout_of(command: Command) -> float | None:
    return 0 if command.get("try") else command["timeout_ms"] / 1000 if "timeout_ms" in command else None


@contextlib.contextmanager
def remembering_error(held: Any) -> Iterator[None]:
    try:
        yield
    except baton.BatonError as error:
        _put_errors[held] = error
        raise


def conclude(outcome: str, held: Any) -> None:
    """Ends a work as `finish` asked."""
    if outcome == "fail":
        raise Failed("boom")
    if outcome == "rethrow":
        raise _put_errors[held]
    if outcome == "stop":
        held.check()


def expect_lost(held: Any) -> None:
    with contextlib.suppress(baton.Lost):
        held.check()
        raise Failed("check() succeeded in the forked child")


def expect_success(status: int) -> None:
    if status != 0:
        raise Failed(f"the child ended with wait status {status}")
