"""Child processes, ports and /proc."""

import asyncio
import contextlib
import ctypes
import os
import random
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from .waiting import Failure, until

HOST = "127.0.0.1"

_PR_SET_PDEATHSIG = 1
_prctl = ctypes.CDLL(None).prctl
_ports: set[int] = set()


def free_port() -> int:
    """Returns an unused port below the ranges of development clusters and outgoing connections, so it stays free while unbound."""
    while True:
        port = random.randrange(12000, 18000)
        if port not in _ports:
            _ports.add(port)
            with contextlib.suppress(OSError), socket.create_server((HOST, port)):
                return port


class Process:
    """A child in its own process group. The kernel kills it if the runner dies without cleaning up."""

    def __init__(self, command: Sequence[str | Path], log: Path, env: Mapping[str, str], *, piped: bool = False) -> None:
        settings = ("BATON_", "BATONCTL_", "ETCD_", "ETCDCTL_")
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(settings)}
        with log.open("ab") as output:
            self.child = subprocess.Popen(
                command,
                stdin=subprocess.PIPE if piped else subprocess.DEVNULL,
                stdout=subprocess.PIPE if piped else output,
                stderr=output,
                env={**inherited, **env},
                start_new_session=True,
                preexec_fn=lambda: _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),
            )
        self.pid = self.child.pid
        self.log = log
        self._output: asyncio.ReadTransport | None = None
        self._input: asyncio.WriteTransport | None = None

    async def input(self) -> asyncio.WriteTransport:
        """Returns the stdin of a `piped` process. A write never blocks, even if the process is suspended."""
        self._input, _ = await asyncio.get_running_loop().connect_write_pipe(asyncio.Protocol, self.child.stdin)
        return self._input

    async def output(self) -> asyncio.StreamReader:
        """Returns the stdout of a `piped` process."""
        reader = asyncio.StreamReader(limit=1 << 20)
        loop = asyncio.get_running_loop()
        self._output, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), self.child.stdout)
        return reader

    def signal(self, number: signal.Signals) -> None:
        """Signals the process, but not its children."""
        os.kill(self.pid, number)

    def has_exited(self) -> bool:
        # Leaves the zombie, so that the ID of the process group stays reserved until `close`.
        return os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    async def exited(self) -> None:
        async def condition() -> bool:
            return self.has_exited()

        await until(f"process {self.pid} to exit (see {self.log})", condition)

    def close(self) -> None:
        """Kills the process and its children. Idempotent."""
        if self.child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
            self.child.wait()
        if self._output:
            self._output.close()
        if self._input:
            self._input.close()
        elif self.child.stdin:
            self.child.stdin.close()

    def threads(self) -> int:
        return len(os.listdir(f"/proc/{self.pid}/task"))

    def connections(self) -> int:
        """Returns the number of open TCP sockets."""
        sockets = set()
        for descriptor in Path(f"/proc/{self.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                sockets.add(os.readlink(descriptor))
        rows = [row for table in Path("/proc/self/net").glob("tcp*") for row in table.read_text().splitlines()[1:]]
        return len(sockets & {f"socket:[{row.split()[9]}]" for row in rows})


async def execute(command: Sequence[str | Path], log: Path, env: Mapping[str, str]) -> None:
    """Runs a command to its end, however long it takes, and fails unless it succeeds."""
    with contextlib.closing(Process(command, log, env)) as process:
        while not process.has_exited():
            await asyncio.sleep(0.02)
    if process.child.returncode != 0:
        last_lines = "\n".join(log.read_text(errors="replace").splitlines()[-20:])
        raise Failure(f"`{' '.join(map(str, command))}` exited with status {process.child.returncode}:\n{last_lines}")
