"""Fixtures. `baton_server` and `baton_client` come from the package's own pytest plugin."""

import os
import uuid

import pytest
from support import Proxy, call, reply

import baton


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
    with baton_server.client() as client:
        yield client


@pytest.fixture
def proxy(baton_server):
    with Proxy(baton_server.endpoint) as proxy:
        yield proxy


@pytest.fixture
def older(baton_server, proxy):
    """A client of a cluster that seems to lack the capability `job-pipelines`."""

    def poll(request):
        response = call(baton_server, request.path, **request.body)
        return reply({**response, "has_job_pipelines": False})

    proxy.rules["/v1/queue/next"] = poll
    proxy.rules["/v1/capabilities"] = lambda request: reply({"features": ["job-options", "job-relations"]})
    with baton.Client(proxy.endpoint) as client:
        yield client
