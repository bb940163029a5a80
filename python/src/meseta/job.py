"""A job that exists in a cluster."""

import math
import secrets
import time
import warnings
from collections.abc import Callable, Iterator
from http import HTTPStatus

from meseta import models
from meseta._transport import Parameter, Transport
from meseta.errors import IncompleteOutputWarning, JobFailedError, NotFoundError, RequestError
from meseta.sandbox import BOTH_STREAMS, LogChunk, OutputReader, Stream, sandbox_target, warn_of_gap

ENDED_STATES = ("succeeded", "failed", "stopped")
_WATCH_SECS = 10.0
_FOLLOW_INTERVAL_SECS = 0.5


def _has_failed(job: models.JobSummary) -> bool:
    if job.state in ("updating", "failing"):
        return job.overdue
    if job.state in ("pending", "paused", "running"):
        return job.update_failure is not None
    return job.state in ("failed", "stopped")


def _has_outcome(job: models.JobSummary) -> bool:
    if job.kind == "scheduled":
        raise ValueError(f"the scheduled job {job.name} does not end; wait for one of its runs")
    is_ready = job.kind == "service" and job.state == "running" and job.healthy >= job.desired
    return is_ready or job.state in ("succeeded", "paused") or _has_failed(job)


class Job:
    """A handle from `Client.submit` or `Client.job`. Each method asks the cluster for the current state.

    The handle of a submitted batch job stays with that job when a later one takes its name.

    Attributes:
        name: The name of the job, as commands print it.
    """

    def __init__(self, transport: Transport, name: str, number: int = 0) -> None:
        self.name = name
        self._number = number
        self._transport = transport
        # Responses omit the team `default`, but in a request a short name can mean the job of another team.
        self._id = name if "@" in name else f"{name}@default"

    def __repr__(self) -> str:
        return f"<Job {self.name}>"

    def status(self) -> models.JobDetails:
        """Returns the state of the job with its tasks, versions and events."""
        details = self._transport.get("/jobs/status", models.JobDetails, name=self._id)
        return self.status() if self._leave_successor(details) else details

    def wait(self, timeout: float | None = None, *, check: bool = True) -> models.JobSummary:
        """Waits until a batch job has ended, or until a service or its canaries are ready.

        Raises:
            JobFailedError: The job or its update has failed, or the job was stopped, and `check` is true.
            TimeoutError: `timeout` seconds have passed. The job continues.
            ValueError: The job is a scheduled job, which never ends.
        """
        summary = self._wait_until(_has_outcome, timeout)
        if check and _has_failed(summary):
            raise JobFailedError(summary)
        return summary

    def stop(self, timeout: float | None = None) -> None:
        """Stops the job, and waits for its tasks to end. Raises `TimeoutError` after `timeout` seconds."""
        self.change("stop")
        self._wait_until(lambda job: job.state != "stopping", timeout)

    def scale(self, instances: int) -> None:
        """Sets the number of instances of a service, or of simultaneous tasks of an array."""
        self.change(models.JobActionScale(scale=models.JobActionScaleScale(instances=instances)))

    def change(self, action: models.JobAction) -> models.JobReceipt:
        """Requests any change, such as `"restart"`, `"hold"` or `"promote"`, and returns at once."""
        if self._number:
            self._watch()
        request = models.ChangeRequest(name=self._id, action=action, token=secrets.token_hex(8))
        receipt = self._transport.post("/jobs/change", request, models.JobReceipt)
        if self._number:
            # A restart gives an ended job a new number.
            self._number = receipt.number or 0
        return receipt

    def output(self, stream: Stream = "stdout", *, index: int | None = None) -> str:
        """Returns one stream of all tasks in the order of their indices, or of the tasks with one index."""
        return "".join(chunk.text for chunk in self.logs(stream=stream, index=index))

    def logs(
        self, *, follow: bool = False, stream: Stream | None = None, index: int | None = None
    ) -> Iterator[LogChunk]:
        """Yields the output of the tasks, including failed attempts. The attempt that counts is the last.

        Output that cannot be read causes an `IncompleteOutputWarning`.

        Args:
            follow: Continue until the job has ended.
            stream: Read only this stream.
            index: Read only the tasks with this index.
        """
        streams = BOTH_STREAMS if stream is None else (stream,)
        readers: dict[str, OutputReader] = {}
        finished: set[str] = set()
        while True:
            update = self._watch(tasks=True)
            if update.summary.kind == "scheduled":
                raise ValueError(f"the scheduled job {self.name} has no output; read that of one of its runs")
            is_last_pass = not follow or update.summary.state in ENDED_STATES
            for task in sorted(update.tasks, key=lambda task: (task.index, not task.superseded)):
                if task.id in finished or index not in (None, task.index):
                    continue
                reader = readers.pop(task.id, None) or OutputReader(self._transport, task, streams)
                is_last_read = is_last_pass or task.ended_at is not None
                try:
                    yield from reader.read(
                        has_ended=task.started_at is not None and task.ended_at is not None
                    )
                except RequestError as error:
                    if not isinstance(error, NotFoundError) and error.status != HTTPStatus.BAD_GATEWAY:
                        raise
                    if is_last_read and task.started_at is not None:
                        warn_of_gap(task, str(error))
                if is_last_read:
                    finished.add(task.id)
                else:
                    readers[task.id] = reader
            if is_last_pass:
                break
            time.sleep(_FOLLOW_INTERVAL_SECS)
        ended = update.summary.succeeded + update.summary.failed
        if update.summary.kind == "batch" and len(finished) < (ended if index is None else min(ended, 1)):
            message = f"the cluster lists only {len(finished)} of the requested tasks of {self.name}"
            warnings.warn(message, IncompleteOutputWarning, stacklevel=2)

    def read_file(self, path: str, *, index: int = 0) -> bytes:
        """Returns a file of the attempt that counts for an index, or raises `NotFoundError`."""
        tasks = reversed(self._watch(tasks=True).tasks)
        for task in sorted(tasks, key=lambda task: task.rank or 0):
            if task.index == index and not task.superseded:
                return self._transport.request(sandbox_target("download", task, path=path))
        raise NotFoundError(
            f"{self.name} has no task with the index {index}", HTTPStatus.NOT_FOUND, "not_found"
        )

    def _leave_successor(self, job: models.JobSummary) -> bool:
        """Addresses the job by its number if `job` is a later one with its name. Returns whether it is."""
        if self._number in (0, job.number) or job.kind != "batch":
            return False
        self._id = f"#{self._number}"
        self._number = 0
        return True

    def _watch(self, **query: Parameter) -> models.JobUpdate:
        update = self._transport.get("/jobs/watch", models.JobUpdate, name=self._id, **query)
        if self._leave_successor(update.summary):
            return self._watch(tasks=query.get("tasks", False))
        return update

    def _wait_until(
        self, is_done: Callable[[models.JobSummary], bool], timeout: float | None
    ) -> models.JobSummary:
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        update = self._watch()
        while not is_done(update.summary):
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                raise TimeoutError(
                    f"job {self.name} is still {update.summary.state}: {update.summary.message}"
                )
            timeout_ms = math.ceil(min(remaining, _WATCH_SECS) * 1000)
            update = self._watch(after=update.revision, timeout_ms=timeout_ms)
        return update.summary
