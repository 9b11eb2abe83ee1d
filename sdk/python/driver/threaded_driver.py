"""The conformance driver of the threaded API."""

import contextlib
import json
import os
import queue
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

import protocol
from protocol import Command, emit, reporting

import baton


class Driver:
    def __init__(self, client: baton.Client) -> None:
        self.client = client
        self.holds: dict[int, Any] = {}
        self.inboxes: dict[int, queue.SimpleQueue[Command]] = {}
        self.candidates: dict[int, baton.Candidate] = {}
        # For each watched hold, subscribes to its current loss signal.
        self.watchers: dict[int, Callable[[], None]] = {}
        self.workers: dict[int, queue.SimpleQueue[baton.Worker | baton.ShardWorker]] = {}
        # Only the main thread receives KeyboardInterrupt, so it runs the cancellable commands.
        self.for_main: queue.SimpleQueue[Command] = queue.SimpleQueue()
        self.interruptible: int | None = None
        self.cancelled: set[int] = set()

    def serve(self) -> None:
        signal.signal(signal.SIGINT, self.interrupt)
        threading.Thread(target=self.read_commands, daemon=True).start()
        while True:
            self.execute(self.for_main.get())

    def interrupt(self, *_: object) -> None:
        if self.interruptible in self.cancelled:
            self.interruptible = None
            raise KeyboardInterrupt

    def read_commands(self) -> None:
        for line in sys.stdin:
            command = json.loads(line)
            if command.get("run", command["op"]) in ("work", "shards"):
                self.workers[command["id"]] = queue.SimpleQueue()
            if command.get("cancellable"):
                self.for_main.put(command)
            elif command["op"] == "nest":
                self.inboxes[command["work"]].put(command)
            else:
                threading.Thread(target=self.execute, args=(command,), daemon=True).start()
        os._exit(0)

    def execute(self, command: Command) -> None:
        with reporting(command) as fields, protocol.remembering_error(command, self.holds):
            fields.update(getattr(self, "op_" + command["op"])(command) or {})

    def begin(self, command: Command, held: Any) -> int:
        number = next(protocol.work_numbers)
        self.holds[number], self.inboxes[number] = held, queue.SimpleQueue()
        protocol.started(command, number, held)
        return number

    def work(self, command: Command, held: baton.Hold | baton.Job) -> None:
        number = self.begin(command, held)
        if not command.get("blind"):
            self.watch(command, number)
        finish = self.await_finish(number)
        self.watchers.pop(number, None)
        protocol.conclude(finish, held)

    def watch(self, command: Command, number: int) -> None:
        def report() -> None:
            if number in self.watchers:
                emit(command, "signal", work=number)

        self.watchers[number] = lambda: self.holds[number].on_lost(report)
        self.watchers[number]()

    def await_finish(self, number: int) -> Command:
        while (order := self.inboxes[number].get())["op"] == "nest":
            self.execute({**order, "op": order.get("run", "nest")})
        return order

    def own(self, command: Command, shard: baton.Shard) -> None:
        number = self.begin(command, shard)
        running = True

        def report() -> None:
            for event, flag in (("signal", shard.stopping), ("lost", shard.lost)):
                while running and not flag.wait(1):
                    pass
                if running:
                    emit(command, event, work=number)

        threading.Thread(target=report, daemon=True).start()
        finish = self.await_finish(number)
        running = False
        protocol.conclude(finish, shard)

    def op_nest(self, command: Command) -> None:
        with self.client.lock(command["name"]):
            pass

    def op_lock(self, command: Command) -> None:
        try:
            if command.get("cancellable"):
                self.interruptible = command["id"]
                self.interrupt()
            with protocol.lock_of(self.client, command) as held:
                if command.get("cancellable"):
                    self.interruptible = None
                self.work(command, held)
        finally:
            if command.get("cancellable"):
                self.interruptible = None
        for name in command.get("then", ()):
            with self.client.lock(name, background_release=True):
                pass

    def op_acquire(self, command: Command) -> None:
        lock = protocol.lock_of(self.client, command)
        lock.acquire()
        number = self.begin(command, lock.held)
        if command.get("watch"):
            self.watch(command, number)

    def op_resume(self, command: Command) -> dict[str, str]:
        (held := self.holds[command["work"]]).resume()
        if watch := self.watchers.get(command["work"]):
            watch()
        return {"token": str(held.token)}

    def op_release(self, command: Command) -> None:
        self.holds[command["work"]].release()

    def op_finish(self, command: Command) -> None:
        self.inboxes[command["work"]].put(command)

    def op_check(self, command: Command) -> None:
        if "stall_ms" in command:
            time.sleep(command["stall_ms"] / 1000)
        self.holds[command["work"]].check()

    def op_step(self, command: Command) -> dict[str, bool]:
        return {"signalled": self.holds[command["work"]].lost.is_set()}

    def op_put(self, command: Command) -> None:
        self.holds[command["work"]].put(command["key"], command["value"])

    def op_lead(self, command: Command) -> None:
        self.client.election(command["name"]).run(lambda held: self.work(command, held), command["value"])

    def op_candidate(self, command: Command) -> None:
        number = 0

        def on_term(is_leader: bool, term: baton.Hold) -> None:
            nonlocal number
            if is_leader:
                number = self.begin(command, term)
            else:
                emit(command, "stopped", work=number)
            protocol.conclude(self.await_finish(number), term)

        election = self.client.election(command["name"])
        self.candidates[command["id"]] = election.candidate(command["value"], on_term=on_term)

    def op_leader(self, command: Command) -> dict[str, object]:
        candidate = self.candidates[command["target"]]
        return {**protocol.describe_leader(candidate.leader()), "leads": candidate.is_leader}

    def op_observe(self, command: Command) -> None:
        for leader in self.client.election(command["name"]).observe():
            protocol.emit_leader(command, leader)

    def op_config(self, command: Command) -> None:
        for values in self.client.config(command["prefix"]):
            emit(command, "config", values=values)

    def op_watch(self, command: Command) -> None:
        for event in self.client.kv.watch(command["prefix"], prefix=True, from_revision=command["revision"]):
            protocol.emit_change(command, event)

    def op_push(self, command: Command) -> dict[str, object]:
        return protocol.describe_push(self.client.queue(command["queue"]).push(**protocol.push_arguments(command)))

    def op_wait(self, command: Command) -> None:
        self.client.queue(command["queue"]).wait(command["job"])

    def op_work(self, command: Command) -> None:
        with self.client.worker(
            dict.fromkeys(command["queue"].split(","), lambda job: self.work(command, job)),
            concurrency=command["concurrency"],
            grace=command["grace_ms"] / 1000,
            on_error=lambda error: emit(command, "error", **protocol.describe(error)),
        ) as worker:
            self.workers[command["id"]].put(worker)
            worker.wait()

    def op_shards(self, command: Command) -> None:
        with self.client.shards(command["group"], count=command["count"]).worker(
            lambda shard: self.own(command, shard), worker_id=command["worker"], address=command["address"]
        ) as worker:
            self.workers[command["id"]].put(worker)
            worker.wait()

    def op_shard_of(self, command: Command) -> dict[str, str]:
        return {"shard": baton.shard_of(command["key"], command["count"])}

    def op_name(self, command: Command) -> dict[str, str]:
        return {"name": baton.name(*command["parts"])}

    def op_owner_of(self, command: Command) -> dict[str, str]:
        return protocol.describe_owner(self.client.shards(command["group"]).owner_of(command["key"]))

    def op_cancel(self, command: Command) -> None:
        if command["target"] in self.workers:
            threading.Thread(target=self.workers[command["target"]].get().stop, daemon=True).start()
        else:
            self.cancelled.add(command["target"])
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)

    def op_close(self, command: Command) -> None:
        self.client.close()

    def op_health(self, command: Command) -> None:
        protocol.raise_unless_healthy(self.client.health())

    def op_stats(self, command: Command) -> dict[str, int]:
        return {"tasks": threading.active_count()}

    def op_fork(self, command: Command) -> None:
        if child := os.fork():
            if not command.get("linger"):
                protocol.expect_success(os.waitpid(child, 0)[1])
            return
        try:
            if command.get("linger"):
                time.sleep(120)
            protocol.expect_lost(self.holds[command["work"]])
            with contextlib.suppress(baton.Lost):
                self.holds[command["work"]].release()
            self.client.close()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    def op_misspell(self, command: Command) -> None:
        with self.client.lock("misspelt", timout=1):  # type: ignore[call-arg]
            pass


def main() -> None:
    try:
        client = baton.Client()
    except baton.BatonError as error:
        emit({}, "ready", **protocol.describe(error))
        return
    emit({}, "ready")
    Driver(client).serve()


if __name__ == "__main__":
    main()
