"""The script's own `meseta`, which submits, supervises and reaches the pools. See `jobs/actors/src/workers`.

Except for `Bridge.acquire`, only the scheduling thread calls this module.
"""

import itertools
import json
import logging
import os
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from enum import StrEnum, auto
from typing import Any, ClassVar, NamedTuple, Protocol

from meseta import _blob, _events
from meseta._transport import Transport
from meseta._wire import PROTOCOL, READ_BYTES, Bytes, Frame, FrameDecoder, Kind

logger = logging.getLogger("meseta.executor")

LAST_ERROR_LINES = 5

_numbers = itertools.count(1)


class LossCause(StrEnum):
    """The kinds of loss that the executor treats differently."""

    REJECTION = auto()
    FAILURE = auto()
    EVICTION = auto()
    TIME_LIMIT = auto()
    LOST_HOST = auto()
    OTHER_RANK = auto()


class Loss(NamedTuple):
    """The end of a worker that its owner has not requested."""

    cause: LossCause
    message: str

    def is_planned(self, *, can_outlast_limit: bool) -> bool:
        """Reports whether the cluster has wanted the end, and another attempt can get further."""
        return self.cause is LossCause.EVICTION or (self.cause is LossCause.TIME_LIMIT and can_outlast_limit)


class CopyFailure(NamedTuple):
    """The reason why a file was not copied."""

    kind: str
    """One of `unreadable`, `unwritable`, `unreachable` and `interrupted`."""
    details: str


class JobOrder(NamedTuple):
    """The job of a pool. Workers with equal orders can share it."""

    name: str
    fields: str
    """The fields of the job file, as JSON."""
    nodes: int | None = None
    """The number of tasks, if they must start together."""
    processes: int = 1
    """The number of workers in each task."""


class Observer(Protocol):
    """Receives the events of a worker."""

    def on_change(self) -> None:
        """The worker has got a task or a connection, or has lost that connection."""

    def on_frames(self, frames: list[Frame]) -> None:
        """Frames have arrived."""

    def on_loss(self, loss: Loss) -> None:
        """The worker starts no further call. It must still be closed."""


class PoolJob:
    """A job whose tasks run workers.

    Attributes:
        waiting: The scheduler's reason why workers have no task.
        has_ended: Whether the job takes no further workers.
    """

    def __init__(
        self,
        bridge: Bridge,
        order: JobOrder,
        lease_secs: float,
        require_fit: bool,
        on_close: Callable[[PoolJob], None],
    ) -> None:
        self.bridge = bridge
        self.order = order
        self.number = next(_numbers)
        self.workers: set[Worker] = set()
        self.waiting: str | None = None
        self.has_ended = False
        self.on_close = on_close
        self._is_closing = False
        bridge.jobs[self.number] = self
        lease_ms = round(lease_secs * 1000)
        bridge.command(
            "open_pool", pool=self.number, lease_ms=lease_ms, require_fit=require_fit, **order._asdict()
        )

    def close(self) -> None:
        """Stops the job. `on_close` follows when its output is complete."""
        if not self._is_closing:
            self._is_closing = self.has_ended = True
            self.bridge.command("close_pool", pool=self.number)


class Worker:
    """One process for the user's code, which lives as long as its task.

    Attributes:
        origin: The description of the worker in messages.
        relay: The address for the calls of other workers, once the worker has had a connection.
    """

    def __init__(self, job: PoolJob, rank: int | None, observer: Observer) -> None:
        self.job = job
        self.bridge = job.bridge
        self.observer = observer
        self.number = next(_numbers)
        self.origin = job.order.name
        self.is_placed = False
        self.is_connected = False
        self.relay: str | None = None
        self.decoder = FrameDecoder()
        job.workers.add(self)
        self.bridge.workers[self.number] = self
        self.bridge.command("add_worker", pool=job.number, worker=self.number, rank=rank)

    @property
    def host(self) -> str:
        """The name of the worker's host."""
        return self.origin.rpartition(" on ")[2]

    def send(self, frame: Frame) -> None:
        """Queues a frame. It arrives once and in order, unless the worker is lost."""
        self.bridge.send_data(self.number, frame.encode())

    def close(self) -> None:
        """Kills the worker, and releases its task or its place in the queue."""
        self.is_connected = False
        self.job.workers.remove(self)
        del self.bridge.workers[self.number]
        self.bridge.command("close_worker", pool=self.job.number, worker=self.number)

    def lose(self, cause: LossCause, event: str) -> None:
        """Reports the loss of the worker."""
        self.is_connected = False
        self.observer.on_loss(Loss(cause, f"worker {self.origin} {event}"))


class Bridge:
    """The process that owns the pools of all executors with the same cluster and login."""

    _running: ClassVar[dict[Hashable, Bridge]] = {}
    _lock = threading.Lock()

    @classmethod
    def acquire(cls, transport: Transport) -> Bridge:
        """Returns the bridge for a cluster. Each user must release it."""
        key = (os.getpid(), transport.identity())
        with cls._lock:
            if key not in cls._running:
                cls._running[key] = Bridge(transport, key)
            cls._running[key]._users += 1
            return cls._running[key]

    def __init__(self, transport: Transport, key: Hashable) -> None:
        self.jobs: dict[int, PoolJob] = {}
        self.workers: dict[int, Worker] = {}
        self.separated_hosts: set[tuple[str, str]] = set()
        """The hosts of readers, with those of the workers that they cannot reach."""
        self._key = key
        self._users = 0
        self._copies: dict[int, Callable[[CopyFailure | None], None]] = {}
        self._output = bytearray()
        self._data: dict[int, bytearray] = {}
        self._is_flush_posted = False
        self._end: str | None = None
        self._last_errors: deque[str] = deque(maxlen=LAST_ERROR_LINES)
        self._socket, other = socket.socketpair()
        arguments = ["__workers", "owner", f"--protocol={PROTOCOL}", f"--values={_blob.directory()}"]
        with other:
            self._process = transport.start_program(arguments, other.fileno())
        _events.start()
        threading.Thread(target=self._read, name="meseta-receiver", daemon=True).start()

    def release(self) -> None:
        """Ends the process after its last user."""
        with self._lock:
            self._users -= 1
            if self._users:
                return
        if self._withdraw(only_if_unused=True):
            self.command("quit")
            self._flush()

    def command(self, name: str, /, **fields: object) -> None:
        """Queues a command behind the earlier frames."""
        self._pack_data()
        self._output += Frame(Kind.MESSAGE, body=json.dumps({name: fields}).encode()).encode()
        self._post_flush()

    def send_data(self, worker: int, data: bytes) -> None:
        """Queues bytes for a worker."""
        self._data.setdefault(worker, bytearray()).extend(data)
        self._post_flush()

    def copy(self, done: Callable[[CopyFailure | None], None], **fields: object) -> None:
        """Copies a file between two workers, or between a worker and the script."""
        number = next(_numbers)
        self._copies[number] = done
        self.command("copy", copy=number, **fields)

    def _withdraw(self, *, only_if_unused: bool) -> bool:
        """Keeps further executors from using this bridge."""
        with self._lock:
            if only_if_unused and self._users:
                return False
            if self._running.get(self._key) is self:
                del self._running[self._key]
            return True

    def _pack_data(self) -> None:
        for worker, data in self._data.items():
            self._output += Frame(Kind.DATA, worker, data).encode()
        self._data.clear()

    def _post_flush(self) -> None:
        if not self._is_flush_posted:
            self._is_flush_posted = True
            _events.post(self._flush)

    def _flush(self) -> None:
        self._is_flush_posted = False
        self._pack_data()
        if self._end is not None:
            self._fail(self._end)
        elif self._output:
            # The process reads without waiting for anything. The receiver notices if it has ended.
            with suppress(ConnectionError):
                self._socket.sendall(self._output)
        self._output.clear()

    def _read(self) -> None:
        errors = threading.Thread(target=self._log_errors, name="meseta-notes", daemon=True)
        errors.start()
        decoder = FrameDecoder()
        with suppress(ConnectionError):
            while data := self._socket.recv(READ_BYTES):
                self._receive(decoder.feed(data))
        status = self._process.wait()
        errors.join()
        self._withdraw(only_if_unused=False)
        details = "".join(f"\n    {line}" for line in self._last_errors)
        advice = "the program must have the same version as the Python package"
        _events.post(self._fail, f"the script's meseta has ended with the status {status}; {advice}{details}")

    def _log_errors(self) -> None:
        assert self._process.stderr is not None, "the standard error must be a pipe"
        with self._process.stderr as lines:
            for line in lines:
                self._last_errors.append(line.decode(errors="replace").rstrip().removeprefix("meseta: "))
                logger.warning("%s", self._last_errors[-1])

    def _receive(self, frames: list[Frame]) -> None:
        for frame in frames:
            if frame.kind == Kind.DATA:
                _events.post(self._handle_data, frame.number, frame.body)
            elif frame.kind == Kind.MESSAGE:
                _events.post(self._handle_event, json.loads(frame.body))
            elif frame.body:
                _print(sys.stdout if frame.kind == Kind.STDOUT else sys.stderr, frame.body)

    def _handle_data(self, number: int, data: Bytes) -> None:
        if worker := self.workers.get(number):
            worker.observer.on_frames(worker.decoder.feed(data))

    def _handle_event(self, event: dict[str, dict[str, Any]]) -> None:
        [(name, fields)] = event.items()
        if name == "copied":
            failure = fields["failure"]
            self._copies.pop(fields["copy"])(failure and CopyFailure(*failure.popitem()))
        elif worker := self.workers.get(fields.get("worker", 0)):
            _follow_worker(worker, name, fields)
        elif job := self.jobs.get(fields.get("pool", 0)):
            self._follow_job(job, name, fields)

    def _follow_job(self, job: PoolJob, event: str, fields: dict[str, Any]) -> None:
        if event == "waiting":
            job.waiting = fields["reason"]
            return
        job.has_ended = True
        if event == "pool_closed":
            del self.jobs[job.number]
            job.on_close(job)

    def _fail(self, reason: str) -> None:
        """Ends everything that needs the process, which has exited."""
        self._end = reason
        self._socket.close()
        jobs = list(self.jobs.values())
        for job in jobs:
            self._follow_job(job, "pool_closed", {})
        for worker in list(self.workers.values()):
            if worker.number in self.workers:
                worker.lose(LossCause.REJECTION, f"is lost, because {reason}")
        while self._copies:
            self._copies.popitem()[1](CopyFailure("interrupted", reason))


def _follow_worker(worker: Worker, event: str, fields: dict[str, Any]) -> None:
    if event == "lost":
        worker.lose(LossCause(fields["loss"]["cause"]), fields["loss"]["event"])
        return
    if event == "placed":
        worker.is_placed = fields["origin"] is not None
        worker.origin = fields["origin"] or worker.origin
    else:
        worker.is_connected = fields["is_open"]
        worker.relay = fields["relay"]
    worker.observer.on_change()


def _print(file: Any, lines: Bytes) -> None:
    """Prints the output of a worker where the script's own output goes, such as a cell of a notebook."""
    try:
        encoding = getattr(file, "encoding", None) or "utf-8"
        text = lines.decode(errors="replace").encode(encoding, "backslashreplace").decode(encoding)
        print(text, end="", file=file, flush=True)
    except Exception as error:
        # The replies of all workers would stop with this thread. The output remains in the job's logs.
        logger.info("cannot print the output of a worker: %s", error)
