"""A cluster with mutual TLS, and users with narrow roles."""

import contextlib
import secrets
from collections.abc import AsyncIterator, Iterable
from pathlib import Path

from runner.cluster import Binaries, Cluster, ClusterOptions
from runner.system import execute
from runner.tls import Certificates


@contextlib.asynccontextmanager
async def secure_cluster(batond: Path, logs: Path) -> AsyncIterator[Cluster]:
    """Runs three members that require a client certificate and a password."""
    certificates = Certificates(logs / "tls")
    await certificates.create()
    cluster = Cluster(logs / "cluster", Binaries(batond, batond.with_name("batonctl")), certificates, ClusterOptions())
    async with contextlib.aclosing(cluster):
        await cluster.start()
        yield cluster


async def add_user(cluster: Cluster, name: str, recipes: Iterable[str]) -> dict[str, str]:
    """Creates a user that may use only the recipes, each given as "KIND NAME", and returns the variables of its client."""
    root = cluster.api.credentials
    assert root
    settings = {"BATONCTL_USER": root["name"], "BATONCTL_PASSWORD": root["password"], "BATONCTL_COMMAND_TIMEOUT": "60s"}
    settings = cluster.client_settings(cluster.ports, "BATONCTL") | settings
    password = secrets.token_hex(8)
    for arguments in (
        f"role add {name}",
        *(f"role grant-recipe {name} {recipe}" for recipe in recipes),
        f"user add {name}:{password}",
        f"user grant-role {name} {name}",
    ):
        await execute([cluster.binaries.batonctl, *arguments.split()], cluster.directory / "setup.log", settings)
    return cluster.client_settings(cluster.ports, "BATON") | {"BATON_USER": name, "BATON_PASSWORD": password}
