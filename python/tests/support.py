"""Helpers for tests that wait for other processes."""

import os
import queue
import signal
import socket
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from meseta import Client
from meseta.framework import Offer, Scheduler, SchedulerDriver, TaskStatus
from meseta.models import TaskReport

PACKAGE = Path(__file__).resolve().parents[1]
# Only ends a test that hangs.
PATIENCE_SECS = 90
# The time after which the owner gives up a task that does not respond.
SILENCE_SECS = 15


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECS
    while not condition():
        assert time.monotonic() < deadline, "the condition has not become true"
        time.sleep(0.05)


def states(client: Client, name: str) -> list[str]:
    return [job.state for job in client.jobs() if job.name.startswith(name)]


def tasks(client: Client, name: str) -> list[TaskReport]:
    """Returns the tasks of the jobs whose names start alike."""
    jobs = [job.name for job in client.jobs() if job.name.startswith(name)]
    return [task for job in jobs for task in client.job(job).status().tasks]


def running_tasks(client: Client, name: str) -> list[TaskReport]:
    return [task for task in tasks(client, name) if task.ended_at is None]


def kill_task(sandbox: str) -> None:
    """Kills the process `meseta` of a task, so that the task cannot hand its values over."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if b"__workers" in (process / "cmdline").read_bytes() and (process / "cwd").samefile(sandbox):
                os.kill(int(process.name), signal.SIGKILL)
                return
    raise AssertionError(f"no task runs in {sandbox}")


def journal_class() -> Callable[..., object]:
    """Returns a class for actors. It is local, because workers cannot import this module."""

    class Journal:
        def __init__(self, entries: Iterable[object] = ()) -> None:
            self.entries = list(entries)

        def add(self, entry: object) -> int:
            self.entries.append(entry)
            return len(self.entries)

        def read(self) -> list[object]:
            return self.entries

        def run(self, function: Callable[..., object], *args: object) -> object:
            return function(*args)

    return Journal


class Gate(ExitStack):
    """Lets a test see that a call has started, and decide when it ends."""

    def __init__(self) -> None:
        super().__init__()
        self.server = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.server.settimeout(PATIENCE_SECS)

    def function(self) -> Callable[[], bytes]:
        """Returns a function that waits for a byte from the test, and returns it."""
        address = self.server.getsockname()
        return lambda: socket.create_connection(address, 2 * PATIENCE_SECS).recv(1)

    def await_call(self) -> socket.socket:
        connection = self.enter_context(self.server.accept()[0])
        connection.settimeout(PATIENCE_SECS)
        return connection


class Recorder(Scheduler):
    """Passes the events of a framework to the test."""

    def __init__(self) -> None:
        self.offers: queue.Queue[Offer] = queue.Queue()
        self.states: dict[str, str] = {}

    def resource_offers(self, driver: SchedulerDriver, offers: list[Offer]) -> None:
        for offer in offers:
            self.offers.put(offer)

    def status_update(self, driver: SchedulerDriver, status: TaskStatus) -> None:
        self.states[status.task_id] = status.state

    def next_offer(self) -> Offer:
        return self.offers.get(timeout=PATIENCE_SECS)

    def await_state(self, task_id: str, state: str) -> None:
        eventually(lambda: self.states.get(task_id) == state)


@contextmanager
def running(driver: SchedulerDriver) -> Iterator[Future[None]]:
    with ThreadPoolExecutor() as threads:
        run = threads.submit(driver.run)
        try:
            yield run
        finally:
            driver.stop()
            run.result()
