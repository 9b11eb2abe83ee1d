"""Shard groups."""

import asyncio
import queue
import threading

import pytest
from support import PATIENCE, background, call, eventually, refusal

import baton


def idle(shard):
    shard.stopping.wait()


def counts(group):
    return {worker.id: worker.shards for worker in group.info().workers}


class Handler:
    """Reports each shard, and returns only when the test allows it."""

    def __init__(self):
        self.shards = queue.SimpleQueue()
        self.finish = threading.Event()

    def __call__(self, shard):
        self.shards.put(shard)
        self.finish.wait(PATIENCE)
        shard.stopping.wait()

    def next(self):
        return self.shards.get(timeout=PATIENCE)


def loss_code(shard):
    assert shard.lost.wait(PATIENCE)
    with pytest.raises(baton.Lost) as lost:
        shard.check()
    return lost.value.code


@pytest.mark.parametrize(
    ("key", "shards"), [("", ["0", "17", "14284"]), ("orders/42", ["0", "50", "4903"]), ("Zürich", ["0", "13", "1028"])]
)
def test_the_hash_matches_the_documented_vectors(key, shards):
    assert [baton.shard_of(key, count) for count in (1, 64, 20_000)] == shards


def test_run_handles_every_shard_until_the_client_closes(client, other, name):
    seen = set()

    def process(shard):
        while True:
            shard.check()
            seen.add(shard.id)
            shard.stopping.wait(1)

    running = background(client.shards(name, count=64).run, process)
    eventually(lambda: len(seen) == 64)
    client.close()
    running.result(PATIENCE)
    assert (other.shards(name).info().unowned, counts(other.shards(name))) == (64, {})


def test_a_handoff_waits_for_the_handler_whose_writes_still_work(client, other, name):
    group, old, new = client.shards(name, count=1), Handler(), Handler()
    new.finish.set()
    group.worker(old, worker_id="old")
    shard = old.next()
    with other.shards(name).worker(new):
        assert group.drain("old")
        assert shard.stopping.wait(PATIENCE)
        with pytest.raises(baton.Handoff):
            shard.check()
        shard.put(name, "checkpoint")
        assert group.owner("0").state == "RELEASING"
        assert new.shards.empty()
        old.finish.set()
        assert new.next().token > shard.token
        with pytest.raises(baton.Lost):
            shard.put(name, "late")
    assert client.kv.get(name).value == b"checkpoint"


def test_shards_follow_the_weights_and_the_configuration(client, name):
    group = client.shards(name)
    group.configure(count=4)
    with group.worker(idle, worker_id="a"), group.worker(idle, worker_id="b", weight=3):
        eventually(lambda: counts(group) == {"a": 1, "b": 3})
        assert group.configure(count=8)
        eventually(lambda: counts(group) == {"a": 2, "b": 6})
        with pytest.raises(baton.Conflict):
            group.delete()
    group.delete()
    with pytest.raises(baton.NotFound):
        group.info()


def test_the_drain_timeout_revokes_a_shard(client, name):
    group, handler = client.shards(name, count=1, drain_timeout=0.1), Handler()
    with group.worker(handler, worker_id="a"):
        shard = handler.next()
        group.drain("a")
        assert loss_code(shard) == "REVOKED"
        group.drain("a", undo=True)
        handler.finish.set()
        assert handler.next().token > shard.token


def test_a_worker_rejoins_but_runs_one_handler_per_shard(client, baton_server, name):
    group, handler = client.shards(name, count=1), Handler()
    with group.worker(handler):
        shard = handler.next()
        session = call(baton_server, "/v1/shards/get", group=name)["workers"][0]["session"]
        call(baton_server, "/v1/session/close", session=session)
        assert loss_code(shard) == "SESSION_EXPIRED"
        eventually(lambda: (owner := group.owner("0")) and owner.token > shard.token)
        with pytest.raises(queue.Empty):
            handler.shards.get(timeout=0.3)
        handler.finish.set()
        assert handler.next().token > shard.token


def test_an_ownership_expires_without_syncs_although_the_session_lives(proxy, name):
    handler = Handler()
    handler.finish.set()
    with baton.Client(proxy.endpoint, ttl=3) as client, client.shards(name, count=1).worker(handler):
        shard = handler.next()
        proxy.rules["/v1/shards/sync"] = lambda _: refusal("OVERLOADED")
        assert loss_code(shard) == "RENEWAL_FAILED"
        del proxy.rules["/v1/shards/sync"]
        assert handler.next().token > shard.token
        assert len(proxy.seen("/v1/session/open")) == 1


def test_a_failed_handler_is_logged_and_restarted_despite_a_failed_release(proxy, name, caplog):
    tokens = []

    def fail(shard):
        tokens.append(shard.token)
        raise ValueError("broken")

    proxy.once("/v1/shards/release", lambda _: refusal("INTERNAL"))
    with baton.Client(proxy.endpoint) as client, client.shards(name, names=["eu"]).worker(fail):
        eventually(lambda: len(tokens) > 1)
    assert tokens[1] > tokens[0]
    assert "ValueError: broken" in caplog.text


def failures(group):
    return [(failure.worker, failure.error) for failure in group.info().failures]


def test_a_shard_leaves_the_worker_whose_handler_raises(client, name):
    def fail(shard):
        raise OSError("read-only \udc80")

    group = client.shards(name)
    group.configure(count=2)
    with group.worker(fail, worker_id="bad"), group.worker(idle, worker_id="good"):
        eventually(lambda: counts(group) == {"bad": 0, "good": 2})
        eventually(lambda: ("bad", "OSError: read-only ?") in failures(group))


def test_a_hung_handler_loses_its_shard_and_does_not_block_the_next_grant(client, name, monkeypatch):
    monkeypatch.setattr("baton.aio._shard_worker._HANDLER_WAIT", 0.05)
    group, handler = client.shards(name, count=1), Handler()
    with group.worker(handler, worker_id="a", stall_timeout=0.1):
        assert loss_code(handler.next()) == "TIME_LIMIT"
        eventually(lambda: failures(group) == [("a", "the handler of an earlier ownership is still running")])
        assert handler.shards.empty()
        handler.finish.set()


def test_a_heartbeat_restarts_the_stall_timeout(client, name):
    handler = Handler()
    handler.finish.set()
    with client.shards(name, count=1).worker(handler, stall_timeout=3600):
        shard = handler.next()
        ownership = shard._inner._ownership
        before = ownership.expiry
        eventually(lambda: shard.heartbeat() or ownership.expiry > before)


def test_a_replaced_worker_ends_with_lost(client, other, name):
    handler = Handler()
    handler.finish.set()
    with client.shards(name, count=1).worker(handler, worker_id="a") as worker:
        shard = handler.next()
        with pytest.raises(baton.Conflict, match="already runs"):
            client.shards(name).worker(idle, worker_id="a")
        with other.shards(name).worker(handler, worker_id="a"):
            with pytest.raises(baton.Lost) as lost:
                worker.wait()
            assert lost.value.code == "REPLACED"
            assert handler.next().token > shard.token


def test_routers_find_and_follow_the_owner(client, name):
    group = client.shards(name)
    group.configure(count=64)
    assert group.owner_of("orders/42") is None
    with group.watch() as view:
        with group.worker(idle, address="host:1"):
            owner = eventually(lambda: view.current.owner_of("orders/42"))
            assert (owner.shard, owner.address) == ("50", "host:1")
            assert group.owner_of("orders/42") == group.owner("50") == owner
        eventually(lambda: not view.current.by_shard)


def test_bad_arguments_are_refused(client, name):
    with pytest.raises(baton.NotFound):
        client.shards(name).run(idle)
    with pytest.raises(baton.Invalid, match="maximum is 20000"):
        client.shards(name, count=20_001).run(idle)
    with pytest.raises(baton.Invalid, match="weight"):
        client.shards(name, count=1).run(idle, weight=10_001)
    with pytest.raises(baton.Invalid, match="names"):
        client.shards(name, names="eu")
    with pytest.raises(TypeError, match="cuont"):
        client.shards(name, cuont=1)


def test_asyncio_cancellation_lets_handlers_finish(baton_server, name):
    async def main():
        started = asyncio.Event()

        async def process(shard):
            started.set()
            await shard.stopping.wait()
            await shard.put(name, "checkpoint")

        async with baton_server.aio_client() as client:
            group = client.shards(name, count=1)
            running = asyncio.ensure_future(group.run(process))
            await started.wait()
            running.cancel()
            await asyncio.wait([running])
            assert (await client.kv.get(name)).value == b"checkpoint"
            assert await group.owner("0") is None

    asyncio.run(main())


def test_asyncio_a_loss_cancels_the_handler(baton_server, name):
    async def main():
        started, cancelled = asyncio.Event(), asyncio.Event()

        async def process(shard):
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        async with baton_server.aio_client() as client:
            group = client.shards(name, count=1, drain_timeout=0.1)
            async with group.worker(process) as worker:
                await started.wait()
                await group.drain(worker.id)
                assert await asyncio.wait_for(cancelled.wait(), PATIENCE)

    asyncio.run(main())


def test_a_write_guard_admits_only_the_owner(client, baton_server, name):
    call(baton_server, "/v1/guard/add", prefix=name, lock=f"baton.recipes/shards/{name}/owners/0")
    handler = Handler()
    handler.finish.set()
    with client.shards(name, count=1).worker(handler):
        handler.next().put(name, "owner")
        with pytest.raises(baton.BatonError, match="lock"):
            client.kv.put(name, "other")
    assert client.kv.get(name).value == b"owner"
