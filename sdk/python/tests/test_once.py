"""Run-once tasks."""

import os
import subprocess

import pytest
from support import PATIENCE, await_line, background

import baton
from baton.testing import find_batond


def test_a_result_is_shared_with_batonctl_until_it_is_forgotten(baton_server, client, name):
    once = client.once(name)
    assert once.run(lambda _: "first") == once.run(lambda _: "second") == once.get() == b"first"
    batonctl = os.path.join(os.path.dirname(find_batond()), "batonctl")
    command = [batonctl, "--endpoints", baton_server.endpoint, "once", name, "--share", "--", "echo", "third"]
    assert subprocess.check_output(command) == b"first"
    assert once.forget()
    assert once.run(lambda _: None) == once.get() == b""


def test_a_task_that_lost_its_lock_stores_no_result(baton_server, client, name):
    with pytest.raises(baton.Lost):
        client.once(name).run(lambda hold: baton_server.revoke(hold) and "stale")
    assert client.once(name).get() is None


def test_a_waiter_gets_a_result_that_is_forgotten_at_once(baton_server, proxy, client, name):
    waiters = []

    def forget_first(request):
        client.once(name).forget()
        return proxy.forward(request)

    def task(_):
        waiters.append(background(slow.once(name).run, lambda _: "second"))
        await_line(baton_server, f"baton.recipes/once/{name}/line", 2)
        proxy.once("/v3/kv/range", forget_first)
        return "first"

    with baton.Client(proxy.endpoint) as slow:
        client.once(name).run(task)
        assert waiters[0].result(PATIENCE) == b"first"


def test_a_result_is_encoded_like_an_output(client, name):
    assert client.once(name).run(lambda _: {"rows": 42}) == b'{"rows": 42}'


def test_a_task_whose_result_cannot_be_encoded_does_not_run_again(client, name):
    with pytest.raises(baton.Invalid, match="has completed with an empty result"):
        client.once(name).run(lambda _: object())
    assert client.once(name).run(lambda _: "again") == b""
