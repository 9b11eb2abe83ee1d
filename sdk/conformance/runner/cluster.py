"""A development cluster (`batond --dev --members 3`), and its control API."""

import asyncio
import contextlib
import secrets
import signal
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from .api import BROKEN, Api, post
from .clocks import WallClock, at_rate
from .system import HOST, Process, execute, free_port
from .tls import Certificates
from .waiting import PATIENCE, Failure, expect

MEMBERS = range(3)
USER = "app"
#: The user's role covers the recipes whose names start with "KIND.", and the keys that start with `DATA_PREFIX`.
RECIPE_KINDS = ("lock", "election", "semaphore", "queue", "shards")
DATA_PREFIX = "data/"

#: Longer than the cluster's own timeouts, whose errors name the member.
_CONTROL_TIMEOUT = 3 * PATIENCE


@dataclass(frozen=True)
class Binaries:
    batond: Path
    batonctl: Path


@dataclass(frozen=True)
class ClusterOptions:
    #: Enables authentication, with tokens that expire this many seconds after login.
    token_ttl: int | None = None
    #: Speed of the members' clocks.
    clock_rate: float = 1.0
    #: Gives the members `Cluster.wall_clock`.
    steppable_clock: bool = False
    #: The storage quota, if not the default.
    quota_bytes: int | None = None


class Cluster:
    """Three members on loopback. With `certificates`, they require mutual TLS and a password."""

    #: The members' client ports, and a client for them. Set by `start`.
    ports: list[int]
    api: Api

    def __init__(self, directory: Path, binaries: Binaries, certificates: Certificates | None, options: ClusterOptions) -> None:
        self.directory = directory
        self.binaries = binaries
        self.certificates = certificates
        self.log = directory / "members.log"
        self.wall_clock = WallClock(directory / "clock")
        self._options = options
        self._control_url = ""
        self._cleanup = contextlib.AsyncExitStack()
        self._password = secrets.token_hex(8) if certificates or options.token_ttl else None

    def urls(self, ports: Sequence[int]) -> str:
        return ",".join(f"{'https' if self.certificates else 'http'}://{HOST}:{port}" for port in ports)

    def client_settings(self, ports: Sequence[int], prefix: str) -> dict[str, str]:
        """Returns the environment variables with which a client connects to `ports` as the unprivileged user."""
        settings: dict[str, object] = {"ENDPOINTS": self.urls(ports)}
        if files := self.certificates:
            settings |= {"CACERT": files.ca, "CERT": files.client, "KEY": files.client_key}
        if self._password:
            settings |= {"USER": USER, "PASSWORD": self._password}
        return {f"{prefix}_{name}": str(value) for name, value in settings.items()}

    async def start(self) -> None:
        self.directory.mkdir(parents=True)
        (self.directory / "jwt.key").write_text(secrets.token_hex(32))
        process = Process([self.binaries.batond, *self._flags()], self.log, self._clocks(), piped=True)
        self._cleanup.push_async_callback(_shut_down, process)
        output = await process.output()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_CONTROL_TIMEOUT):
                endpoints, self._control_url = [(await output.readline()).decode().strip() for _ in range(2)]
        expect(self._control_url, f"the cluster did not start; see {self.log}")
        self.ports = [int(url.rpartition(":")[2]) for url in endpoints.split(",")]
        self.api = self._api(self.ports)
        self._cleanup.callback(self.api.disconnect)
        if self._password:
            await self._enable_authentication(self._password)

    def _api(self, ports: Sequence[int]) -> Api:
        return Api(ports, self.certificates.client_context("http/1.1") if self.certificates else None)

    async def _enable_authentication(self, password: str) -> None:
        root = {"name": "root", "password": secrets.token_hex(8)}
        await self.api.call("/v3/auth/user/add", root)
        for arguments in (
            "user grant-role root root",
            f"user add {USER}:{password}",
            f"role add {USER}",
            f"user grant-role {USER} {USER}",
            *(f"role grant-recipe {USER} {kind} {kind}. --prefix" for kind in RECIPE_KINDS),
            f"role grant-permission {USER} readwrite {DATA_PREFIX} --prefix",
            "auth enable",
        ):
            settings = self.client_settings(self.ports, "BATONCTL") | {"BATONCTL_COMMAND_TIMEOUT": "60s"}
            del settings["BATONCTL_USER"], settings["BATONCTL_PASSWORD"]
            await execute([self.binaries.batonctl, *arguments.split()], self.directory / "setup.log", settings)
        self.api.credentials = root

    def _flags(self) -> list[str]:
        flags: dict[str, object] = {"members": len(MEMBERS), "bcrypt-cost": 4, "log-level": "info", "log-format": "text"}
        flags |= {side + name: value for side in ("", "peer-") for name, value in self._tls_flags().items()}
        if self._options.quota_bytes:
            flags["quota-backend-bytes"] = self._options.quota_bytes
        if self._options.token_ttl:
            flags["auth-token"] = f"jwt,sign-method=HS256,priv-key={self.directory / 'jwt.key'},ttl={self._options.token_ttl}s"
        return ["--dev", *(f"--{name}={value}" for name, value in flags.items())]

    def _tls_flags(self) -> dict[str, object]:
        if not (files := self.certificates):
            return {}
        return {"cert-file": files.server, "key-file": files.server_key, "trusted-ca-file": files.ca, "client-cert-auth": "true"}

    def _clocks(self) -> Mapping[str, str]:
        if self._options.steppable_clock:
            return self.wall_clock.environment()
        return {} if self._options.clock_rate == 1 else at_rate(self._options.clock_rate)

    async def control(self, call: str, *members: int | str | None) -> None:
        """Makes a call of `docs/testing.md`, such as `pause`, for members or for a group such as `followers`."""
        names = [f"m{each}" if isinstance(each, int) else each for each in members if each is not None]
        name = " and ".join(names)
        request: dict[str, object] = {"members": names} if names else {}
        if call == "move-leader" and (root := self.api.credentials):
            request["user"] = f"{root['name']}:{root['password']}"
        try:
            async with asyncio.timeout(_CONTROL_TIMEOUT):
                response = await post(f"{self._control_url}/{call}", request)
        except BROKEN as error:
            raise Failure(f"cannot {call} {name or 'the cluster'}: {error!r}") from None
        expect("error" not in response, f"cannot {call} {name or 'the cluster'}: {response.get('error')}")
        self.api.disconnect()

    async def leader(self) -> int:
        """Returns the leader's index, or 0 if there is none."""
        return int(((await post(f"{self._control_url}/status", {}))["leader"] or "m0").removeprefix("m"))

    async def lose_quorum(self, call: str) -> None:
        """Makes a call such as `kill` for the leader and one follower."""
        leader = await self.leader()
        await self.control(call, leader, 2 if leader == 1 else 1)

    async def programs(self) -> list[Path]:
        """Returns the executable of each member, through /proc."""
        status = await post(f"{self._control_url}/status", {})
        return [Path(f"/proc/{member['pid']}/exe") for member in status["members"]]

    async def reset(self) -> None:
        """Deletes all data, and creates the users again."""
        await self.control("reset", None)
        self.api.log_out()
        if self._password:
            await self._enable_authentication(self._password)

    async def back_up(self, directory: Path) -> Path:
        backup = directory / "backup.db"
        settings = self.client_settings(self.ports, "BATONCTL") | {"BATONCTL_COMMAND_TIMEOUT": "60s"}
        if root := self.api.credentials:
            settings |= {"BATONCTL_USER": root["name"], "BATONCTL_PASSWORD": root["password"]}
        await execute([self.binaries.batonctl, "snapshot", "save", backup], directory / "restore.log", settings)
        return backup

    async def restore(
        self, backup: Path, cleanup: contextlib.ExitStack, *options: str, env: Mapping[str, str] = {}
    ) -> tuple[int, Api]:
        """Starts a separate member from a backup. Returns its port and a client for it."""
        port = free_port()
        data, log = backup.with_name(f"restored-{port}"), backup.with_name("restore.log")
        await execute([self.binaries.batonctl, "snapshot", "restore", backup, f"--data-dir={data}", *options], log, {})
        url = self.urls([port])
        flags = {"data-dir": data, "listen-client-urls": url, "advertise-client-urls": url, **self._tls_flags()}
        flags["listen-peer-urls"] = f"http://{HOST}:{free_port()}"
        cleanup.callback(Process([self.binaries.batond, *(f"--{name}={value}" for name, value in flags.items())], log, env).close)
        api = self._api([port])
        api.credentials = self.api.credentials
        cleanup.callback(api.disconnect)
        return port, api

    async def aclose(self) -> None:
        """Kills the members and removes their data. Their log stays."""
        await self._cleanup.aclose()


async def _shut_down(process: Process) -> None:
    with contextlib.closing(process):
        # SIGKILL would lose the last lines of the members' logs.
        process.signal(signal.SIGTERM)
        await process.exited()
