"""Name resolution, TCP and TLS."""

import asyncio
import contextlib
import os
import socket
import ssl
import threading
import weakref
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..errors import Invalid
from .config import Config, Endpoint
from .http import Address, Connection
from .timing import Signal, entropy

if TYPE_CHECKING:
    from .route import Route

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


def _draw_rank(config: Config) -> float:
    """Returns a sort key for an endpoint or an address. A client prefers lower ranks."""
    return entropy.random() if config.shuffles else 0


class Member:
    """An endpoint. It remembers the addresses of its name, so that a DNS outage delays no connection."""

    def __init__(self, endpoint: Endpoint, config: Config) -> None:
        self.endpoint = endpoint
        self._config = config
        # In order of preference, each with its rank.
        self.addresses: dict[Address, float] = {}
        # The address that the next route tries first.
        self.start: Address = ()
        # Why the latest attempt has failed.
        self.failure = "no response"
        self._lookup_failure = ""
        # Set while no lookup is in progress.
        self._idle = Signal()
        self._idle._set()

    def refresh(self) -> None:
        """Starts a lookup, unless one is in progress."""
        if not self._idle.is_set():
            return
        if isinstance(found := self._look_up(socket.AI_NUMERICHOST), list):
            self._store(found)
            return
        loop = asyncio.get_running_loop()

        def run() -> None:
            found = self._look_up(0)
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(self._store, found)

        # The loop's executor is unsuitable: the application can saturate it, and it stops when the main thread ends.
        threading.Thread(target=run, name="baton-resolver", daemon=True).start()
        self._idle._clear()

    def _look_up(self, flags: int) -> list[Any] | str:
        try:
            return socket.getaddrinfo(self.endpoint.host, self.endpoint.port, type=socket.SOCK_STREAM, flags=flags)
        except (OSError, UnicodeError) as error:
            return f"cannot resolve {self.endpoint.host}: {error}"

    def _store(self, found: list[Address] | str) -> None:
        if isinstance(found, str):
            self._lookup_failure = found
        else:
            ranks = {each: self.addresses.get(each) or _draw_rank(self._config) for each in found}
            # The resolver lists first the address family that this host can reach.
            self.addresses = dict(sorted(ranks.items(), key=lambda each: (each[0][0] != found[0][0], each[1])))
        self._idle._set()

    async def resolve(self, start: Address) -> list[Address]:
        """Returns the addresses to try. Starts a lookup, but waits for it only if no address is known."""
        self.refresh()
        if not self.addresses:
            await self._idle.wait()
        if not self.addresses:
            raise OSError(self._lookup_failure)
        return [self.after(start, steps) for steps in range(len(self.addresses))]

    def after(self, start: Address, steps: int) -> Address:
        """Returns an address of the ring, or () if none is known. An unknown `start` stands for the preferred one."""
        ring = list(self.addresses) or [()]
        return ring[((ring.index(start) if start in ring else 0) + steps) % len(ring)]


class Dialer:
    """Opens connections."""

    def __init__(self, config: Config) -> None:
        self._config = config
        # The TLS settings, and the contents of the files that they were built from.
        self._context: tuple[list[bytes], ssl.SSLContext] | None = None
        # In order of preference.
        self.members = [Member(each, config) for each in sorted(config.endpoints, key=lambda _: _draw_rank(config))]
        self._unresolved = self.members.copy()

    async def connect(self, route: Route) -> Connection:
        # The first dial looks up every name, so that no failover waits for DNS.
        while self._unresolved:
            self._unresolved.pop().refresh()
        *others, last = await route.member.resolve(route.address)
        for address in others:
            with contextlib.suppress(OSError):
                return await asyncio.wait_for(self._open(route, address), self._config.dial_timeout)
        return await asyncio.wait_for(self._open(route, last), self._config.dial_timeout)

    async def _open(self, route: Route, address: Address) -> Connection:
        endpoint, route.address = route.member.endpoint, address
        context = self._tls() if endpoint.tls else None
        loop, sock = asyncio.get_running_loop(), socket.socket(address[0])
        keep_from_forks(sock)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await loop.sock_connect(sock, address[4])
        except BaseException:
            sock.close()
            raise
        connection, name = Connection(endpoint.authority), endpoint.host.removesuffix(".") if context else None
        await loop.create_connection(lambda: connection, sock=sock, ssl=context, server_hostname=name)
        return connection

    def _tls(self) -> ssl.SSLContext:
        """Reads the TLS files for each connection, so that a rotation needs no restart."""
        config = self._config
        files = {name: getattr(config, name) for name in ("cacert", "cert", "key") if getattr(config, name)}
        try:
            contents = [Path(path).read_bytes() for path in files.values()]
            if self._context is None or self._context[0] != contents:
                self._context = contents, _load_context(config)
        except OSError as error:
            names = ", ".join(f"{name} {path!r}" for name, path in files.items())
            # Files that have been valid are probably in the middle of a rotation, which fails only this attempt.
            kind = ConnectionError if self._context else Invalid
            raise kind(f"cannot load {names}: {error}; expected unencrypted PEM files") from None
        return self._context[1]


def _load_context(config: Config) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # The CA file may hold an intermediate CA, or a member's own certificate.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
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
