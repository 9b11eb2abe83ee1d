"""Background candidates, priorities and handover."""

import asyncio
import queue
import threading

import pytest
from support import PATIENCE, eventually, refusal, run_under

import baton


def successor(election):
    return eventually(lambda: election.status().waiters)[0]


def test_a_candidate_campaigns_again_after_a_loss_and_after_resigning(baton_server, client, name):
    changes = queue.Queue()
    with client.election(name).candidate(on_change=changes.put) as candidate:
        first = candidate.wait_for_leadership(PATIENCE)
        baton_server.revoke(first)
        assert first.lost.wait(PATIENCE)
        second = candidate.wait_for_leadership(PATIENCE)
        candidate.resign()
        assert first.token < second.token < candidate.wait_for_leadership(PATIENCE).token
    assert [changes.get(timeout=PATIENCE) for _ in range(6)] == [True, False] * 3
    assert client.election(name).leader() is None


def test_closing_the_client_ends_its_candidates(client, other, name):
    leader = client.election(name).candidate()
    leader.wait_for_leadership(PATIENCE)
    waiter = client.election(name).candidate()
    with pytest.raises(baton.Busy):
        waiter.wait_for_leadership(0)
    client.close()
    assert not leader.is_leader
    with pytest.raises(baton.Closed):
        waiter.wait_for_leadership()
    assert other.election(name).leader() is None


def test_a_nested_candidate_ends_with_the_enclosing_hold(baton_server, client, name):
    started = []

    def start(outer):
        started.append(client.election(name).candidate())
        term = started[0].wait_for_leadership(PATIENCE)
        baton_server.revoke(outer)
        assert term.lost.wait(PATIENCE)

    assert run_under(client, "lock", f"outer-{name}", start)
    with pytest.raises(baton.Lost):
        started[0].wait_for_leadership(PATIENCE)


def test_a_service_of_the_same_name_is_not_a_leader(client, name):
    with client.service(name).register("host:1"):
        assert client.election(name).leader() is None


def test_status_omits_foreign_keys(client, name):
    with client.election(name).campaign() as term:
        client.kv.put(f"{name}/foreign", "x")
        status = client.election(name).status()
    assert [each.token for each in status.holders + status.waiters] == [term.token]


def test_the_lowest_priority_number_is_elected_with_its_final_token(client, other, baton_server, name):
    election = client.election(name)
    with baton_server.client() as third:
        with election.campaign():
            other.election(name).candidate("late", priority=2)
            successor(election)
            preferred = third.election(name).candidate("preferred", priority=0)
            eventually(lambda: [each.priority for each in election.status().waiters] == [0, 2])
        term = preferred.wait_for_leadership(PATIENCE)
        assert term.token == election.leader().token
        term.put(f"fenced-{name}", "x")


def test_a_handover_is_not_a_loss_even_if_the_stream_reports_it_first(proxy, other, name):
    def respond_late(request):
        response = proxy.forward(request)
        eventually(lambda: term._inner._entry._withheld)
        with pytest.raises(baton.Lost):
            term.check()
        return response

    proxy.once("/v1/hand-over", respond_late)
    with baton.Client(proxy.endpoint) as client, client.election(name).campaign() as term:
        candidate = other.election(name).candidate(priority=1)
        term.hand_over(successor(client.election(name)))
    assert candidate.wait_for_leadership(PATIENCE).token > term.token


def test_a_candidate_with_a_priority_campaigns_again_after_a_handover(client, other, name):
    first = client.election(name).candidate("a", priority=1)
    term = first.wait_for_leadership(PATIENCE)
    second = other.election(name).candidate("b", priority=1)
    successor(client.election(name))
    term.hand_over("b")
    assert not first.is_leader
    second.wait_for_leadership(PATIENCE).hand_over(successor(client.election(name)))
    first.wait_for_leadership(PATIENCE)


def test_a_candidate_stops_its_work_before_a_handover(baton_server, other, name):
    calls = queue.Queue()

    def on_term(is_leader, term):
        if not is_leader:
            term.release()
            calls.put([other.election(name).leader().value for _ in range(5)][-1])

    with baton_server.client(ttl=4 * PATIENCE, stop_margin=2 * PATIENCE) as client:
        term = client.election(name).candidate("a", priority=1, on_term=on_term).wait_for_leadership(PATIENCE)
        other.election(name).candidate("c", priority=1)
        other.election(name).candidate("b", priority=2)
        eventually(lambda: len(other.election(name).status().waiters) == 2)
        term.hand_over("b")
        assert calls.get_nowait() == "a"
        assert other.election(name).leader().value == "b"


def test_a_candidate_runs_again_after_a_refused_handover(client, name):
    changes = queue.Queue()
    with client.election(name).candidate(on_change=changes.put) as candidate:
        first = candidate.wait_for_leadership(PATIENCE)
        with pytest.raises(baton.Conflict):
            first.hand_over("absent")
        second = candidate.wait_for_leadership(PATIENCE)
        assert (first.lost.is_set(), second.lost.is_set(), second.token) == (True, False, first.token)
        assert client.health().error is None
    assert [changes.get(timeout=PATIENCE) for _ in range(4)] == [True, False] * 2


def test_an_asyncio_candidate_runs_again_after_a_refused_handover(baton_server, name):
    async def main():
        changes = []
        async with baton_server.aio_client() as client:
            candidate = client.election(name).candidate(on_change=changes.append)
            first = await candidate.wait_for_leadership(PATIENCE)
            with pytest.raises(baton.Conflict):
                await first.hand_over("absent")
            assert (await candidate.wait_for_leadership(PATIENCE)).token == first.token
        assert changes == [True, False] * 2

    asyncio.run(main())


@pytest.mark.parametrize("action", ["resign", "close"])
def test_a_listener_that_waits_for_the_caller_does_not_block_it(baton_server, other, name, action, caplog):
    returned = threading.Event()
    with baton_server.client(close_timeout=0.1) as client:
        candidate = client.election(name).candidate(on_change=lambda is_leader: is_leader or returned.wait())
        try:
            term = candidate.wait_for_leadership(PATIENCE)
            getattr(candidate, action)()
            assert "listener" in caplog.text
            eventually(lambda: isinstance(client.health().error, baton.Busy))
            assert other.election(name).leader().token == term.token
        finally:
            returned.set()
        eventually(lambda: client.health().error is None)


def test_a_leader_that_another_thread_releases_campaigns_again(client, name):
    tokens = []

    def lead(term):
        tokens.append(term.token)
        if len(tokens) == 1:
            threading.Thread(target=term.release).start()
            term.lost.wait(PATIENCE)
            term.check()

    client.election(name).run(lead)
    assert tokens[0] < tokens[1]


def test_a_refused_handover_keeps_the_leadership(client, name):
    with client.election(name).campaign() as term:
        with pytest.raises(baton.Conflict):
            term.hand_over("absent")
        term.check()


def test_a_handover_with_an_unknown_outcome_ends_the_leadership(proxy, name):
    proxy.rules["/v1/hand-over"] = lambda _: refusal("INTERNAL")
    with baton.Client(proxy.endpoint) as client:
        term = client.election(name).candidate().wait_for_leadership(PATIENCE)
        with pytest.raises(baton.OutcomeUnknown):
            term.hand_over("b")
        assert term.lost.is_set()


@pytest.mark.parametrize("from_listener", [False, True])
@pytest.mark.parametrize("action", ["resign", "close", "close the client"])
def test_a_term_is_released_after_its_listener_returns(client, other, name, action, from_listener):
    started, leaders = threading.Event(), queue.Queue()

    def end():
        {"resign": candidate.resign, "close": candidate.close, "close the client": client.close}[action]()

    def on_change(is_leader):
        started.wait(PATIENCE)
        if not is_leader:
            leaders.put([other.election(name).leader() for _ in range(5)][-1])
        elif from_listener and candidate.leadership.token == token:
            end()

    candidate = client.election(name).candidate(on_change=on_change)
    token = candidate.wait_for_leadership(PATIENCE).token
    rival = other.election(name).candidate()
    successor(other.election(name))
    started.set()
    if not from_listener:
        end()
    assert leaders.get(timeout=PATIENCE).token == token
    rival.wait_for_leadership(PATIENCE)
    candidate.close()


def test_a_signal_does_not_wait_for_the_start_of_its_term_but_the_stop_does(client, name):
    calls = queue.Queue()

    def on_term(is_leader, term):
        calls.put((is_leader, term.lost.wait(PATIENCE)))

    candidate = client.election(name).candidate(on_term=on_term)
    candidate.wait_for_leadership(PATIENCE)
    candidate.close()
    assert [calls.get_nowait() for _ in range(2)] == [(True, True), (False, True)]


def test_a_candidate_has_one_listener(client, name):
    with pytest.raises(baton.Invalid, match="either on_change or on_term"):
        client.election(name).candidate(on_change=print, on_term=print)


def test_candidates_name_the_leader_with_its_latest_value(client, other, name):
    first = client.election(name).candidate("a")
    first.wait_for_leadership(PATIENCE).proclaim("a2")
    assert first.leader() == other.election(name).candidate("b").leader() == other.election(name).leader()
    assert first.leader().value == "a2"


def test_a_candidate_does_not_name_itself_while_its_term_is_being_stopped(client, other, name):
    leaders = queue.Queue()

    def on_change(is_leader):
        if not is_leader:
            leaders.put((other.election(name).leader().value, candidate.leader()))

    candidate = client.election(name).candidate("a", on_change=on_change)
    candidate.wait_for_leadership(PATIENCE).proclaim("a2")
    candidate.close()
    assert leaders.get_nowait() == ("a2", None)


def test_a_candidate_does_not_name_itself_before_it_knows_of_its_term(proxy, name):
    elected, asked = threading.Event(), threading.Event()

    def respond_late(request):
        response = proxy.forward(request)
        elected.set()
        asked.wait(PATIENCE)
        return response

    proxy.rules["/v1/session/acquire"] = respond_late
    with baton.Client(proxy.endpoint) as client:
        candidate = client.election(name).candidate("a")
        assert elected.wait(PATIENCE)
        leader, is_leader = candidate.leader(), candidate.is_leader
        asked.set()
        assert (leader, is_leader) == (None, False)
