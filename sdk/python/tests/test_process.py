"""Forks, interrupts, process exit and resource bounds."""

import gc
import itertools
import os
import signal
import subprocess
import sys
import textwrap

import pytest
from support import PATIENCE, await_line, line

import baton
from baton.testing import Server

PRELUDE = """
import os, signal, sys, threading, baton
endpoint, name = sys.argv[1:]
client = baton.Client(endpoint)

def sockets():
    found = 0
    for descriptor in range(3, 1024):
        try:
            found += os.path.stat.S_ISSOCK(os.fstat(descriptor).st_mode)
        except OSError:
            pass
    return found
"""


def start(endpoint, name, program, first=""):
    # Python warns about any fork of a process that has threads.
    flags = ["-W", "error", "-W", "ignore:This process:DeprecationWarning"]
    command = [sys.executable, *flags, "-c", first + PRELUDE + textwrap.dedent(program), endpoint, name]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run(endpoint, name, program, first=""):
    with start(endpoint, name, program, first) as process:
        try:
            return process.communicate(timeout=2 * PATIENCE)[0]
        finally:
            process.kill()


def test_forked_child_neither_uses_nor_releases_the_parents_hold(baton_server, name):
    program = """
        lock = client.lock(name)
        lock.acquire()
        held, before = lock.held, sockets()
        if os.fork() == 0:
            assert sockets() == 2 < before  # Only the event loop's wake-up pair remains.
            for action in (held.check, lock.release):
                try:
                    action()
                except baton.Lost:
                    print("lost")
            print("child acquires:", lock.acquire(blocking=False), (own := client.lock(name + "2")).acquire())
            own.release()
            client.close()
            sys.exit()
        assert os.wait()[1] == 0
        held.put(name, "still held")
        lock.release()
        client.close()
        print("parent done")
    """
    assert run(baton_server.endpoint, name, program) == "lost\nlost\nchild acquires: False True\nparent done\n"


@pytest.mark.parametrize(
    ("start", "read"),
    [
        ("view = client.config(name)", "print(view.current, view.is_current)"),
        (
            "loop = asyncio.new_event_loop(); view = loop.run_until_complete(baton.aio.Client(endpoint).config(name))",
            "asyncio.run(read())",
        ),
    ],
    ids=["threads", "asyncio"],
)
def test_forked_child_reloads_an_inherited_view(baton_server, name, start, read):
    program = f"""
        import asyncio
        async def read():
            async with view:
                print(view.current, view.is_current)
        {start}
        if os.fork() == 0:
            client.kv.put(name + "k", "new")
            {read}
            sys.stdout.flush()
        else:
            os.wait()
        os._exit(0)
    """
    assert run(baton_server.endpoint, name, program) == "{'k': 'new'} True\n"


def test_unclosed_client_lets_the_process_exit_quietly(baton_server, name):
    assert run(baton_server.endpoint, name, "print(client.lock(name).acquire())") == "True\n"


@pytest.mark.parametrize(
    "resource", ["client.lock(name)", "client.config(name)", "client.queue(name).worker(print)", "client"]
)
def test_block_that_is_finalized_at_exit_does_not_hang(baton_server, name, resource):
    program = f"""
        import warnings
        warnings.simplefilter("ignore", ResourceWarning)
        def rows():
            with {resource}:
                yield client.kv.get(name)
        unfinished = rows()
        print(next(unfinished))
    """
    assert run(baton_server.endpoint, name, program) == "None\n"


def test_block_that_is_collected_on_the_clients_thread_is_released(baton_server, name):
    program = """
        import gc
        def rows():
            with client.lock(name):
                yield
        gc.disable()
        cycle = [rows()]
        cycle.append(cycle)
        next(cycle[0])
        del cycle
        client._run.loop.post(gc.collect)
        print(client.lock(name).acquire())
    """
    assert run(baton_server.endpoint, name, program) == "True\n"


def test_many_holds_use_one_thread_and_few_sockets_and_close_leaves_none(baton_server, name):
    program = """
        locks = [client.lock(f"{name}-{index}") for index in range(200)]
        threads = [threading.Thread(target=lock.acquire) for lock in locks]
        [thread.start() for thread in threads]
        [thread.join() for thread in threads]
        print(all(lock.locked() for lock in locks), threading.active_count(), sockets() <= 13)
        [lock.release() for lock in locks]
        client.close()
        print(threading.active_count(), sockets())
    """
    assert run(baton_server.endpoint, name, program) == "True 2 True\n1 0\n"


def test_ctrl_c_leaves_the_wait_queue_before_the_process_exits(baton_server, client, name):
    program = """
        signal.signal(signal.SIGINT, signal.default_int_handler)
        client.lock(name).acquire()
    """
    with client.lock(name), start(baton_server.endpoint, name, program) as process:
        await_line(baton_server, name, 2)
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=PATIENCE)[0].endswith("KeyboardInterrupt\n")
        assert len(line(baton_server, name)) == 1


def test_interrupt_at_any_call_leaves_the_lock_free(baton_server, client, name):
    """The interpreter delivers signals on entry to a Python function and after a call to a C function.

    It delivers none between the `__enter__` of a C type and its `with` block, although a profiler gets an event there.
    """
    lock = client.lock(name)

    def use():
        with lock:
            pass

    def interrupt_at(step):
        steps = itertools.count()

        def profile(frame, event, argument):
            # No context manager that is written in Python can guard the entry to its own __exit__.
            unguardable = event == "call" and frame.f_code is baton.Lock.__exit__.__code__
            is_atomic = event == "c_return" and argument.__name__ == "__enter__"
            is_ours = frame.f_code is not interrupt_at.__code__
            if event in ("call", "c_return") and is_ours and not (unguardable or is_atomic) and next(steps) == step:
                raise KeyboardInterrupt

        gc.disable()
        sys.setprofile(profile)
        try:
            use()
        except KeyboardInterrupt:
            return True
        finally:
            sys.setprofile(None)
            gc.enable()
        return False

    use()
    step = 0
    while interrupt_at(step):
        assert (step, lock.locked()) == (step, False)
        await_line(baton_server, name, 0)
        step += 1
    assert step > 20


def test_missing_server_binary_says_what_to_do(monkeypatch, tmp_path):
    monkeypatch.setenv("BATON_BATOND", os.fspath(tmp_path / "batond"))
    with pytest.raises(baton.BatonError, match="set it to the path of batond"):
        Server()


def test_server_that_fails_to_start_reports_its_output():
    with pytest.raises(baton.BatonError, match=r"(?s)did not start.*not defined: -no-such-flag"):
        Server(["--no-such-flag"])


def test_under_gevent_the_application_sees_no_running_event_loop(baton_server, name):
    # Django refuses to run a query while its thread has a running loop.
    program = """
        import asyncio, gevent
        def loop_in_block():
            with client.lock(name):
                return asyncio._get_running_loop()
        print([each.get() for each in [gevent.spawn(loop_in_block) for _ in range(2)]], asyncio._get_running_loop())
        client.close()
    """
    patch = "from gevent import monkey; monkey.patch_all()"
    assert run(baton_server.endpoint, name, program, first=patch) == "[None, None] None\n"


def test_end_of_the_event_loop_sends_a_lingering_release(baton_server, name):
    program = """
    import asyncio, baton.aio
    from baton._core import releases

    async def main():
        async with baton.aio.Client(endpoint, ttl=3600).lock(name, background_release=True):
            pass

    releases._LINGER, releases.ALLOWANCE = 3600, 10
    asyncio.run(main())
    os._exit(0)
    """
    run(baton_server.endpoint, name, program)
    await_line(baton_server, name, 0)
