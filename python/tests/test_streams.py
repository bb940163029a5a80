"""Generators in functions and actors."""

import asyncio
import itertools
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from support import Gate, eventually, journal_class

import meseta
from meseta import ClusterExecutor
from meseta._stream import ITEMS_AHEAD

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor() -> Iterator[ClusterExecutor]:
    executor = ClusterExecutor(1, retries=1)
    yield executor
    executor.terminate_workers()


def test_items_arrive_before_the_end_and_before_the_exception(executor: ClusterExecutor, gate: Gate) -> None:
    blocked = gate.function()

    def produce() -> Iterator[object]:
        yield 1
        yield blocked()
        yield executor.submit(abs, -3)
        raise KeyError

    stream = executor.submit(produce).result()
    assert next(stream) == 1
    gate.await_call().send(b"2")
    assert [next(stream), next(stream)] == [b"2", 3]
    with pytest.raises(KeyError):
        next(stream)
    assert list(stream) == []


@pytest.mark.parametrize("is_dropped", [False, True])
def test_generator_waits_for_its_reader_and_ends_without_one(
    executor: ClusterExecutor, is_dropped: bool
) -> None:
    journal = executor.spawn(Journal)

    def produce() -> Iterator[int]:
        number = 0
        try:
            for number in itertools.count():
                yield number
        finally:
            journal.add(number).result()

    stream: Any = executor.submit(produce).result()
    assert list(itertools.islice(stream, 100)) == list(range(100))
    if is_dropped:
        del stream
    else:
        stream.close()
    executor.submit(int).result()
    [last] = journal.read().result()
    assert last <= 100 + ITEMS_AHEAD


def test_streams_pass_between_calls(executor: ClusterExecutor) -> None:
    def numbers() -> Iterator[int]:
        yield from range(100)

    def add_two_streams() -> int:
        first, second = (executor.submit(numbers).result() for _ in range(2))
        return sum(left + right for left, right in zip(first, second, strict=True))

    assert executor.submit(add_two_streams).result() == 9900
    assert list(executor.submit(lambda: executor.map(abs, range(3))).result()) == [0, 1, 2]
    assert executor.submit(sum, executor.submit(numbers)).result() == 4950
    delegated: Any = executor.submit(lambda: executor.submit(sum, executor.submit(numbers)))
    assert delegated.result() == 4950
    doubled = executor.spawn(Journal).run(lambda items: (2 * n for n in items), executor.submit(numbers))
    assert sum(doubled.result()) == 9900


def test_async_generator_is_cancelled_while_it_waits(executor: ClusterExecutor) -> None:
    class Model:
        has_ended = False

        async def generate(self) -> AsyncIterator[str]:
            try:
                yield "first"
                await asyncio.Event().wait()
            finally:
                self.has_ended = True

        def count(self) -> Iterator[int]:
            yield from range(50)

        def is_idle(self) -> bool:
            return self.has_ended

    model = executor.spawn(Model)

    async def read() -> None:
        assert [number async for number in await model.count()] == list(range(50))
        stream = await model.generate()
        assert await anext(stream) == "first"
        stream.close()

    asyncio.run(read())
    eventually(lambda: model.is_idle().result())


def test_lost_stream_is_not_repeated(executor: ClusterExecutor) -> None:
    def crash() -> Iterator[int]:
        yield 1
        os._exit(7)

    stream = executor.submit(crash).result()
    assert next(stream) == 1
    with pytest.raises(meseta.WorkerLostError):
        next(stream)


def test_shutdown_does_not_wait_for_a_stream_without_a_reader() -> None:
    with ClusterExecutor(1) as executor:
        endless = executor.submit(lambda: (n for n in itertools.count())).result()
        short = executor.submit(lambda: (n for n in range(3)))
    assert list(short.result()) == [0, 1, 2]
    assert list(itertools.islice(endless, ITEMS_AHEAD)) == list(range(ITEMS_AHEAD))
    with pytest.raises(meseta.CallAbortedError, match="before the end of the generator"):
        next(endless)


@pytest.mark.parametrize("is_same", [True, False])
def test_shutdown_waits_for_a_reader_whose_worker_is_starting(is_same: bool) -> None:
    with ClusterExecutor(1) as other, ClusterExecutor(1) as executor:
        stream = executor.submit(lambda: (n for n in range(100))).result()
        total = executor.spawn(Journal).run(sum, stream) if is_same else other.submit(sum, stream)
    assert total.result() == 4950


def test_reader_of_a_stream_is_not_repeated(executor: ClusterExecutor) -> None:
    stream = executor.spawn(Journal).run(lambda: (n for n in [7, 0]))
    with pytest.raises(meseta.WorkerLostError):
        executor.submit(lambda items: executor.submit(next, items).result() and os._exit(7), stream).result()


def test_call_behind_an_unread_stream_is_explained(
    executor: ClusterExecutor, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("meseta._pool.REPORT_STALL_SECS", 0)
    stream: Any = executor.submit(lambda: (n for n in itertools.count())).result()
    waiting = executor.submit(int)
    eventually(lambda: "read or close its stream" in caplog.text)
    stream.close()
    assert waiting.result() == 0
