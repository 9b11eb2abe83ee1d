"""The processes of the order pipeline."""

import asyncio
import itertools
import json
from collections.abc import Mapping, Sequence
from pathlib import Path

from runner.api import Json
from runner.system import Process
from runner.waiting import PATIENCE, Failure, expect


def _start(name: str, command: Sequence[str | Path], logs: Path, env: Mapping[str, str], *, piped: bool = False) -> Process:
    settings = {**env, "BATON_LABEL": name, "TRACE_FILE": str(logs / f"{name}.jsonl")}
    return Process(command, logs / f"{name}.log", settings, piped=piped)


class Producer:
    """One `orders place` process, which is never killed."""

    def __init__(self, command: Sequence[str | Path], logs: Path, env: Mapping[str, str]) -> None:
        self._process = _start("shop", command, logs, env, piped=True)
        self._job_ids: asyncio.StreamReader | None = None
        self._placed = 0

    def send(self, orders: Sequence[Json]) -> None:
        """Returns at once, provided that the orders fit into the pipe."""
        pipe = self._process.child.stdin
        assert pipe
        pipe.write("".join(f"{json.dumps(order)}\n" for order in orders).encode())
        pipe.flush()

    async def placed(self, count: int) -> None:
        """Waits until the cluster has accepted this many orders in total."""
        self._job_ids = self._job_ids or await self._process.output()
        while self._placed < count:
            try:
                job_id = await asyncio.wait_for(self._job_ids.readline(), PATIENCE)
            except TimeoutError:
                raise Failure(f"waited {PATIENCE:.0f} s for the producer; see {self._process.log}") from None
            expect(job_id, f"the producer has exited; see {self._process.log}")
            self._placed += 1

    def close(self) -> None:
        self._process.close()


class Workers:
    """Two replicas of one worker."""

    def __init__(self, name: str, command: Sequence[str | Path], logs: Path, env: Mapping[str, str]) -> None:
        labels = (f"{name}-{number}" for number in itertools.count(1))
        self._unstarted = ((label, _start(label, command, logs, env)) for label in labels)
        #: The running replicas, oldest first, by the label that the server shows beside their claims.
        self.replicas = dict(itertools.islice(self._unstarted, 2))

    def check(self) -> None:
        for label, process in self.replicas.items():
            expect(not process.has_exited(), f"{label} has exited by itself; see {process.log}")

    def kill(self, label: str) -> None:
        """Kills a replica with SIGKILL, and starts another."""
        self.check()
        self.replicas.pop(label).close()
        self.replicas.update([next(self._unstarted)])

    def close(self) -> None:
        for process in self.replicas.values():
            process.close()
