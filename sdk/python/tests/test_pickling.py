"""Clients and recipes travel to other processes as their settings, and holds refuse to."""

import asyncio
import contextlib
import copy
import gc
import inspect
import multiprocessing
import pickle
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import InterpreterPoolExecutor, ProcessPoolExecutor
from typing import Any

import pytest
from support import KINDS, PATIENCE, Proxy, eventually, expire_session, line, run_under

import baton
from baton.opentelemetry import OpenTelemetryHook, inject
from baton.testing import Server

Create = Callable[[Any, str], Any]

NAMED = ["lock", "rlock", "rwlock", "election", "once", "queue", "shards", "barrier", "counter", "service", "group"]
RECIPES: dict[str, Create] = {
    "kv": lambda client, name: client.kv,
    "semaphore": lambda client, name: client.semaphore(name, 2),
    "latch": lambda client, name: client.latch(name, 2),
    "rate_limiter": lambda client, name: client.rate_limiter(name, 2),
} | {kind: lambda client, name, kind=kind: getattr(client, kind)(name) for kind in NAMED}
RUNNING: dict[str, Create] = {
    "a candidate": lambda client, name: client.election(name).candidate(),
    "a worker": lambda client, name: client.queue(name).worker(print),
    "a shard worker": lambda client, name: client.shards(name, count=1).worker(lambda shard: shard.stopping.wait()),
    "a membership": lambda client, name: client.group(name).join("member"),
    "a membership or registration": lambda client, name: client.service(name).register("host:1"),
    "a view": lambda client, name: client.config(name),
    "a watch": lambda client, name: client.kv.watch(name),
}


@pytest.fixture
def pool() -> Iterator[ProcessPoolExecutor]:
    with ProcessPoolExecutor(1) as pool:
        yield pool


def round_trip[T](value: T) -> T:
    return pickle.loads(pickle.dumps(value))


def contend(client: baton.Client, name: str) -> None:
    with client, client.lock(f"{name}-free") as held:
        held.put(name, f"{client.session_id} {client.lock(name).acquire(blocking=False)}")


def session_of(client: baton.Client) -> int | None:
    client.health(PATIENCE)
    return client.session_id


def holder_of(lock: baton.Lock) -> int:
    with lock:
        return lock.status().holders[0].session


def holder_in_asyncio(client: baton.aio.Client, lock: baton.aio.Lock) -> tuple[int, int | None]:
    async def hold() -> tuple[int, int | None]:
        async with client, lock:
            return (await lock.status()).holders[0].session, client.session_id

    return asyncio.run(hold())


@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
@pytest.mark.parametrize("method", multiprocessing.get_all_start_methods())
def test_child_gets_its_own_session_and_none_of_the_holds(client: baton.Client, name: str, method: str) -> None:
    with client.lock(name) as held:
        child = multiprocessing.get_context(method).Process(target=contend, args=(client, name))
        child.start()
        child.join(PATIENCE)
        session, acquired = client.kv.get(name).value.split()
        assert (int(session) != client.session_id, acquired) == (True, b"False")
        held.put(name, "still held")


def sessions(proxy: Proxy) -> tuple[int, int]:
    """Returns how many sessions were opened and closed. An interrupted close is sent again."""
    closed = {request.body["session"] for request in proxy.seen("/v1/session/close")}
    return len(proxy.seen("/v1/session/open")), len(closed)


def hold_in_asyncio(lock: baton.aio.Lock) -> None:
    async def hold() -> None:
        async with lock:
            pass

    asyncio.run(hold())


def collect_and_settle(proxy: Proxy, name: str) -> None:
    """Collects garbage, and then waits until a client that was dropped later has closed itself."""
    gc.collect()
    closed = sessions(proxy)[1]
    holder_of(round_trip(baton.Client(proxy.endpoint).lock(f"{name}-later")))
    eventually(lambda: sessions(proxy)[1] > closed)


def test_pool_tasks_leave_no_session(proxy: Proxy, name: str, pool: ProcessPoolExecutor) -> None:
    list(pool.map(holder_of, [baton.Client(proxy.endpoint).lock(name)] * 3))
    pool.shutdown()
    assert sessions(proxy) == (3, 3)


def test_pool_tasks_leave_no_session_of_an_asyncio_recipe(proxy: Proxy, name: str, pool: ProcessPoolExecutor) -> None:
    list(pool.map(hold_in_asyncio, [baton.aio.Client(proxy.endpoint).lock(name)] * 3))
    assert sessions(proxy) == (3, 3)


def test_dropped_clients_leave_no_thread(client: baton.Client, name: str) -> None:
    before = set(threading.enumerate())
    for _ in range(3):
        client = round_trip(client)
        holder_of(client.lock(name))
    del client
    eventually(lambda: set(threading.enumerate()) <= before)


def test_closing_a_received_client_leaves_its_sibling_open(client: baton.Client) -> None:
    with round_trip(client) as stored:
        round_trip(client).close()
        assert session_of(stored)


def test_recipe_keeps_its_dropped_client_open(proxy: Proxy, name: str) -> None:
    lock = round_trip(baton.Client(proxy.endpoint)).lock(name)
    session = holder_of(lock)
    collect_and_settle(proxy, name)
    assert holder_of(lock) == session


def test_unreferenced_hold_is_kept(baton_server: Server, proxy: Proxy, name: str) -> None:
    round_trip(baton.Client(proxy.endpoint).lock(name)).acquire()
    collect_and_settle(proxy, name)
    assert len(line(baton_server, name)) == 1


@pytest.mark.parametrize("what", RUNNING)
def test_unreferenced_work_keeps_its_client_open(proxy: Proxy, name: str, what: str) -> None:
    received = round_trip(baton.Client(proxy.endpoint))
    engine, run = received._inner._engine(), received._run
    RUNNING[what](received, name)
    del received
    collect_and_settle(proxy, name)
    assert not engine.stopping.is_set()
    run(run._shut_down)


@pytest.mark.parametrize("what", RUNNING)
def test_client_closes_itself_after_its_work(proxy: Proxy, name: str, what: str) -> None:
    received = round_trip(baton.Client(proxy.endpoint))
    engine = received._inner._engine()
    with RUNNING[what](received, name):
        del received
    eventually(lambda: (gc.collect(), engine.shut_down.is_set())[1])


@pytest.mark.parametrize("kind", KINDS)
def test_client_closes_itself_after_its_hold(client: baton.Client, name: str, kind: str) -> None:
    stored = [round_trip(client)]
    engine = stored[0]._inner._engine()
    run_under(stored[0], kind, name, lambda held: stored.pop().kv.get(name))
    eventually(lambda: (gc.collect(), engine.shut_down.is_set())[1])


@pytest.mark.parametrize("loop_goes_on", [True, False])
def test_dropped_asyncio_recipe_closes_its_session(proxy: Proxy, name: str, loop_goes_on: bool) -> None:
    async def main() -> None:
        async with round_trip(baton.aio.Client(proxy.endpoint).lock(name)):
            pass
        if loop_goes_on:
            await asyncio.to_thread(eventually, lambda: sessions(proxy) == (1, 1))

    asyncio.run(main())
    assert sessions(proxy) == (1, 1)


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_end_of_the_event_loop_releases_no_hold(baton_server: Server, name: str) -> None:
    asyncio.run(round_trip(baton.aio.Client(baton_server.endpoint).lock(name)).acquire())
    assert len(line(baton_server, name)) == 1


@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_forked_child_that_drops_a_client_leaves_the_session_open(proxy: Proxy, name: str) -> None:
    stored = [round_trip(baton.Client(proxy.endpoint))]
    session_of(stored[0])
    child = multiprocessing.get_context("fork").Process(target=lambda: holder_of(stored.pop().lock(name)))
    child.start()
    child.join(PATIENCE)
    with stored[0] as received:
        assert (child.exitcode, holder_of(received.lock(name))) == (0, received.session_id)
        assert str(received.session_id) not in [seen.body["session"] for seen in proxy.seen("/v1/session/close")]


def test_task_that_closes_its_client_does_not_break_the_next(
    client: baton.Client, name: str, pool: ProcessPoolExecutor
) -> None:
    pool.submit(contend, client, name).result(PATIENCE)
    assert pool.submit(session_of, client).result(PATIENCE)


def test_asyncio_client_serves_the_event_loop_of_each_task(
    baton_server: Server, name: str, pool: ProcessPoolExecutor
) -> None:
    client = baton.aio.Client(baton_server.endpoint)
    for _ in range(2):
        holder, session = pool.submit(holder_in_asyncio, client, client.lock(name)).result(PATIENCE)
        assert holder == session


def test_settings_are_those_of_the_original(baton_server: Server, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BATON_LABEL", "original")
    client = baton.Client(baton_server.endpoint)
    monkeypatch.setenv("BATON_LABEL", "receiver")
    with round_trip(client) as received, received.lock(name):
        assert line(baton_server, name)[0]["label"] == "original"


@pytest.mark.parametrize("api", [baton.Client, baton.aio.Client])
@pytest.mark.parametrize("recipe", RECIPES)
def test_recipe_travels(api: type, recipe: str) -> None:
    original = RECIPES[recipe](api(), "name")
    assert type(round_trip(original)) is type(original)


@pytest.mark.parametrize("kind", KINDS)
def test_hold_refuses(client: baton.Client, name: str, kind: str) -> None:
    with pytest.raises(baton.Invalid, match=r"cannot pickle .*(hold|job|shard): it belongs to this process; pass its"):
        run_under(client, kind, name, pickle.dumps)


@pytest.mark.parametrize("recipe", ["lock", "rlock", "semaphore"])
def test_held_lock_refuses(client: baton.Client, name: str, recipe: str) -> None:
    with (lock := RECIPES[recipe](client, name)), pytest.raises(baton.Invalid, match=f"'{name}' while it is held"):
        pickle.dumps(lock)


def test_lock_travels_without_its_lost_hold(baton_server: Server, other: baton.Client, name: str) -> None:
    lock = other.lock(name)
    lock.acquire()
    expire_session(baton_server, name)
    eventually(lambda: not lock.locked())
    with pytest.raises(RuntimeError, match="has not acquired"):
        _ = round_trip(lock).held
    with contextlib.suppress(baton.Lost):
        lock.release()


def test_loss_signal_refuses(client: baton.Client, name: str) -> None:
    with client.lock(name) as held, pytest.raises(baton.Invalid, match="cannot pickle a signal"):
        pickle.dumps(held.lost)


@pytest.mark.parametrize("what", RUNNING)
def test_running_resource_refuses(client: baton.Client, name: str, what: str) -> None:
    with RUNNING[what](client, name) as resource, pytest.raises(baton.Invalid, match=f"cannot pickle {what}"):
        pickle.dumps(resource)


def test_closed_client_refuses(other: baton.Client) -> None:
    other.close()
    with pytest.raises(baton.Closed, match="cannot pickle"):
        pickle.dumps(other)


class Unpicklable(baton.Hook):
    def __init__(self) -> None:
        self.callback = lambda: None


@pytest.mark.parametrize("api", [baton.Client, baton.aio.Client])
@pytest.mark.parametrize(("option", "item"), [("hooks", Unpicklable()), ("push_middleware", lambda *_: None)])
def test_option_that_cannot_be_pickled_is_named(api: type, option: str, item: object) -> None:
    with pytest.raises(baton.Invalid, match=f"option {option} contains .* or create a client in the other process"):
        pickle.dumps(api(**{option: [item]}).queue("name"))


def test_opentelemetry_travels_with_the_client(baton_server: Server, pool: ProcessPoolExecutor) -> None:
    client = baton.Client(baton_server.endpoint, hooks=[OpenTelemetryHook()], push_middleware=[inject])
    assert pool.submit(session_of, client).result(PATIENCE)


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy])
def test_copy_shares_the_session_and_the_holds(client: baton.Client, name: str, duplicate: Callable[..., Any]) -> None:
    with (lock := client.lock(name)) as held:
        assert duplicate(client).session_id == client.session_id
        assert duplicate(lock).held.token == duplicate(held).token == held.token


@pytest.mark.parametrize(
    "error",
    [
        *(
            kind("message", "CODE")
            for kind in vars(baton).values()
            if inspect.isclass(kind) and issubclass(kind, baton.BatonError)
        ),
        baton.JobFailed("message", retry_in=2, permanent=True),
        baton.Postpone(2),
    ],
    ids=lambda error: type(error).__name__,
)
def test_exception_keeps_its_type_and_attributes(error: Exception) -> None:
    error.pushed = [baton.Pushed("id", existed=False)]
    received = round_trip(error)
    assert (type(received), received.args, vars(received)) == (type(error), error.args, vars(error))


def test_threaded_client_in_a_subinterpreter_names_the_alternative() -> None:
    with InterpreterPoolExecutor(1) as pool, pytest.raises(baton.Invalid, match=r"use baton\.aio\.Client"):
        pool.submit(baton.Client).result(PATIENCE)


def test_asyncio_client_works_in_a_subinterpreter(baton_server: Server, name: str) -> None:
    program = f"""if True:
        import asyncio, baton
        async def main():
            async with baton.aio.Client({baton_server.endpoint!r}) as client, client.lock({name!r}) as held:
                await held.put({name!r}, "written")
        asyncio.run(main())
    """
    with InterpreterPoolExecutor(1) as pool:
        pool.submit(exec, program, {}).result(PATIENCE)
    assert baton_server.client().kv.get(name).value == b"written"
