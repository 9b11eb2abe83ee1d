"""A real server for tests."""

from __future__ import annotations

import importlib.metadata
import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING

from . import aio
from ._core.config import Options
from ._threaded.client import Client
from ._threaded.locks import Hold
from .errors import BatonError

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["Server", "find_batond"]

_START_TIMEOUT = 60
_STOP_TIMEOUT = 30
# Keeps the environment's credentials and certificates, which are meant for another cluster, away from the test server.
_ANONYMOUS: Options = {"user": "", "password": "", "auth_jwt_token": "", "cacert": "", "cert": "", "key": ""}


def find_batond() -> str:
    """Returns `BATON_BATOND`, or else the server that the platform wheel installed, or else the one on the `PATH`."""
    if configured := os.environ.get("BATON_BATOND"):
        if found := shutil.which(configured):
            return found
        raise BatonError(f"BATON_BATOND {configured!r} is not an executable file: set it to the path of batond")
    for distribution in importlib.metadata.distributions(name="baton-sdk"):
        for file in distribution.files or ():
            if file.name == "batond" and os.path.exists(str(file.locate())):
                return os.path.normpath(str(file.locate()))
    if found := shutil.which("batond"):
        return found
    raise BatonError("cannot find batond: install the platform wheel, put batond on the PATH, or set BATON_BATOND")


class Server:
    """Runs `batond --dev` with temporary data on a free port, until `close` is called or this process exits."""

    def __init__(self, arguments: Sequence[str] = ()) -> None:
        command = [find_batond(), "--dev", *arguments]
        self._clients: list[Client] = []
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 (closed by close())
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log)
        assert self._process.stdout is not None
        self._stdout = self._process.stdout
        watchdog = threading.Timer(_START_TIMEOUT, self._process.kill)
        try:
            watchdog.start()
            self.endpoint: str = self._stdout.readline().decode(errors="replace").strip()
            """The server's client URL."""
            if not self.endpoint.startswith("http"):
                self._log.seek(0)
                output = self._log.read().decode(errors="replace")[-4000:]
                raise BatonError(f"{' '.join(command)} did not start:\n{output}")
        except BaseException:
            self.close()
            raise
        finally:
            watchdog.cancel()

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def client(self, **options: Unpack[Options]) -> Client:
        """Returns a new client, which is closed with the server at the latest."""
        merged: Options = {**_ANONYMOUS, **options}
        client = Client(self.endpoint, **merged)
        self._clients.append(client)
        return client

    def aio_client(self, **options: Unpack[Options]) -> aio.Client:
        """Returns a new asyncio client, which the caller must close."""
        merged: Options = {**_ANONYMOUS, **options}
        return aio.Client(self.endpoint, **merged)

    def revoke(self, hold: Hold | aio.Hold) -> bool:
        """Takes a hold away as an operator would, and returns whether it was still held."""
        claimant = (hold._inner if isinstance(hold, Hold) else hold)._claimant
        body = {claimant.kind: claimant.name, "fencing_token": str(hold.token)}
        with Client(self.endpoint, **_ANONYMOUS) as client:
            return bool(client._run(lambda: client._inner._engine().write("/v1/release", body)).get("released"))

    def close(self) -> None:
        """Closes the clients and stops the server, which removes its data. Idempotent."""
        try:
            while self._clients:
                self._clients.pop().close()
        finally:
            self._process.terminate()
            try:
                self._process.wait(_STOP_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
            self._stdout.close()
            self._log.close()
