"""The replicas of one example, under a constant load."""

import asyncio
import contextlib
import itertools
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path

from runner.system import HOST, Process, free_port
from runner.waiting import expect, until

from .journal import Journal


class Replica:
    """A process, and a client that sends it one request after the other."""

    def __init__(self, name: str, command: Sequence[str | Path], journal: Journal, env: Mapping[str, str]) -> None:
        self.name = name
        self._journal = journal
        self._port = free_port()
        self._process = Process(command, journal.path, {**env, "PORT": str(self._port), "REPLICA": name})
        self._stopping = False
        self._load = asyncio.create_task(self._send_requests())

    async def _send_requests(self) -> bytes:
        """Returns the response to the last request."""
        while True:
            try:
                reader, writer = await asyncio.open_connection(HOST, self._port)
                with contextlib.closing(writer):
                    writer.write(b"POST /export HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                    response = await reader.read()
            except OSError as error:
                response = repr(error).encode()
            if self._stopping:
                return response
            await asyncio.sleep(0.2)

    async def terminate(self) -> None:
        """Sends SIGTERM during an export, and expects the export to succeed and the process to exit."""

        async def has_just_begun() -> bool:
            exports = [(event, work.replica) for event, work in self._journal.events()[start:] if work.task == "export"]
            return exports[-1:] == [("begin", self.name)]

        async def has_responded() -> bool:
            return self._load.done()

        start = len(self._journal.events())
        await until(f"an export on {self.name}", has_just_begun)
        self._stopping = True
        self._process.signal(signal.SIGTERM)
        await until(f"the last response of {self.name}", has_responded)
        response = self._load.result()
        expect(response.startswith(b"HTTP/1.1 200"), f"SIGTERM broke a running request on {self.name}: {response!r}")
        await self._process.exited()
        self.close()
        # The JVM reports the signal even after a graceful shutdown.
        status = self._process.child.returncode
        expect(status in (0, 128 + signal.SIGTERM), f"{self.name} exited with status {status}")
        abandoned = [str(work) for work in self._journal.running().values() if work.replica == self.name]
        expect(not abandoned, f"{self.name} exited during {abandoned}")

    def close(self) -> None:
        self._load.cancel()
        self._process.close()


class Service:
    def __init__(self, name: str, command: Sequence[str | Path], logs: Path, env: Mapping[str, str]) -> None:
        self.journal = Journal(logs / f"{name}.log")
        self._unstarted = (Replica(f"{name}-{number}", command, self.journal, env) for number in itertools.count(1))
        self._replicas = [next(self._unstarted), next(self._unstarted)]

    async def works(self) -> None:
        """Waits until every replica has exported and a leader has cleaned up."""
        names = [replica.name for replica in self._replicas]
        exports = (self.journal.progress("export", [name]) for name in names)
        await asyncio.gather(self.journal.progress("cleanup", names), *exports)

    async def deploy(self) -> None:
        """Replaces both replicas. The leader goes first, so the other one must show that it is still a candidate."""
        leader = await self.journal.progress("cleanup", [replica.name for replica in self._replicas])
        for old in sorted(self._replicas, key=lambda replica: replica.name != leader):
            await old.terminate()
            self._replicas.remove(old)
            successor = self._replicas[0].name
            self._replicas.append(new := next(self._unstarted))
            await asyncio.gather(self.journal.progress("cleanup", [successor]), self.journal.progress("export", [new.name]))

    def close(self) -> None:
        for replica in self._replicas:
            replica.close()
