"""The conformance driver of the asyncio API."""

import asyncio
import contextlib
import json
import os
import sys
import threading
import time
import traceback
from typing import Any

import protocol
from protocol import Command, emit, reporting

import baton


def graceful_stop(command: Command) -> contextlib.AbstractContextManager[None]:
    """Treats `cancel` as a success. A nested worker gets no `cancel`, so its cancellation stands for a loss."""
    return contextlib.nullcontext() if "run" in command else contextlib.suppress(asyncio.CancelledError)


class Driver:
    def __init__(self, client: baton.aio.Client) -> None:
        self.client = client
        self.holds: dict[int, Any] = {}
        self.inboxes: dict[int, asyncio.Queue[Command]] = {}
        # Whether each open block is nested in another.
        self.blocks: dict[int, bool] = {}
        self.candidates: dict[int, baton.aio.Candidate] = {}
        self.tasks: dict[int, asyncio.Task[None]] = {}
        # The `acquire` command and the reporting task of each watched bare hold.
        self.watchers: dict[int, tuple[Command, asyncio.Task[None]]] = {}

    async def serve(self) -> None:
        reader = asyncio.StreamReader(limit=1 << 20)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
        async for line in reader:
            command = json.loads(line)
            # A block resumes its hold in its own task.
            if command["op"] == "nest" or (command["op"] == "resume" and command["work"] in self.blocks):
                self.inboxes[command["work"]].put_nowait(command)
            else:
                self.tasks[command["id"]] = asyncio.create_task(self.execute(command))
        os._exit(0)

    async def execute(self, command: Command) -> None:
        with reporting(command) as fields, protocol.remembering_error(command, self.holds):
            fields.update(await getattr(self, "op_" + command["op"])(command) or {})
        self.tasks.pop(command["id"], None)

    def begin(self, command: Command, held: Any) -> int:
        number = next(protocol.work_numbers)
        self.holds[number], self.inboxes[number] = held, asyncio.Queue()
        protocol.started(command, number, held)
        return number

    async def work(self, command: Command, held: baton.aio.Hold | baton.aio.Job) -> None:
        number = self.begin(command, held)
        signalled = None
        self.blocks[number] = "run" in command
        try:
            while True:
                try:
                    return protocol.conclude(await self.await_finish(number), held)
                except asyncio.CancelledError:
                    if command.get("blind") or not held.lost.is_set():
                        raise
                    if signalled is not held.lost:
                        emit(command, "signal", work=number)
                    signalled = held.lost
        finally:
            del self.blocks[number]

    def watch(self, command: Command, number: int) -> None:
        async def report(lost: baton.aio.Signal) -> None:
            await lost.wait()
            emit(command, "signal", work=number)

        self.watchers[number] = command, asyncio.create_task(report(self.holds[number].lost))

    async def await_finish(self, number: int) -> Command:
        while (order := await self.inboxes[number].get())["op"] != "finish":
            await self.execute({**order, "op": order.get("run", order["op"])})
        return order

    async def own(self, command: Command, shard: baton.aio.Shard) -> None:
        number = self.begin(command, shard)
        cancelled = asyncio.Event()

        async def report() -> None:
            await shard.stopping.wait()
            emit(command, "signal", work=number)
            await cancelled.wait()
            emit(command, "lost", work=number)

        reporter = asyncio.create_task(report())
        try:
            while True:
                try:
                    return protocol.conclude(await self.await_finish(number), shard)
                except asyncio.CancelledError:
                    cancelled.set()
        finally:
            reporter.cancel()

    async def op_nest(self, command: Command) -> None:
        async with self.client.lock(command["name"]):
            pass

    async def op_lock(self, command: Command) -> None:
        async with protocol.lock_of(self.client, command) as held:
            await self.work(command, held)
        for name in command.get("then", ()):
            async with self.client.lock(name, background_release=True):
                pass

    async def op_acquire(self, command: Command) -> None:
        lock = protocol.lock_of(self.client, command)
        await lock.acquire()
        number = self.begin(command, lock.held)
        if command.get("watch"):
            self.watch(command, number)

    async def op_resume(self, command: Command) -> dict[str, str]:
        number = command["work"]
        try:
            await self.holds[number].resume()
        except asyncio.CancelledError:
            # The enclosing block has cancelled the task too, and an application would get its `Lost`.
            if self.blocks.get(number):
                self.holds[number].check()
            raise
        if number in self.watchers:
            self.watch(self.watchers[number][0], number)
        return {"token": str(self.holds[number].token)}

    async def op_release(self, command: Command) -> None:
        await self.holds[command["work"]].release()

    async def op_finish(self, command: Command) -> None:
        self.inboxes[command["work"]].put_nowait(command)

    async def op_check(self, command: Command) -> None:
        if "stall_ms" in command:
            time.sleep(command["stall_ms"] / 1000)  # noqa: ASYNC251 (the scenario blocks the loop)
        self.holds[command["work"]].check()

    async def op_step(self, command: Command) -> dict[str, bool]:
        return {"signalled": self.holds[command["work"]].lost.is_set()}

    async def op_put(self, command: Command) -> None:
        await self.holds[command["work"]].put(command["key"], command["value"])

    async def op_lead(self, command: Command) -> None:
        await self.client.election(command["name"]).run(lambda held: self.work(command, held), command["value"])

    async def op_candidate(self, command: Command) -> None:
        number = 0

        def on_term(is_leader: bool, term: baton.aio.Hold) -> None:
            nonlocal number
            if is_leader:
                number = next(protocol.work_numbers)
                self.holds[number] = term
                emit(command, "started", work=number, token=str(term.token), ended=True)
            else:
                emit(command, "stopped", work=number, ended=True)

        election = self.client.election(command["name"])
        self.candidates[command["id"]] = await election.candidate(command["value"], on_term=on_term)

    async def op_leader(self, command: Command) -> dict[str, object]:
        candidate = self.candidates[command["target"]]
        return {**protocol.describe_leader(await candidate.leader()), "leads": candidate.is_leader}

    async def op_observe(self, command: Command) -> None:
        async for leader in self.client.election(command["name"]).observe():
            protocol.emit_leader(command, leader)

    async def op_config(self, command: Command) -> None:
        async for values in self.client.config(command["prefix"]):
            emit(command, "config", values=values)

    async def op_watch(self, command: Command) -> None:
        async for event in self.client.kv.watch(command["prefix"], prefix=True, from_revision=command["revision"]):
            protocol.emit_change(command, event)

    async def op_push(self, command: Command) -> dict[str, object]:
        pushed = await self.client.queue(command["queue"]).push(**protocol.push_arguments(command))
        return protocol.describe_push(pushed)

    async def op_wait(self, command: Command) -> None:
        await self.client.queue(command["queue"]).wait(command["job"])

    async def op_work(self, command: Command) -> None:
        with graceful_stop(command):
            await self.client.work_queues(
                dict.fromkeys(command["queue"].split(","), lambda job: self.work(command, job)),
                concurrency=command["concurrency"],
                grace=command["grace_ms"] / 1000,
                on_error=lambda error: emit(command, "error", **protocol.describe(error)),
            )

    async def op_shards(self, command: Command) -> None:
        with graceful_stop(command):
            await self.client.shards(command["group"], count=command["count"]).run(
                lambda shard: self.own(command, shard), worker_id=command["worker"], address=command["address"]
            )

    async def op_shard_of(self, command: Command) -> dict[str, str]:
        return {"shard": baton.shard_of(command["key"], command["count"])}

    async def op_name(self, command: Command) -> dict[str, str]:
        return {"name": baton.name(*command["parts"])}

    async def op_owner_of(self, command: Command) -> dict[str, str]:
        return protocol.describe_owner(await self.client.shards(command["group"]).owner_of(command["key"]))

    async def op_cancel(self, command: Command) -> None:
        if target := self.tasks.get(command["target"]):
            target.cancel()

    async def op_close(self, command: Command) -> None:
        await self.client.close()

    async def op_health(self, command: Command) -> None:
        protocol.raise_unless_healthy(await self.client.health())

    async def op_stats(self, command: Command) -> dict[str, int]:
        return {"tasks": len(asyncio.all_tasks()) + threading.active_count()}

    async def op_fork(self, command: Command) -> None:
        if child := os.fork():
            if not command.get("linger"):
                while not (ended := os.waitpid(child, os.WNOHANG))[0]:  # noqa: ASYNC110, ASYNC222 (does not block)
                    await asyncio.sleep(0.02)
                protocol.expect_success(ended[1])
            return
        try:
            if command.get("linger"):
                time.sleep(120)  # noqa: ASYNC251 (the child must not return to the parent's loop)
            asyncio.run(self.in_child(self.holds[command["work"]]))
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    async def in_child(self, held: baton.aio.Hold) -> None:
        protocol.expect_lost(held)
        with contextlib.suppress(baton.Lost):
            await held.release()
        await self.client.close()

    async def op_misspell(self, command: Command) -> None:
        async with self.client.lock("misspelt", timout=1):  # type: ignore[call-arg]
            pass


def main() -> None:
    try:
        client = baton.aio.Client()
    except baton.BatonError as error:
        emit({}, "ready", **protocol.describe(error))
        return
    emit({}, "ready")
    asyncio.run(Driver(client).serve())


if __name__ == "__main__":
    main()
