"""Scenario 33: one table of certificates, names and name servers, for every client."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ..case import CASES, Case
from ..driver import Driver, Work
from ..network import ADDRESSES, Network
from ..proxy import Proxy
from ..tls import Certificates
from ..trial import LONG_TTL, Trial
from ..waiting import expect, until

_NAME = "baton.test"
#: Longer than any client lets one attempt to connect take.
_SLOW_LOOKUP = 3
#: A client that has begun this many handshakes has given up an earlier one.
_HANDSHAKES = 3


def _replace(file: Path, content: bytes) -> None:
    staged = file.with_suffix(".new")
    staged.write_bytes(content)
    staged.replace(file)


class Connection:
    """A client in a network of its own, and the member's side of its connections."""

    #: Set by `start`.
    driver: Driver
    proxies: list[Proxy]

    def __init__(self, t: Trial, row: Row) -> None:
        self.t = t
        self.network = Network(t, row.host)
        #: Two sets of certificates with the same names and different keys. The member starts with the first.
        self.old, self.new = (Certificates(t.directory.with_name(name)) for name in ("old-tls", "new-tls"))
        self.handshakes = 0
        self._row = row
        self._files = {name: t.directory / name.lower() for name in ("BATON_CACERT", "BATON_CERT", "BATON_KEY")}

    async def start(self) -> None:
        t, row = self.t, self._row
        async with t.group.turn:
            if not self.old.ca.exists():
                await asyncio.gather(*(each.create(row.certified, has_intermediate=True) for each in (self.old, self.new)))
        self.install(row.ca_file(self), self.old)
        self.network.name_server.addresses = ADDRESSES[: row.addresses]
        async with t.group.cpus.reserve():
            env = {name: str(file) for name, file in self._files.items()}
            self.driver = await self.network.spawn(t.ttl if row.renews else LONG_TTL, env)
        self.proxies = [await self.serve(index, self.old) for index in range(row.addresses)]

    def install(self, ca: Path, certificates: Certificates) -> None:
        """Replaces the client's TLS files."""
        for source, file in zip((ca, certificates.client, certificates.client_key), self._files.values(), strict=True):
            _replace(file, source.read_bytes())

    def truncate_files(self) -> None:
        for file in self._files.values():
            _replace(file, file.read_bytes()[:100])

    async def serve(self, index: int, certificates: Certificates) -> Proxy:
        def count(_socket: object, _name: str | None, _context: object) -> None:
            self.handshakes += 1

        context = certificates.server_context()
        context.set_servername_callback(count)
        return await self.network.serve(index, context)

    async def hold(self) -> Work:
        async with self.t.group.cpus.reserve():
            return await self.driver.hold(self.t.name("lock"))

    async def expect_service(self, work: Work, when: str) -> None:
        await (await self.driver.hold(self.t.name("lock", "free"))).leave()
        await work.expect_safe(when)
        await work.leave()


async def _connects(c: Connection) -> None:
    await (await c.hold()).leave()


async def _refuses(c: Connection) -> None:
    command = c.driver.send("lock", name=c.t.name("lock"))

    async def has_decided() -> object:
        return command.result or command.works or c.handshakes >= _HANDSHAKES

    await until("the client to judge the certificate", has_decided)
    expect(c.handshakes, f"{command} ended with {command.result} before any handshake")
    expect(not c.proxies[0].request_bytes, "the client has sent a request")


async def _rotates(c: Connection) -> None:
    work = await c.hold()
    c.truncate_files()
    c.proxies[0].reset()
    command = c.driver.send("lock", name=c.t.name("lock", "rotation"))
    # Lets an attempt meet the half-written files.
    await asyncio.sleep(0.5)
    c.install(c.old.ca, c.old)
    await (await command.started()).leave()
    c.install(c.new.ca, c.new)
    c.proxies[0].close()
    await c.serve(0, c.new)
    await c.expect_service(work, "after the rotation")


async def _reconnects(c: Connection, *, delay: float = 0, fails: bool = False) -> None:
    work = await c.hold()
    c.network.name_server.delay, c.network.name_server.fails = delay, fails
    c.proxies[0].reset()
    await c.expect_service(work, "without a name server")


async def _follows(c: Connection) -> None:
    work = await c.hold()
    await c.serve(1, c.old)
    c.network.name_server.delay, c.network.name_server.addresses = _SLOW_LOOKUP, ADDRESSES[1:2]
    c.network.refuse(0)
    c.proxies[0].close()
    await c.expect_service(work, "at the new address")


async def _fails_over(c: Connection) -> None:
    work = await c.hold()
    max(c.proxies, key=lambda proxy: proxy.request_bytes).cut_off()
    await asyncio.sleep(c.t.ttl)
    await c.expect_service(work, "one TTL after an address had begun to hang")


@dataclass(frozen=True)
class Row:
    title: str
    claim: str
    check: Callable[[Connection], Awaitable[None]]
    #: The endpoint's host, and the subject alternative name of the member's certificate.
    host: str = _NAME
    certified: str = f"DNS:{_NAME}"
    ca_file: Callable[[Connection], Path] = lambda c: c.old.ca
    #: The number of the host's addresses.
    addresses: int = 1
    #: Whether the row waits for renewals, which keeps it out of `--quick`.
    renews: bool = False


_TABLE = (
    Row("ip-address", "A certificate can name an IP address.", _connects, ADDRESSES[0], f"IP:{ADDRESSES[0]}"),
    Row("trailing-dot", "A name with a trailing dot matches a certificate without one.", _connects, f"{_NAME}."),
    Row("underscore", "A name can have an underscore.", _connects, "app_baton_1", "DNS:app_baton_1"),
    Row("wrong-name", "A certificate for another name is refused.", _refuses, certified=f"DNS:other.test,IP:{ADDRESSES[0]}"),
    Row("issuing-ca", "The CA file can be an intermediate CA.", _connects, ca_file=lambda c: c.old.intermediate),
    Row("pinned-member", "The CA file can be the member's certificate.", _connects, ca_file=lambda c: c.old.server),
    Row("other-member", "A certificate that only resembles the pinned one is refused.", _refuses, ca_file=lambda c: c.new.server),
    Row("rotation", "A running client follows a rotation of the CA and its own certificate, past half-written files.", _rotates),
    Row("silent-name-server", "A client reconnects without waiting for DNS.", partial(_reconnects, delay=LONG_TTL)),
    Row("failing-name-server", "A failed lookup does not discard a known address.", partial(_reconnects, fails=True)),
    Row("slow-name-server", "A lookup that outlasts an attempt still yields the name's new address.", _follows),
    Row("address-hangs", "If one address of a name hangs, a hold survives at another.", _fails_over, addresses=3, renews=True),
)


async def _run(row: Row, t: Trial) -> None:
    connection = Connection(t, row)
    await connection.start()
    await row.check(connection)


CASES.extend(Case(33, row.title, row.claim, partial(_run, row), not row.renews, 15 * row.renews, None) for row in _TABLE)
