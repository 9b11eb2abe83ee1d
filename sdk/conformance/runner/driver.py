"""The runner's side of the driver protocol, which turns commands and events into evidence."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass

from .api import Json
from .history import Span
from .system import Process
from .waiting import Changes, expect, now


@dataclass(frozen=True)
class Event:
    kind: str
    fields: Json
    received: float

    @property
    def error(self) -> str | None:
        return self.fields.get("error") or None

    @property
    def message(self) -> str:
        return str(self.fields.get("message", ""))

    def __str__(self) -> str:
        return f"{self.error} ({self.message})" if self.error else "success"


class Driver:
    """A running driver process."""

    def __init__(
        self, name: str, process: Process, stdin: asyncio.WriteTransport, spans: list[Span], log: Callable[[str], None]
    ) -> None:
        self.name = name
        self.process = process
        self._stdin = stdin
        self.spans = spans
        #: Whether the client has a grace period.
        self.has_grace = False
        self.commands: list[Command] = []
        self.works: list[Work] = []
        self._log = log
        self._ready: Event | None = None
        self._broken: str | None = None
        self._changes = Changes()

    async def read_events(self) -> None:
        """Dispatches the driver's events until it exits or violates the protocol."""
        problem = "exited"
        async for line in await self.process.output():
            received = now()
            self._log(f"{self.name} < {line.decode(errors='replace').rstrip()}")
            try:
                fields = json.loads(line)
                event = Event(fields["event"], fields, received)
                if event.kind == "ready":
                    self._ready = event
                else:
                    self.commands[fields["id"] - 1].receive(event)
            except (ValueError, LookupError, TypeError) as error:
                problem = f"violated the protocol with {line!r}: {error!r}"
                break
            self._changes.notify()
        self._broken = problem
        self._changes.notify()

    async def wait(self, what: str, condition: Callable[[], object]) -> None:
        await self._changes.wait(what, lambda: condition() or self._broken)
        expect(condition(), f"while the runner waited for {what}, {self.name} {self._broken}; see {self.process.log}")

    async def ready(self) -> Event:
        await self.wait("the driver to start", lambda: self._ready)
        assert self._ready
        return self._ready

    def send(self, op: str, **fields: object) -> Command:
        command = Command(self, len(self.commands) + 1, {"op": op, **fields})
        self.commands.append(command)
        line = json.dumps({"id": command.id, **command.fields})
        self._log(f"{self.name} > {line}")
        expect(not self._stdin.is_closing(), f"{self.name} exited; see {self.process.log}")
        self._stdin.write(f"{line}\n".encode())
        return command

    async def hold(self, name: str, **fields: object) -> Work:
        """Enters a lock block."""
        return await self.send("lock", name=name, **fields).started()

    async def push(self, queue: str, *payloads: str) -> None:
        for payload in payloads:
            await self.send("push", queue=queue, payload=payload).ends_with(None)


class Command:
    """A command that was sent, and the events that it has caused so far."""

    def __init__(self, driver: Driver, number: int, fields: Json) -> None:
        self.driver = driver
        self.id = number
        self.fields = fields
        self.sent = now()
        self.works: list[Work] = []
        self.result: Event | None = None
        #: Called with each work that starts.
        self.on_start: Callable[[Work], None] = lambda _: None
        self._events: list[Event] = []

    def __str__(self) -> str:
        return f"`{self.fields['op']}` (command {self.id} of {self.driver.name})"

    def events(self, kind: str) -> list[Event]:
        return [event for event in self._events if event.kind == kind]

    def receive(self, event: Event) -> None:
        self._events.append(event)
        if event.kind == "started":
            self.works.append(Work(self, event))
            self.driver.works.append(self.works[-1])
            self.on_start(self.works[-1])
        elif event.kind in ("signal", "lost"):
            work = {work.number: work for work in self.works}[event.fields["work"]]
            work.signal = work.signal or event
            if event.kind == "lost":
                work.lost = event
            work.ended = work.ended or bool(event.fields.get("ended"))
        elif event.kind == "done":
            if self.result:
                raise ValueError("a second `done` for one command")
            self.result = event

    async def wait(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for something that must happen before the command ends."""
        await self.driver.wait(f"{what} of {self}", lambda: condition() or self.result)
        expect(condition(), f"{self} ended with {self.result} while the runner waited for {what}")

    async def started(self, count: int = 1) -> Work:
        """Returns the command's `count`th work."""
        await self.wait(f"the start of work no. {count}", lambda: len(self.works) >= count)
        return self.works[count - 1]

    async def done(self) -> Event:
        await self.driver.wait(f"the end of {self}", lambda: self.result)
        assert self.result
        return self.result

    async def ends_with(self, *errors: str | None) -> Event:
        """Expects one of these errors, where `None` is success."""
        result = await self.done()
        expected = " or ".join(error or "success" for error in errors)
        expect(result.error in errors, f"{self} ended with {result}, expected {expected}")
        return result

    def cancel(self) -> Command:
        return self.driver.send("cancel", target=self.id)


class Work:
    """The body of a lock block, a leader's callback, a job handler or a shard handler."""

    def __init__(self, command: Command, started: Event) -> None:
        self.command = command
        self.driver = command.driver
        self.number: int = started.fields["work"]
        self.token = int(started.fields["token"])
        self.started = started.received
        self.payload: str | None = started.fields.get("payload")
        self.attempt: int | None = started.fields.get("attempt")
        self.max_attempts: int | None = started.fields.get("max_attempts")
        self.batch: dict[str, int] | None = started.fields.get("batch")
        self.job: str = started.fields.get("job", "")
        self.last_error: str = started.fields.get("last_error", "")
        self.shard: str = started.fields.get("shard", "")
        self.signal: Event | None = None
        #: For a shard, the signal of a loss as opposed to a handoff.
        self.lost: Event | None = None
        #: Whether the work was told to finish, or the library has ended it.
        self.ended = False
        if self.shard:
            resource = f"{command.fields['group']} shard {self.shard}"
        else:
            resource = command.fields.get("name") or f"job {self.job}"
        self.span: Span = Span(resource, self.driver.name, self.token, command.sent, started.received)
        if command.works and self._resumes(command.works[-1]):
            # As one span, the two terms overlap with any holder in between.
            self.span = command.works[-1].span
        elif not command.fields.get("shared") and "limit" not in command.fields:
            self.driver.spans.append(self.span)

    def _resumes(self, term: Work) -> bool:
        """Whether this work may continue the hold of its candidate's previous term."""
        may_resume = self.command.fields["op"] == "lead" and self.driver.has_grace
        return may_resume and term.token == self.token and term.ended and not term.span.evicted

    def send(self, op: str, **fields: object) -> Command:
        return self.driver.send(op, work=self.number, **fields)

    async def verdict(self, check: Command) -> bool:
        """Returns whether a `check` command succeeded, and records the evidence."""
        # A shard that is being handed off is still owned.
        if (await check.ends_with(None, "Lost", *(["Handoff"] if self.shard else []))).error == "Lost":
            return False
        self.span.confirm(check.sent + check.fields.get("stall_ms", 0) / 1000)
        return True

    async def is_safe(self) -> bool:
        return await self.verdict(self.send("check"))

    async def has_signal(self) -> bool:
        """Reads the signal as child work would. Unlike the `signal` event, the result is ordered after all earlier events."""
        return bool((await self.send("step").ends_with(None)).fields["signalled"])

    async def expect_safe(self, when: str) -> None:
        expect(await self.is_safe(), f"check() of {self.span} failed {when}")
        expect(not self.signal, f"{self.span} got the loss signal {when}")

    async def expect_lost(self, when: str) -> None:
        expect(not await self.is_safe(), f"check() of {self.span} succeeded {when}")

    async def expect_over(self, when: str) -> None:
        """Expects that child work would stop, whether it watches the signal or calls check()."""
        expect(await self.has_signal(), f"{self.span} had no signal {when}")
        await self.expect_lost(when)

    async def check_until(self, stop: Callable[[], object]) -> None:
        """Checks repeatedly until a check fails or `stop` is true."""
        while not stop() and await self.is_safe():
            await asyncio.sleep(0.05)

    async def signalled(self) -> Event:
        # A bare hold outlives its command.
        waiter = self.driver if self.command.fields["op"] == "acquire" else self.command
        await waiter.wait("the loss signal", lambda: self.signal)
        assert self.signal
        return self.signal

    async def resume(self) -> bool:
        """Waits for the verdict on signalled work, and returns whether its hold is valid again."""
        signal, self.signal = self.signal, None
        command = self.send("resume")
        result = await command.ends_with(None, "Lost")
        if result.error:
            self.signal = signal
            return False
        expect(result.fields["token"] == str(self.token), f"{self.span} resumed with token {result.fields['token']}")
        self.span.confirm(command.sent)
        return True

    def finish(self, outcome: str = "ok", **fields: object) -> Command:
        self.ended = True
        return self.send("finish", outcome=outcome, **fields)

    async def leave(self, *errors: str | None) -> None:
        """Ends a lock block, and expects one of `errors`, or success."""
        finish = self.finish()
        if not (await self.command.ends_with(*errors or (None,))).error:
            # A block that ends without Lost claims that the hold was safe until its end.
            self.span.confirm(finish.sent)
