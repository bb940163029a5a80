"""Calls from workers straight to actors."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest
from support import Gate, eventually, journal_class

import meseta
from meseta import Actor, ClusterExecutor

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor() -> Iterator[ClusterExecutor]:
    executor = ClusterExecutor(1)
    yield executor
    executor.terminate_workers()


def started(executor: ClusterExecutor, cls: Any = Journal, **options: Any) -> Actor:
    """Returns an idle actor, so that each worker that gets its handle calls it directly."""
    actor = executor.spawn(cls, **options)
    actor.run(int).result()
    return actor


def test_calls_continue_while_the_script_is_suspended(gate: Gate) -> None:
    script = f"""
import meseta, socket

class Echo:
    def echo(self, value):
        return value

def play(actor):
    connection = socket.create_connection({gate.server.getsockname()})
    connection.recv(1)
    connection.send(b"%d" % sum(len(actor.echo(bytes(size)).result()) for size in [1, 1 << 20]))

with meseta.ClusterExecutor() as executor:
    actor = executor.spawn(Echo)
    actor.echo(1).result()
    executor.submit(play, actor).result()
"""
    with subprocess.Popen([sys.executable, "-c", script]) as process:
        connection = gate.await_call()
        process.send_signal(signal.SIGSTOP)
        try:
            connection.send(b"1")
            assert connection.recv(100) == b"1048577"
        finally:
            process.send_signal(signal.SIGCONT)
    assert process.returncode == 0


def test_calls_keep_their_order_across_both_ways(executor: ClusterExecutor) -> None:
    actor = started(executor)

    def add_all() -> None:
        for number in range(300):
            # A future among the arguments sends a call through the owner.
            added = actor.add(executor.submit(int, number) if number % 100 == 50 else number)
            if number % 100 == 70:
                added.result()

    executor.submit(add_all).result()
    assert actor.read().result() == list(range(300))


def test_futures_of_direct_calls_work_everywhere(executor: ClusterExecutor) -> None:
    actor = started(executor)

    def use_futures() -> Any:
        ended = actor.run(int, "7")
        failed = actor.run(int, "x")
        assert "in worker python-journal" in str(getattr(failed.exception(), "__cause__", None))
        assert isinstance(executor.submit(abs, failed).exception(), ValueError)
        return ended, executor.submit(abs, actor.run(int, "-8")), actor.run(int, "9")

    assert executor.submit(use_futures).result() == (7, 8, 9)


def test_results_with_handles_streams_and_large_arrays_arrive(executor: ClusterExecutor) -> None:
    class Source:
        def __init__(self, journal: Actor) -> None:
            self.journal = journal

        def run(self, function: Any, *args: Any) -> Any:
            return function(*args)

        def handle(self) -> Actor:
            return self.journal

        def nested(self) -> Any:
            return executor.submit(abs, -4).result()

    journal = started(executor)
    source = started(executor, lambda: Source(journal))

    def read_all() -> Any:
        assert source.handle().result() == journal
        assert list(source.run(lambda: (n for n in range(40))).result()) == list(range(40))
        return len(source.run(np.ones, 1 << 20).result()), source.nested().result()

    assert executor.submit(read_all).result() == (1 << 20, 4)


@pytest.mark.parametrize("retries", [0, 1])
def test_crash_of_the_actor_fails_or_repeats_only_the_running_call(
    executor: ClusterExecutor, gate: Gate, retries: int
) -> None:
    actor = started(executor, restarts=1, retries=retries)
    blocked = gate.function()

    def call() -> Any:
        first = actor.run(lambda: blocked() == b"x" and os._exit(7))
        later = [actor.add(number) for number in range(20)]
        return type(first.exception()), [future.result() for future in later]

    future = executor.submit(call)
    gate.await_call().send(b"x")
    if retries:
        gate.await_call().send(b"1")
    assert future.result() == (type(None) if retries else meseta.WorkerLostError, list(range(1, 21)))


def test_kill_ends_a_direct_call(executor: ClusterExecutor, gate: Gate) -> None:
    actor = started(executor)
    blocked = gate.function()
    future = executor.submit(lambda: actor.run(blocked).result())
    connection = gate.await_call()
    executor.kill(actor)
    assert isinstance(future.exception(), meseta.ActorKilledError)
    assert connection.recv(1) == b""


def test_shutdown_waits_for_a_call_that_nobody_awaits(gate: Gate) -> None:
    blocked = gate.function()
    with ClusterExecutor(1) as executor:
        actor = started(executor)
        executor.submit(lambda: bool([actor.run(blocked), actor.run(blocked)])).result()
        executor.shutdown(wait=False)
        for _ in range(2):
            gate.await_call().send(b"1")


def test_direct_call_to_an_event_loop_can_be_cancelled(executor: ClusterExecutor) -> None:
    class Waiter:
        cancelled = 0

        async def wait(self) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                self.cancelled += 1

        def run(self, _: object) -> int:
            return self.cancelled

    async def give_up(actor: Actor) -> None:
        await asyncio.wait_for(actor.wait(), 0.5)

    actor = started(executor, Waiter)
    assert isinstance(executor.submit(give_up, actor).exception(), TimeoutError)
    eventually(lambda: actor.run(None).result() == 1)
