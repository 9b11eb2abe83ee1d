"""A real server or cluster for tests."""

import contextlib
import http.client
import importlib.metadata
import json
import os
import platform
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from typing import Unpack
from urllib.parse import urlsplit

from . import aio
from ._core import wire
from ._core.config import Options
from ._core.wire import Json
from ._threaded.client import Client
from ._threaded.locks import Hold
from .errors import BatonError, Invalid

__all__ = ["Cluster", "Server", "find_batond"]

_START_TIMEOUT = 60
_STOP_TIMEOUT = 30
# The control API has shorter timeouts of its own, with better messages.
_CONTROL_TIMEOUT = 300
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
    raise BatonError(
        "cannot find batond: run `pip install --force-reinstall "
        f"./baton_sdk-*-manylinux*_{platform.machine()}.whl` with that file of a release (see Baton's "
        "docs/install.md), put batond on the PATH, or set BATON_BATOND to its path"
    )


class Server:
    """Runs `batond --dev` with temporary data on a free port, until `close` is called or this process exits."""

    def __init__(self, arguments: Sequence[str] = ()) -> None:
        command = [find_batond(), "--dev", *wire.many("arguments", arguments)]
        self._clients: list[Client] = []
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 (closed by close())
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log)
        assert self._process.stdout is not None
        self._stdout = self._process.stdout
        watchdog = threading.Timer(_START_TIMEOUT, self._process.kill)
        try:
            watchdog.start()
            self.endpoint: str = self._stdout.readline().decode(errors="replace").strip()
            """The server's client URL. A cluster's URLs are separated by commas, as in `BATON_ENDPOINTS`."""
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

    def client(self, endpoint: str = "", **options: Unpack[Options]) -> Client:
        """Returns a new client, which is closed with the server at the latest. `endpoint` pins it to one member."""
        merged: Options = {**_ANONYMOUS, **options}
        client = Client(endpoint or self.endpoint, **merged)
        self._clients.append(client)
        return client

    def aio_client(self, endpoint: str = "", **options: Unpack[Options]) -> aio.Client:
        """Returns a new asyncio client, which the caller must close."""
        merged: Options = {**_ANONYMOUS, **options}
        return aio.Client(endpoint or self.endpoint, **merged)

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
                _close_after_test(self._clients.pop())
        finally:
            self._process.terminate()
            try:
                self._process.wait(_STOP_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
            self._stdout.close()
            self._log.close()


def _close_after_test(client: Client) -> None:
    """Also releases the holds that the test has left, which would otherwise delay the next test until they expire."""

    async def forget_bare_holds() -> None:
        client._inner._engine().forget_bare_holds()

    client._run.clean_up(forget_bare_holds)
    client.close()


class Cluster(Server):
    """A development cluster with fault injection. Each method blocks until it has taken effect.

    `members` are names ("m0", "m1" and so on), or the words "leader", "followers" and "all".
    """

    def __init__(self, arguments: Sequence[str] = (), *, members: int = 3) -> None:
        super().__init__([f"--members={members}", *wire.many("arguments", arguments)])
        self._control = urlsplit(self._stdout.readline().decode().strip())
        self.endpoints: dict[str, str] = {f"m{n}": url for n, url in enumerate(self.endpoint.split(","))}
        """Client URLs by member name."""
        self.user: str | None = None
        """Credentials ("root:PASSWORD") for `move_leader` and `expire_session`, once authentication is enabled."""

    def __enter__(self) -> Cluster:
        return self

    def leader(self) -> str:
        """Returns the name of the Raft leader, after any election in progress. Raises `BatonError` without quorum."""
        # Unlike `status`, selecting the leader waits for one. The leader is never paused, so this changes nothing.
        while True:
            if name := self._call("resume", members=["leader"])["leader"]:
                return str(name)

    def kill(self, *members: str) -> None:
        """Crashes the members with SIGKILL."""
        self._call("kill", members=members)

    def stop(self, *members: str) -> None:
        """Shuts the members down gracefully, one at a time."""
        self._call("stop", members=members)

    def restart(self, *members: str) -> None:
        """Starts the members with their data, one at a time. A running member is stopped first."""
        self._call("restart", members=members)

    def pause(self, *members: str) -> None:
        """Freezes the members with SIGSTOP."""
        self._call("pause", members=members)

    def resume(self, *members: str) -> None:
        """Ends a pause."""
        self._call("resume", members=members)

    def partition(self, *members: str) -> None:
        """Separates the members from all other members. Clients still reach both sides."""
        self._call("partition", members=members)

    def cut_off_clients(self, *members: str) -> None:
        """Separates the members from their clients."""
        self._call("cut-off-clients", members=members)

    def heal(self) -> None:
        """Ends all partitions, cut-offs and pauses, and starts the stopped members."""
        self._call("heal")

    def reset(self) -> None:
        """Heals the cluster and deletes all its data."""
        self._call("reset")

    def move_leader(self, to: str | None = None) -> None:
        """Transfers Raft leadership to the named member, or to any follower."""
        self._call("move-leader", to=to, user=self.user)

    def expire_session(self, client: Client | aio.Client) -> None:
        """Ends the client's session, with its holds, jobs and shards. The client finds out shortly afterwards."""
        if (session := client.session_id) is None:
            raise Invalid("the client has no session to expire: acquire a hold or start a worker first")
        self._call("expire-session", session=session, user=self.user)

    def close(self) -> None:
        """Closes the clients and stops the cluster, which removes its data. Idempotent."""
        try:
            # A client that cannot reach a quorum would wait for its timeouts.
            if self._clients:
                with contextlib.suppress(BatonError):
                    self.heal()
        finally:
            super().close()

    def _call(self, name: str, **fields: object) -> Json:
        connection = http.client.HTTPConnection(self._control.netloc, timeout=_CONTROL_TIMEOUT)
        try:
            connection.request("POST", f"{self._control.path}/{name}", json.dumps(fields))
            response: Json = json.load(connection.getresponse())
        except (OSError, http.client.HTTPException) as error:
            raise BatonError(f"the cluster is closed or does not respond: {error}") from error
        finally:
            connection.close()
        if "error" in response:
            raise BatonError(response["error"])
        return response
