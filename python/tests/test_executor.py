"""Functions on a healthy cluster."""

import ctypes
import importlib
import linecache
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from concurrent.futures import wait
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
from support import PATIENCE_SECS, SILENCE_SECS, Gate, eventually, running_tasks, states, tasks

import meseta
from meseta import Client, ClusterExecutor
from meseta.models import JobActionSignal

pytestmark = pytest.mark.usefixtures("meseta_client")


def test_bare_python_gets_modules_and_large_arguments(
    bare_python: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "own").mkdir()
    (tmp_path / "own/tools.py").write_text("def reverse(data): print('reversing'); return data[::-1]")
    monkeypatch.syspath_prepend(tmp_path)
    tools = importlib.import_module("own.tools")
    # This is more than the limit for the body of a request.
    data = os.urandom(17 << 20)
    with ClusterExecutor(1, modules=[tools], python=bare_python) as executor:
        assert executor.submit(find_spec, "pydantic").result() is None
        assert list(executor.map(pow, range(5), [2] * 9, chunksize=3)) == [0, 1, 4, 9, 16]
        assert hash(executor.submit(tools.reverse, data=data).result()) == hash(data[::-1])
        with pytest.raises(ModuleNotFoundError, match="modules="):
            executor.submit(eventually, bool).result()
    assert re.fullmatch(r"\[python 0 \S+\] reversing\n", capsys.readouterr().out)


def test_exceptions_arrive_and_leave_the_worker_alive() -> None:
    class PairError(Exception):
        def __init__(self, left: int, right: int) -> None:
            super().__init__(f"{left} and {right}")

    def fail(make_error: Any) -> None:
        raise make_error()

    with ClusterExecutor(1, idle_timeout=PATIENCE_SECS) as executor:
        sandbox = executor.submit(os.getcwd).result()
        with pytest.raises(KeyError) as raised:
            executor.submit(fail, KeyError).result()
        assert "in fail" in str(raised.value.__cause__)
        with pytest.raises(meseta.RemoteError, match="1 and 2"):
            executor.submit(fail, lambda: PairError(1, 2)).result()
        with pytest.raises(meseta.RemoteError, match="ValueError"):
            executor.submit(fail, lambda: ValueError(threading.Lock())).result()
        with pytest.raises(TypeError, match="pickle"):
            executor.submit(lambda: threading.Lock()).result()
        with pytest.raises(TypeError, match="pickle"):
            executor.submit(repr, threading.Lock())
        with pytest.raises(SystemExit):
            executor.submit(sys.exit, 1).result()
        assert executor.submit(os.getcwd).result() == sandbox
    with pytest.raises(RuntimeError):
        executor.submit(int)


def test_crash_fails_only_its_call_after_the_retries(meseta_client: Client) -> None:
    with ClusterExecutor(1, retries=1, name="crash") as executor:
        with pytest.raises(meseta.WorkerLostError, match="status 7"):
            executor.submit(os._exit, 7).result()
        assert executor.submit(abs, -1).result() == 1
    assert sum(task.failed for task in tasks(meseta_client, "crash")) == 2


def test_queued_call_is_cancelled_and_running_call_is_aborted(gate: Gate) -> None:
    with ClusterExecutor(2, retries=1) as executor:
        first = executor.submit(gate.function())
        first_connection = gate.await_call()
        second = executor.submit(gate.function())
        second_connection = gate.await_call()
        queued = executor.submit(gate.function())
        assert queued.cancel()
        assert not first.cancel()
        executor.abort(first)
        assert isinstance(first.exception(), meseta.CallAbortedError)
        assert first_connection.recv(1) == b""
        second_connection.send(b"2")
    assert second.result() == b"2"
    assert wait([queued], timeout=0).done


@pytest.mark.parametrize(
    ("options", "reason"), [({"python": "/missing"}, "/missing"), ({"mem": "much"}, "much")]
)
def test_calls_fail_if_no_worker_starts(options: dict[str, Any], reason: str) -> None:
    with ClusterExecutor(2, **options) as executor:
        for future in [executor.submit(int) for _ in range(3)]:
            with pytest.raises(meseta.WorkerStartError, match=reason):
                future.result()


def test_retries_cover_the_start_of_a_worker(meseta_client: Client) -> None:
    with ClusterExecutor(python="false", retries=1, name="unlucky") as executor:
        assert isinstance(executor.submit(int).exception(), meseta.WorkerStartError)
    assert sum(task.failed for task in tasks(meseta_client, "unlucky")) == 2


def test_worker_without_room_is_explained_and_withdrawn(
    meseta_client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    blocker = meseta.JobSpec(
        name="full", type="service", command="sleep 600", instances=2, resources=meseta.TaskSize(cpus=4)
    )
    meseta_client.submit(blocker).wait()
    with ClusterExecutor(name="waiting") as executor:
        future = executor.submit(int)
        eventually(lambda: "is waiting" in caplog.text)
        executor.shutdown(cancel_futures=True)
    assert future.cancelled()
    assert states(meseta_client, "waiting") == ["stopped"]


def test_workers_end_when_idle_or_used_up(meseta_client: Client) -> None:
    with ClusterExecutor(1, name="idle", idle_timeout=0, max_tasks_per_child=2) as executor:
        assert len(set(executor.map(lambda _: os.getcwd(), range(3)))) == 2
        eventually(lambda: not running_tasks(meseta_client, "idle"))
        assert executor.submit(int).result() == 0
    assert states(meseta_client, "idle") == ["stopped"]


def test_idle_worker_releases_its_own_task(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(2, name="holes", idle_timeout=0) as executor:
        futures = [executor.submit(gate.function())]
        first = gate.await_call()
        futures.append(executor.submit(gate.function()))
        second = gate.await_call()
        first.send(b"1")
        eventually(lambda: [task.index for task in running_tasks(meseta_client, "holes")] == [1])
        second.send(b"2")
    assert [future.result() for future in futures] == [b"1", b"2"]


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
def test_workers_end_with_their_script(meseta_client: Client, gate: Gate, ending: signal.Signals) -> None:
    script = f"""
import meseta, signal, socket
signal.signal(signal.SIGINT, signal.default_int_handler)
with meseta.ClusterExecutor(name="orphan") as executor:
    executor.submit(lambda: socket.create_connection({gate.server.getsockname()}).recv(1))
"""
    with subprocess.Popen([sys.executable, "-c", script]) as process:
        connection = gate.await_call()
        process.send_signal(ending)
        assert connection.recv(1) == b""
    # The lease lasts much longer than this test waits.
    eventually(lambda: set(states(meseta_client, "orphan")) == {"stopped"})


def test_script_without_shutdown_completes_its_calls() -> None:
    script = "import meseta; meseta.ClusterExecutor(idle_timeout=1000).submit(print, 'done')"
    assert subprocess.check_output([sys.executable, "-c", script], timeout=PATIENCE_SECS).endswith(
        b"] done\n"
    )


def test_calls_that_were_sent_ahead_leave_a_worker_that_holds_the_gil(gate: Gate) -> None:
    address = gate.server.getsockname()

    def hold_gil() -> None:
        with socket.create_connection(address) as connection:
            ctypes.PyDLL(None).read(connection.fileno(), ctypes.create_string_buffer(1), 1)

    with ClusterExecutor(2, lease=5) as executor:
        for _ in range(200):
            executor.submit(int).result()
        slow = executor.submit(hold_gil)
        fast = [executor.submit(abs, number) for number in range(50)]
        connection = gate.await_call()
        stranded = wait(fast, PATIENCE_SECS).not_done
        given_up = wait([slow], SILENCE_SECS + 3).done
        connection.send(b"1")
    assert not stranded
    assert not given_up
    assert slow.result() is None


def test_crash_and_abort_spare_the_calls_that_were_sent_ahead(gate: Gate) -> None:
    with ClusterExecutor(1) as executor:
        futures = [executor.submit(lambda n: n == 200 and os._exit(1), n) for n in range(400)]
        assert [n for n, future in enumerate(futures) if future.exception()] == [200]
        slow = executor.submit(gate.function())
        aborted = executor.submit(os._exit, 1)
        cancelled = executor.submit(os._exit, 1)
        connection = gate.await_call()
        executor.abort(aborted)
        eventually(cancelled.cancel)
        connection.send(b"1")
        assert slow.result() == b"1"


def test_signal_for_the_job_reaches_the_function(meseta_client: Client, gate: Gate) -> None:
    blocked = gate.function()

    def await_signal() -> None:
        signal.signal(signal.SIGUSR1, lambda *_: sys.exit("signalled"))
        blocked()

    with ClusterExecutor(name="signalled") as executor:
        future = executor.submit(await_signal)
        with gate.await_call():
            action = JobActionSignal(signal="SIGUSR1")
            meseta_client.job(next(meseta_client.jobs()).name).change(action)
            assert str(future.exception(PATIENCE_SECS)) == "signalled"


def test_traceback_shows_source_that_only_the_owner_has(monkeypatch: pytest.MonkeyPatch) -> None:
    source = "lambda: 1 / 0"
    monkeypatch.setitem(linecache.cache, "cell-1", (len(source), None, [source], "cell-1"))
    with ClusterExecutor() as executor, pytest.raises(ZeroDivisionError) as raised:
        executor.submit(eval(compile(source, "cell-1", "eval"))).result()
    assert f'File "cell-1", line 1, in <lambda>\n    {source}\n' in str(raised.value.__cause__)
