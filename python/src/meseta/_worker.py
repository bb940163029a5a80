"""The job of one worker: its submission, its lease, the detection of its loss, and its end."""

import logging
import math
import secrets
import threading
import time
from collections.abc import Callable
from enum import Enum, auto
from http import HTTPStatus
from typing import NamedTuple, Protocol, TypeVar

from meseta._launch import WorkerTemplate
from meseta._output import OutputForwarder
from meseta._session import Stream, is_agent_restarting
from meseta._wire import Frame, Kind
from meseta.errors import MesetaError, NotFoundError, RequestError, UnavailableError
from meseta.job import ENDED_STATES, Job
from meseta.models import JobReceipt, JobSpec, JobUpdate, RenewRequest

logger = logging.getLogger("meseta.executor")
T = TypeVar("T")

FIRST_PAUSE_SECS = 0.01
MAX_PAUSE_SECS = 1.0
RENEWALS_PER_LEASE = 5
EXPLAIN_AFTER_SECS = 3.0
EXIT_TIMEOUT_SECS = 10.0
# The time for the exit handlers and the remaining threads of the user's code.
CLEANUP_SECS = 30.0
SLOW_START_SECS = 30.0
MAX_SILENCE_SECS = 15.0
# Tasks survive a restart of their agent.
MAX_AGENT_RESTART_SECS = 30.0
# An agent may itself need 15 seconds to notice that the previous leader is silent.
MAX_SILENCE_AFTER_FAILOVER_SECS = 40.0
# After a longer time between two checks, the masters or this process were away, so silence proves nothing.
MAX_CHECK_GAP_SECS = 5.0
# The causes of a task's end for which the cluster has wanted the resources back.
EVICTIONS = ("preemption", "drain", "revocation")


class LossCause(Enum):
    """The kinds of loss that the executor treats differently."""

    REJECTION = auto()
    FAILURE = auto()
    EVICTION = auto()
    TIME_LIMIT = auto()
    LOST_HOST = auto()


class Loss(NamedTuple):
    """The end of a worker that its owner has not requested."""

    cause: LossCause
    message: str


class Observer(Protocol):
    """Receives the events of a worker, in the worker's threads."""

    def on_frames(self, frames: list[Frame]) -> None:
        """Frames have arrived."""

    def on_check(self, delay: str | None) -> None:
        """The job was checked, as it is every second. `delay` explains a long wait in the queue."""

    def on_loss(self, loss: Loss) -> None:
        """The worker is lost."""

    def on_close(self) -> None:
        """The job needs no more attention. This is the last event."""


class Worker:
    """Submits a job and watches it, in a thread of its own."""

    def __init__(self, template: WorkerTemplate, spec: JobSpec, observer: Observer) -> None:
        self._name = f"{spec.name}-{secrets.token_hex(4)}"
        # Workers use the addresses of their hosts, also if the team has a service.
        changes = {"name": self._name, "network": spec.network or "host"}
        self._request = template.client._submission(spec.model_copy(update=changes))
        self._request.lease_ms = round(template.lease_secs * 1000)
        self._lease_secs = template.lease_secs
        self._transport = template.client._transport
        self._observer = observer
        self._woken = threading.Event()
        self._is_closing = False
        self._is_exiting = False
        self._output: OutputForwarder | None = None
        self._signs_of_life = 0
        self._max_silence_secs = MAX_SILENCE_SECS
        self._renewed_at = self._checked_at = self._alive_at = time.monotonic()
        self._report_start_at = math.inf
        self.origin = self._name
        self.submitted = threading.Event()
        self.stream = Stream(self._transport, observer.on_frames, self._woken.set)
        self.stream.send(Frame(Kind.MODULES, body=template.modules))

    def start(self, *, after: threading.Event | None, require_fit: bool, hold: bool = False) -> None:
        """Submits the job after an event, which gives another job an earlier place in the queue."""
        self._request.require_fit = require_fit
        self._request.hold = hold
        threading.Thread(target=self._run, args=[after], name="meseta-worker", daemon=True).start()

    def close(self, *, is_idle: bool) -> None:
        """Ends the job. An idle worker exits by itself, so that its job counts as succeeded."""
        if is_idle and self.stream.is_connected:
            self._is_exiting = True
            self.stream.send(Frame(Kind.EXIT))
        else:
            self.stream.send(Frame(Kind.DISCARD))
        self._is_closing = True
        self._woken.set()

    def _run(self, after: threading.Event | None) -> None:
        job = None
        try:
            try:
                job = self._submit(after)
                loss = None if job is None else self._watch(job)
            except Exception as error:
                loss = self._loss(LossCause.REJECTION, f"has failed: {error}")
            if loss is not None:
                self._observer.on_loss(loss)
            if job is not None:
                self._end(job, is_reachable=loss is None or loss.cause != LossCause.LOST_HOST)
        finally:
            self.stream.close()
            if self._output is not None:
                self._output.close()
            self._observer.on_close()

    def _submit(self, after: threading.Event | None) -> Job | None:
        try:
            if after is not None:
                after.wait()
            if self._is_closing:
                return None
            receipt = self._retry(lambda: self._transport.post("/jobs/submit", self._request, JobReceipt))
        finally:
            self.submitted.set()
        if receipt.warning:
            logger.warning("worker %s: %s", receipt.name, receipt.warning)
        return Job(self._transport, receipt.name)

    def _watch(self, job: Job) -> Loss | None:
        """Returns when the worker is lost or closed."""
        explain_at = time.monotonic() + EXPLAIN_AFTER_SECS
        pause = FIRST_PAUSE_SECS
        while True:
            if self._woken.wait(pause):
                self._woken.clear()
                pause = FIRST_PAUSE_SECS
            else:
                pause = MAX_PAUSE_SECS if self.stream.is_connected else min(pause * 1.3, MAX_PAUSE_SECS)
            if self._is_closing:
                return None
            try:
                update = self._retry(lambda: self._renew_and_inspect(job))
            except NotFoundError:
                return self._loss(LossCause.FAILURE, "was removed")
            if loss := self._check_task(update) or self._check_stream():
                return loss
            is_delayed = update.summary.state == "pending" and time.monotonic() >= explain_at
            delay = f"worker {job.name} is waiting: {update.summary.message}"
            self._observer.on_check(delay if is_delayed else None)

    def _retry(self, operation: Callable[[], T]) -> T:
        """Repeats an operation while the masters are away or busy, for at most the length of the lease."""
        deadline = time.monotonic() + self._lease_secs
        while True:
            try:
                return operation()
            except (UnavailableError, RequestError) as error:
                is_final = isinstance(error, RequestError) and error.status < HTTPStatus.TOO_MANY_REQUESTS
                if is_final or self._is_closing or time.monotonic() >= deadline:
                    raise
                logger.info("repeating a request for worker %s: %s", self._name, error)
            time.sleep(MAX_PAUSE_SECS)

    def _renew_and_inspect(self, job: Job) -> JobUpdate:
        if time.monotonic() - self._renewed_at >= self._lease_secs / RENEWALS_PER_LEASE:
            self._transport.post("/jobs/renew", RenewRequest(name=job._id), JobReceipt)
            self._renewed_at = time.monotonic()
        return job._snapshot()

    def _check_task(self, update: JobUpdate) -> Loss | None:
        has_ended = update.summary.state in ENDED_STATES
        reason = update.summary.message
        cause = LossCause.FAILURE
        for task in update.tasks:
            if task.state == "TASK_UNREACHABLE":
                return self._loss(LossCause.LOST_HOST, "is lost, because its agent is unreachable")
            if task.cause in EVICTIONS and (task.started_at is not None or task is update.tasks[-1]):
                cause = LossCause.EVICTION
            if task.cause == "time_limit":
                cause = LossCause.TIME_LIMIT
            if task.started_at is None:
                continue
            if self._output is None:
                self.origin = f"{self._name} on {task.host}"
                self._output = OutputForwarder(self._transport, task, self.origin)
                self.stream.open(task)
                self._report_start_at = time.monotonic() + SLOW_START_SECS
            if task.ended_at is not None:
                has_ended = True
                # A job fails shortly after its task. A stop in between would hide the failure.
                self._is_exiting = task.failed
                reason = reason or task.message
        if not has_ended:
            return None
        if self._output is not None:
            self._output.finish(EXIT_TIMEOUT_SECS)
            reason = f"{reason}\n{self._output.stderr_tail}".rstrip()
        return self._loss(cause, f"has ended: {reason}")

    def _check_stream(self) -> Loss | None:
        """Measures silence. The masters have just responded."""
        now = time.monotonic()
        error = self.stream.error
        is_excused = self._output is None or now - self._checked_at > MAX_CHECK_GAP_SECS
        if is_excused or self._signs_of_life != self.stream.signs_of_life:
            self._alive_at = now
            self._max_silence_secs = MAX_SILENCE_SECS
        if isinstance(error, NotFoundError):
            self._max_silence_secs = MAX_SILENCE_AFTER_FAILOVER_SECS
        elif error is not None and is_agent_restarting(error):
            self._max_silence_secs = max(self._max_silence_secs, MAX_AGENT_RESTART_SECS)
        self._checked_at = now
        self._signs_of_life = self.stream.signs_of_life
        errors = [one for one in (error, self.stream.input_error) if one is not None]
        detail = f": {'; '.join(map(str, errors))}" if errors else ""
        if any(isinstance(one, RequestError) and one.status == HTTPStatus.FORBIDDEN for one in errors):
            return self._loss(LossCause.REJECTION, f"accepts no session{detail}")
        limit = self._max_silence_secs
        if now - self._alive_at >= limit:
            return self._loss(LossCause.LOST_HOST, f"has been silent for {limit:g} seconds{detail}")
        if now >= self._report_start_at and not self.stream.has_listened:
            self._report_start_at = math.inf
            logger.warning(
                "worker %s is still starting after %g seconds%s", self.origin, SLOW_START_SECS, detail
            )
        return None

    def _loss(self, cause: LossCause, event: str) -> Loss:
        return Loss(cause, f"worker {self.origin} {event}")

    def _end(self, job: Job, *, is_reachable: bool) -> None:
        try:
            if not (self._is_exiting and self._await_cleanup(job)):
                job.change("stop")
                if is_reachable:
                    self._await_end(job, EXIT_TIMEOUT_SECS)
        except MesetaError as error:
            logger.warning("cannot stop worker %s, which ends with its lease: %s", self._name, error)

    def _await_cleanup(self, job: Job) -> bool:
        deadline = time.monotonic() + CLEANUP_SECS
        while not self._await_end(job, MAX_PAUSE_SECS):
            if time.monotonic() >= deadline:
                logger.warning(
                    "stopping worker %s, which has not exited in %g seconds", self.origin, CLEANUP_SECS
                )
                return False
            self._renew_and_inspect(job)
        return True

    def _await_end(self, job: Job, timeout: float) -> bool:
        try:
            job.wait(timeout, check=False)
        except TimeoutError as error:
            logger.info("worker %s has not ended yet: %s", self._name, error)
            return False
        if self._output is not None:
            self._output.finish(EXIT_TIMEOUT_SECS)
        return True
