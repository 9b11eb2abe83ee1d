"""Fixtures. `baton_server` and `baton_client` come from the package's own pytest plugin."""

import os
import uuid

import pytest
from support import Proxy

from baton.testing import _close_after_test


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for variable in os.environ:
        if variable.startswith(("BATON_", "BATONCTL_", "ETCDCTL_")) and variable != "BATON_BATOND":
            monkeypatch.delenv(variable)
    # Tests with several endpoints or addresses rely on their order.
    monkeypatch.setenv("BATON_ENDPOINT_ORDER", "listed")


@pytest.fixture
def name():
    """A name that no other test uses."""
    return uuid.uuid4().hex


@pytest.fixture
def client(baton_client):
    return baton_client


@pytest.fixture
def other(baton_server):
    """A second client, with a session of its own."""
    client = baton_server.client()
    yield client
    _close_after_test(client)


@pytest.fixture
def proxy(baton_server):
    with Proxy(baton_server.endpoint) as proxy:
        yield proxy
