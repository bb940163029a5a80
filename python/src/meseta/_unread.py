"""Prints the exceptions that nobody has read."""

import atexit
import logging
import math
import threading
import time
import weakref
from collections import Counter
from concurrent.futures import CancelledError
from typing import Protocol

from meseta.errors import ActorKilledError, CallAbortedError

logger = logging.getLogger("meseta.executor")

# Within this time, further exceptions of the same type are only counted.
REPEAT_SECS = 10.0
# The program itself has requested these.
REQUESTED = (CancelledError, CallAbortedError, ActorKilledError)


class Holder(Protocol):
    """An object with an exception that may still be read."""

    def _report_if_unread(self) -> None: ...


holders: weakref.WeakSet[Holder] = weakref.WeakSet()
# A garbage collection can start a report within another one.
_lock = threading.RLock()
_printed_at: dict[str, float] = {}
_omitted: Counter[str] = Counter()


def report(error: BaseException) -> None:
    """Logs an exception that can no longer be read."""
    if isinstance(error, REQUESTED):
        return
    name = type(error).__name__
    with _lock:
        if time.monotonic() - _printed_at.get(name, -math.inf) < REPEAT_SECS:
            _omitted[name] += 1
            return
        _printed_at[name] = time.monotonic()
        _report_omitted(name)
    logger.error("a call has failed, and nobody has read its result", exc_info=error)


def _report_omitted(name: str) -> None:
    if count := _omitted.pop(name, 0):
        logger.error("%d more calls whose results nobody has read have failed with %s", count, name)


@atexit.register
def _report_rest() -> None:
    for holder in list(holders):
        holder._report_if_unread()
    for name in list(_omitted):
        _report_omitted(name)
