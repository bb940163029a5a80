"""The exceptions and warnings of this package."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meseta.models import JobSummary


class MesetaError(Exception):
    """The base of all exceptions of this package."""


class LoginError(MesetaError):
    """The context or the login is missing or invalid."""


class UnavailableError(MesetaError):
    """No leading master has answered. A requested change may still have taken effect."""


class RequestError(MesetaError):
    """The cluster has rejected a request.

    Attributes:
        status: The HTTP status.
        code: The code of the API, such as `forbidden`, if the response has one.
    """

    def __init__(self, message: str, status: int, code: str | None) -> None:
        super().__init__(message, status, code)
        self.status = status
        self.code = code

    def __str__(self) -> str:
        return str(self.args[0])


class NotFoundError(RequestError):
    """The job, task or file does not exist."""


class JobFailedError(MesetaError):
    """A job has failed or was stopped, or the update of a service has failed.

    Attributes:
        summary: The state of the job, with `exit_status` and `failed_indices`.
    """

    def __init__(self, summary: "JobSummary") -> None:  # noqa: UP037, for `inspect.signature`
        super().__init__(summary)
        self.summary = summary

    def __str__(self) -> str:
        reason = self.summary.update_failure or self.summary.message
        return f"job {self.summary.name} has the state '{self.summary.state}': {reason}"


class CallError(MesetaError):
    """A call of a function or an actor has no reply.

    Attributes:
        may_have_run: If true, the call may have run in part or completely, or may still run. If false, it
            has not started and never will.
    """

    def __init__(self, message: str, may_have_run: bool = True) -> None:
        super().__init__(message, may_have_run)
        self.may_have_run = may_have_run

    def __str__(self) -> str:
        headline, newline, details = str(self.args[0]).partition("\n")
        verdict = "the call may have run" if self.may_have_run else "the call has not run"
        return f"{headline} ({verdict}){newline}{details}"


class WorkerStartError(CallError):
    """The executor could not start a worker for a call."""


class WorkerLostError(CallError):
    """The worker that had the call has ended or is unreachable."""


class ActorDiedError(CallError):
    """An actor has ended for good: it was killed, its constructor has failed, or it has no restarts left."""


class ActorKilledError(ActorDiedError):
    """An actor has ended on request."""


class CallAbortedError(CallError):
    """A call was aborted on request."""


class MessageTooLargeError(MesetaError, ValueError):
    """An argument or a result does not fit on the disk of a worker or of the script."""


class ValueLostError(MesetaError):
    """A large result was lost with its worker before it was read, and its call cannot be repeated."""


class RemoteError(MesetaError):
    """The traceback of an exception in a worker. It replaces an exception that cannot be transferred."""


class IncompleteOutputWarning(UserWarning):
    """Some output of a task is no longer stored."""
