"""A minimal HTTP/1.1 client connection for JSON requests and newline-delimited JSON streams."""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections.abc import Mapping

from .dial import Address
from .wire import Json

_READ_SIZE = 1 << 16
# A larger body waits for `100 Continue`: a refusal during the upload can reset the connection before it is read.
_LARGE_BODY = 1 << 20
# Some proxies never send `100 Continue`.
_CONTINUE_TIMEOUT = 0.5
_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) (\d{3})\b")


class Connection:
    """Carries one request at a time. Every failure, including a malformed response, is an `OSError`."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, authority: str, address: Address | None
    ) -> None:
        self.address = address
        self._reader = reader
        self._writer = writer
        self._authority = authority
        self._pid = os.getpid()
        self._closed = False
        self._keep_alive = True
        self._chunked = False
        self._complete = True
        # Unread bytes of the chunk or body, or None if the body ends with the connection.
        self._remaining: int | None = 0
        self._buffer = bytearray()
        self.status = 0

    @property
    def reusable(self) -> bool:
        return self._keep_alive and self._complete and not self._reader.at_eof() and not self._writer.is_closing()

    def close(self) -> None:
        # A forked child shares the parent's epoll instance, and must not unregister anything from it.
        if self._pid == os.getpid() and not self._closed:
            self._closed = True
            self._writer.transport.abort()

    async def post(self, target: str, headers: Mapping[str, str], body: bytes) -> None:
        """Sends a request and reads the head of the response."""
        self.status, self._complete = 0, False
        fields = {"Host": self._authority, "Content-Type": "application/json", "Content-Length": len(body), **headers}
        head = f"POST {target} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        if len(body) > _LARGE_BODY:
            self._writer.write(f"{head}Expect: 100-continue\r\n\r\n".encode())
            await self._send_unless_refused(body)
        else:
            self._writer.write(f"{head}\r\n".encode() + body)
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
                self._writer.write(unsent.pop())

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
            message = json.loads(body)
        except (ValueError, RecursionError):
            message = None
        if isinstance(message, dict):
            return message
        if self.status == 200:
            raise ConnectionError(f"the response is not a JSON object: {bytes(body[:60])!r}")
        return {}

    async def _read_head(self) -> None:
        line = await self._read_line()
        match = _STATUS_LINE.match(line)
        if not match:
            raise ConnectionError(f"the response is not HTTP/1.1 (does the endpoint need https://?): {line[:40]!r}")
        self.status = int(match[2])
        fields = {}
        while line := await self._read_line():
            name, _, value = line.lower().partition(b":")
            fields[name] = value.strip()
        self._chunked = b"chunked" in fields.get(b"transfer-encoding", b"")
        length = fields.get(b"content-length")
        self._remaining = 0 if self._chunked else None if length is None else _size(length, 10)
        self._keep_alive = match[1] == b"1" and b"close" not in fields.get(b"connection", b"")

    async def _read_part(self) -> bytes:
        """Returns the next bytes of the body, or none at its end."""
        if self._remaining is None:
            return await self._reader.read(_READ_SIZE)
        if self._remaining == 0 and self._chunked:
            # The first line is empty if it ends the previous chunk.
            line = await self._read_line() or await self._read_line()
            self._remaining = _size(line.partition(b";")[0], 16)
            if self._remaining == 0:
                self._chunked = False
                while await self._read_line():
                    pass
        if self._remaining == 0:
            self._complete = True
            return b""
        part = await self._reader.read(min(self._remaining, _READ_SIZE))
        if not part:
            raise ConnectionError("the connection closed during the response")
        self._remaining -= len(part)
        return part

    async def _read_line(self) -> bytes:
        try:
            line = await self._reader.readline()
        except ValueError:
            raise ConnectionError("a line of the response is too long") from None
        if not line.endswith(b"\n"):
            raise ConnectionError("the connection closed before the response was complete")
        return line.strip()


def _size(text: bytes, base: int) -> int:
    if not re.fullmatch(rb"[0-9]{1,16}" if base == 10 else rb"[0-9A-Fa-f]{1,16}", text):
        raise ConnectionError(f"the response has an invalid length: {text[:20]!r}")
    return int(text, base)
