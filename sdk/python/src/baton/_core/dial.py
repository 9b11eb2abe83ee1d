"""Name resolution, TCP and TLS."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import threading
import weakref
from typing import Any

from ..errors import Invalid
from .config import Config, Endpoint

_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def _detach_sockets() -> None:
    """Drops a forked child's share of the connections. The descriptors stay valid for the objects that own them."""
    with open(os.devnull, "rb") as null:
        for sock in _sockets:
            if sock.fileno() >= 0:
                os.dup2(null.fileno(), sock.fileno(), inheritable=False)
    _sockets.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_detach_sockets)


class Dialer:
    """Opens connections."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._context: tuple[list[int], ssl.SSLContext] | None = None
        self._lookups: dict[Endpoint, asyncio.Future[list[Any] | OSError]] = {}
        self._failures: dict[Any, int] = {}

    async def connect(self, endpoint: Endpoint) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = self._tls() if endpoint.tls else None
        # Addresses that refused or timed out go last, so that one bad address does not hide a name's other ones.
        *others, last = sorted(await self._resolve(endpoint), key=lambda found: self._failures.get(found[4], 0))
        for found in others:
            with contextlib.suppress(OSError):
                return await self._open(found, endpoint, context)
        return await self._open(last, endpoint, context)

    async def _open(
        self, found: Any, endpoint: Endpoint, context: ssl.SSLContext | None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        family, _, _, _, address = found
        sock = socket.socket(family)
        _sockets.add(sock)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.get_running_loop().sock_connect(sock, address)
        except BaseException:
            sock.close()
            self._failures[address] = self._failures.get(address, 0) + 1
            raise
        return await asyncio.open_connection(sock=sock, ssl=context, server_hostname=endpoint.host if context else None)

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
