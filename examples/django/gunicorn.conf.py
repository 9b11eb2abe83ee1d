"""Gunicorn's settings. Each worker process has its own session, and is a candidate."""

import os
import threading

from service import tasks

wsgi_app = "service.wsgi"
bind = f"127.0.0.1:{os.environ.get('PORT', '8080')}"
workers = 2
threads = 4


def post_worker_init(worker: object) -> None:
    # Threads do not survive a fork, so the candidate starts here and not on import.
    threading.Thread(target=tasks.campaign, daemon=True).start()


def worker_exit(server: object, worker: object) -> None:
    # The worker has finished its requests. This stops the candidate, and waits for its work.
    tasks.client.close()
