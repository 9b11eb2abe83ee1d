"""Background work outlasts errors, and the health check reports them."""

import queue
import threading

import pytest
from support import PATIENCE, call, eventually, refusal

import baton


@pytest.fixture
def client(proxy):
    with baton.Client(proxy.endpoint) as client:
        yield client


def deny(proxy, path):
    proxy.rules[path] = lambda _: refusal("PERMISSION_DENIED")


def await_recovery(client, proxy):
    eventually(lambda: isinstance(client.health().error, baton.Denied))
    proxy.rules.clear()
    eventually(lambda: client.health().healthy)


def test_a_refused_candidate_leads_once_it_is_permitted(client, proxy, name):
    deny(proxy, "/v1/session/acquire")
    candidate = client.election(name).candidate()
    with pytest.raises(baton.Denied):
        candidate.wait_for_leadership(PATIENCE)
    await_recovery(client, proxy)
    candidate.wait_for_leadership(PATIENCE)


def test_a_standby_is_healthy_once_its_campaign_is_accepted(client, other, proxy, name):
    deny(proxy, "/v1/session/acquire")
    with other.election(name).campaign():
        client.election(name).candidate()
        await_recovery(client, proxy)


def test_a_closed_candidate_no_longer_fails_the_health_check(client, proxy, name):
    deny(proxy, "/v1/session/acquire")
    with client.election(name).candidate():
        eventually(lambda: isinstance(client.health().error, baton.Denied))
    eventually(lambda: client.health().healthy)


def test_a_foreground_campaign_returns_a_refusal(client, proxy, name):
    deny(proxy, "/v1/session/acquire")
    with pytest.raises(baton.Denied):
        client.election(name).run(lambda term: None)


def test_a_listener_that_fails_to_start_ends_its_term_and_is_retried(client, name):
    calls, mended = queue.Queue(), threading.Event()

    def on_term(is_leader, term):
        calls.put((is_leader, term.token))
        if is_leader and not mended.is_set():
            raise ConnectionError("the database is restarting")

    client.election(name).candidate(on_term=on_term)
    eventually(lambda: (error := client.health().error) and isinstance(error.__cause__, ConnectionError))
    mended.set()
    first, second, third = (calls.get(timeout=PATIENCE) for _ in range(3))
    assert (first[0], second, third[0]) == (True, (False, first[1]), True)
    assert third[1] > first[1]
    eventually(lambda: client.health().healthy)


@pytest.mark.parametrize("queues", [1, 2])
def test_a_refused_worker_works_once_it_is_permitted(client, other, proxy, name, queues):
    deny(proxy, "/v1/queue/next" if queues == 1 else "/v1/queue/select")
    jobs = queue.Queue()
    client.worker({f"{name}-{index}": jobs.put for index in range(queues)})
    await_recovery(client, proxy)
    other.queue(f"{name}-0").push("x")
    jobs.get(timeout=PATIENCE)


@pytest.mark.parametrize("path", ["/v1/session/acquire", "/v1/shards/sync"])
def test_a_refused_shard_worker_works_once_it_is_permitted(client, proxy, name, path):
    deny(proxy, path)
    started = threading.Event()
    client.shards(name, count=1).worker(lambda shard: started.set() or shard.stopping.wait())
    await_recovery(client, proxy)
    assert started.wait(PATIENCE)


@pytest.mark.parametrize("kind", ["job", "shard"])
def test_a_refusal_stops_a_worker_that_a_caller_waits_for(client, proxy, name, kind):
    deny(proxy, "/v1/queue/next" if kind == "job" else "/v1/session/acquire")
    worker = (client.queue(name) if kind == "job" else client.shards(name, count=1)).worker(lambda _: None)
    with pytest.raises(baton.Denied):
        worker.wait()


def test_a_registration_that_cannot_be_restored_fails_the_health_check(baton_server, client, proxy, name):
    with client.service(name).register("host:1"):
        deny(proxy, "/v1/session/acquire")
        call(baton_server, "/v1/session/close", session=str(client.session_id))
        await_recovery(client, proxy)
        eventually(client.service(name).find)
