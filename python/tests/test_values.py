"""Large values, which stay in the workers that have made them."""

import asyncio
import os
import resource
import signal
from collections.abc import Iterator
from concurrent.futures import wait
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from support import PATIENCE_SECS, Gate, eventually, journal_class, kill_task, running_tasks

import meseta
from meseta import Client, ClusterExecutor, JobSpec, TaskSize, _blob
from meseta._wire import VALUE_DIRECTORY

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()
MB = 1 << 20


@pytest.fixture
def executor(request: pytest.FixtureRequest) -> Iterator[ClusterExecutor]:
    options: dict[str, Any] = {
        "max_workers": 1,
        "idle_timeout": PATIENCE_SECS,
        **getattr(request, "param", {}),
    }
    executor = ClusterExecutor(**options)
    yield executor
    executor.terminate_workers()


def with_options(**options: object) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("executor", [options], indirect=True)


def files(directory: Path | str, megabytes: int) -> int:
    """Counts the different files of a size."""
    inodes = set()
    for entry in os.scandir(directory):
        try:
            inodes.update([entry.inode()] if entry.stat().st_size // MB == megabytes else [])
        except FileNotFoundError:
            continue
    return len(inodes)


def test_result_goes_from_worker_to_worker_and_is_removed_with_its_future(executor: ClusterExecutor) -> None:
    actor = executor.spawn(Journal)
    sandboxes = [executor.submit(os.getcwd).result(), actor.run(os.getcwd).result()]
    stores = [Path(sandbox, VALUE_DIRECTORY) for sandbox in sandboxes]
    future = executor.submit(np.ones, 3 * MB, np.uint8)
    assert actor.run(np.sum, future).result() == 3 * MB
    assert [files(store, 3) for store in [*stores, Path(_blob.directory())]] == [1, 1, 0]
    assert future.result().sum() == 3 * MB
    assert files(_blob.directory(), 3) == 1
    del future
    eventually(lambda: not any(files(store, 3) for store in [*stores, Path(_blob.directory())]))


def test_arguments_and_shared_values_are_stored_once(executor: ClusterExecutor, gate: Gate) -> None:
    store = Path(executor.submit(os.getcwd).result(), VALUE_DIRECTORY)
    data = bytearray(5 * MB)
    executor.submit(gate.function())
    futures = [executor.submit(lambda own, _: (own.pop(), len(own)), data, n) for n in range(20)]
    assert files(_blob.directory(), 5) == 1
    gate.await_call().send(b"1")
    assert {future.result() for future in futures} == {(0, 5 * MB - 1)}
    shared = executor.share(np.zeros(7 * MB, np.uint8))
    addresses = executor.map(lambda own: own.value.ctypes.data, [shared] * 20)
    assert len(set(addresses)) == 1
    assert len(executor.submit(lambda own: own, shared).result().value) == 7 * MB
    del shared
    eventually(
        lambda: not any(files(place, size) for place in (store, Path(_blob.directory())) for size in (5, 7))
    )


def test_nested_calls_streams_and_coroutines_get_large_results(executor: ClusterExecutor) -> None:
    def nested() -> Any:
        inner = executor.submit(np.ones, MB)
        return int(inner.result().sum()), executor.submit(np.add, inner, np.ones(MB))

    async def read() -> list[int]:
        stream: Any = await executor.submit(lambda: (np.ones(MB * n) for n in (1, 2)))
        return [*[len(item) async for item in stream], len(await executor.submit(bytes, MB))]

    total, array = executor.submit(nested).result()
    assert (total, array.sum()) == (MB, 2 * MB)
    assert asyncio.run(read()) == [MB, 2 * MB, MB]


@with_options(max_workers=2)
def test_call_goes_to_the_worker_that_has_its_argument(executor: ClusterExecutor, gate: Gate) -> None:
    blocked = gate.function()
    futures = [executor.submit(lambda: (blocked(), os.getcwd(), bytes(MB))) for _ in range(2)]
    for connection in [gate.await_call(), gate.await_call()]:
        connection.send(b"1")
    wait(futures)
    for future in futures:
        assert executor.submit(lambda made: made[1] == os.getcwd(), future).result()


def test_results_outlast_a_crash_an_idle_worker_and_the_executor(meseta_client: Client) -> None:
    with ClusterExecutor(1, idle_timeout=1, name="heir") as executor:
        futures = [executor.submit(bytes, MB)]
        assert isinstance(executor.submit(os._exit, 1).exception(), meseta.WorkerLostError)
        futures.append(executor.submit(bytes, MB))
        wait(futures)
        eventually(lambda: not running_tasks(meseta_client, "heir"))
        futures.append(executor.submit(bytes, MB))
    assert [len(future.result()) for future in futures] == [MB] * 3


@with_options(job_fields={"class": "scavenger"})
def test_result_outlasts_a_preemption(executor: ClusterExecutor, meseta_client: Client) -> None:
    future = executor.submit(lambda: (os.getcwd(), bytes(MB)))
    wait([future])
    urgent = JobSpec(name="pushy", type="batch", command="true", nodes=2, resources=TaskSize(cpus=4))
    meseta_client.submit(urgent).wait()
    assert executor.submit(lambda made: made[0] != os.getcwd(), future).result()


@with_options(retries=1)
def test_lost_result_is_made_again_from_its_dropped_arguments(executor: ClusterExecutor) -> None:
    sandbox = executor.submit(os.getcwd).result()
    future: Any = executor.submit(np.add, np.ones(MB), 1)
    for _ in range(3):
        future = executor.submit(np.add, future, future)
    wait([future])
    kill_task(sandbox)
    assert executor.submit(np.max, future).result() == 16
    assert future.result().min() == 16


def test_lost_result_without_retries_is_explained(executor: ClusterExecutor) -> None:
    sandbox = executor.submit(os.getcwd).result()
    future = executor.submit(bytes, MB)
    wait([future])
    kill_task(sandbox)
    with pytest.raises(meseta.ValueLostError, match=r"(?s)worker python 0 .*has ended.*retries"):
        future.result()
    assert isinstance(executor.submit(len, future).exception(), meseta.ValueLostError)


def test_value_without_room_fails_only_its_call(executor: ClusterExecutor) -> None:
    def limit_files(pid: int) -> None:
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (2 * MB, 2 * MB))

    executor.submit(signal.signal, signal.SIGXFSZ, signal.SIG_IGN)
    executor.submit(limit_files, 0).result()
    with pytest.raises(meseta.MessageTooLargeError, match=r"(?s)3\.0 MB in its task.*The call has run"):
        executor.submit(bytes, 3 * MB).result()
    executor.submit(lambda: limit_files(os.getppid())).result()
    with pytest.raises(meseta.MessageTooLargeError, match=r"3\.0 MB in worker python 0"):
        executor.submit(len, bytes(3 * MB)).result()
    assert executor.submit(len, bytes(MB)).result() == MB
