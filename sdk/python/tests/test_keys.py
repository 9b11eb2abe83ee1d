"""Keys with a TTL, and key watches."""

import pytest
from support import PATIENCE, Proxy, background, call, eventually

import baton
from baton.aio import _watch
from baton.testing import Server


def take(watch, count=1):
    return background(lambda: [next(watch) for _ in range(count)]).result(PATIENCE)


def test_keys_with_a_ttl_expire(client, name):
    ttl = max(client.capabilities().min_ttl, 1)
    with client.kv.watch(name, prefix=True) as watch:
        client.kv.put(f"{name}a", "1", ttl=ttl)
        assert client.kv.put_if_absent(f"{name}b", "2", ttl)
        assert [event.type for event in take(watch, 4)] == ["PUT", "PUT", "DELETE", "DELETE"]


def test_put_if_absent_revokes_its_lease_after_losing_a_race(proxy, other, name):
    proxy.once("/v3/kv/txn", lambda request: other.kv.put(name, "winner") and proxy.forward(request))
    with baton.Client(proxy.endpoint) as client:
        assert not client.kv.put_if_absent(name, "loser", 86400)
        lease = proxy.seen("/v3/kv/txn")[0].body["success"][0]["request_put"]["lease"]
        assert [request.body["session"] for request in proxy.seen("/v1/session/close")] == [lease]


def test_a_watch_resumes_without_gaps_or_duplicates(proxy, other, name, monkeypatch):
    monkeypatch.setattr(_watch, "_BUFFER_SIZE", 2)
    first = other.kv.put(name, "0")
    with baton.Client(proxy.endpoint) as client, client.kv.watch(name, from_revision=first) as watch:
        assert take(watch) == [baton.KeyEvent("PUT", name.encode(), b"0", first)]
        proxy.cut()
        other.kv.put(name, "1")
        other.kv.delete(name)
        proxy.down = False
        assert [(event.type, event.value) for event in take(watch, 2)] == [("PUT", b"1"), ("DELETE", b"")]
        revisions = [other.kv.put(name, "x") for _ in range(5)]
        assert [event.revision for event in take(watch, 5)] == revisions


def test_a_compaction_ends_only_a_watch_that_is_behind():
    with Server() as server, Proxy(server.endpoint) as proxy, baton.Client(proxy.endpoint) as client:
        idle = client.kv.watch("idle")
        revision = max(client.kv.put("busy", "x") for _ in range(3))
        eventually(lambda: idle._inner._position >= revision)
        call(server, "/v3/kv/compaction", revision=revision)
        proxy.drop_connections()
        client.kv.put("idle", "x")
        assert take(idle)[0].value == b"x"
        with pytest.raises(baton.Compacted):
            take(client.kv.watch("idle", from_revision=1))


def test_a_write_whose_lease_has_expired_is_retried_once(proxy, baton_server, name):
    def expire(request):
        call(baton_server, "/v1/session/close", session=request.body["lease"])
        return proxy.forward(request)

    with baton.Client(proxy.endpoint) as client:
        proxy.once("/v3/kv/put", expire)
        assert client.kv.put(name, "x", ttl=60) == client.kv.get(name).revision
        proxy.rules["/v3/kv/put"] = expire
        with pytest.raises(baton.Unavailable, match="TTL of 60 s passed"):
            client.kv.put(name, "y", ttl=60)
