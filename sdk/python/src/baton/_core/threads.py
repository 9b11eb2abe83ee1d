"""The identity of a thread."""

import threading


def this_thread() -> object:
    """Returns a value that is equal only within one thread or greenlet. A new thread can reuse the ID alone."""
    return threading.get_ident(), threading.current_thread()
