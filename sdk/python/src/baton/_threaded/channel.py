"""The messages between a worker and one of its child processes: JSON objects with a length prefix and a `type`.

| Sender | Type       | Meaning                                                                                        |
| ------ | ---------- | ---------------------------------------------------------------------------------------------- |
| Parent | `setup`    | The pickled `handler` and push middleware, and the `imports` that unpickling them needs        |
| Child  | `ready`    | The handler is loaded, unless there is an `error`                                              |
| Parent | `run`      | A `job`, its `origin` and the state of its `claim`                                             |
| Parent | `claim`    | A later state of the `claim`                                                                   |
| Child  | `progress` | The `progress` of the running job                                                              |
| Child  | `done`     | The job's `effects` for the acknowledgement, and a `failure` or `postpone` delay if it has one |

Both sides read at all times, so either may send while a job runs.
"""

import asyncio
import json
import struct
from typing import BinaryIO

from .._core.wire import Json

_LENGTH = struct.Struct("!I")


def encode(message: Json) -> bytes:
    body = json.dumps(message).encode()
    return _LENGTH.pack(len(body)) + body


async def receive(reader: asyncio.StreamReader) -> Json | None:
    """Returns the next message, or None at the end of the channel."""
    try:
        (length,) = _LENGTH.unpack(await reader.readexactly(_LENGTH.size))
        return dict(json.loads(await reader.readexactly(length)))
    except EOFError, OSError, ValueError:
        return None


def receive_blocking(reader: BinaryIO) -> Json | None:
    """Returns the next message, or None at the end of the channel."""
    try:
        (length,) = _LENGTH.unpack(reader.read(_LENGTH.size))
        return dict(json.loads(reader.read(length)))
    except struct.error, OSError, ValueError:
        return None
