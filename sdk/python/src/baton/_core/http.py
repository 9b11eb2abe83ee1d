"""A minimal HTTP/1.1 client connection for JSON requests and newline-delimited JSON streams."""

import asyncio
import functools
import json
import os
import re
import types
from collections.abc import Coroutine, Generator, Mapping
from typing import Any, cast

from .timing import Expired, Interrupted, Signal, wait_for_io
from .wire import Json

# One result of `getaddrinfo`.
Address = tuple[Any, ...]

_READ_SIZE = 32 << 10
_HEAD_MAX = 64 << 10
# A larger body waits for `100 Continue`: a refusal during the upload can reset the connection before it is read.
_LARGE_BODY = 1 << 20
# Some proxies never send `100 Continue`.
_CONTINUE_TIMEOUT = 0.5
_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) (\d{3})\b")
_LINE_END = re.compile(rb"\n")
_HEAD_END = re.compile(rb"\n\r?\n")


class Connection(asyncio.BufferedProtocol):
    """Carries one request at a time. Every failure, including a malformed response, is an `OSError`.

    `post`, `read_body` and `read_message` can be awaited only under `run`.
    """

    _transport: asyncio.Transport

    def __init__(self, authority: str) -> None:
        self._authority = authority
        self._pid = os.getpid()
        self._closed = False
        self._keep_alive = True
        self._chunked = False
        self._complete = True
        # Unread bytes of the chunk or body, or None if the body ends with the connection.
        self._remaining: int | None = 0
        # Reused, because by default asyncio allocates 256 KiB for each read.
        self._scratch = memoryview(bytearray(_READ_SIZE))
        self._received = bytearray()
        self._eof = False
        self._failure: Exception | None = None
        # The unread part of a stream's body.
        self._buffer = bytearray()
        self._exchange: Coroutine[Any, Any, Json] | None = None
        self._outcome: Json | Exception | None = None
        self._ended = Signal()
        self.status = 0
        # The response's leader hint, in lower case.
        self.leader_urls = ""
        # Whether any part of the latest request's response has arrived.
        self.has_responded = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._scratch

    def buffer_updated(self, nbytes: int) -> None:
        self._received += self._scratch[:nbytes]
        self.has_responded = True
        self._advance()
        # Nothing consumes what a peer sends on an idle connection.
        if self._complete and len(self._received) > _HEAD_MAX:
            self.close()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        self._eof, self._failure = True, error
        self._advance()

    @property
    def reusable(self) -> bool:
        return self._keep_alive and self._complete and not (self._eof or self._received or self._transport.is_closing())

    def close(self) -> None:
        # A forked child shares the parent's epoll instance, and must not unregister anything from it.
        if self._pid == os.getpid() and not self._closed:
            self._closed = True
            self._transport.abort()

    async def run(self, exchange: Coroutine[Any, Any, Json], deadline: float, *signals: Signal) -> Json:
        """Like `race`, for a coroutine that waits only for this connection, and so needs no task."""
        try:
            if any(map(Signal.is_set, signals)):
                raise Interrupted
            self._exchange = exchange
            self._ended._clear()
            self._advance()
            signalled = await wait_for_io(deadline, self._ended, *signals)
            if self._outcome is None:
                raise Interrupted if signalled else Expired
            if isinstance(self._outcome, Exception):
                raise self._outcome
            return self._outcome
        finally:
            self._exchange = self._outcome = None
            exchange.close()

    def _advance(self) -> None:
        if self._exchange:
            try:
                self._exchange.send(None)
            except Exception as end:
                self._exchange, self._outcome = None, end.value if isinstance(end, StopIteration) else end
                self._ended._set()

    @types.coroutine
    def _receive(self) -> Generator[None, None, bool]:
        """Waits for more bytes. Returns False at the end of the connection."""
        known = len(self._received)
        while len(self._received) == known:
            if self._failure:
                raise self._failure
            if self._eof:
                return False
            yield
        return True

    async def post(self, target: str, headers: Mapping[str, str], body: bytes) -> None:
        """Sends a request and reads the head of the response."""
        self.status, self.has_responded, self._complete = 0, False, False
        head = f"POST {target} HTTP/1.1\r\nHost: {self._authority}\r\n"
        head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        for name, value in headers.items():
            head += f"{name}: {value}\r\n"
        if len(body) > _LARGE_BODY:
            self._transport.write(f"{head}Expect: 100-continue\r\n\r\n".encode())
            await self._send_unless_refused(body)
        else:
            self._transport.write(f"{head}\r\n".encode() + body)
        while self.status < 200:
            await self._read_head()

    async def read_body(self) -> Json:
        parts = []
        while part := await self._read_part():
            parts.append(part)
        return self._parse(b"".join(parts))

    async def read_message(self) -> Json:
        """Returns the next message of a stream."""
        searched = 0
        while True:
            end = self._buffer.find(b"\n", searched)
            if end < 0:
                searched = len(self._buffer)
                part = await self._read_part()
                if not part and not self._buffer:
                    raise ConnectionError("the stream ended")
                self._buffer += part or b"\n"
                continue
            line, searched = self._buffer[:end], 0
            del self._buffer[: end + 1]
            if line.strip():
                return self._parse(line)

    async def _send_unless_refused(self, body: bytes) -> None:
        unsent = [body]

        def send() -> None:
            if unsent:
                self._transport.write(unsent.pop())

        timer = asyncio.get_running_loop().call_later(_CONTINUE_TIMEOUT, send)
        try:
            await self._read_head()
        finally:
            timer.cancel()
        if self.status < 200:
            send()
        elif unsent:
            self._keep_alive = False

    def _parse(self, body: bytes | bytearray) -> Json:
        try:
            message = json.loads(body.decode())
        except ValueError, RecursionError:
            message = None
        if isinstance(message, dict):
            return message
        if self.status == 200:
            raise ConnectionError(f"the response is not a JSON object: {bytes(body[:60])!r}")
        return {}

    async def _read_head(self) -> None:
        if not self._received:
            await self._receive()
        # Another protocol may never send an empty line.
        end = _HEAD_END if b"HTTP/".startswith(self._received[:5]) else _LINE_END
        head = await self._read_until(end)
        self.status, self._keep_alive, self._chunked, self._remaining, self.leader_urls = _parse_head(head)

    async def _read_part(self) -> bytes:
        """Returns the next bytes of the body, or none at its end."""
        if self._remaining is None:
            return self._take(_READ_SIZE) if self._received or await self._receive() else b""
        if self._remaining == 0 and self._chunked:
            # The first line is empty if it ends the previous chunk.
            line = await self._read_until(_LINE_END) or await self._read_until(_LINE_END)
            self._remaining = _size(line.partition(b";")[0], 16)
            if self._remaining == 0:
                self._chunked = False
                while await self._read_until(_LINE_END):
                    pass
        if self._remaining == 0:
            self._complete = True
            return b""
        if not (self._received or await self._receive()):
            raise ConnectionError("the connection closed during the response")
        part = self._take(self._remaining)
        self._remaining -= len(part)
        return part

    async def _read_until(self, end: re.Pattern[bytes]) -> bytes:
        while not (match := end.search(self._received, 0, _HEAD_MAX)):
            if len(self._received) >= _HEAD_MAX:
                raise ConnectionError("a header of the response is too long")
            if not await self._receive():
                raise ConnectionError("the connection closed before the response was complete")
        return self._take(match.end()).strip()

    def _take(self, most: int) -> bytes:
        taken = bytes(self._received[:most])
        del self._received[:most]
        return taken


@functools.lru_cache(maxsize=16)
def _parse_head(head: bytes) -> tuple[int, bool, bool, int | None, str]:
    """Returns the status, keep-alive, chunking, length and leader hint. Heads repeat until the date changes."""
    match = _STATUS_LINE.match(head)
    if not match:
        raise ConnectionError(f"the response is not HTTP/1.1 (does the endpoint need https://?): {head[:40]!r}")
    fields = {}
    for line in head.lower().split(b"\n")[1:]:
        name, _, value = line.partition(b":")
        fields[name] = value.strip()
    keep_alive = match[1] == b"1" and b"close" not in fields.get(b"connection", b"")
    chunked = b"chunked" in fields.get(b"transfer-encoding", b"")
    length = fields.get(b"content-length")
    size = 0 if chunked else None if length is None else _size(length, 10)
    return int(match[2]), keep_alive, chunked, size, fields.get(b"baton-leader", b"").decode(errors="replace")


def _size(text: bytes, base: int) -> int:
    if not re.fullmatch(rb"[0-9]{1,16}" if base == 10 else rb"[0-9A-Fa-f]{1,16}", text):
        raise ConnectionError(f"the response has an invalid length: {text[:20]!r}")
    return int(text, base)
