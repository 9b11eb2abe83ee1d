"""Starts and queries Baton, etcd, ZooKeeper and Redis on loopback."""

import json
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.request
from base64 import b64encode
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from harness import BUILD, JAVA_CLASSES, BenchmarkError, running

DEBIAN_JARS = "/usr/share/java"
USER, PASSWORD = "bench", "secret"
TRUST = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
LOOPBACK = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=TRUST))


@dataclass
class Server:
    url: str  # For a cluster, the leader's.
    processes: list[subprocess.Popen[str]]
    token: str = ""
    variables: dict[str, str] = field(default_factory=dict)  # The environment that an SDK needs to connect.
    followers: list[str] = field(default_factory=list)
    leader: int = 0  # An index into `processes`.

    def shut_down(self) -> None:
        for process in self.processes:
            process.terminate()
            process.wait(60)


def post(url: str, body: object, token: str = "") -> Any:
    headers = {"Content-Type": "application/json", **({"Authorization": token} if token else {})}
    with LOOPBACK.open(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=10) as response:
        return json.load(response)


def status(url: str, token: str = "") -> Any:
    return post(f"{url}/v3/maintenance/status", {}, token)


def free_urls(count: int, scheme: str) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"{scheme}://127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def data_directory(stack: ExitStack) -> Path:
    # Not the system's temporary directory, which may be a tmpfs where fsync costs nothing.
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="data-", dir=BUILD)))


def issue_certificates(directory: Path) -> dict[str, str]:
    """Returns the flags for TLS to clients and between members."""
    ca, member = directory / "ca", directory / "member"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    for path, options in (
        (ca, ["-addext", "keyUsage=keyCertSign"]),
        (member, ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", *extensions]),
    ):
        files = ["-keyout", f"{path}.key", "-out", f"{path}.crt"]
        subprocess.run([*command, "-subj", f"/CN={path.name}-{directory.name}", *files, *options], check=True, capture_output=True)
    TRUST.load_verify_locations(f"{ca}.crt")
    flags = {"cert-file": f"{member}.crt", "key-file": f"{member}.key"}
    return {**flags, **{f"peer-{name}": value for name, value in flags.items()}, "peer-trusted-ca-file": f"{ca}.crt"}


def enable_authentication(url: str) -> str:
    """Adds an ordinary user with access to the recipes and the benchmark's locks, and returns root's token."""
    for name in ("root", USER):
        post(f"{url}/v3/auth/role/add", {"name": name})
        post(f"{url}/v3/auth/user/add", {"name": name, "password": PASSWORD})
        post(f"{url}/v3/auth/user/grant", {"user": name, "role": name})
    for directory in (b"baton.recipes", b"bench"):
        keys = {"key": b64encode(directory + b"/").decode(), "range_end": b64encode(directory + b"0").decode()}
        post(f"{url}/v3/auth/role/grant", {"name": USER, "perm": {"permType": "READWRITE", **keys}})
    post(f"{url}/v3/auth/enable", {})
    return str(post(f"{url}/v3/auth/authenticate", {"name": "root", "password": PASSWORD})["token"])


def start_cluster(stack: ExitStack, program: str, size: int = 3, secure: bool = False) -> Server:
    """Starts Baton or etcd with default settings. `secure` adds TLS and authentication."""
    directory = data_directory(stack)
    tls = issue_certificates(directory) if secure else {}
    urls = free_urls(2 * size, "https" if secure else "http")
    clients, peers = urls[:size], urls[size:]
    log = directory / "log"
    output = stack.enter_context(log.open("a"))
    members = []
    for number, (client, peer) in enumerate(zip(clients, peers, strict=True)):
        flags = {
            "name": f"m{number}",
            "data-dir": f"{directory}/m{number}",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(f"m{n}={url}" for n, url in enumerate(peers)),
            **tls,
        }
        command = [program, *(f"--{name}={value}" for name, value in flags.items())]
        members.append(stack.enter_context(running(command, stdout=output, stderr=output)))

    deadline = time.monotonic() + 60
    while time.monotonic() < deadline and all(member.poll() is None for member in members):
        time.sleep(0.1)
        try:
            statuses = {url: status(url) for url in clients}
        except OSError:
            continue
        for url, member in statuses.items():
            if all(other.get("leader") == member["header"]["member_id"] for other in statuses.values()):
                server = Server(url, members, followers=[other for other in clients if other != url], leader=clients.index(url))
                if secure:
                    server.token = enable_authentication(url)
                    server.variables = {"BATON_CACERT": tls["peer-trusted-ca-file"], "BATON_USER": f"{USER}:{PASSWORD}"}
                return server
    raise BenchmarkError(f"{program} did not form a cluster. The server log ends with:\n{log.read_text()[-2000:]}")


def zookeeper_status(url: str) -> dict[str, str]:
    """Returns the fields of the `srvr` command. A member without a quorum has none."""
    with socket.create_connection(("127.0.0.1", urlsplit(url).port or 0), timeout=10) as connection:
        connection.sendall(b"srvr")
        return dict(line.strip().split(": ", 1) for line in connection.makefile() if ": " in line)


def zookeeper_version() -> str:
    packages = ["libzookeeper-java", "libcurator-recipes-java"]
    return " ".join(subprocess.check_output(["dpkg-query", "--show", *packages], text=True).split())


def start_zookeeper(stack: ExitStack) -> Server:
    """Starts three members of Debian's ZooKeeper, which by default syncs every write."""
    directory = data_directory(stack)
    urls = free_urls(9, "http")
    clients, ports = urls[:3], [urlsplit(url).port for url in urls]
    log = directory / "log"
    output = stack.enter_context(log.open("a"))
    java = ["java", "-cp", f"{DEBIAN_JARS}/zookeeper.jar:{DEBIAN_JARS}/slf4j-simple.jar"]
    members = []
    for number in range(3):
        data = directory / f"m{number}"
        settings = {
            "dataDir": data,
            "clientPortAddress": "127.0.0.1",
            "clientPort": ports[number],
            "admin.enableServer": "false",
            "tickTime": 2000,
            "initLimit": 10,
            "syncLimit": 5,
            **{f"server.{n + 1}": f"127.0.0.1:{ports[3 + n]}:{ports[6 + n]}" for n in range(3)},
        }
        data.mkdir()
        (data / "myid").write_text(str(number + 1))
        (data / "zoo.cfg").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        command = [*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", f"{data}/zoo.cfg"]
        members.append(stack.enter_context(running(command, stdout=output, stderr=output)))

    # Omits jetcd's jars, which include other versions of Netty and Guava.
    variables = {"CLASSPATH": f"{JAVA_CLASSES}:{DEBIAN_JARS}/curator-recipes.jar:{DEBIAN_JARS}/slf4j-nop.jar"}
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline and all(member.poll() is None for member in members):
        time.sleep(0.1)
        with suppress(OSError):
            modes = [zookeeper_status(url).get("Mode", "") for url in clients]
            if sorted(modes) == ["follower", "follower", "leader"]:
                leader = clients.pop(modes.index("leader"))
                return Server(leader, members, variables=variables, followers=clients, leader=modes.index("leader"))
    raise BenchmarkError(f"ZooKeeper did not form a cluster. The server log ends with:\n{log.read_text()[-2000:]}")


def redis_integer(url: str, expression: str) -> int:
    """Evaluates a Lua expression atomically."""
    with socket.create_connection(("127.0.0.1", urlsplit(url).port or 0), timeout=10) as connection:
        connection.sendall(f'EVAL "return {expression}" 0\r\n'.encode())
        return int(connection.makefile().readline().removeprefix(":"))


def start_redis(stack: ExitStack, program: str) -> Server:
    """Starts a Redis that, like Baton, syncs every write before it responds."""
    directory = data_directory(stack)
    [url] = free_urls(1, "redis")
    address = ["--bind", "127.0.0.1", "--port", str(urlsplit(url).port)]
    storage = ["--dir", str(directory), "--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    log = directory / "log"
    process = stack.enter_context(running([program, *address, *storage], stdout=stack.enter_context(log.open("a"))))
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline and process.poll() is None:
        time.sleep(0.1)
        with suppress(OSError):
            redis_integer(url, "0")
            return Server(url, [process])
    raise BenchmarkError(f"{program} did not start. The server log ends with:\n{log.read_text()[-2000:]}")
