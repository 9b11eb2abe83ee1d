"""Failover, retries and HTTP parsing, against scripted servers."""

import contextlib
import http.server
import itertools
import socket

import pytest
from support import PATIENCE, Mock, background, dead_endpoint, eventually, refusal, reply

import baton

SEVEN = reply({"value": "7"})
REQUEST_ID = "Grpc-Metadata-Baton-Request-Id"


def in_turn(*responses):
    """Returns a script that repeats the last response."""
    remaining = itertools.chain(responses, itertools.repeat(responses[-1]))
    return lambda request: next(remaining)


@contextlib.contextmanager
def scripted(*responses, **options):
    with Mock(in_turn(*responses)) as mock, baton.Client(mock.endpoint, **options) as client:
        yield mock, client.counter("c")


@pytest.mark.parametrize("silent", [False, True])
def test_client_moves_past_a_dead_endpoint_and_stays(silent):
    with dead_endpoint(silent=silent) as dead, Mock(in_turn(SEVEN)) as second, Mock(in_turn(SEVEN)) as third:
        with baton.Client([dead, second.endpoint, third.endpoint], command_timeout=PATIENCE) as client:
            assert [client.counter("c").get() for _ in range(3)] == [7, 7, 7]
            assert (len(second.requests), len(second.connections), third.requests) == (3, 1, [])


def test_short_command_timeout_still_moves_past_a_silent_endpoint():
    with dead_endpoint(silent=True) as dead, Mock(in_turn(SEVEN)) as second:
        with baton.Client([dead, second.endpoint], command_timeout=0.9) as client:
            while not second.requests:
                with contextlib.suppress(baton.Unavailable):
                    client.counter("c").get()


def test_unavailable_names_each_endpoint():
    with dead_endpoint() as first, dead_endpoint() as second:
        with baton.Client([first, second], command_timeout=1) as client, pytest.raises(baton.Unavailable) as raised:
            client.lock("a").acquire()
    assert f"{first}: Connection refused" in str(raised.value)
    assert f"{second}: Connection refused" in str(raised.value)


def test_host_names_are_resolved():
    with Mock(in_turn(SEVEN)) as mock, baton.Client(mock.endpoint.replace("127.0.0.1", "localhost")) as client:
        assert client.counter("c").get() == 7


@pytest.mark.parametrize(
    "failure",
    [
        None,
        reply(b"<html>Bad Gateway</html>", 502),
        reply(b"<html>Welcome</html>"),
        reply([1]),
        reply({"code": 503, "message": "from a proxy"}, 503),
        reply({"code": 5, "message": "from a proxy"}, 404),
        reply({"reason": "from a proxy"}, 503),
        b"HTTP/1.1 307 X\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n",
        b"SSH-2.0\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 99\r\n\r\n{"value":"1"}',
        pytest.param(b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000 + b"\r\n\r\n", id="long header"),
        *map(refusal, ["UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED", "SUPERSEDED"]),
    ],
)
def test_write_is_retried_with_the_same_request_id(failure):
    with scripted(failure, SEVEN) as (mock, counter):
        assert counter.add() == 7
        counter.add()
    first, retry, next_write = (request.headers[REQUEST_ID] for request in mock.seen("/v1/counter"))
    assert first == retry != next_write


@pytest.mark.parametrize(
    "response",
    [
        b'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3;x=y\r\n{"v\r\nA\r\nalue":"7"}\r\n0\r\nT: 1\r\n\r\n',
        b'HTTP/1.0 200 OK\r\nConnection: close\r\n\r\n{"value":"7"}',
        b"HTTP/1.1 100 Continue\r\n\r\n" + SEVEN,
    ],
)
@pytest.mark.parametrize("read_size", [1, 4096])
def test_every_body_framing_is_understood(response, read_size, monkeypatch):
    monkeypatch.setattr("baton._core.http._READ_SIZE", read_size)
    with scripted(response) as (mock, counter):
        assert (counter.get(), counter.get(), len(mock.requests)) == (7, 7, 2)


@pytest.mark.parametrize(
    ("responses", "error"),
    [
        ([refusal("UNAVAILABLE")], baton.Unavailable),
        ([refusal("OVERLOADED")], baton.Unavailable),
        ([None, refusal("UNAVAILABLE")], baton.OutcomeUnknown),
        ([SEVEN, None, refusal("UNAVAILABLE")], baton.OutcomeUnknown),
        ([reply(b"", 504)], baton.OutcomeUnknown),
    ],
)
def test_failed_write_reports_whether_it_may_have_taken_effect(responses, error):
    with scripted(*responses, command_timeout=1) as (_, counter):
        if responses[0] == SEVEN:
            counter.get()
        with pytest.raises(error):
            counter.add()


@pytest.mark.parametrize(
    ("reason", "error"),
    [
        ("INVALID_ARGUMENT", baton.Invalid),
        ("NOT_FOUND", baton.NotFound),
        ("CONFLICT", baton.Conflict),
        ("PERMISSION_DENIED", baton.Denied),
        ("UNAUTHENTICATED", baton.Denied),
        ("QUOTA_EXCEEDED", baton.QuotaExceeded),
        ("UNSUPPORTED", baton.Unsupported),
        ("FROM_THE_FUTURE", baton.OutcomeUnknown),
    ],
)
def test_final_error_keeps_its_reason_and_is_not_retried(reason, error):
    with scripted(refusal(reason)) as (mock, counter), pytest.raises(error) as raised:
        counter.add()
    assert (raised.value.reason, len(mock.requests)) == (reason, 1)


def test_body_over_the_server_limit_is_invalid(client, name):
    with pytest.raises(baton.Invalid, match="exceeds the limit"):
        client.kv.put(name, bytes(16 << 20))


def test_large_body_within_the_limit_is_sent(client, name):
    client.kv.put(name, bytes(1 << 20))
    assert client.kv.get(name).value == bytes(1 << 20)


def test_large_body_is_sent_without_100_continue(monkeypatch):
    monkeypatch.setattr(http.server.BaseHTTPRequestHandler, "handle_expect_100", lambda handler: True)
    with Mock(in_turn(reply({"header": {"revision": "7"}}))) as mock, baton.Client(mock.endpoint) as client:
        assert client.kv.put("k", bytes(1 << 20)) == 7


def test_unknown_route_is_unsupported_only_if_no_endpoint_serves_it():
    with Mock(in_turn(reply(b"Not Found", 404)), is_member=False) as foreign, Mock(in_turn(SEVEN)) as member:
        with baton.Client([foreign.endpoint, member.endpoint]) as client:
            assert client.counter("c").get() == 7
        with baton.Client(foreign.endpoint) as client, pytest.raises(baton.Unsupported, match="is a Baton member"):
            client.counter("c").get()


def test_proxys_404_is_retried_once_the_cluster_has_served_a_call():
    with scripted(SEVEN, reply(b"<html>Not Found</html>", 404), SEVEN) as (mock, counter):
        assert [counter.get(), counter.get(), len(mock.requests)] == [7, 7, 3]


def test_closed_idle_connection_does_not_count_against_the_endpoint():
    with Mock(in_turn(SEVEN, None, SEVEN)) as first, Mock(in_turn(SEVEN)) as second:
        with baton.Client([first.endpoint, second.endpoint]) as client:
            assert [client.counter("c").get() for _ in range(2)] == [7, 7]
    assert second.requests == []


def test_concurrent_calls_share_one_login_after_the_token_expires():
    tokens = []

    def script(request):
        if request.path == "/v3/auth/authenticate":
            tokens.append(f"token{len(tokens)}")
            return reply({"token": tokens[-1]})
        if request.path.endswith("/batch"):
            return refusal("UNSUPPORTED")
        return refusal("UNAUTHENTICATED") if request.headers["Authorization"] == "token0" else SEVEN

    with Mock(script) as mock, baton.Client(mock.endpoint, user="u:p") as client:
        calls = [background(client.counter("c").get) for _ in range(20)]
        assert [call.result(PATIENCE) for call in calls] == [7] * 20
    assert tokens == ["token0", "token1"]


def test_observer_drops_repeated_responses_and_accepts_a_lower_revision():
    def stream(*terms):
        message = b'{"result":{"revision":"%d","leader":{"fencing_token":"%d"}}}\n'
        return reply(b"".join(message % term for term in terms))

    with Mock(in_turn(stream((9, 5)), stream((10, 5)))) as mock, baton.Client(mock.endpoint) as client:
        with client.election("e").observe() as view:
            leaders = iter(view)
            assert next(leaders).token == 5
            eventually(lambda: len(mock.requests) >= 3)
            following = background(next, leaders)
            mock.script = in_turn(stream((3, 2)))
            assert following.result(PATIENCE).token == 2


def test_view_reports_and_logs_an_outage_once(proxy, name, caplog):
    with baton.Client(proxy.endpoint) as client, client.config(name) as view:
        assert view.is_current
        proxy.cut()
        eventually(lambda: len(proxy.seen("/v1/follow")) >= 3)
        assert not view.is_current
        proxy.down = False
        eventually(lambda: view.is_current)
    assert not view.is_current
    assert [message.partition(":")[0] for message in caplog.messages] == [
        f"view of prefix {name!r} is not current",
        f"view of prefix {name!r} is current again",
    ]


def test_close_ends_a_call_in_progress():
    with dead_endpoint() as dead, baton.Client(dead, command_timeout=3600) as client:
        pending = background(client.counter("c").get)
        client.close()
        assert isinstance(pending.exception(PATIENCE), baton.Closed)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_hedges_go_round_the_addresses_of_a_name(monkeypatch, scheme):
    monkeypatch.setattr("baton._core.hedge.DELAYS", (0.05, 0.05))
    monkeypatch.setattr("baton._core.hedge._LIFETIME", 10_000)
    with dead_endpoint(silent=True) as first, dead_endpoint(silent=True) as second:
        ports, dialed = [int(each.partition(":")[2]) for each in (first, second)], []
        found = [socket.getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM)[0] for port in ports]
        connect = socket.socket.connect
        monkeypatch.setattr(socket, "getaddrinfo", lambda *arguments, **options: found)
        monkeypatch.setattr(socket.socket, "connect", lambda sock, to: dialed.append(to[1]) or connect(sock, to))
        with baton.Client(f"{scheme}://localhost", command_timeout=3600) as client:
            background(client.counter("c").get)
            eventually(lambda: len(dialed) >= 4)
    assert dialed[:4] == ports * 2
