"""Actors, and calls between workers, on a healthy cluster."""

import asyncio
import functools
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, CancelledError, ThreadPoolExecutor, wait
from typing import Any

import pytest
from support import PACKAGE, PATIENCE_SECS, Gate, eventually, journal_class, running_tasks, states, tasks

import meseta
from meseta import Actor, Client, ClusterExecutor, JobSpec, TaskSize

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor(bare_python: str) -> Iterator[ClusterExecutor]:
    executor = ClusterExecutor(2, mem="256MB", python=bare_python)
    yield executor
    executor.terminate_workers()


def test_actor_keeps_its_state_and_the_order_of_short_and_long_calls(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal, entries=[executor.submit(int)])
    for number in range(1, 3000):
        actor.add(number)
        if number % 1000 == 0:
            actor.run(time.sleep, 0.3)
    assert isinstance(actor.run(int, "x").exception(), ValueError)
    assert actor.read().result() == list(range(3000))


def test_call_that_awaits_a_future_holds_back_only_its_own_caller(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)
    actor.add(executor.submit(lambda: actor.add("from the function").result()))
    assert actor.read().result() == ["from the function", 1]


def test_failure_and_cancellation_pass_along_a_long_chain(executor: ClusterExecutor, gate: Gate) -> None:
    blocked = gate.function()
    first = last = executor.submit(lambda: int(blocked()))
    for _ in range(2000):
        last = executor.submit(abs, last)
    cancelled = executor.submit(abs, first)
    dependent = executor.submit(abs, cancelled)
    assert cancelled.cancel()
    with pytest.raises(CancelledError):
        dependent.result()
    gate.await_call().send(b"x")
    assert isinstance(last.exception(), ValueError)


def test_handles_and_futures_work_in_another_executor(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)
    with ClusterExecutor(1) as other:
        other.submit(lambda entry: actor.add(entry), {"a": executor.submit(abs, -1)}).result()
        assert other.submit(lambda: actor).result() == actor
    assert actor.read().result() == [{"a": 1}]


def test_every_worker_finds_an_actor_by_its_name(executor: ClusterExecutor) -> None:
    def add(own: ClusterExecutor, entry: int) -> None:
        own.actor("log").add(entry).result()

    executor.spawn(Journal, name="log")
    executor.submit(add, executor, 1).result()
    executor.spawn(Journal).run(add, executor, 2).result()
    assert executor.actor("log").read().result() == [1, 2]
    with pytest.raises(ValueError, match="another actor"):
        executor.spawn(Journal, name="log")
    executor.submit(executor.kill, executor.actor("log")).result()
    assert isinstance(executor.submit(add, executor, 3).exception(), LookupError)


def test_tree_of_actors_ends_with_its_last_handle(executor: ClusterExecutor, meseta_client: Client) -> None:
    class Tree:
        def __init__(self, depth: int) -> None:
            self.children = [executor.spawn(Tree, depth - 1) for _ in range(2 if depth else 0)]

        def size(self) -> Any:
            return 1 + sum(child.size().result() for child in self.children)

    root = executor.submit(executor.spawn, Tree, 2).result()
    assert root.size().result() == 7
    assert len(running_tasks(meseta_client, "python-tree")) == 7
    del root
    eventually(lambda: states(meseta_client, "python-tree") == ["stopped"])


@pytest.mark.parametrize("workers", [1, 3])
def test_functions_that_await_functions_need_no_further_workers(workers: int) -> None:
    executor = ClusterExecutor(workers)

    def fibonacci(n: int) -> int:
        return n if n < 2 else sum(executor.map(fibonacci, [n - 1, n - 2]))

    def count_down(n: int) -> Any:
        return executor.submit(count_down, n - 1) if n else "done"

    with executor:
        assert executor.submit(fibonacci, 12).result() == 144
        last = executor.submit(lambda: count_down(500).result())
    assert last.result() == "done"


def test_replicas_share_the_calls(executor: ClusterExecutor, gate: Gate) -> None:
    pool = executor.spawn(Journal, replicas=2)
    slow = pool.run(gate.function())
    gate.await_call()
    fast = pool.run(int)
    assert wait([slow, fast], return_when=FIRST_COMPLETED).done == {fast}


def test_calls_overlap_with_async_methods_or_concurrency(executor: ClusterExecutor) -> None:
    class Signal:
        def __init__(self) -> None:
            self.event = asyncio.Event()

        async def receive(self, journal: Actor) -> Any:
            await self.event.wait()
            return await journal.add(None)

        def send(self) -> None:
            self.event.set()

    actor = executor.spawn(Signal)
    journal = executor.spawn(Journal)
    journal.read().result()
    received = actor.receive(journal)
    assert not wait([received], timeout=0.5).done
    actor.send()
    assert received.result() == 1
    barrier = executor.spawn(threading.Barrier, 3, concurrency=3)
    assert {future.result() for future in [barrier.wait() for _ in range(3)]} == {0, 1, 2}


def test_crash_fails_only_the_running_call_until_the_restarts_are_used_up(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal, ["first"], restarts=1)
    for has_restart in True, False:
        earlier = [actor.add(number) for number in range(100)]
        crash = actor.run(os._exit, 7)
        later = actor.read()
        with pytest.raises(meseta.WorkerLostError, match=r"status 7.*may have run"):
            crash.result()
        assert earlier[-1].result() == 101
        if has_restart:
            assert later.result() == ["first"]
    for future in later, actor.read():
        with pytest.raises(meseta.ActorDiedError, match="no restarts left") as raised:
            future.result()
        assert not raised.value.may_have_run


def test_preemption_uses_up_no_restart_and_no_retry(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(job_fields={"class": "scavenger", "kill_grace": "1s"}) as executor:
        future = executor.spawn(Journal, restarts=1, retries=1).run(gate.function())
        for number in range(2):
            connection = gate.await_call()
            spec = JobSpec(
                name=f"big-{number}", type="batch", command="true", nodes=2, resources=TaskSize(cpus=4)
            )
            meseta_client.submit(spec).wait()
            assert connection.recv(1) == b""
        gate.await_call().send(b"3")
        assert future.result() == b"3"


def test_killed_actor_reports_which_calls_may_have_run(executor: ClusterExecutor, gate: Gate) -> None:
    actor = executor.spawn(Journal, restarts=5)
    futures = [actor.run(gate.function()), actor.read()]
    connection = gate.await_call()
    executor.kill(actor)
    errors = [future.exception() for future in [*futures, actor.read()]]
    verdicts = [error.may_have_run for error in errors if isinstance(error, meseta.ActorDiedError)]
    assert verdicts == [True, False, False]
    assert connection.recv(1) == b""


def test_shutdown_ends_the_child_processes_of_actors(executor: ClusterExecutor, gate: Gate) -> None:
    child = f"import socket; socket.create_connection({gate.server.getsockname()}).recv(1)"
    actor = executor.spawn(subprocess.Popen, [sys.executable, "-c", child], start_new_session=True)
    connection = gate.await_call()
    assert actor.poll().result() is None
    executor.shutdown()
    assert connection.recv(1) == b""


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
@pytest.mark.parametrize("last_line", ["future.result()", ""])
def test_actors_end_with_a_script_that_has_no_with_block(
    gate: Gate, ending: signal.Signals, last_line: str
) -> None:
    script = f"""
import meseta, signal, socket
signal.signal(signal.SIGINT, signal.default_int_handler)
executor = meseta.ClusterExecutor()
future = executor.spawn(socket.create_connection, {gate.server.getsockname()}).recv(1)
{last_line}
"""
    with subprocess.Popen([sys.executable, "-c", script]) as process:
        connection = gate.await_call()
        process.send_signal(ending)
        assert connection.recv(1) == b""


@pytest.mark.parametrize(("max_pending", "size"), [(3, 1), (100, 65 << 20)])
def test_fast_caller_waits(gate: Gate, max_pending: int, size: int) -> None:
    with ClusterExecutor(max_pending=max_pending) as executor, ThreadPoolExecutor() as threads:
        actor = executor.spawn(Journal)
        actor.run(gate.function())
        actor.run(len, b"1" * size)
        actor.run(len, b"2" * size)
        submission = threads.submit(actor.run, len, b"3" * size)
        has_waited = not wait([submission], timeout=2).done
        gate.await_call().send(b"1")
        assert submission.result().result() == size
    assert has_waited


def test_mistakes_are_explained(executor: ClusterExecutor) -> None:
    with pytest.raises(meseta.WorkerStartError, match=r"(?i)cpus"):
        executor.spawn(Journal, cpus=1000).read().result()
    with pytest.raises(meseta.ActorDiedError, match=r"(?s)constructor.*in __init__.*not iterable"):
        executor.spawn(Journal, 5, restarts=3).read().result()
    with pytest.raises(TypeError, match="both spawn and the constructor"):
        executor.spawn(threading.Thread, name="mine")
    actor = executor.spawn(functools.partial(threading.Thread, name="mine"), name="thread")
    with pytest.raises(AttributeError, match="Thread has no method 'jion'"):
        actor.jion()
    with pytest.raises(TypeError, match="argument 'timeout', which has the type lock"):
        actor.join(timeout=threading.Lock())
    with pytest.raises(TypeError, match="only a ClusterExecutor"):
        pickle.dumps(actor)


def test_actor_that_awaits_itself_gets_an_error(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)
    with pytest.raises(RuntimeError, match="its own"):
        actor.run(lambda: actor.add(1).result()).result()
    assert actor.run(lambda: actor.read()).result() == [1]


def test_actor_without_room_is_explained_and_gets_that_of_idle_workers(
    gate: Gate, caplog: pytest.LogCaptureFixture
) -> None:
    with ClusterExecutor(2, cpus=4, idle_timeout=10 * PATIENCE_SECS) as executor:
        executor.map(lambda function: function(), [gate.function()] * 2)
        connections = [gate.await_call(), gate.await_call()]
        future = executor.spawn(Journal).read()
        eventually(lambda: "is waiting" in caplog.text)
        for connection in connections:
            connection.send(b"1")
        assert future.result() == []


def test_parameter_server_learns_the_same_weights_after_losing_workers(meseta_client: Client) -> None:
    command = [sys.executable, str(PACKAGE.parent / "examples/actors/parameter_server.py")]
    expected = subprocess.check_output(command, text=True)
    assert "epoch 200: the pole stays up for 500 steps" in expected
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        first_line = process.stdout.readline()
        process.send_signal(signal.SIGSTOP)
        try:
            running = [job.name for job in meseta_client.jobs() if job.state == "running"]
            for victim in "pole-simulator", "pole-parameterserver":
                meseta_client.job(next(name for name in running if name.startswith(victim))).stop()
        finally:
            process.send_signal(signal.SIGCONT)
        rest, warnings = process.communicate()
    assert first_line + rest == expected
    assert "restarting the actor Simulator" in warnings
    assert len(tasks(meseta_client, "pole-parameterserver")) >= 3
