"""The state of workers, planned ends, and errors that could stay unseen."""

import asyncio
import gc
import importlib
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import joblib
import numpy as np
import pytest
from support import PATIENCE_SECS, Gate, eventually, journal_class

import meseta
from meseta import Client, ClusterExecutor, JobSpec, Shared, TaskSize

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor() -> Iterator[ClusterExecutor]:
    executor = ClusterExecutor(1)
    yield executor
    executor.terminate_workers()


def run_script(source: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", source]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECS)


def test_worker_keeps_its_globals_like_a_process_pool() -> None:
    subprocess.run([sys.executable, Path(__file__).parent / "scripts/globals_of_a_script.py"], check=True)


def test_annotations_need_not_be_evaluable() -> None:
    subprocess.run([sys.executable, Path(__file__).parent / "scripts/annotations_of_a_script.py"], check=True)


def test_worker_gets_what_the_script_imports_lazily() -> None:
    result = run_script("""
import meseta
__lazy_modules__ = ["fractions", "xml.dom.minidom"]
import xml.dom.minidom
from fractions import Fraction
def work(): return (lambda: xml.dom.minidom.parseString("<a/>"))().firstChild.tagName, str(Fraction(1, 2))
with meseta.ClusterExecutor(1) as executor:
    print(*executor.submit(work).result())
""")
    assert result.stdout == "a 1/2\n", result.stderr


def test_workers_draw_different_random_numbers() -> None:
    subprocess.run([sys.executable, Path(__file__).parent / "scripts/random_numbers.py"], check=True)


@pytest.mark.parametrize(("initializer", "reason"), [(int, "invalid literal"), (os.abort, "status 134")])
def test_failing_initializer_fails_the_calls(initializer: Any, reason: str) -> None:
    with (
        ClusterExecutor(1, initializer=initializer, initargs=["x"] if initializer is int else []) as executor,
        pytest.raises(meseta.WorkerStartError, match=reason),
    ):
        executor.submit(int).result()


def test_no_call_changes_the_values_of_another_one(executor: ClusterExecutor) -> None:
    def scale(array: Any) -> float:
        array /= 2
        return float(array[0])

    def extend(shared: Shared[list[int]]) -> int:
        shared.value.append(1)
        return len(shared.value)

    for size in 1, 100_000:
        array = np.ones(size)
        assert list(executor.map(scale, [array] * 2)) == [0.5, 0.5]
        with pytest.raises(ValueError, match="read-only"):
            executor.submit(lambda shared: scale(shared.value["x"]), executor.share({"x": array})).result()
        assert scale(executor.submit(np.ones, size).result()) == 0.5
    assert list(executor.map(extend, [executor.share([0])] * 2)) == [2, 2]


def test_libraries_get_a_thread_for_each_cpu() -> None:
    with ClusterExecutor(cpus=2.5, job_fields={"env": {"NUMBA_NUM_THREADS": "7"}}) as executor:
        assert list(executor.map(os.getenv, ["OMP_NUM_THREADS", "NUMBA_NUM_THREADS"])) == ["2", "7"]
        assert executor.spawn(Journal, cpus=0.1).run(os.getenv, "OMP_NUM_THREADS").result() == "1"


def test_edited_module_is_reported_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    source = tmp_path / "edited.py"
    source.write_text("def answer(): return 1")
    os.utime(source, (0, 0))
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("edited")
    with ClusterExecutor(1, modules=[module]) as executor:
        executor.submit(module.answer).result()
        assert not caplog.text
        source.write_text("def answer(): return 22")
        importlib.reload(module)
        executor.submit(module.answer)
        executor.submit(module.answer)
    assert caplog.text.count("the module edited has changed") == 1


def test_crash_of_a_nested_call_is_the_loss_of_its_worker(executor: ClusterExecutor) -> None:
    with pytest.raises(meseta.WorkerLostError, match="status 7"):
        executor.submit(lambda: executor.submit(os._exit, 7).result()).result()


def test_function_can_terminate_the_processes_that_it_forks(executor: ClusterExecutor) -> None:
    def start_and_terminate() -> int | None:
        process = multiprocessing.get_context("fork").Process(target=time.sleep, args=[5])
        process.start()
        process.terminate()
        process.join()
        return process.exitcode

    assert set(executor.map(lambda _: start_and_terminate(), range(10))) == {-signal.SIGTERM}


def test_async_calls_need_no_threads_and_can_be_cancelled(executor: ClusterExecutor) -> None:
    class Waiter:
        waiting = 0

        async def wait(self) -> None:
            self.waiting += 1
            try:
                await asyncio.Event().wait()
            finally:
                self.waiting -= 1

        async def give_up(self, other: Any) -> None:
            await asyncio.wait_for(other.wait(), 0.5)

        def counts(self) -> tuple[int, int]:
            return self.waiting, threading.active_count()

    actor = executor.spawn(Waiter)
    _, threads = actor.counts().result()
    futures = [actor.wait() for _ in range(200)]
    eventually(lambda: actor.counts().result() == (200, threads))
    for future in futures:
        executor.abort(future)
    assert all(isinstance(future.exception(), meseta.CallAbortedError) for future in futures)
    assert isinstance(actor.give_up(actor).exception(), TimeoutError)
    eventually(lambda: actor.counts().result() == (0, threads))


def test_errors_are_printed_only_if_nobody_reads_them() -> None:
    result = run_script("""
import meseta

def fail(error):
    raise error

with meseta.ClusterExecutor(1) as executor:
    for _ in range(3):
        executor.submit(fail, KeyError("dropped"))
    held = executor.submit(fail, IndexError("held"))
    executor.submit(lambda: executor.submit(fail, OSError("nested")) and None)
    executor.submit(abs, executor.submit(fail, ValueError("read"))).exception()
    actor = executor.spawn(list)
    executor.kill(actor)
    actor.pop()
""")
    for text in "KeyError: 'dropped'", "2 more calls", "IndexError: held", "OSError: nested":
        assert text in result.stderr
    assert "ValueError" not in result.stderr
    assert "killed" not in result.stderr


def test_worker_runs_its_callbacks_and_prints_unread_errors_before_it_exits() -> None:
    result = run_script("""
import meseta, time

def slow_callback(future):
    time.sleep(1)
    print("callback has ended")

def submit_and_return():
    executor.submit(int).add_done_callback(slow_callback)
    executor.submit(lambda: 1 / 0)

with meseta.ClusterExecutor(1) as executor:
    executor.submit(submit_and_return)
""")
    assert "callback has ended" in result.stdout
    assert "ZeroDivisionError" in result.stderr


def test_stuck_callback_does_not_keep_a_worker_from_its_exit_handlers() -> None:
    result = run_script("""
import atexit, meseta, threading

def wait_forever(future):
    # The callback of a future that is already done runs within the call.
    if threading.current_thread() is not threading.main_thread():
        threading.Event().wait()

def submit_and_return():
    atexit.register(print, "exit handler has run")
    executor.submit(int).add_done_callback(wait_forever)

with meseta.ClusterExecutor(1) as executor:
    executor.submit(submit_and_return)
""")
    assert "exit handler has run" in result.stdout


@pytest.mark.parametrize(
    "start", ["with meseta.ClusterExecutor() as e:", "if e := meseta.ClusterExecutor():"]
)
def test_failed_script_does_not_wait_for_its_calls(start: str) -> None:
    result = run_script(
        f"import meseta, time\n{start} e.submit(time.sleep, 1000); e.submit(int).result(); 1 / 0"
    )
    assert "ZeroDivisionError" in result.stderr


def preempt(client: Client, name: str) -> meseta.Job:
    return client.submit(
        JobSpec(name=name, type="batch", command="true", nodes=2, resources=TaskSize(cpus=4))
    )


def test_preempted_worker_finishes_its_call_and_takes_no_other(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(1, job_fields={"class": "scavenger"}) as executor:
        sandbox = executor.submit(os.getcwd).result()
        blocked = gate.function()
        running = executor.submit(lambda: (blocked(), executor.submit(abs, -1).result()))
        waiting = executor.submit(os.getcwd)
        connection = gate.await_call()
        preempt(meseta_client, "urgent")
        [slot] = executor._own_scheduler().functions.slots
        eventually(lambda: slot.is_leaving)
        connection.send(b"1")
        assert running.result() == (b"1", 1)
        assert waiting.result() != sandbox


def test_child_of_a_preempted_call_can_finish(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(1, job_fields={"class": "scavenger"}) as executor:
        address = gate.server.getsockname()
        child = [sys.executable, "-c", f"import socket; print(socket.create_connection({address}).recv(1))"]
        running = executor.submit(subprocess.run, child, capture_output=True, text=True)
        connection = gate.await_call()
        preempt(meseta_client, "hasty")
        [slot] = executor._own_scheduler().functions.slots
        eventually(lambda: slot.is_leaving)
        connection.send(b"1")
        assert running.result().stdout == "b'1'\n"


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_child_of_a_call_has_the_definitions_of_the_script(method: str) -> None:
    result = run_script(f"""
import math, multiprocessing, meseta
FACTOR = 3
KINDS = {{}}
class Registered:
    def __init_subclass__(cls): KINDS[cls.__name__] = cls
class Box(Registered):
    def __init__(self, content): self.content = content
def scale(box): return KINDS["Box"](math.floor(box.content * FACTOR))
def work():
    with multiprocessing.get_context({method!r}).Pool(1) as pool:
        return pool.apply_async(scale, [Box(2.5)]).get(60).content
with meseta.ClusterExecutor(1) as executor:
    print(executor.submit(work).result())
""")
    assert result.stdout == "7\n", result.stderr


def test_call_that_a_preemption_has_ended_is_repeated(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(1, job_fields={"class": "scavenger", "kill_grace": "1s"}) as executor:
        address = gate.server.getsockname()
        child = [sys.executable, "-c", f"import socket; print(socket.create_connection({address}).recv(1))"]
        futures: list[Any] = [
            executor.submit(gate.function()),
            executor.submit(subprocess.check_output, child),
        ]
        for number in range(2):
            gate.await_call()
            preempt(meseta_client, f"impatient-{number}")
            gate.await_call().send(b"2")
        assert [future.result() for future in futures] == [b"2", b"b'2'\n"]


def test_time_limit_fails_only_a_call_that_is_longer(gate: Gate) -> None:
    with ClusterExecutor(1, job_fields={"time_limit": "5s", "kill_grace": "1s"}) as executor:
        executor.submit(int).result()
        blocked = gate.function()
        future = executor.submit(lambda: (executor.submit(int).result(), blocked()))
        gate.await_call()
        gate.await_call()
        with pytest.raises(meseta.WorkerLostError, match="timed out after 5s"):
            future.result()


def test_joblib_runs_its_tasks_in_the_workers(executor: ClusterExecutor) -> None:
    data = np.arange(100_000)
    task = joblib.delayed(lambda array, n: (int(array[n]), "MESOS_SANDBOX" in os.environ))
    with executor.joblib():
        assert joblib.Parallel()(task(data, n) for n in range(50)) == [(n, True) for n in range(50)]
        with pytest.raises(IndexError):
            joblib.Parallel(n_jobs=4)(task(data, n) for n in [len(data), 1, 2])
        with pytest.raises(TypeError, match="pickle"):
            joblib.Parallel(batch_size=1)(joblib.delayed(id)(item) for item in [*range(10), threading.Lock()])


def test_input_of_joblib_can_wait_for_the_same_executor(executor: ClusterExecutor) -> None:
    inputs = (executor.submit(abs, n).result(PATIENCE_SECS) for n in range(20))
    with executor.joblib():
        assert joblib.Parallel()(joblib.delayed(abs)(n) for n in inputs) == list(range(20))
        first = joblib.Parallel(return_as="generator")(joblib.delayed(abs)(n) for n in range(200))
        assert joblib.Parallel(timeout=60)(joblib.delayed(abs)(n) for n in first) == list(range(200))


def test_failure_in_joblib_spares_another_parallel(executor: ClusterExecutor) -> None:
    with executor.joblib():
        healthy = joblib.Parallel(return_as="generator")(joblib.delayed(time.sleep)(0.2) for _ in range(20))
        with pytest.raises(ValueError, match="invalid literal"):
            joblib.Parallel()([joblib.delayed(int)("x")])
        assert len(list(healthy)) == 20


def test_write_to_a_copy_of_a_mapped_file_fails(executor: ClusterExecutor, tmp_path: Path) -> None:
    array = np.memmap(tmp_path / "array", dtype="f8", shape=4, mode="w+")
    array[:] = 1
    assert executor.submit(np.sum, array).result() == 4
    with pytest.raises(ValueError, match="read-only"):
        executor.submit(lambda copy: copy.fill(2), array).result()


@pytest.mark.parametrize("chunksize", [1, 4])
def test_map_shows_its_progress(
    executor: ClusterExecutor, capsys: pytest.CaptureFixture[str], chunksize: int
) -> None:
    assert sum(executor.map(abs, range(10), chunksize=chunksize, progress=True)) == 45
    executor.shutdown()
    assert "10/10" in capsys.readouterr().err


def test_unread_failure_of_a_stream_is_printed(
    executor: ClusterExecutor, caplog: pytest.LogCaptureFixture
) -> None:
    def fail() -> Iterator[int]:
        yield 1
        raise FloatingPointError

    stream = executor.submit(fail).result()
    executor.submit(int).result()
    del stream
    gc.collect()
    eventually(lambda: "FloatingPointError" in caplog.text)
