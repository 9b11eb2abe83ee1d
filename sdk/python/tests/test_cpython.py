"""CPython's own tests for `threading.Lock`, `RLock` and `Semaphore`, run against Baton's.

They come with the interpreter; Debian packages them as libpython3-testsuite.
"""

import uuid

import pytest
from test import lock_tests

EXCLUDED = {
    "test_at_fork_reinit": "calls a private hook of CPython's locks; test_process.py covers forks",
    "test_release_save_unacquired": "calls a private method of CPython's RLock",
    "test_recursion_count": "calls a private method of CPython's RLock",
    "test__is_owned": "calls a private method of CPython's RLock",
}
EXCLUDED_FOR_SEMAPHORES = {
    "test_release_unacquired": "a release ends a hold, so it cannot raise the limit; see set_limit()",
    "test_repr": "expects the class name and the free permits, which only the cluster knows",
}


def without(excluded):
    def decorate(suite):
        for case in excluded:
            if hasattr(suite, case):
                setattr(suite, case, None)
        return suite

    return decorate


class Factories:
    @pytest.fixture(autouse=True)
    def connect(self, client):
        # The suites count threads, so the client's thread has to exist before they start.
        with client.lock(uuid.uuid4().hex):
            self.client = client


@without(EXCLUDED)
class TestLock(Factories, lock_tests.LockTests):
    def locktype(self):
        return self.client.lock(uuid.uuid4().hex)


@without(EXCLUDED)
class TestRLock(Factories, lock_tests.RLockTests):
    def locktype(self):
        return self.client.rlock(uuid.uuid4().hex)


@without(EXCLUDED_FOR_SEMAPHORES)
class TestSemaphore(Factories, lock_tests.SemaphoreTests):
    def semtype(self, value=1):
        return self.client.semaphore(uuid.uuid4().hex, value)
