"""pytest fixtures. Installing the package registers them."""

from collections.abc import Iterator

import pytest

from ._threaded.client import Client
from .testing import Cluster, Server, _close_after_test


@pytest.fixture(scope="session")
def baton_server() -> Iterator[Server]:
    """A real Baton server. All tests of the run share it, and its data."""
    with Server() as server:
        yield server


@pytest.fixture
def baton_client(baton_server: Server) -> Iterator[Client]:
    """A client of `baton_server`. Its holds are released when the test ends."""
    client = baton_server.client()
    yield client
    _close_after_test(client)


@pytest.fixture
def baton_cluster() -> Iterator[Cluster]:
    """A three-member cluster with fault injection. Each test gets a new one."""
    with Cluster() as cluster:
        yield cluster
