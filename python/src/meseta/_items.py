"""The owner's queue between a generator and the readers of its stream. Only the scheduling thread uses it."""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from meseta import _unread
from meseta._call import when_resolved
from meseta._future import DONE, Outcome, Reply
from meseta._payload import Payload
from meseta._stream import ITEMS_AHEAD

EXHAUSTED = Outcome.of_error(StopIteration())


class _Item(NamedTuple):
    payload: Payload
    receipt: Reply


class _Reader(NamedTuple):
    reply: Reply
    is_gone: Callable[[], bool]


class ItemQueue:
    """Holds the items that a generator has yielded, and then its end.

    `notify` runs a function in a thread that may run the user's code.
    """

    def __init__(self, notify: Callable[[Callable[[], object]], None]) -> None:
        self._notify = notify
        self._items: deque[_Item] = deque()
        self._readers: deque[_Reader] = deque()
        self._end: Outcome | None = None

    def is_stalled(self) -> bool:
        """Reports whether the generator waits for a reader."""
        return self._end is None and len(self._items) >= ITEMS_AHEAD

    def put(self, payload: Payload, receipt: Reply) -> None:
        """Adds an item. The receipt is sent when a reader has taken it."""
        if self._end is not None:
            receipt(EXHAUSTED)
            return
        self._items.append(_Item(payload, receipt))
        self._serve()

    def take(self, reply: Reply, is_gone: Callable[[], bool]) -> None:
        """Sends the next item to a reader as soon as there is one, unless that reader is gone by then."""
        self._readers.append(_Reader(reply, is_gone))
        self._serve()

    def finish(self, outcome: Outcome) -> None:
        """Records the end of the generator's call."""
        if self._end is None:
            self._end = outcome if outcome.has_failed else EXHAUSTED
            self._serve()
        elif outcome.has_failed:
            self._report(outcome)

    def cut(self, error: Outcome) -> None:
        """Ends the generator. Readers get the remaining items, and then the error."""
        self._end = error
        items = self._items
        self._items = deque(item._replace(receipt=lambda _: None) for item in items)
        for item in items:
            item.receipt(EXHAUSTED)

    def close(self) -> None:
        """Ends the generator, and discards its items."""
        if self._end is not None and self._end is not EXHAUSTED:
            self._report(self._end)
        self.cut(EXHAUSTED)
        self._items.clear()
        self._serve()

    def _serve(self) -> None:
        self._readers = deque(reader for reader in self._readers if not reader.is_gone())
        while self._readers and self._items:
            item = self._items.popleft()
            item.receipt(DONE)
            when_resolved(Outcome(item.payload), self._readers.popleft().reply)
        while self._readers and self._end is not None:
            self._readers.popleft().reply(self._end)
            # A generator raises its exception only once.
            self._end = EXHAUSTED

    def _report(self, failure: Outcome) -> None:
        self._notify(lambda: _unread.report(failure.error()))
