"""Tests the claims of docs/database.md against the page's own schema and modules. The page's last block runs this file."""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import baton
import psycopg
import pytest
from baton.testing import Server
from deposits import deposit
from fencing import fenced
from outbox import relay

OLD, NEW = 33, 41


@pytest.fixture
def connect():
    with ExitStack() as stack:
        yield lambda: stack.enter_context(psycopg.connect(autocommit=True))


@pytest.fixture
def a(connect):
    db = connect()
    db.execute("TRUNCATE fences, accounts, processed, outbox; INSERT INTO accounts VALUES (1, 100)")
    return db


@pytest.fixture
def b(connect):
    return connect()


@pytest.fixture
def blocked(connect):
    """Starts a call on another thread, and returns its future once it waits for a row lock."""
    observer = connect()

    def start(call, *arguments):
        future = pool.submit(call, *arguments)
        while not value(observer, "SELECT count(*) FROM pg_locks WHERE NOT granted"):
            assert not future.done(), future.result()
            time.sleep(0.01)
        return future

    with ThreadPoolExecutor() as pool:
        yield start


@pytest.fixture
def client():
    with Server() as server:
        yield server.client()


def value(db, query="SELECT balance FROM accounts"):
    return db.execute(query).fetchone()[0]


def read(db, token):
    with fenced(db, "lock", token):
        return value(db)


@contextmanager
def uncommitted_write(db, token, balance, idle_timeout="0"):
    with fenced(db, "lock", token, idle_timeout):
        db.execute("UPDATE accounts SET balance = %s", [balance])
        yield


def write(db, token, balance):
    with uncommitted_write(db, token, balance):
        pass


def rejected():
    return pytest.raises(psycopg.Error, check=lambda error: error.sqlstate == "STALE")


def enqueue(db):
    db.execute("INSERT INTO outbox (queue, payload) VALUES ('jobs', '{}')")


def queued(client):
    return len(list(client.queue("jobs").jobs()))


@pytest.mark.parametrize("level", psycopg.IsolationLevel)
def test_a_fenced_read_rejects_the_previous_holder(a, b, level):
    a.isolation_level = b.isolation_level = level
    read(b, NEW)
    with rejected():
        write(a, OLD, 90)
    assert value(b) == 100


def test_a_stale_write_that_races_with_the_new_fence_is_rejected(a, b, blocked):
    read(a, OLD)
    with uncommitted_write(b, NEW, 150):
        stale = blocked(write, a, OLD, 90)
    with rejected():
        stale.result()


def test_an_unfenced_read_loses_an_update(a, b):
    seen = value(b)
    write(a, OLD, 90)
    write(b, NEW, seen + 50)
    assert value(b) == 150


def test_a_rollback_undoes_the_fence(a, b):
    with b.transaction(force_rollback=True):
        read(b, NEW)
    write(a, OLD, 90)


def test_read_committed_waits_for_the_previous_holder_and_sees_its_write(a, b, blocked):
    with uncommitted_write(a, OLD, 90):
        seen = blocked(read, b, NEW)
    assert seen.result() == 90


def test_a_read_in_the_fencing_statement_misses_the_previous_write(a, b, blocked):
    with uncommitted_write(a, OLD, 90):
        seen = blocked(value, b, f"SELECT balance FROM fence('lock', {NEW}), accounts")
    assert seen.result() == 100


@pytest.mark.parametrize("level", [psycopg.IsolationLevel.REPEATABLE_READ, psycopg.IsolationLevel.SERIALIZABLE])
def test_higher_isolation_levels_need_a_retry(a, b, blocked, level):
    a.isolation_level = b.isolation_level = level
    read(a, OLD)
    with uncommitted_write(a, OLD, 90):
        seen = blocked(read, b, NEW)
    assert isinstance(seen.exception(), psycopg.errors.SerializationFailure)
    assert read(b, NEW) == 90


def test_a_plain_select_of_the_token_admits_a_stale_write(a, b):
    read(a, OLD)
    with a.transaction():
        assert value(a, "SELECT token FROM fences") == OLD
        seen = read(b, NEW)
        a.execute("UPDATE accounts SET balance = 90")
    assert value(b) != seen


def test_the_idle_timeout_rolls_back_a_paused_holder(a, b):
    with pytest.raises(psycopg.Error), uncommitted_write(a, OLD, 90, idle_timeout="500ms"):
        read(b, NEW)
    assert a.closed
    assert read(b, NEW) == 100


def test_a_restored_database_readmits_a_rejected_holder(a, b):
    read(a, OLD)
    backup = subprocess.check_output(["pg_dump", "--clean", "--table=fences"])
    read(b, NEW)
    subprocess.run(["psql", "-X"], input=backup, check=True)
    write(a, OLD, 90)


def test_every_restore_of_a_backup_fences_the_previous_holder(a, tmp_path):
    def run(command):
        return subprocess.check_output(command.split(), cwd=tmp_path)

    def token(endpoint):
        return int(run(f"env ETCDCTL_ENDPOINTS={endpoint} batonctl lock lock -- printenv BATON_FENCING_TOKEN"))

    def token_after_restore(name):
        run(f"batonctl snapshot restore backup.db --data-dir {name}")
        url = f"unix://{name}:1"
        command = f"batond --data-dir {name} --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {url}0"
        with subprocess.Popen(command.split(), cwd=tmp_path) as server:
            try:
                # The old holders have exited, so end the wait for them.
                run(f"env ETCDCTL_ENDPOINTS={url} batonctl del --prefix baton.recovery/")
                return token(url)
            finally:
                server.kill()

    run("batonctl snapshot save backup.db")
    last = max(token(os.environ["ETCDCTL_ENDPOINTS"]) for _ in range(3))
    read(a, last)
    for name in "first", "second":
        old, last = last, token_after_restore(name)
        read(a, last)
        with rejected():
            write(a, old, 90)


@pytest.mark.parametrize("first_rolls_back", [False, True])
def test_overlapping_attempts_deposit_once(a, b, blocked, first_rolls_back):
    with a.transaction(force_rollback=first_rolls_back):
        deposit(a, "p", 1, 25)
        second = blocked(deposit, b, "p", 1, 25)
    second.result()
    assert value(a) == 125


def test_a_job_is_not_relayed_before_its_commit_nor_missed_after_it(a, b, client):
    with a.transaction():
        enqueue(a)
        enqueue(b)
        assert relay(client, b, "jobs") == 1
    assert relay(client, b, "jobs") == 1
    assert queued(client) == 2


@pytest.mark.parametrize("first_job_completes", [False, True])
def test_a_repeated_push_is_deduplicated_only_while_the_job_exists(a, client, first_job_completes):
    enqueue(a)
    with a.transaction(force_rollback=True):
        relay(client, a, "jobs")
    if first_job_completes:
        with client.queue("jobs").worker(lambda job: None):
            while queued(client):
                time.sleep(0.01)
    assert relay(client, a, "jobs") == 1
    assert queued(client) == 1


def test_a_failed_push_keeps_its_rows(a, client):
    client.queue("jobs").set_policy(baton.QueuePolicy(capacity=1))
    client.queue("jobs").push("first")
    enqueue(a)
    with pytest.raises(baton.QueueFull):
        relay(client, a, "jobs")
    assert value(a, "SELECT count(*) FROM outbox") == 1


def test_concurrent_relays_skip_locked_rows(a, b, client):
    enqueue(a)
    with a.transaction():
        assert (relay(client, a, "jobs"), relay(client, b, "jobs")) == (1, 0)
