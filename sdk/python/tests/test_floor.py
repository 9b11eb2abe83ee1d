"""The check that the cluster is new enough for the client."""

import asyncio
import multiprocessing
import pickle
import threading
from collections.abc import Callable, Iterator

import pytest
from support import CAPABILITIES, PATIENCE, Mock, Proxy, Seen, background, dead_endpoint, eventually, refusal, reply
from test_batches import add_to

import baton
from baton._threaded import gil
from baton.testing import Server

TOO_OLD = "this client needs Baton 0.2.0 or later, but the cluster runs 0.1.5: upgrade all members first"
BAD_GATEWAY = reply(b"", 502)
CALLS: dict[str, Callable[[baton.Client], object]] = {
    "push": lambda client: client.queue("q").push("x"),
    "push_many": lambda client: client.queue("q").push_many(["x"]),
    "purge": lambda client: client.queue("q").purge(tenant="t"),
    "wait": lambda client: client.queue("q").wait("id"),
    "lock": lambda client: client.lock("a").acquire(),
    "once": lambda client: client.once("a").run(lambda held: None),
    "candidate": lambda client: client.election("e").candidate().wait_for_leadership(),
    "leader": lambda client: client.election("e").run(print),
    "worker": lambda client: client.queue("q").work(print),
    "worker of several queues": lambda client: client.work_queues({"a": print, "b": print}),
    "shard worker": lambda client: client.shards("s", count=1).worker(print).wait(),
    "registration": lambda client: client.service("s").register("host:1"),
    "view": lambda client: next(iter(client.config("app/"))),
}


@pytest.fixture
def client(proxy: Proxy) -> Iterator[baton.Client]:
    with baton.Client(proxy.endpoint, command_timeout=PATIENCE) as client:
        yield client


@pytest.fixture
def old(proxy: Proxy) -> Proxy:
    """A member that predates `feature_level`."""
    proxy.rules[CAPABILITIES] = lambda request: reply({"version": "0.1.5"})
    return proxy


@pytest.fixture
def hang() -> Iterator[Callable[[Seen], None]]:
    """A rule that responds to nothing before the test ends."""
    ended = threading.Event()
    yield lambda request: ended.wait(PATIENCE) and None
    ended.set()


def paths(mock: Mock) -> list[str]:
    return [request.path for request in mock.requests]


@pytest.mark.parametrize("call", CALLS)
def test_call_fails_unsent_on_an_old_cluster(old: Proxy, client: baton.Client, call: str) -> None:
    error = background(CALLS[call], client).exception(PATIENCE)
    assert isinstance(error, baton.Unsupported)
    sent = {path for path in paths(old) if path.startswith("/v1/")}
    assert (str(error), error.reason, sent) == (TOO_OLD, "", {CAPABILITIES})


def test_no_batch_reaches_an_old_cluster(old: Proxy) -> None:
    errors = add_to(old.endpoint, "c" * 20, command_timeout=PATIENCE)
    assert (set(map(str, errors)), set(paths(old))) == ({TOO_OLD}, {CAPABILITIES})


def test_upgraded_member_names_the_release_of_its_cluster(proxy: Proxy, client: baton.Client) -> None:
    upgraded = {"version": "0.2.0", "feature_level": 21, "cluster_version": "0.1.5"}
    proxy.rules[CAPABILITIES] = lambda request: reply(upgraded)
    with pytest.raises(baton.Unsupported, match=TOO_OLD):
        client.counter("c").add()


def test_old_cluster_is_reported_without_a_failover(old: Proxy, baton_server: Server) -> None:
    with baton.Client([old.endpoint, baton_server.endpoint]) as client, pytest.raises(baton.Unsupported):
        client.counter("c").get()


def test_keys_and_capabilities_work_on_an_old_cluster(old: Proxy, client: baton.Client, name: str) -> None:
    assert client.kv.put(name, "x")
    assert client.capabilities().version == "0.1.5"


def test_same_client_works_after_the_upgrade(old: Proxy, client: baton.Client, name: str) -> None:
    with pytest.raises(baton.Unsupported):
        client.lock(name).acquire()
    old.rules.clear()
    assert client.lock(name).acquire()


def test_concurrent_and_later_calls_share_one_check(proxy: Proxy, client: baton.Client, name: str) -> None:
    for call in [background(client.counter(name).add) for _ in range(20)]:
        call.result(PATIENCE)
    with client.lock(name):
        assert len(proxy.seen(CAPABILITIES)) == 1


def test_check_precedes_the_login_on_the_connection_of_the_first_lock(proxy: Proxy, name: str) -> None:
    with baton.Client(proxy.endpoint, user="u:p") as client, client.lock(name):
        first = [request for request in proxy.requests if request.connection is proxy.requests[0].connection]
    expected = [CAPABILITIES, "/v3/auth/authenticate", "/v1/session/open", "/v1/session/acquire"]
    assert [request.path for request in first] == expected


def test_failover_does_not_repeat_the_check(baton_server: Server, proxy: Proxy) -> None:
    proxy.rules["/v1/counter"] = lambda request: BAD_GATEWAY
    with Proxy(baton_server.endpoint) as second, baton.Client([proxy.endpoint, second.endpoint]) as client:
        client.counter("c").get()
    assert paths(second) == ["/v1/counter"]


def test_standby_renews_without_a_check(
    proxy: Proxy, client: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gil, "_CONTENDED", 1)
    client.queue(name).push("x")
    with client.queue(name).worker(lambda job: eventually(lambda: proxy.seen("/v1/session/renew"))):
        eventually(lambda: proxy.seen("/v1/session/renew"))
    assert len(proxy.seen(CAPABILITIES)) == 1


def test_unpickled_client_checks_for_itself(proxy: Proxy, client: baton.Client) -> None:
    client.counter("c").get()
    with pickle.loads(pickle.dumps(client)) as received:
        received.counter("c").get()
    assert len(proxy.seen(CAPABILITIES)) == 2


@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_forked_child_does_not_wait_for_the_check_of_its_parent(
    proxy: Proxy, client: baton.Client, hang: Callable[[Seen], None]
) -> None:
    proxy.once(CAPABILITIES, hang)
    background(client.counter("c").get)
    eventually(lambda: not proxy.rules)
    child = multiprocessing.get_context("fork").Process(target=client.counter("c").get)
    child.start()
    child.join(PATIENCE)
    assert child.exitcode == 0


@pytest.mark.parametrize("failure", [None, BAD_GATEWAY, reply({}), refusal("UNAVAILABLE"), refusal("INTERNAL")])
def test_call_retries_a_failed_check(proxy: Proxy, client: baton.Client, name: str, failure: bytes | None) -> None:
    proxy.once(CAPABILITIES, lambda request: failure)
    assert client.counter(name).add() == 1


def test_cancelled_check_ends_only_its_own_call(proxy: Proxy, name: str, hang: Callable[[Seen], None]) -> None:
    async def main() -> None:
        async with baton.aio.Client(proxy.endpoint, command_timeout=PATIENCE) as client:
            cancelled, kept = (asyncio.ensure_future(client.counter(name).add()) for _ in range(2))
            await asyncio.to_thread(eventually, lambda: not proxy.rules)
            cancelled.cancel()
            assert (await kept, cancelled.cancelled()) == (1, True)

    proxy.once(CAPABILITIES, hang)
    asyncio.run(main())


@pytest.mark.parametrize("failure", [None, reply({}), refusal("UNAVAILABLE"), refusal("OUTCOME_UNKNOWN")])
def test_write_is_not_in_doubt_after_a_failed_check(failure: bytes | None) -> None:
    with Mock(lambda request: failure, is_member=False) as mock:
        assert set(map(type, add_to(mock.endpoint, "abc", command_timeout=0.3))) == {baton.Unavailable}


def test_write_is_not_in_doubt_if_the_check_hangs() -> None:
    with dead_endpoint(silent=True) as dead:
        assert set(map(type, add_to(dead, "abc", command_timeout=0.3))) == {baton.Unavailable}


def test_refused_check_does_not_hide_a_later_doubt(proxy: Proxy) -> None:
    def lose_once(request: Seen) -> bytes:
        proxy.rules[request.path] = lambda request: refusal("PERMISSION_DENIED")
        return BAD_GATEWAY

    proxy.once(CAPABILITIES, lambda request: refusal("UNAVAILABLE"))
    proxy.rules["/v1/counter"] = lose_once
    assert isinstance(add_to(proxy.endpoint, "c", command_timeout=PATIENCE)[0], baton.OutcomeUnknown)
