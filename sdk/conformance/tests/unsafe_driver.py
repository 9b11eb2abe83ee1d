#!/usr/bin/env python3
"""A deliberately unsafe driver: it holds a lock for as long as one `/v1/hold` connection lasts.

The member releases the lock when a proxy closes its side of the connection, while this client keeps trusting the last promise. The
runner must report that as an overlap. Only `lock`, `check` and `finish` are supported, without TLS.
"""

import http.client
import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Iterator

output = threading.Lock()
numbers = itertools.count(1)
holds: dict[int, Hold] = {}


def emit(**event: object) -> None:
    with output:
        print(json.dumps(event), flush=True)


class Hold:
    def __init__(self, name: str) -> None:
        self.finished = threading.Event()
        self.deadline = 0.0
        self.token = ""
        self._name = name
        self._connection = http.client.HTTPConnection(os.environ["BATON_ENDPOINTS"].split(",")[0].removeprefix("http://"))

    def promises(self) -> Iterator[None]:
        """Yields after each promise that the lock is held."""
        sent = time.monotonic()
        ttl_ms = 1000 * int(os.environ["BATON_TTL"].removesuffix("s"))
        request = {"lock": self._name, "ttl_ms": ttl_ms, "keep_on_disconnect": False}
        self._connection.request("POST", "/v1/hold", json.dumps(request))
        for line in self._connection.getresponse():
            result = json.loads(line)["result"]
            if "held" in result:
                self.token = result["fencing_token"]
                self.deadline = sent + int(result["safe_until_ms"]) / 1000
                yield


def lock(command_id: int, name: str) -> None:
    hold, work = Hold(name), next(numbers)
    holds[work] = hold
    promises = hold.promises()
    next(promises)
    threading.Thread(target=list, args=[promises], daemon=True).start()
    emit(id=command_id, event="started", work=work, token=hold.token)
    hold.finished.wait()
    emit(id=command_id, event="done")


def main() -> None:
    emit(event="ready")
    for command in map(json.loads, sys.stdin):
        if command["op"] == "lock":
            threading.Thread(target=lock, args=[command["id"], command["name"]], daemon=True).start()
        elif command["op"] == "finish":
            holds[command["work"]].finished.set()
            emit(id=command["id"], event="done")
        elif command["op"] == "check":
            is_safe = time.monotonic() < holds[command["work"]].deadline
            emit(id=command["id"], event="done", error=None if is_safe else "Lost")
        else:
            emit(id=command["id"], event="done", error="Unsupported")


if __name__ == "__main__" and sys.argv[1:] != ["--build"]:
    main()
