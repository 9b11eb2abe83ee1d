"""Waiting, raw API calls, and a scriptable HTTP server and proxy."""

import contextlib
import http.client
import http.server
import json
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass

import baton
from baton._core import timing

PATIENCE = 60
CAPABILITIES = "/v1/capabilities"
KINDS = ["lock", "semaphore", "leader", "job", "shard"]


def eventually(condition):
    """Polls until `condition` returns a true value, and returns that value."""
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.02)
    return value


def background(function, *arguments):
    """Calls a function in a new thread and returns its future."""
    future = Future()

    def run():
        try:
            future.set_result(function(*arguments))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def run_under(client, kind, name, work):
    """Calls `work` once with a hold, job or shard. Raises its exception, or else returns the SDK's `Lost`, if any."""
    outcome, stop = Future(), Future()

    def once(held):
        if not outcome.done():
            try:
                outcome.set_result(work(held))
            except BaseException as error:
                outcome.set_exception(error)
        if kind in ("job", "shard"):
            stop.result(PATIENCE)()

    lost = None
    try:
        if kind in ("job", "shard"):
            if kind == "job":
                client.queue(name).push("x")
            worker = (
                client.queue(name).worker(once, grace=0.5)
                if kind == "job"
                else client.shards(name, count=1).worker(once)
            )
            stop.set_result(worker.stop)
            worker.wait()
        elif kind == "leader":
            client.election(name).run(once)
        elif kind == "bare":
            lock = client.lock(name)
            lock.acquire()
            once(lock.held)
            lock.release()
        else:
            with client.lock(name) if kind == "lock" else client.semaphore(name, 1) as held:
                once(held)
    except baton.Lost as error:
        lost = error
    outcome.result(0)
    return lost


def connect(endpoint):
    return contextlib.closing(http.client.HTTPConnection(endpoint.removeprefix("http://"), timeout=PATIENCE))


def call(server, path, **body):
    with connect(server.endpoint) as connection:
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        message = json.load(response)
        assert response.status == 200, message
        return message


def line(server, name, kind="lock"):
    """Returns the holders and waiters of a resource."""
    return call(server, "/v1/line", **{kind: name}).get("places", [])


def await_line(server, name, length, kind="lock"):
    eventually(lambda: len(line(server, name, kind)) == length)
    return line(server, name, kind)


def expire_session(server, name, kind="lock", position=0):
    call(server, "/v1/session/close", session=line(server, name, kind)[position]["session"])


@contextlib.contextmanager
def dead_endpoint(*, silent=False):
    """Reserves a port that refuses connections, or accepts them and never responds."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        if silent:
            sock.listen()
        yield f"127.0.0.1:{sock.getsockname()[1]}"


def reply(body, status=200):
    content = body if isinstance(body, bytes) else json.dumps(body).encode()
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(content), content)


def refusal(reason, message="refused"):
    return reply({"code": 9, "message": message, "reason": reason}, 400)


@dataclass
class Seen:
    path: str
    headers: dict
    body: dict
    connection: socket.socket


class Mock:
    """Responds with the bytes that `script(request)` returns. None drops the connection.

    The mock of a member passes the client's check of the floor, which `requests` then omits.
    """

    def __init__(self, script=None, *, is_member=True):
        self.script = script
        self.requests = []
        self.connections = set()
        mock = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self):
                mock.connections.add(self.connection)
                with contextlib.suppress(OSError, http.client.HTTPException):
                    super().handle()
                mock.connections.discard(self.connection)

            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                path = self.path.partition("?")[0]
                if is_member and path == CAPABILITIES:
                    self.wfile.write(reply({"version": "0.2.0", "feature_level": 22}))
                    return
                request = Seen(path, dict(self.headers), body, self.connection)
                mock.requests.append(request)
                self.close_connection = not mock.respond(request, self.wfile)

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.socket.listen(128)
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"

    def respond(self, request, output):
        response = self.script(request)
        output.write(response or b"")
        return response is not None and b"Connection: close" not in response

    def seen(self, path):
        return [request for request in self.requests if request.path == path]

    def drop_connections(self):
        for connection in self.connections.copy():
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *raised):
        self._server.shutdown()
        self._server.server_close()
        self.drop_connections()


class Proxy(Mock):
    """Forwards to a real server, except for the paths in `rules`, whose functions act like a mock's script."""

    def __init__(self, upstream):
        super().__init__(is_member=False)
        self.rules = {}
        self.down = False
        self._upstream = upstream

    def cut(self):
        self.down = True
        self.drop_connections()

    def forward(self, request):
        return b"".join(self._relay(request))

    def once(self, path, rule):
        def apply(request):
            del self.rules[path]
            return rule(request)

        self.rules[path] = apply

    def lose_next_response(self, path):
        self.once(path, lambda request: self.forward(request) and None)

    def respond(self, request, output):
        if self.down:
            return False
        if rule := self.rules.get(request.path):
            response = rule(request)
            output.write(response or b"")
            return response is not None
        for part in self._relay(request):
            output.write(part)
        return True

    def _relay(self, request):
        headers = {name: value for name, value in request.headers.items() if name != "Content-Length"}
        with connect(self._upstream) as connection:
            connection.request("POST", request.path, json.dumps(request.body), headers)
            response = connection.getresponse()
            yield b"HTTP/1.1 %d X\r\nTransfer-Encoding: chunked\r\n\r\n" % response.status
            while part := response.read1():
                yield b"%x\r\n%s\r\n" % (len(part), part)
            yield b"0\r\n\r\n"


def shorten_ttl(proxy: Proxy) -> Callable[[baton.Client | baton.aio.Client], None]:
    """Makes new sessions renew often, and returns a function that makes one miss its deadline, but not its lease."""

    def open_session(request: Seen) -> bytes:
        with connect(proxy._upstream) as connection:
            token = {name: value for name, value in request.headers.items() if name == "Authorization"}
            connection.request("POST", request.path, json.dumps(request.body), token)
            return reply({**json.load(connection.getresponse()), "ttl_ms": 1500})

    def miss_deadline(client: baton.Client | baton.aio.Client) -> None:
        refused = threading.Event()
        proxy.rules["/v1/session/renew"] = lambda request: refused.set() or reply(b"", 502)
        # No earlier renewal can succeed after this one.
        assert refused.wait(PATIENCE)
        getattr(client, "_inner", client)._engine()._session._deadline = timing.now()
        assert client.state in ("suspended", "lost")

    proxy.rules["/v1/session/open"] = open_session
    return miss_deadline
