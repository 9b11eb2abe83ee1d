import subprocess
from pathlib import Path

import pytest
from support import PATIENCE, background, call, eventually

import baton
from baton.aio import _keys
from baton.testing import find_batond


def batonctl(server, *arguments):
    program = Path(find_batond()).with_name("batonctl")
    subprocess.run([program, "--endpoints", server.endpoint, *arguments], check=True, capture_output=True)


def expire_session_of(server, client):
    call(server, "/v1/session/close", session=client._inner._engine()._session.id)


def test_capabilities_list_the_session_routes(client):
    assert "/v1/session/open" in client.capabilities().paths


def test_keys_can_be_written_read_and_deleted(client, name):
    revision = client.kv.put(name, b"\xff")
    assert client.kv.get(name) == baton.KeyValue(name.encode(), b"\xff", revision)
    assert (client.kv.delete(name), client.kv.delete(name), client.kv.get(name)) == (True, False, None)


def test_list_reads_every_page_of_the_prefix(client, name, monkeypatch):
    monkeypatch.setattr(_keys, "_PAGE_SIZE", 2)
    keys = [name.encode() + b"\xff" + bytes([suffix]) for suffix in (0, 1, 2, 3, 255)]
    for key in [*keys, name]:
        client.kv.put(key, "")
    assert [found.key for found in client.kv.list(name.encode() + b"\xff")] == keys


def test_compare_and_swap_by_absence_value_and_revision(client, name):
    swap = client.kv.compare_and_swap
    assert (swap(name, None, "a"), swap(name, None, "b")) == (True, False)
    first = client.kv.get(name)
    assert (swap(name, "x", "b"), swap(name, first, "a"), swap(name, first, "c")) == (False, True, False)
    assert swap(name, "a", "d")


def test_counter_keeps_64_bits(client, name):
    counter = client.counter(name)
    assert (counter.get(), counter.add(2**62), counter.add(), counter.get()) == (0, 2**62, 2**62 + 1, 2**62 + 1)


def test_barrier_blocks_until_it_is_opened(client, name):
    barrier = client.barrier(name)
    barrier.wait(0)
    barrier.close()
    waiter = background(barrier.wait)
    with pytest.raises(baton.Busy):
        barrier.wait(0.1)
    assert not waiter.done()
    barrier.open()
    waiter.result(PATIENCE)


def test_latch_opens_after_distinct_arrivals_until_it_is_reset(client, name):
    latch = client.latch(name, 2)
    waiter = background(latch.wait)
    assert [latch.arrive(who) for who in "aab"] == [1, 1, 0]
    waiter.result(PATIENCE)
    latch.reset()
    with pytest.raises(baton.Busy):
        latch.wait(0)


def test_rate_limiter_refuses_permits_that_come_too_late(client, name):
    limiter = client.rate_limiter(name, 2, period=3600)
    assert (limiter.acquire(permits=2), limiter.acquire(False), limiter.acquire(timeout=60)) == (True, False, False)


def test_rate_limiter_waits_for_permits(client, name):
    limiter = client.rate_limiter(name, 5, burst=1)
    assert [limiter.acquire() for _ in range(3)] == [True] * 3


def test_config_reloads_and_keeps_its_values_during_an_outage(proxy, other, name):
    other.kv.put(f"{name}/a", "1")
    with baton.Client(proxy.endpoint) as client, client.config(f"{name}/") as config:
        changes = iter(config)
        assert next(changes) == {"a": "1"}
        proxy.cut()
        eventually(lambda: len(proxy.seen("/v1/follow")) > 2)
        other.kv.put(f"{name}/b", "2")
        assert config.current == {"a": "1"}
        proxy.down = False
        assert next(changes) == {"a": "1", "b": "2"}


def test_view_reports_an_invalid_request(client):
    with pytest.raises(baton.Invalid):
        client.config("")


def test_discovery_follows_registration_update_and_removal(client, other, name):
    with other.service(name).watch() as view:
        changes = iter(view)
        assert next(changes) == []
        with client.service(name).register("a:1", metadata={"zone": "z"}) as registration:
            assert next(changes) == [baton.Instance("a:1", "a:1", 1, "READY", {"zone": "z"})]
            registration.update(weight=0)
            assert next(changes)[0].weight == 0
            registration.drain()
            assert next(changes) == other.service(name).find()
            assert view.current == [baton.Instance("a:1", "a:1", 0, "DRAINING", {"zone": "z"})]
            assert not registration.replaced.is_set()
        assert next(changes) == []


def test_registration_returns_after_a_session_loss_and_keeps_its_drain(baton_server, client, name):
    service = client.service(name)
    with service.register("a:1") as registration:
        batonctl(baton_server, "service", "drain", name, "a:1")
        assert registration.draining.wait(PATIENCE)
        expire_session_of(baton_server, client)
        assert eventually(service.find)[0].status == "DRAINING"
        assert registration.draining.is_set()


def test_replaced_registration_stays_away(client, other, name):
    with client.service(name).register("old:1", id="x") as old:
        with pytest.raises(baton.Invalid):
            old.update(weight=-1)
        other.service(name).register("new:1", id="x")
        assert old.replaced.wait(PATIENCE)
        with pytest.raises(baton.Lost):
            old.drain()
        old.close()
        assert [instance.address for instance in client.service(name).find()] == ["new:1"]


def test_registration_survives_an_unanswered_update(proxy, name):
    with baton.Client(proxy.endpoint, command_timeout=2) as client:
        service = client.service(name)
        with service.register("a:1") as registration:
            proxy.rules["/v1/session/acquire"] = lambda request: proxy.forward(request) and None
            with pytest.raises(baton.Unavailable):
                registration.update(weight=5)
            proxy.rules.clear()
            eventually(lambda: [instance.weight for instance in service.find()] == [1])
            assert not registration.replaced.is_set()


def test_group_lists_its_members(client, name):
    with client.group(name).join("m", "v"):
        assert client.group(name).members() == {"m": "v"}
    assert client.group(name).members() == {}
