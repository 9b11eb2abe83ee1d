"""A job handler that child processes can import."""

import os
import signal
import time

from support import PATIENCE

import baton


def obey(job):
    """Acts on a payload of the form `ACTION [KEY]`."""
    action, _, key = job.text.partition(" ")
    if action == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    elif action == "hang":
        time.sleep(2 * PATIENCE)
    elif action == "raise":
        raise ValueError("bad job")
    elif action == "refuse":
        raise baton.JobFailed("malformed", permanent=True)
    else:
        job.check()
        job.set_result(key, str(os.getpid()))
