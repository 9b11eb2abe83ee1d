"""Times lock and unlock: latency.py baton|etcd URL NAME. ../README.md describes the input and output."""

import sys
import time

from locks import LOCKS


def main() -> None:
    system, url, name = sys.argv[1:]
    lock = LOCKS[system](url)(name)
    for line in sys.stdin:
        nanoseconds: list[int] = []
        for _ in range(int(line)):
            start = time.perf_counter_ns()
            unlock = lock()
            locked = time.perf_counter_ns()
            unlock()
            unlocked = time.perf_counter_ns()
            nanoseconds += locked - start, unlocked - locked
        print(nanoseconds, flush=True)


if __name__ == "__main__":
    main()
