"""The extent of failures, and the release of workers and memory."""

import atexit
import dataclasses
import io
import os
import queue
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support import PATIENCE_SECS, Gate, eventually, journal_class, states

import meseta
from meseta import Client, ClusterExecutor
from meseta._login import find_program

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor(request: pytest.FixtureRequest) -> Iterator[ClusterExecutor]:
    options: dict[str, Any] = {"max_workers": 1, **getattr(request, "param", {})}
    executor = ClusterExecutor(**options)
    yield executor
    executor.terminate_workers()


def with_options(**options: object) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("executor", [options], indirect=True)


def script(directory: Path, commands: str) -> str:
    path = directory / "python"
    path.write_text(f"#!/bin/sh\n{commands}\n")
    path.chmod(0o755)
    return str(path)


def test_function_of_a_map_shares_objects_with_its_items(executor: ClusterExecutor) -> None:
    weights = [0]
    assert list(executor.map(lambda item: item is weights, [weights, [0]])) == [True, False]


def test_map_pickles_each_item_once(executor: ClusterExecutor) -> None:
    pickled = []
    offsets = [1]

    class Item:
        def __reduce__(self) -> tuple[Any, ...]:
            pickled.append(self)
            return int, ()

    items = [Item(), Item()]
    assert list(executor.map(lambda item: item + offsets[0], items)) == [1, 1]
    assert pickled == items


def test_verdict_of_an_inner_call_is_not_that_of_the_outer_one(executor: ClusterExecutor) -> None:
    dead = executor.spawn(Journal)
    executor.kill(dead)
    for function in lambda: dead.read(), lambda: dead.read().result():
        with pytest.raises(meseta.ActorDiedError, match="may have run"):
            executor.submit(function).result()


def test_killed_actor_does_not_wait_for_its_exit_handlers(
    executor: ClusterExecutor, caplog: pytest.LogCaptureFixture
) -> None:
    actor = executor.spawn(Journal)
    actor.run(atexit.register, time.sleep, 1000).result()
    executor.kill(actor)
    executor.shutdown()
    assert "has not exited" not in caplog.text


def test_slow_exit_handler_completes(executor: ClusterExecutor, capsys: pytest.CaptureFixture[str]) -> None:
    executor.submit(atexit.register, print, "saved")
    executor.submit(atexit.register, time.sleep, 4)
    executor.shutdown()
    assert "saved" in capsys.readouterr().out


@with_options(name="endless")
def test_endless_exit_handler_is_stopped_and_reported(
    executor: ClusterExecutor,
    meseta_client: Client,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr("meseta._slot.CLEANUP_SECS", 0)
    executor.submit(atexit.register, time.sleep, 1000)
    executor.shutdown()
    assert "has not exited" in caplog.text
    assert states(meseta_client, "endless") == ["stopped"]


@with_options(max_workers=3, cpus=4, name="crowd")
def test_restarted_actor_regains_its_room_from_waiting_workers(
    executor: ClusterExecutor, meseta_client: Client, gate: Gate
) -> None:
    actor = executor.spawn(Journal, restarts=1)
    blocked = gate.function()
    actor.run(lambda: os._exit(len(blocked())))
    connection = gate.await_call()
    futures = [executor.submit(lambda: actor.read().result()) for _ in range(3)]
    eventually(lambda: futures[0].running() and any(job.desired == 3 for job in meseta_client.jobs()))
    connection.send(b"1")
    assert [future.result() for future in futures] == [[]] * 3


@with_options(idle_timeout=PATIENCE_SECS)
def test_waiting_actor_spares_idle_workers_that_came_after_it(
    executor: ClusterExecutor, caplog: pytest.LogCaptureFixture
) -> None:
    actors = [executor.spawn(Journal, cpus=3) for _ in range(3)]
    sandbox = executor.submit(os.getcwd).result()
    eventually(lambda: "is waiting" in caplog.text)
    actors[0].run(time.sleep, 2).result()
    assert executor.submit(os.getcwd).result() == sandbox


def test_functions_in_one_worker_are_different_callers(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)

    def parent() -> Any:
        delay = actor.run(time.sleep, 0.2)
        return actor.add(executor.submit(lambda _: actor.read().result(), delay)).result()

    assert executor.submit(parent).result() == 1


def test_overlapping_failed_starts_come_to_an_end(
    public_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meseta._pool.START_BACKOFF_SECS", 0)
    with ClusterExecutor(3, cpus=4, python=script(public_directory, "sleep .3; exit 1")) as executor:
        for future in [executor.submit(int) for _ in range(3)]:
            assert isinstance(future.exception(), meseta.WorkerStartError)


def test_function_of_an_actor_runs_in_the_worker_that_awaits_it(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)
    assert executor.submit(lambda: actor.run(executor.submit, abs, -1).result()).result() == 1


def test_frozen_exception_arrives(executor: ClusterExecutor) -> None:
    @dataclasses.dataclass(frozen=True)
    class FrozenError(Exception):
        pass

    def fail() -> None:
        raise FrozenError

    assert isinstance(executor.submit(fail).exception(), FrozenError)


@with_options(max_pending=2)
def test_map_times_out_while_it_waits_for_room(executor: ClusterExecutor) -> None:
    results = executor.map(time.sleep, iter(lambda: 1000, None), timeout=0.1)
    with pytest.raises(TimeoutError):
        next(results)


def test_output_continues_after_a_failed_print(
    executor: ClusterExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    printed = io.BytesIO()
    closed = io.StringIO()
    closed.close()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(printed, "ascii"))
    monkeypatch.setattr(sys, "stderr", closed)
    executor.submit(os.write, 2, b"lost\n")
    executor.submit(print, "é")
    eventually(lambda: rb"\xe9" in printed.getvalue())
    executor.submit(print, "last")
    eventually(lambda: b"last" in printed.getvalue())


def test_other_version_of_the_program_is_explained(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("meseta._bridge.PROTOCOL", 0)
    with ClusterExecutor() as executor, pytest.raises(meseta.WorkerStartError, match="needs version 0"):
        executor.submit(int).result()


@pytest.mark.parametrize("is_aborted", [True, False])
def test_queued_children_end_with_their_parent(
    executor: ClusterExecutor, gate: Gate, is_aborted: bool
) -> None:
    actor = executor.spawn(Journal)
    blocked = gate.function()

    def parent() -> None:
        executor.submit(time.sleep, 1000)
        executor.submit(lambda: actor.add("orphan").result())
        actor.read().result()
        os._exit(len(blocked()))

    future = executor.submit(parent)
    connection = gate.await_call()
    if is_aborted:
        executor.abort(future)
    else:
        connection.send(b"1")
    assert isinstance(future.exception(), meseta.CallError)
    assert executor.submit(lambda: actor.read().result()).result() == []


def test_abort_spares_an_actor(executor: ClusterExecutor, gate: Gate) -> None:
    future = executor.spawn(Journal).run(gate.function())
    connection = gate.await_call()
    with pytest.raises(ValueError, match="use kill"):
        executor.abort(future)
    connection.send(b"1")
    assert future.result() == b"1"


def test_each_replica_has_its_own_restarts(executor: ClusterExecutor) -> None:
    pool = executor.spawn(Journal, replicas=2, restarts=1)
    errors = [type(pool.run(os._exit, 1).exception()) for _ in range(5)]
    assert errors == [*[meseta.WorkerLostError] * 4, meseta.ActorDiedError]


def test_restarted_supervisor_gets_its_living_named_child(executor: ClusterExecutor) -> None:
    supervisor = executor.spawn(lambda: Journal([executor.spawn(Journal, name="child")]), restarts=1)
    [child] = supervisor.read().result()
    supervisor.run(os._exit, 1).exception()
    assert supervisor.read().result() == [child]


def test_named_actor_retains_its_state_after_the_loss_of_its_spawner(executor: ClusterExecutor) -> None:
    def count() -> Any:
        return executor.spawn(Journal, name="counter").add(None).result()

    assert executor.submit(count).result() == 1
    executor.submit(os._exit, 1).exception()
    assert executor.submit(count).result() == 2


@with_options(max_workers=2, max_tasks_per_child=1)
def test_child_runs_while_the_other_worker_waits_for_it(executor: ClusterExecutor) -> None:
    channel = executor.spawn(queue.Queue, concurrency=2)
    consumer = executor.submit(lambda: channel.get().result())
    executor.submit(lambda: channel.put(executor.submit(abs, -1).result()))
    assert consumer.result(PATIENCE_SECS) == 1


@with_options(max_workers=2)
def test_abort_spares_the_function_of_an_actor(executor: ClusterExecutor, gate: Gate) -> None:
    actor = executor.spawn(Journal)
    blocked = gate.function()

    def refresh() -> None:
        actor.add(executor.submit(blocked).result())

    caller = executor.submit(lambda: actor.run(refresh).result())
    connection = gate.await_call()
    executor.abort(caller)
    # This call finds room only after the end of the caller's worker.
    executor.submit(int).result()
    connection.send(b"1")
    actor.read().result()
    assert actor.read().result() == [b"1"]


def test_future_passes_on_its_original_result(executor: ClusterExecutor) -> None:
    future = executor.submit(lambda: [1])
    future.result().append(2)
    assert executor.submit(str, future).result() == "[1]"


def test_deeply_nested_result_fails_only_its_call(executor: ClusterExecutor) -> None:
    def nest(depth: int) -> Any:
        return [executor.submit(nest, depth - 1)] if depth else None

    assert isinstance(executor.submit(nest, 1200).exception(), RecursionError)
    assert str(executor.submit(nest, 100).result()).count("[") == 100


def test_slow_start_is_reported_and_awaited(
    public_directory: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("meseta._slot.SLOW_START_SECS", 1)
    ready = public_directory / "ready"
    python = script(public_directory, f'until [ -e {ready} ]; do sleep .1; done; exec {sys.executable} "$@"')
    with ClusterExecutor(python=python) as executor:
        future = executor.submit(int)
        eventually(lambda: caplog.text)
        ready.touch()
    assert future.result() == 0
    assert "is still starting" in caplog.messages[0]


def test_python_need_not_work_without_its_wrapper(public_directory: Path) -> None:
    python = script(public_directory, f'PYTHONHOME= exec {sys.executable} "$@"')
    with ClusterExecutor(python=python, job_fields={"env": {"PYTHONHOME": "/missing"}}) as executor:
        assert executor.submit(int).result() == 0


def test_number_of_workers_is_limited(executor: ClusterExecutor) -> None:
    with pytest.raises(ValueError, match="only 1000"):
        ClusterExecutor(1001)
    with pytest.raises(ValueError, match="only 1000"):
        executor.spawn(Journal, replicas=1001)


@with_options(name="shown")
def test_status_shows_the_actors(executor: ClusterExecutor, meseta_client: Client, gate: Gate) -> None:
    executor.spawn(Journal, name="log").run(gate.function())
    gate.await_call()
    [job] = [job.name for job in meseta_client.jobs() if job.name.startswith("shown-journal")]

    def status() -> str:
        return subprocess.check_output([find_program(), "status", job], text=True)

    eventually(lambda: re.search(r"log +Journal .*a call", status()))


@with_options(max_workers=2, max_tasks_per_child=1)
def test_children_get_fresh_workers_while_any_can_start(executor: ClusterExecutor) -> None:
    def sandboxes(depth: int) -> set[str]:
        return {os.getcwd(), *(executor.submit(sandboxes, depth - 1).result() if depth else ())}

    assert len(executor.submit(sandboxes, 3).result()) == 2


def test_dropped_executor_ends_with_its_last_handle() -> None:
    executor = ClusterExecutor()
    finished = executor._own_scheduler()._finished
    executor.spawn(Journal, name="unused")
    actor = executor.spawn(Journal)
    del executor
    assert actor.read().result() == []
    del actor
    assert finished.wait(PATIENCE_SECS)
