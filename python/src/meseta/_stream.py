"""The two ends of a generator that runs in a worker. The owner has the queue between them."""

from collections import deque
from collections.abc import AsyncGenerator, Generator
from concurrent.futures import Future, wait
from contextlib import aclosing, closing
from typing import Any, Self

from meseta._actor import Close, OpenStream, Put, Recipient, Take
from meseta._future import Outcome
from meseta._payload import Handle, Reference
from meseta._pickling import pack

# A generator pauses when it has yielded this many items that nobody has taken.
ITEMS_AHEAD = 16


class Stream[T](Handle):
    """The result of a call that has returned a generator. Iterate over it with `for` or `async for`.

    An exception of the generator is raised after its last item. When a stream is closed or dropped, the
    generator ends as it does in one process. If several calls get the same stream, each item reaches one.
    """

    def __init__(self, queue: Recipient) -> None:
        self._queue = queue
        # The item of an interrupted wait belongs to the next one.
        self._requested: deque[Future[Outcome]] = deque()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        request = self._request()
        try:
            outcome = request.result()
            wait(outcome.payload.fetch())
        except BaseException:
            self._requested.append(request)
            raise
        item: T = outcome.value()
        return item

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        import asyncio

        request = self._request()
        try:
            outcome = await asyncio.wrap_future(request)
            for arrival in outcome.payload.fetch():
                await asyncio.to_thread(wait, [arrival])
        except BaseException:
            self._requested.append(request)
            raise
        try:
            item: T = outcome.value()
        except StopIteration:
            raise StopAsyncIteration from None
        return item

    def close(self) -> None:
        """Discards the remaining items, and ends the generator at one of its next `yield` statements."""
        self._requested.clear()
        self._queue.begin(Close())

    def __reduce__(self) -> tuple[Any, ...]:
        return Stream, (Reference(self._queue),)

    def _request(self) -> Future[Outcome]:
        try:
            return self._requested.popleft()
        except IndexError:
            return self._queue.begin(Take())


class Producer:
    """Turns the running call into a stream, and sends its items."""

    def __init__(self, owner: Recipient) -> None:
        self._owner = owner
        # A receipt arrives when its item is taken, and is a failure if the stream is closed.
        self._receipts: deque[Future[Outcome]] = deque()
        owner.begin(OpenStream())

    def run(self, generator: Generator[object]) -> None:
        """Runs a generator until it ends or its stream is closed."""
        with closing(generator):
            for item in generator:
                if any(receipt.result().has_failed for receipt in self._put(item)):
                    return

    async def run_async(self, generator: Generator[object] | AsyncGenerator[object]) -> None:
        """Does the same in an event loop."""
        import asyncio

        items = generator if isinstance(generator, AsyncGenerator) else _as_async(generator)
        async with aclosing(items):
            async for item in items:
                for receipt in self._put(item):
                    if (await asyncio.wrap_future(receipt)).has_failed:
                        return

    def _put(self, item: object) -> list[Future[Outcome]]:
        """Sends an item, and returns the receipts that are needed before the next one."""
        self._receipts.append(self._owner.begin(Put(), pack(item)))
        due = []
        while self._receipts and (len(self._receipts) >= ITEMS_AHEAD or self._receipts[0].done()):
            due.append(self._receipts.popleft())
        return due


async def _as_async(generator: Generator[object]) -> AsyncGenerator[object]:
    with closing(generator):
        for item in generator:
            yield item
