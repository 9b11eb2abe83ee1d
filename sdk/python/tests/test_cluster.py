"""The cluster fixture. The server's tests cover the faults themselves."""

import pytest
from support import PATIENCE, eventually

import baton
from baton.testing import Cluster


@pytest.fixture(scope="module")
def single():
    with Cluster(members=1) as cluster:
        yield cluster


def test_a_lock_survives_a_failover(baton_cluster, name):
    with baton_cluster.client(ttl=2 * PATIENCE, command_timeout=PATIENCE).lock(name) as held:
        killed = baton_cluster.leader()
        baton_cluster.kill(killed)
        assert baton_cluster.leader() != killed
        held.put("status", "paid")


@pytest.mark.parametrize(("fault", "remedy"), [("pause", "resume"), ("stop", "restart")])
def test_there_is_no_leader_until_a_fault_ends(single, fault, remedy):
    getattr(single, fault)("all")
    with pytest.raises(baton.BatonError, match="no quorum"):
        single.leader()
    getattr(single, remedy)("m0")
    assert single.leader() == "m0"


def test_expiring_a_session_loses_its_holds(single, name):
    # No renewal is due during the test, so the session's stream must report the expiry.
    client = single.client(single.endpoints["m0"], ttl=10 * PATIENCE)
    with pytest.raises(baton.Invalid, match="no session"):
        single.expire_session(client)
    lock = client.lock(name)
    lock.acquire()
    single.expire_session(client)
    assert lock.held.lost.wait(PATIENCE)
    eventually(lambda: client.session_id is None)


def test_a_loss_names_the_lock(single, name):
    client = single.client(single.endpoints["m0"], ttl=2 * PATIENCE)
    lock = client.lock(name)
    lock.acquire()
    single.expire_session(client)
    assert lock.held.lost.wait(PATIENCE)
    with pytest.raises(baton.Lost, match=f"lock '{name}'"):
        lock.held.check()


@pytest.mark.parametrize("call", ["partition", "cut_off_clients", "move_leader"])
def test_an_unknown_member_is_named(single, call):
    with pytest.raises(baton.BatonError, match='unknown member "m9"'):
        getattr(single, call)("m9")
