"""A TCP proxy between a driver and a member, which fails on demand."""

import asyncio
import contextlib
import math
import re
import socket
import ssl
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from .system import HOST, free_port
from .tls import Certificates
from .waiting import Changes, now

_ATTEMPT_TIMEOUT = re.compile(rb"\r\ngrpc-metadata-baton-attempt-timeout: (\w+)\r\n", re.IGNORECASE)
#: The HTTP/1.1 calls of a session that do not wait for a Raft commit.
_WITHOUT_COMMIT = (b"POST /v1/session/renew", b"POST /v1/session/watch")
_LEADER_HINT = re.compile(rb"\r\nbaton-leader:[^\r]*", re.IGNORECASE)
_LAST_CHUNK = b"\r\n0\r\n\r\n"
_OVERLOADED_BODY = b'{"code":14,"message":"baton: the cluster is waiting for a leader","reason":"OVERLOADED"}'
_OVERLOADED = (
    b"HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\nRetry-After: 1\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(_OVERLOADED_BODY), _OVERLOADED_BODY)
)


@dataclass(eq=False)
class _Link:
    requests: asyncio.StreamReader
    client: asyncio.StreamWriter
    member: asyncio.StreamWriter | None = None
    is_dead: bool = False
    is_streaming: bool = False
    #: The part of the session's stream that is being held back.
    buffered: bytes = b""
    renewals: int = 0
    #: Whether the last request over HTTP/1.1 waits for a Raft commit.
    commits: bool = False
    #: The responses that are being delayed, oldest first.
    late: deque[bytes] = field(default_factory=deque)

    def is_open(self) -> bool:
        return not self.requests.at_eof() and not self.client.is_closing()

    def flush(self) -> None:
        data, self.buffered = self.buffered, b""
        if data and not self.client.is_closing():
            self.client.write(data)

    def deliver_oldest(self) -> None:
        data = self.late.popleft()
        if not self.client.is_closing():
            self.client.write(data)


class Proxy:
    """Forwards bytes to `target`. With `certificates` it terminates TLS, so that it can tell responses from handshakes."""

    def __init__(self, target: int, certificates: Certificates | None = None, *, bound: socket.socket | None = None) -> None:
        self.port: int = bound.getsockname()[1] if bound else free_port()
        #: The number of bytes that clients have sent.
        self.request_bytes = 0
        #: Those bytes, from the moment at which this is set.
        self.recorded: bytearray | None = None
        #: A URL that every successful response over HTTP/1.1 names as the leader's.
        self.leader_hint = ""
        #: When the first connection was accepted.
        self.first_accepted: float | None = None
        #: Whether `swallow_response` has taken effect.
        self.has_swallowed = False
        #: Whether to discard logins over HTTP/1.1, as an overloaded member would, and how many were discarded.
        self.drops_logins = False
        self.dropped_logins = 0
        #: Whether each connection's first renewal over HTTP/1.1 gets `OVERLOADED`, as in a leader outage.
        self.refuses_first_renewals = False
        #: The attempt timeout that a renewal announced on a connection that had been refused one.
        self.retry_timeout = ""
        #: The bandwidth of each connection in each direction.
        self.bytes_per_second = math.inf
        #: Seconds by which the bytes of a read are delayed, if they contain the pattern `delayed`.
        self.latency = 0.0
        self.delayed = b""
        #: Seconds by which every response is late, and those by which the response to a commit is.
        #: Unlike `latency`, these delays do not add up on a busy connection.
        self.response_delay = self.commit_delay = 0.0
        self.target = target
        self._certificates = certificates
        self._socket = bound or self._bind()
        self._server: asyncio.Server | None = None
        self._links: dict[_Link, asyncio.Task[None]] = {}
        self._flowing = asyncio.Event()
        self._flowing.set()
        self._has_taken_effect: Callable[[], Awaitable[object]] | None = None
        self._buffers_streams = False
        #: The request at which to cut off, and then its link and those of the streams.
        self._trigger = b""
        self._triggered: list[_Link] = []
        self._changes = Changes()

    @property
    def connections(self) -> int:
        return len(self._links)

    def _bind(self) -> socket.socket:
        bound = socket.socket(proto=socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only if the protocol is explicit.
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((HOST, self.port))
        return bound

    async def listen(self, context: ssl.SSLContext | None = None) -> None:
        """Starts to accept connections. Until then, the port refuses them. `context` replaces the TLS settings towards clients."""
        context = context or (self._certificates.server_context() if self._certificates else None)
        self._server = await asyncio.start_server(self._accept, sock=self._socket, ssl=context)

    def cut_off(self) -> None:
        """Forwards nothing, on old and new connections. Neither side sees an error."""
        self._flowing.clear()

    async def cut_off_at(self, request: bytes) -> Callable[[], int]:
        """Cuts off at the next request that starts with these bytes.

        Returns a function that counts the connections which the client has closed since, of that request and of session streams.
        """
        self._trigger, self._triggered = request, []
        await self._changes.wait(f"the request {request.decode()}", lambda: self._triggered)
        return lambda: sum(not link.is_open() for link in self._triggered)

    def buffer_streams(self) -> None:
        """Holds back the response of a session's stream until it has ended, as a buffering proxy does."""
        self._buffers_streams = True

    def flush_streams(self) -> None:
        """Ends `buffer_streams`."""
        self._buffers_streams = False
        for link in self._links:
            link.flush()

    def drop_member_side(self) -> None:
        """Closes the connections to the member, and is silent towards the client."""
        self.cut_off()
        for link in self._links:
            if link.member:
                link.member.transport.abort()

    def silence_connections(self) -> None:
        """Discards the bytes of the open connections, as a firewall does that has forgotten them. New connections work."""
        for link in self._links:
            link.is_dead = True

    def cut_streams(self) -> int:
        """Closes the connections that carry a session's stream, as a proxy does at its timeout. Returns their number."""
        streams = [link for link in self._links if link.is_streaming]
        for link in streams:
            _abort(link)
        return len(streams)

    def resume(self) -> None:
        """Forwards again, beginning with the bytes that were held back."""
        self._flowing.set()

    def reset(self) -> None:
        """Closes all connections, discarding the bytes that were held back, and forwards new ones."""
        for link, task in self._links.items():
            task.cancel()
            _abort(link)
        self.resume()

    async def restart(self, downtime: float) -> None:
        self.close()
        self._socket = self._bind()
        await asyncio.sleep(downtime)
        await self.listen()

    def swallow_response(self, has_taken_effect: Callable[[], Awaitable[object]]) -> None:
        """Resets all connections instead of forwarding the first response that arrives after a request has taken effect."""
        self.has_swallowed = False
        self._has_taken_effect = has_taken_effect

    def close(self) -> None:
        self.reset()
        if self._server:
            self._server.close()
        self._socket.close()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.first_accepted = self.first_accepted or now()
        link = _Link(reader, writer)
        self._links[link] = asyncio.create_task(self._serve(link))
        self._links[link].add_done_callback(lambda _: self._links.pop(link))

    async def _serve(self, link: _Link) -> None:
        await self._flowing.wait()
        context = None
        if self._certificates:
            protocol = link.client.get_extra_info("ssl_object").selected_alpn_protocol()
            context = self._certificates.client_context(protocol or "http/1.1")
        try:
            responses, link.member = await asyncio.open_connection(HOST, self.target, ssl=context)
        except OSError:
            _abort(link)
            return
        await asyncio.gather(self._copy(link, link.requests, link.member), self._copy(link, responses, link.client))

    async def _copy(self, link: _Link, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(1 << 16):
                if sink is link.member:
                    self._observe_request(link, data)
                elif self.leader_hint and data.startswith(b"HTTP/1.1 200"):
                    data = _LEADER_HINT.sub(b"", data).replace(b"\r\n", f"\r\nBaton-Leader: {self.leader_hint}\r\n".encode(), 1)
                if self.latency and re.search(self.delayed, data):
                    await asyncio.sleep(self.latency)
                await self._flowing.wait()
                if link.is_dead:
                    continue
                if self.drops_logins and data.startswith(b"POST /v3/auth/authenticate"):
                    self.dropped_logins += 1
                    await source.read()
                    break
                if sink is link.client and self._has_taken_effect and await self._has_taken_effect():
                    self._has_taken_effect = None
                    self.has_swallowed = True
                    self.reset()
                    return
                if data.startswith(b"POST "):
                    link.commits = not data.startswith(_WITHOUT_COMMIT)
                    link.is_streaming = data.startswith(b"POST /v1/session/watch")
                elif data.startswith(b"HTTP/1.1 ") and not data.startswith(b"HTTP/1.1 200"):
                    link.is_streaming = False
                if sink is link.client and link.is_streaming and self._buffers_streams:
                    link.buffered += data
                    if link.buffered.endswith(_LAST_CHUNK):
                        link.flush()
                    continue
                delay = self.response_delay + link.commits * self.commit_delay
                if sink is link.client and (delay or link.late):
                    link.late.append(data)
                    asyncio.get_running_loop().call_later(delay, link.deliver_oldest)
                    continue
                sink.write(self._refuse_first_renewal(link, data) if self.refuses_first_renewals else data)
                await sink.drain()
                await asyncio.sleep(len(data) / self.bytes_per_second)
        while sink is link.client and link.late:
            await asyncio.sleep(0.05)
        await self._flowing.wait()
        if not link.is_dead:
            link.flush()
            sink.close()

    def _observe_request(self, link: _Link, data: bytes) -> None:
        self.request_bytes += len(data)
        if self.recorded is not None:
            self.recorded += data
        if self._trigger and data.startswith(self._trigger):
            self._trigger = b""
            self._triggered = [each for each in self._links if each is link or (each.is_streaming and each.is_open())]
            self.cut_off()
            self._changes.notify()

    def _refuse_first_renewal(self, link: _Link, data: bytes) -> bytes:
        """Returns the bytes to forward instead of `data`."""
        if data.startswith(b"POST /v1/session/renew") and (header := _ATTEMPT_TIMEOUT.search(data)):
            link.renewals += 1
            if link.renewals > 1:
                self.retry_timeout = header[1].decode()
        return _OVERLOADED if link.renewals == 1 and data.startswith(b"HTTP/1.1 ") else data


def _abort(link: _Link) -> None:
    for writer in (link.client, link.member):
        if writer:
            writer.transport.abort()
