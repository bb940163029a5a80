"""The *scheduling thread*, which changes the pools and the values of all executors in the process.

These thus need no locks, calls can depend on those of another executor, and Ctrl-C cannot interrupt a change.
The thread never waits for the cluster, and runs none of the user's code.
"""

import functools
import logging
import os
import threading
from collections.abc import Callable
from queue import SimpleQueue

logger = logging.getLogger("meseta.executor")

Events = SimpleQueue[Callable[[], object]]

_queues: dict[int, Events] = {}


def start() -> None:
    """Starts the thread, unless this process has one."""
    events = Events()
    if _queues.setdefault(os.getpid(), events) is events:
        threading.Thread(target=_run, args=[events], name="meseta-scheduler", daemon=True).start()


def post(function: Callable[..., object], *args: object) -> bool:
    """Runs a function in the thread, and reports whether there is one. A forked process has none."""
    events = _queues.get(os.getpid())
    if events is not None:
        events.put(functools.partial(function, *args))
    return events is not None


def _run(events: Events) -> None:
    while True:
        try:
            events.get()()
        except Exception:
            logger.exception("the executor has failed")
