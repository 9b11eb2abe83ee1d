"""The parts of the driver protocol that the two drivers share. See sdk/conformance/README.md."""

import asyncio
import contextlib
import dataclasses
import itertools
import json
import logging
import os
import sys
import threading
from collections.abc import Iterator
from typing import Any

import baton

Command = dict[str, Any]

work_numbers = itertools.count(1)
# The error of each work's last failed `put` or `nest`.
_last_errors: dict[object, baton.BatonError] = {}
_output = threading.Lock()
logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")


class Failed(Exception):
    """The failure that `finish` asks for."""


class Unprintable(Exception):
    """A failure whose own methods have bugs."""

    def __str__(self) -> str:
        raise AttributeError("no message")

    def __len__(self) -> int:
        return 0


def emit(command: Command, event: str, **fields: object) -> None:
    identity = {"id": command["id"]} if command else {}
    line = json.dumps({**identity, "event": event, **fields}).encode() + b"\n"
    with _output:
        while line:
            line = line[os.write(sys.stdout.fileno(), line) :]


def describe(error: BaseException) -> dict[str, str]:
    cancelled = isinstance(error, (KeyboardInterrupt, asyncio.CancelledError))
    message = "" if isinstance(error, Unprintable) else str(error)
    return {"error": "Cancelled" if cancelled else type(error).__name__, "message": message}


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
        payload = held.data.decode("latin-1")
        fields = {"job": held.id, "payload": payload, "attempt": held.attempt, "last_error": held.last_error}
        fields["max_attempts"] = held.max_attempts or 0
        if held.batch:
            fields["batch"] = dataclasses.asdict(held.batch)
    elif isinstance(held, (baton.Shard, baton.aio.Shard)):
        fields = {"shard": held.id}
    emit(command, "started", work=number, token=str(held.token), **fields)


def describe_owner(owner: baton.ShardOwner | None) -> dict[str, str]:
    if not owner:
        return {}
    return {"shard": owner.shard, "worker": owner.worker, "address": owner.address, "token": str(owner.token)}


def describe_leader(leader: baton.Leader | None) -> dict[str, str]:
    return {"token": str(leader.token), "value": leader.value} if leader else {}


def emit_leader(command: Command, leader: baton.Leader | None) -> None:
    emit(command, "leader", **describe_leader(leader))


def emit_change(command: Command, event: baton.KeyEvent) -> None:
    emit(command, "change", key=event.key.decode(), value=event.value.decode(), revision=str(event.revision))


def push_arguments(command: Command) -> dict[str, Any]:
    names = ("group", "key", "attempts", "tenant", "part_of", "after", "allow_dead_parts")
    options = {name: command[name] for name in names if name in command}
    mode = "REPLACE" if command.get("replace") else "SKIP"
    return {"payload": command["payload"].encode("latin-1"), "on_duplicate": mode, **options}


def describe_push(pushed: baton.Pushed) -> dict[str, object]:
    return {"job": pushed.id, "existed": pushed.existed}


def raise_unless_healthy(health: baton.Health) -> None:
    if health.error:
        raise health.error


def lock_of(client: Any, command: Command) -> Any:
    name = command["name"]
    timeout = 0 if command.get("try") else command["timeout_ms"] / 1000 if "timeout_ms" in command else None
    if command.get("election"):
        return client.election(name).campaign(command.get("value", ""), priority=command.get("priority"))
    options = {"timeout": timeout, "background_release": command.get("background_release", False)}
    if "limit" in command:
        return client.semaphore(name, command["limit"], **options)
    return client.rwlock(name, **options).read if command.get("shared") else client.lock(name, **options)


@contextlib.contextmanager
def remembering_error(command: Command, holds: dict[int, Any]) -> Iterator[None]:
    try:
        yield
    except baton.BatonError as error:
        if command["op"] in ("put", "nest") or "run" in command:
            _last_errors[holds[command["work"]]] = error
        raise


def conclude(finish: Command, held: Any) -> None:
    """Ends a work as `finish` asked."""
    outcome, message = finish["outcome"], finish.get("message", "boom")
    if finish.get("echo"):
        held.set_output(held.json())
    if "key" in finish:
        held.set_result(finish["key"], finish["value"])
    if "queue" in finish:
        held.then_push(finish["queue"], finish["payload"].encode("latin-1"), part_of=finish.get("part_of", ""))
    if outcome == "fail":
        raise Failed(message)
    if outcome == "permanent":
        raise baton.JobFailed(message, permanent=True)
    if outcome == "postpone":
        raise baton.Postpone(0.05)
    if outcome == "unprintable":
        raise Unprintable
    if outcome == "rethrow":
        raise _last_errors[held]
    if outcome == "wrap":
        raise ExceptionGroup("a child task has failed", [_last_errors[held]])
    if outcome == "stop":
        held.check()


def expect_lost(held: Any) -> None:
    with contextlib.suppress(baton.Lost):
        held.check()
        raise Failed("check() succeeded in the forked child")


def expect_success(status: int) -> None:
    if status != 0:
        raise Failed(f"the child ended with wait status {status}")
