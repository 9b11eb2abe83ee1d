"""Name resolution, TCP and TLS."""

import asyncio
import contextlib
import math
import os
import socket
import ssl
import threading
import weakref
from collections.abc import Callable
from typing import Any

from ..errors import Invalid
from .config import Config, Endpoint
from .http import Address, Connection
from .timing import entropy, now

_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def keep_from_forks(sock: socket.socket) -> None:
    """Keeps a forked child from holding the socket's connection open."""
    _sockets.add(sock)


def _detach_sockets() -> None:
    """Drops a forked child's share of the connections. The descriptors stay valid for the objects that own them."""
    with open(os.devnull, "rb") as null:
        for sock in _sockets:
            if sock.fileno() >= 0:
                os.dup2(null.fileno(), sock.fileno(), inheritable=False)
    _sockets.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_detach_sockets)


def draw_rank(config: Config) -> float:
    """Returns a sort key for an endpoint or an address. A client prefers lower ranks."""
    return entropy.random() if config.shuffles else 0


class Dialer:
    """Opens connections."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._context: tuple[list[int], ssl.SSLContext] | None = None
        self._lookups: dict[Endpoint, asyncio.Future[list[Any] | OSError]] = {}
        # When each of an endpoint's current addresses last failed.
        self._failed: dict[Endpoint, dict[Address, float]] = {endpoint: {} for endpoint in config.endpoints}
        self._ranks: dict[Endpoint, dict[Address, float]] = {}

    async def connect(self, endpoint: Endpoint, on_address: Callable[[Address], object]) -> Connection:
        """Tries the addresses that never failed, then the oldest failures. Calls `on_address` before each try."""
        context = self._tls() if endpoint.tls else None
        found = await self._resolve(endpoint)
        failed = self._failed[endpoint] = {each: self._failed[endpoint].get(each, -math.inf) for each in found}
        known = self._ranks.get(endpoint, {})
        ranks = self._ranks[endpoint] = {each: known.get(each) or draw_rank(self._config) for each in found}
        # The resolver lists first the address family that this host can reach.
        *others, last = sorted(failed, key=lambda each: (failed[each], each[0] != found[0][0], ranks[each]))
        for address in others:
            on_address(address)
            try:
                return await self._open(address, endpoint, context)
            except OSError:
                self.mark_failed(endpoint, address)
        on_address(last)
        return await self._open(last, endpoint, context)

    def mark_failed(self, endpoint: Endpoint, address: Address) -> None:
        self._failed[endpoint][address] = now()

    def has_skipped(self, endpoint: Endpoint, reached: Address) -> bool:
        """Returns whether another member's address has failed. One of the other family may be the same member."""
        return any(at > -math.inf and each[0] == reached[0] for each, at in self._failed[endpoint].items())

    def forget_failures(self, endpoint: Endpoint) -> None:
        self._failed[endpoint].clear()

    async def _open(self, address: Address, endpoint: Endpoint, context: ssl.SSLContext | None) -> Connection:
        loop, sock = asyncio.get_running_loop(), socket.socket(address[0])
        keep_from_forks(sock)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await loop.sock_connect(sock, address[4])
        except BaseException:
            sock.close()
            raise
        connection, name = Connection(endpoint.authority, address), endpoint.host if context else None
        await loop.create_connection(lambda: connection, sock=sock, ssl=context, server_hostname=name)
        return connection

    async def _resolve(self, endpoint: Endpoint) -> list[Any]:
        def look_up(flags: int) -> list[Any] | OSError:
            try:
                return socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM, flags=flags)
            except (OSError, UnicodeError) as error:
                return OSError(f"cannot resolve {endpoint.host}: {error}")

        found = look_up(socket.AI_NUMERICHOST)
        if isinstance(found, list):
            return found
        # The loop's executor is unsuitable: the application can saturate it, and it stops when the main thread ends.
        lookup = self._lookups.get(endpoint)
        if lookup is None or lookup.done():
            loop = asyncio.get_running_loop()
            lookup = loop.create_future()

            def run() -> None:
                result = look_up(0)
                with contextlib.suppress(RuntimeError):  # The loop has been closed.
                    loop.call_soon_threadsafe(lookup.set_result, result)

            threading.Thread(target=run, name="baton-resolver", daemon=True).start()
            self._lookups[endpoint] = lookup
        found = await asyncio.shield(lookup)
        if isinstance(found, OSError):
            raise found
        return found

    def _tls(self) -> ssl.SSLContext:
        """Returns the TLS settings, reloading rotated files."""
        config = self._config
        files = {name: getattr(config, name) for name in ("cacert", "cert", "key") if getattr(config, name)}
        try:
            versions = [os.stat(path).st_mtime_ns for path in files.values()]
            if self._context is None or self._context[0] != versions:
                self._context = versions, _load_context(config)
        except OSError as error:
            # During a rotation, the certificate may not match the key for a moment.
            if self._context is None:
                names = ", ".join(f"{name} {path!r}" for name, path in files.items())
                raise Invalid(f"cannot load {names}: {error}; expected unencrypted PEM files") from None
        return self._context[1]


def _load_context(config: Config) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    if config.skip_verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif config.cacert:
        context.load_verify_locations(config.cacert)
    else:
        context.load_default_certs()
    if config.cert:
        # Without a password, OpenSSL would prompt for that of an encrypted key.
        context.load_cert_chain(config.cert, config.key, password="")
    return context
