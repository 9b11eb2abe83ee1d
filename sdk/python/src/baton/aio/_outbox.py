"""The acknowledgements that wait for a worker's next claim, so that one commit does both."""

import asyncio

from .._core.wire import Json
from ._job import Job


class Acknowledgement:
    def __init__(self, job: Job) -> None:
        self.message: Json = {"id": job.id, "fencing_token": str(job.token)}
        # False if the attempt must send the acknowledgement separately.
        self.is_delivered: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def resolve(self, outcome: bool | Exception) -> None:
        """Only the first call has an effect."""
        if self.is_delivered.done():
            return
        if isinstance(outcome, Exception):
            self.is_delivered.set_exception(outcome)
        else:
            self.is_delivered.set_result(outcome)


class Outbox:
    """Open only while the next claim is imminent."""

    def __init__(self) -> None:
        self.is_open = False
        self.held: list[Acknowledgement] = []

    def take(self, most: int) -> list[Acknowledgement]:
        """Removes the oldest acknowledgements. The caller must resolve them."""
        taken, self.held = self.held[:most], self.held[most:]
        return taken

    def close(self) -> None:
        """Has the waiting and later acknowledgements sent separately."""
        self.is_open = False
        for acknowledgement in self.take(len(self.held)):
            acknowledgement.resolve(False)
