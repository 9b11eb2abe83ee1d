"""Service registration and discovery, and group membership."""

import dataclasses
import math
from collections.abc import Generator, Mapping
from typing import Any, Self

from .._core.engine import EngineRef
from .._core.hold import Entry
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.retries import Retries, is_transient
from .._core.supervisor import supervise
from .._core.timing import ALLOWANCE, Signal, Slots, backoff, now, wait_any
from .._core.wire import Json
from ..errors import BatonError, Closed, Denied, Invalid, Lost, QuotaExceeded
from ..records import Instance, Status
from ._view import View


class Membership(ProcessLocal):
    """A presence in a group or a service, restored after a session loss. Start it with `await` or `async with`."""

    _refusal = ("a membership or registration", "pass the group or service instead")

    def __init__(self, engine: EngineRef, body: Json) -> None:
        self._engine = engine
        self._body = body
        self._entry: Entry | None = None
        self._mutex = Slots(1)
        self._retries = Retries(f"the registration {body}")
        self._closed = Signal()
        self._swapped = Signal()
        # Whether a failed update may have replaced the current entry.
        self._in_doubt = False
        self.replaced: Signal = Signal()
        """Fires when another client has replaced or removed this one, which then stays away."""

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        if self._entry is None:
            await self._publish(None)
            engine = self._engine()
            engine.health_checks.add(self._retries.error)
            task = engine.spawn(supervise(f"the registration {self._body}", self._maintain))
            task.add_done_callback(lambda _: engine.health_checks.discard(self._retries.error))
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Leaves the group or service. Idempotent."""
        self._closed._set()
        if self._entry:
            await self._entry.release()

    def _request(self, changes: Json | None) -> Json:
        """Returns the Acquire request for an update, or for restoring the presence if `changes` is None."""
        return self._body

    def _adopt(self, entry: Entry, changes: Json | None) -> None:
        self._entry, self._in_doubt = entry, False

    async def _publish(self, changes: Json | None, replacing: Entry | None = None) -> None:
        """Acquires under a new ID and then releases the old one, so that discovery sees no gap."""
        await self._mutex.acquire(math.inf)
        old = self._entry
        try:
            if replacing and old is not replacing:
                return
            if self._closed.is_set():
                raise Closed("the registration is closed")
            loss = old and old.error()
            if loss and loss.code == "REPLACED" and not self._in_doubt:
                self.replaced._set()
                raise loss
            was_in_doubt, self._in_doubt = self._in_doubt, True
            try:
                self._adopt(await self._engine().acquire(self._request(changes), None, self._closed), changes)
            except Invalid, Denied, QuotaExceeded:
                self._in_doubt = was_in_doubt
                raise
            self._swapped._pulse()
        finally:
            self._mutex.release()
        if old:
            await old.release(ALLOWANCE)

    async def _maintain(self) -> None:
        failures = 0
        while (entry := self._entry) and not self._closed.is_set() and not self.replaced.is_set():
            if not entry.lost.is_set():
                failures = 0
                self._retries.recover()
                await wait_any(math.inf, entry.lost, self._swapped, self._closed)
                continue
            try:
                await self._publish(None, replacing=entry)
            except Closed:
                return
            except BatonError as error:
                log.warning("%s is not registered: %s", self._body, error)
                if not is_transient(error):
                    self._retries.fail(error)
                delay = backoff(failures) if is_transient(error) else self._retries.delay()
                await wait_any(now() + delay, self._closed, self.replaced)
                failures += 1
        await self.close()


class Registration(Membership):
    """A registered instance of a service."""

    def __init__(self, engine: EngineRef, service: str, instance: Instance) -> None:
        super().__init__(engine, {"service": service})
        self._instance = instance
        self.draining: Signal = Signal()
        """Set while the instance is draining, for example after `batonctl service drain`."""

    async def update(
        self, *, weight: int | None = None, status: Status | None = None, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Changes the given fields. Raises `Lost` if the registration has been replaced."""
        if self._entry is None:
            raise RuntimeError("the instance is not registered yet: start the registration with await or async with")
        if self.replaced.is_set():
            raise Lost("another client has replaced or removed the registration", "REPLACED")
        fields = {"weight": weight, "status": status, "metadata": metadata}
        await self._publish({name: value for name, value in fields.items() if value is not None})

    async def drain(self) -> None:
        """Tells clients to send no new requests to the instance."""
        await self.update(status="DRAINING")

    def _request(self, changes: Json | None) -> Json:
        instance = dataclasses.replace(self._instance, **(changes or {}))
        # The server forgets an operator's drain when the session ends.
        if self._entry and self._entry.error() and self.draining.is_set() and "status" not in (changes or {}):
            instance = dataclasses.replace(instance, status="DRAINING")
        return {**self._body, "instance": {**vars(instance), "metadata": dict(instance.metadata)}}

    def _adopt(self, entry: Entry, changes: Json | None) -> None:
        self._instance = dataclasses.replace(self._instance, **(changes or {}))
        super()._adopt(entry, changes)
        entry.updated._subscribe(self._mirror_drain)
        self._mirror_drain()

    def _mirror_drain(self) -> None:
        if self._entry and self._entry.draining:
            self.draining._set()
        else:
            self.draining._clear()


class Service:
    """A named set of instances."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    def register(
        self,
        address: str,
        *,
        id: str = "",  # noqa: A002 (the protocol's name)
        weight: int = 1,
        status: Status = "READY",
        metadata: Mapping[str, str] | None = None,
    ) -> Registration:
        """Registers an instance, replacing any other with the same ID. The ID defaults to the address."""
        return Registration(self._engine, self._name, Instance(address, id, weight, status, dict(metadata or {})))

    async def find(self) -> list[Instance]:
        """Returns all instances, whatever their status, ordered by ID."""
        response = await self._engine().read("/v1/service/find", {"service": self._name})
        return [_instance(found) for found in response.get("instances", ())]

    def watch(self) -> View[list[Instance]]:
        """Follows the result of `find`."""
        known: dict[str, Instance] = {}

        def apply(changes: Json) -> list[Instance]:
            if changes.get("snapshot"):
                known.clear()
            for removed in changes.get("removed", ()):
                known.pop(removed, None)
            known.update((instance.id, instance) for instance in map(_instance, changes.get("instances", ())))
            return [known[key] for key in sorted(known)]

        return View(self._engine, "/v1/service/changes", {"service": self._name}, apply)


class Group:
    """A named set of live members."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    def join(self, member: str, value: str = "") -> Membership:
        """Joins the group, replacing any member with the same name."""
        return Membership(self._engine, {"group": self._name, "member": member, "value": value})

    async def members(self) -> dict[str, str]:
        """Returns the value of each member by name."""
        response = await self._engine().read("/v1/group/list", {"group": self._name})
        return {found["member"]: found.get("value", "") for found in response.get("members", ())}


def _instance(found: Json) -> Instance:
    address = found.get("address", "")
    return Instance(
        address,
        found.get("id") or address,
        found.get("weight", 1),
        found.get("status", "READY"),
        found.get("metadata", {}),
    )
