"""The program of a worker's child process. Handlers run on its main thread."""

import base64
import contextlib
import io
import os
import pickle
import queue
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, BinaryIO

from .._core.timing import Signal, now
from .._core.wire import Json
from ..aio import _outcome
from ..aio._job import BaseJob, Claim, Origin
from ..errors import JobFailed, Lost, Postpone
from ..records import PushMiddleware
from . import channel, runner
from .handler import Job, call_handler

# Whether this process is a child that is importing its handler.
is_loading = False
# Keeps a handler that reports in a tight loop from flooding the parent's event loop.
_PROGRESS_INTERVAL = 0.1


class _Claim:
    """A replica of the parent's claim. It expires by the clock, in case the parent is frozen."""

    def __init__(self, token: int, state: Json) -> None:
        self.token = token
        self.lost = Signal()
        self.ended = False
        self.update(state)

    def update(self, state: Json) -> None:
        self._state = state
        if state["lost"]:
            self.lost._set()

    def time_left(self) -> float:
        return 0.0 if self.lost.is_set() else max(float(self._state["deadline"]) - now(), 0.0)

    def check(self) -> None:
        if lost := self._state["lost"]:
            raise Lost(*lost)
        if self.ended:
            raise Lost("the handler has ended", "RELEASED")
        if now() >= self._state["session_deadline"]:
            raise Lost("the session was not renewed before its deadline", "RENEWAL_FAILED")


class _Job(Job):
    """A job without a client. Its loss callbacks run on the thread that reads the channel."""

    def __init__(self, message: Json, claim: _Claim, origin: Origin, child: _Child) -> None:
        BaseJob.__init__(self, message, claim, origin)
        self.lost = runner.Signal(claim.lost)
        self._child = child
        self._progress: Json | None = None

    def on_lost(self, callback: Callable[[], object]) -> None:
        # A loss during the subscription would otherwise call back twice.
        pending = [callback]
        self._claim.lost._subscribe(lambda: pending and pending.pop()())

    def _publish_progress(self, progress: Json) -> None:
        previous, self._progress = self._progress, progress
        # A fork of the handler must not write to the channel.
        if previous is None and os.getpid() == self._child.pid:
            # The first value does not wait for a thread, which the handler could keep from the GIL.
            self._child.send_progress(self._claim, progress)
            threading.Thread(target=self._forward_progress, args=(progress,), name="baton", daemon=True).start()

    def _forward_progress(self, sent: Json) -> None:
        while not self._claim.ended:
            time.sleep(_PROGRESS_INTERVAL)
            if (latest := self._progress) and latest != sent:
                self._child.send_progress(self._claim, sent := latest)


class _Unpickler(pickle.Unpickler):
    """Imports the parent's main module only if the handler needs it."""

    def __init__(self, setup: Json) -> None:
        super().__init__(io.BytesIO(base64.b64decode(setup["handler"])))
        self._imports = setup["imports"]

    def find_class(self, module: str, name: str) -> Any:
        if module == "__main__" and self._imports:
            from multiprocessing import spawn

            spawn.prepare(self._imports)
            self._imports = None
        return super().find_class(module, name)


class _Child:
    def __init__(self, connection: socket.socket) -> None:
        self.pid = os.getpid()
        self._connection = connection
        self._sending = threading.RLock()
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._is_busy = False
        self._push_middleware: tuple[PushMiddleware, ...] = ()

    def serve(self) -> None:
        reader = self._connection.makefile("rb")
        setup = channel.receive_blocking(reader)
        if not setup or not (handler := self._load(setup)):
            return
        threading.Thread(target=self._read, args=(reader,), name="baton", daemon=True).start()
        self._send({"type": "ready"})
        while job := self._jobs.get():
            raised = call_handler(handler, job)
            job._claim.ended = True
            job._claim.lost._set()
            # The process may be killed before it exits.
            for stream in (sys.stdout, sys.stderr):
                with contextlib.suppress(Exception):
                    stream.flush()
            if os.getpid() != self.pid:
                # A fork of the handler has no say in the outcome.
                os._exit(0 if raised is None else 1)
            self._is_busy = False
            self._send({"type": "done", "effects": job._effects, **_describe(raised)})

    def send_progress(self, claim: Claim, progress: Json) -> None:
        # After `done`, the parent would take the message for the progress of the next job.
        with self._sending:
            if not claim.ended:
                self._send({"type": "progress", "progress": progress})

    def _load(self, setup: Json) -> Callable[[Job], object] | None:
        global is_loading
        sys.argv, is_loading = setup["imports"]["sys_argv"], True
        try:
            loaded: tuple[Callable[[Job], object], tuple[PushMiddleware, ...]] = _Unpickler(setup).load()
        except Exception as error:
            self._send({"type": "ready", "error": _outcome.reason(error)})
            return None
        is_loading = False
        handler, self._push_middleware = loaded
        return handler

    def _send(self, message: Json) -> None:
        with self._sending, contextlib.suppress(OSError):  # The reader notices that the parent is gone.
            self._connection.sendall(channel.encode(message))

    def _read(self, reader: BinaryIO) -> None:
        while message := channel.receive_blocking(reader):
            if message["type"] == "run":
                claim = _Claim(int(message["job"]["fencing_token"]), message["claim"])
                self._is_busy = True
                origin = Origin(message["queue"], self._push_middleware)
                self._jobs.put(_Job(message["job"], claim, origin, self))
            elif message["type"] == "claim":
                claim.update(message["claim"])
        if self._is_busy:
            os.killpg(0, signal.SIGKILL)
        self._jobs.put(None)


def _describe(raised: Exception | None) -> Json:
    """Returns the fields of `done` for a handler's exception. `failure` has the arguments of `ChildFailed`."""
    if raised is None:
        return {}
    if isinstance(raised, Postpone):
        return {"postpone": raised.delay}
    failure: Json = {"reason": _outcome.reason(raised), "stack_trace": _outcome.stack_trace(raised)}
    if isinstance(raised, JobFailed):
        # A subclass may not have called the constructor.
        failure.update(retry_in=getattr(raised, "retry_in", None), permanent=bool(getattr(raised, "permanent", False)))
    return {"failure": failure}


def _die_with_parent(lifeline: int) -> None:
    """Has the kernel kill the process group when the parent's end closes, even if a handler never releases the GIL."""
    if sys.platform == "linux":
        import fcntl

        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)


def main() -> None:
    connection, lifeline = map(int, sys.argv[1:3])
    for descriptor in (connection, lifeline):
        os.set_inheritable(descriptor, False)
    _die_with_parent(lifeline)
    # systemd signals every process of a service, but the parent decides when a handler stops. Unlike SIG_IGN, these
    # handlers are not inherited by programs that the handler runs.
    numbers = (signal.SIGTERM, signal.SIGINT)
    for number in numbers:
        signal.signal(number, lambda *_: None)
    os.register_at_fork(after_in_child=lambda: [signal.signal(number, signal.SIG_DFL) for number in numbers])
    with socket.socket(fileno=connection) as sock:
        _Child(sock).serve()
