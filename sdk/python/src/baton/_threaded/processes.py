"""The child processes of a worker, as the parent sees them."""

import asyncio
import base64
import contextlib
import math
import os
import pickle
import signal
import socket
import subprocess
import sys

from .. import aio
from .._core.dial import keep_from_forks
from .._core.hold import Tenure
from .._core.timing import Signal, backoff, now, uncancellable, wait_any
from .._core.wire import Json
from ..aio._outcome import ChildFailed
from ..errors import BatonError, Invalid, Postpone
from ..records import PushMiddleware
from . import channel, child
from .handler import Handler

# A fresh interpreter, because a fork would copy locks that the application's other threads hold.
_BOOTSTRAP = f"import sys; sys.path[:] = sys.argv[3:]; from {child.__name__} import main; main()"
# Time for an idle child to run its exit handlers.
_EXIT_TIMEOUT = 1.0
_EXIT_POLL = 0.01
# Time for the handler of a cancelled job to stop by itself, before its process is killed.
_CANCEL_TIMEOUT = 5.0
# How often a child is checked for an exit that its own children hide by keeping the channel open.
_CHECK_INTERVAL = 1.0


class Processes:
    """Keeps one child for each slot of a worker. The worker claims no job for a child that is still starting."""

    def __init__(self, handler: Handler, push_middleware: tuple[PushMiddleware, ...]) -> None:
        if os.name != "posix":
            raise Invalid("processes=True needs a POSIX system: use threads on this platform")
        if child.is_loading:
            raise Invalid('importing the handler starts another worker: start it under `if __name__ == "__main__":`')
        try:
            pickled = base64.b64encode(pickle.dumps((handler, push_middleware))).decode()
        except Exception as error:
            raise Invalid(
                f"cannot send the handler {handler!r} to a child process: {error}; with processes=True, the handler, "
                "middleware and push_middleware must be defined at the top level of a module, or otherwise be picklable"
            ) from None
        self._setup = {"type": "setup", "handler": pickled, "imports": _imports()}
        self._children: list[_Child] = []
        self._changed = Signal()
        self._has_started = False

    @property
    def size(self) -> int:
        return sum(not each.ended.is_set() for each in self._children)

    async def maintain(self, worker: aio.Worker, until: Signal) -> None:
        slots = [asyncio.ensure_future(self._keep_child(worker, until)) for _ in range(worker._concurrency)]
        await uncancellable(asyncio.gather(*slots))

    async def _keep_child(self, worker: aio.Worker, until: Signal) -> None:
        failures = 0
        while not worker._stopping.is_set():
            try:
                await self._run_child(worker, until)
                failures = 0
            except (BatonError, OSError) as error:
                if self._has_started:
                    worker._report(error)
                elif not worker._stopping.is_set():
                    worker._fail(error)
                await wait_any(now() + backoff(failures), worker._stopping)
                failures += 1

    async def _run_child(self, worker: aio.Worker, until: Signal) -> None:
        process = _Child()
        try:
            if not await process.start(self._setup, worker._stopping):
                return
            self._has_started = True
            self._children.append(process)
            self._changed._pulse()
            worker._slot_freed._pulse()
            await process.watch(until)
        finally:
            if process in self._children:
                self._children.remove(process)
            await uncancellable(process.close())

    async def dispatch(self, job: aio.Job) -> None:
        # Waits only if an idle child has died since the claim.
        while not (idle := [each for each in self._children if not each.job and not each.ended.is_set()]):
            await self._changed.wait()
        await idle[0].run(job)


class _Child:
    """One child, which leads a process group so that the handler's subprocesses end with it."""

    def __init__(self) -> None:
        self.job: aio.Job | None = None
        # Fires when the child can take no more jobs.
        self.ended = Signal()
        self._reaped = Signal()
        self._reply: asyncio.Future[Json] = asyncio.get_running_loop().create_future()
        self._writer: asyncio.StreamWriter | None = None
        self._reader: asyncio.Task[None] | None = None
        self._is_ready = False
        with contextlib.ExitStack() as ours, contextlib.ExitStack() as theirs:
            descriptors = []
            sockets = []
            for _ in range(2):
                near, far = socket.socketpair()
                keep_from_forks(ours.enter_context(near))
                sockets.append(near)
                descriptors.append(theirs.enter_context(far).fileno())
            self._channel, self._lifeline = sockets
            command = [sys.executable, "-c", _BOOTSTRAP, *map(str, descriptors), *map(str, sys.path)]
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, pass_fds=descriptors, start_new_session=True
            )
            ours.pop_all()

    async def start(self, setup: Json, stopping: Signal) -> bool:
        """Waits until the child has loaded the handler. Returns False if the worker stops first."""
        reader, self._writer = await asyncio.open_connection(sock=self._channel)
        self._reader = asyncio.ensure_future(self._read(reader))
        self._send(setup)
        await wait_any(math.inf, self._reply, self.ended, stopping)
        if stopping.is_set():
            return False
        if not self._reply.done():
            await self._await_exit(_EXIT_TIMEOUT)
        error = self._reply.result().get("error") if self._reply.done() else f"the process {self._describe_exit()}"
        if error:
            raise Invalid(
                f"a child process cannot load the handler: {error}; with processes=True, the handler must be defined "
                "at the top level of a module or script that can be imported"
            )
        self._is_ready = True
        return True

    async def watch(self, until: Signal) -> None:
        while self._process.poll() is None and not await wait_any(now() + _CHECK_INTERVAL, self.ended, until):
            pass

    async def run(self, job: aio.Job) -> None:
        """Runs one job. Cancelling the task only signals the handler, which may still succeed."""
        claim, state = job._claim, _claim_state(job._claim)
        self.job = job
        self._reply = reply = asyncio.get_running_loop().create_future()
        self._send({"type": "run", "job": job._message, "claim": state, "queue": job.queue})
        endings = (self.ended, job._overdue, job._abandoned)
        deadline = math.inf
        while not reply.done() and not any(ending.is_set() for ending in endings) and now() < deadline:
            if job._is_removed():
                deadline = min(deadline, now() + _CANCEL_TIMEOUT)
            if state != (state := _claim_state(claim)):
                self._send({"type": "claim", "claim": state})
            with contextlib.suppress(asyncio.CancelledError):
                await wait_any(now() + _CHECK_INTERVAL, reply, claim.session._renewed, *endings)
        if not reply.done():
            if not self.ended.is_set():
                self._kill()
            await uncancellable(self._reaped.wait())
            raise ChildFailed(f"the handler's process {self._describe_exit()}")
        self.job = None
        job._effects = reply.result()["effects"]
        if failure := reply.result().get("failure"):
            raise ChildFailed(**failure)
        if (delay := reply.result().get("postpone")) is not None:
            raise Postpone(delay)

    async def close(self) -> None:
        """Ends the child and its process group."""
        self.ended._set()
        if self._writer:
            self._writer.transport.abort()
        else:
            self._channel.close()
        if self._is_ready:
            await self._await_exit(_EXIT_TIMEOUT)
        self._kill()
        await self._await_exit(math.inf)
        self._lifeline.close()
        if self._reader:
            await wait_any(math.inf, self._reader)
        self._reaped._set()

    def _send(self, message: Json) -> None:
        if self._writer and not self.ended.is_set():
            self._writer.write(channel.encode(message))

    async def _read(self, reader: asyncio.StreamReader) -> None:
        try:
            while message := await channel.receive(reader):
                if message["type"] in ("ready", "done") and not self._reply.done():
                    self._reply.set_result(message)
                elif message["type"] == "progress" and self.job:
                    self.job._publish_progress(message["progress"])
        finally:
            self.ended._set()

    def _kill(self) -> None:
        self.ended._set()
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)

    async def _await_exit(self, timeout: float) -> None:
        deadline = now() + timeout
        while self._process.poll() is None and now() < deadline:
            await wait_any(now() + _EXIT_POLL)

    def _describe_exit(self) -> str:
        code = self._process.returncode
        if code is None:
            return "closed its connection to the worker"
        return f"was killed by signal {-code} ({signal.strsignal(-code)})" if code < 0 else f"exited with status {code}"


def _claim_state(claim: Tenure) -> Json:
    """Describes a claim to a child. All processes of a machine share the clock."""
    error = claim.error()
    return {
        "deadline": claim.deadline(),
        "session_deadline": claim.session._deadline,
        "lost": error and [error.reason, error.code],
    }


def _imports() -> Json:
    """Returns the argument of `multiprocessing.spawn.prepare` that imports the main module under another name."""
    main, imports = sys.modules["__main__"], dict[str, object](sys_argv=sys.argv)
    if name := getattr(getattr(main, "__spec__", None), "name", None):
        imports["init_main_from_name"] = name
    elif os.path.isfile(path := getattr(main, "__file__", "")):
        imports["init_main_from_path"] = os.path.abspath(path)
    return imports
