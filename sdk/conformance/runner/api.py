"""The runner's own HTTP client, which shares no code with the SDKs under test."""

import asyncio
import contextlib
import json
import ssl
import uuid
from collections.abc import AsyncGenerator, Sequence
from typing import Any
from urllib.parse import urlsplit

from .system import HOST
from .waiting import PATIENCE, Failure, expect, now

Json = dict[str, Any]
_Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]

#: Errors that mean that a connection has failed.
BROKEN = (OSError, asyncio.IncompleteReadError)
_TRANSIENT = ("UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED", "SUPERSEDED")
_ATTEMPT_TIMEOUT = 5


class Refused(Failure):
    """A member responded with an error."""

    def __init__(self, path: str, error: Json) -> None:
        super().__init__(f"the runner's call of {path} failed: {error}")
        self.reason: str = error.get("reason", "")


class Api:
    """Calls the members directly, with failover and retries."""

    def __init__(self, ports: Sequence[int], context: ssl.SSLContext | None) -> None:
        self._ports = ports
        self._context = context
        self._idle: list[list[_Connection]] = [[] for _ in ports]
        self._member = 0
        self._token = ""
        #: Name and password to log in with, once authentication is enabled.
        self.credentials: Json | None = None

    async def call(self, path: str, request: Json, *, member: int | None = None) -> Json:
        """Calls any member, or only `member`, until there is a definite response."""
        request_id = uuid.uuid4().hex
        deadline = now() + PATIENCE
        while True:
            target = self._member if member is None else member
            try:
                if self.credentials and not self._token:
                    self._token = (await self.attempt(target, "/v3/auth/authenticate", self.credentials, token=""))["token"]
                return await self.attempt(target, path, request, token=self._token, request_id=request_id)
            except (Refused, *BROKEN) as error:
                if isinstance(error, Refused) and error.reason == "UNAUTHENTICATED":
                    self._token = ""
                elif isinstance(error, Refused) and error.reason not in _TRANSIENT:
                    raise
                elif member is None:
                    self._member = (target + 1) % len(self._ports)
                expect(now() < deadline, f"the cluster did not serve the runner's call of {path}: {error!r}")
            await asyncio.sleep(0.1)

    async def attempt(self, member: int, path: str, request: Json, *, token: str, request_id: str = "") -> Json:
        """Sends a request once."""
        async with asyncio.timeout(_ATTEMPT_TIMEOUT):
            connection = self._idle[member].pop() if self._idle[member] else await self._connect(member)
            try:
                headers = {"Authorization": token, "Grpc-Metadata-Baton-Request-Id": request_id}
                body = b"".join([part async for part in _exchange(connection, path, request, headers)])
            except BaseException:
                connection[1].transport.abort()
                raise
        self._idle[member].append(connection)
        response: Json = json.loads(body)
        if "code" in response:
            raise Refused(path, response)
        return response

    async def stream(self, path: str, request: Json) -> AsyncGenerator[Json]:
        """Yields the messages of one stream, and ends when the stream ends or fails."""
        with contextlib.suppress(*BROKEN):
            connection = await self._connect(self._member)
            try:
                pending = b""
                async for part in _exchange(connection, path, request, {"Authorization": self._token}):
                    *lines, pending = (pending + part).split(b"\n")
                    for message in map(json.loads, lines):
                        if "result" not in message:
                            return
                        yield message["result"]
            finally:
                connection[1].transport.abort()

    async def _connect(self, member: int) -> _Connection:
        return await asyncio.open_connection(HOST, self._ports[member], ssl=self._context)

    def log_out(self) -> None:
        self.credentials, self._token = None, ""

    def disconnect(self) -> None:
        """Closes the idle connections."""
        for connections in self._idle:
            while connections:
                connections.pop()[1].transport.abort()


async def post(url: str, request: Json) -> Json:
    """Sends a request once, on a new connection without TLS."""
    target = urlsplit(url)
    connection = await asyncio.open_connection(target.hostname, target.port)
    with contextlib.closing(connection[1]):
        response: Json = json.loads(b"".join([part async for part in _exchange(connection, target.path, request, {})]))
    return response


async def _exchange(connection: _Connection, path: str, request: Json, headers: dict[str, str]) -> AsyncGenerator[bytes]:
    """Sends a request and yields the parts of the response body."""
    reader, writer = connection
    body = json.dumps(request)
    fields = {"Host": HOST, "Content-Type": "application/json", "Content-Length": str(len(body)), **headers}
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items() if value)
    writer.write(f"POST {path} HTTP/1.1\r\n{head}\r\n{body}".encode())
    for line in (await reader.readuntil(b"\r\n\r\n")).lower().splitlines():
        if line.startswith(b"content-length:"):
            yield await reader.readexactly(int(line.partition(b":")[2]))
            return
    while size := int(await reader.readuntil(b"\r\n"), 16):
        yield (await reader.readexactly(size + 2))[:-2]
    await reader.readuntil(b"\r\n")
