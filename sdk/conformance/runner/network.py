"""A driver's private network, in which the runner is the only name server and the only peer.

The runner stays outside. It serves sockets that were created inside, and so can forward their connections to the cluster.
"""

import asyncio
import socket
import ssl
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import cast, override

from .driver import Driver
from .proxy import Proxy
from .trial import Trial

#: Each address leads to the member with the same index.
ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
PORT = 2379
_NAME_SERVER = "127.0.0.53"
_HEADER_BYTES = 12
_TYPE_A = b"\0\1"
_SERVFAIL, _NXDOMAIN = 2, 3


class NameServer(asyncio.DatagramProtocol):
    """Resolves one name, with a TTL of 0."""

    _transport: asyncio.DatagramTransport

    def __init__(self, name: str) -> None:
        self.addresses: tuple[str, ...] = ADDRESSES[:1]
        #: Seconds by which each response is late.
        self.delay = 0.0
        self.fails = False
        self._name = b"".join(bytes([len(label)]) + label for label in name.rstrip(".").encode().split(b".")) + b"\0"

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    @override
    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        end = data.index(0, _HEADER_BYTES) + 1
        name, question = data[_HEADER_BYTES:end].lower(), data[_HEADER_BYTES : end + 4]
        code = _SERVFAIL if self.fails else 0 if name == self._name else _NXDOMAIN
        addresses = self.addresses if not code and data[end : end + 2] == _TYPE_A else ()
        header = data[:2] + bytes([0x81, 0x80 | code, 0, 1, 0, len(addresses), 0, 0, 0, 0])
        # Each record points to the question's name, and has the type A, the class IN, the TTL and the length of its address.
        records = b"".join(b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) for address in addresses)
        asyncio.get_running_loop().call_later(self.delay, self._send, header + question + records, addr)

    def _send(self, response: bytes, client: tuple[str, int]) -> None:
        if not self._transport.is_closing():
            self._transport.sendto(response, client)


class Network:
    def __init__(self, t: Trial, host: str) -> None:
        self.name_server = NameServer(host)
        self._t = t
        self._host = host
        self._sockets: list[socket.socket] = []

    async def spawn(self, ttl: int, env: Mapping[str, str]) -> Driver:
        """Starts a driver whose only endpoint is the host. Fails if the kernel does not allow namespaces."""
        t = self._t
        # A lookup without a response outlasts the runner's patience.
        (t.directory / "resolv.conf").write_text(f"nameserver {_NAME_SERVER}\nsearch .\noptions timeout:30 attempts:5\n")
        (t.directory / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")
        # Java's cache would hide the name server.
        env = {"BATON_ENDPOINTS": f"https://{self._host}:{PORT}", "JAVA_TOOL_OPTIONS": "-Dsun.net.inetaddr.ttl=0", **env}
        # The log directory's path can be too long for a socket.
        with tempfile.TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.bind(f"{directory}/channel")
            wrapper = ["unshare", "--map-root-user", "--net", "--mount", sys.executable, "-I", "-S"]
            wrapper += [str(Path(__file__).with_name("enter_network.py")), str(t.directory), channel.getsockname()]
            driver = await t.spawn(ttl=ttl, env=env, wrapper=[*wrapper, _NAME_SERVER, str(PORT), ",".join(ADDRESSES)])
            descriptors = socket.recv_fds(channel, 16, 1 + len(ADDRESSES))[1]
        queries, *self._sockets = (t.cleanup.enter_context(socket.socket(fileno=each)) for each in descriptors)
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: self.name_server, sock=queries)
        t.cleanup.callback(transport.close)
        return driver

    def refuse(self, index: int) -> None:
        """Makes an address refuse connections once its proxy is closed."""
        self._sockets[index].close()

    async def serve(self, index: int, context: ssl.SSLContext) -> Proxy:
        """Terminates TLS at one of the addresses, and forwards to its member."""
        proxy = Proxy(self._t.cluster.ports[index], self._t.cluster.certificates, bound=self._sockets[index].dup())
        self._t.cleanup.callback(proxy.close)
        await proxy.listen(context)
        return proxy
