"""A real nginx in front of a member, with default buffering and timeouts."""

import asyncio
import os
import shutil
from pathlib import Path

from .cluster import Cluster
from .system import HOST, Process
from .waiting import Failure, expect, until


def spawn(directory: Path, port: int, cluster: Cluster, *, grpc: bool) -> Process:
    """Starts nginx with only the settings that reach the member and keep its files in `directory`."""
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    if not program:
        raise Failure("nginx is missing: install the package nginx-light")
    module, scheme = ("grpc", "grpc") if grpc else ("proxy", "http")
    listen = f"{HOST}:{port}{' http2' if grpc else ''}"
    tls = ""
    if files := cluster.certificates:
        scheme += "s"
        listen += " ssl"
        tls = f"""
            ssl_certificate {files.server}; ssl_certificate_key {files.server_key};
            ssl_client_certificate {files.ca}; ssl_verify_client on;
            {module}_ssl_certificate {files.client}; {module}_ssl_certificate_key {files.client_key};"""
    temporary = " ".join(f"{kind}_temp_path nginx-temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr;
        events {{}}
        http {{
            access_log nginx-access.log; {temporary}
            server {{
                listen {listen}; {tls}
                location / {{ {module}_pass {scheme}://{HOST}:{cluster.ports[0]}; }}
            }}
        }}
    """)
    return Process([program, "-p", directory, "-c", "nginx.conf", "-e", "stderr"], directory / "nginx.log", {})


async def listening(process: Process, port: int) -> None:
    async def accepts() -> bool:
        expect(not process.has_exited(), f"nginx did not start; see {process.log}")
        try:
            _, writer = await asyncio.open_connection(HOST, port)
        except OSError:
            return False
        writer.close()
        return True

    await until("nginx to listen", accepts)
