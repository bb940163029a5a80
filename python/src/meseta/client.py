"""The client of a cluster."""

import os
import pwd
import secrets
import tomllib
import warnings
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import Literal, Self

from meseta._model import Model
from meseta._transport import Parameter, Transport
from meseta.errors import LoginError, MesetaError, RequestError, UnavailableError
from meseta.job import Job
from meseta.models import (
    ApiError,
    ChangeList,
    ChangeRequest,
    ChangeResultReceipt,
    ChangeResults,
    JobAction,
    JobList,
    JobPlan,
    JobReceipt,
    JobSpec,
    JobSummary,
    SubmitRequest,
    UsageReport,
)

_MAX_CHANGES = 2000


def _as_result(error: LoginError | RequestError | UnavailableError) -> ApiError:
    """Returns the result for the changes of a request that has failed as a whole."""
    if isinstance(error, RequestError):
        code = error.code or "internal"
    else:
        code = "unavailable" if isinstance(error, UnavailableError) else "unauthenticated"
    return ApiError.model_validate({"code": code, "message": str(error)})


def own_account() -> str | None:
    """Returns the name of this process's Unix account. In a container, it may have none."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return None


class Client:
    """A connection to the cluster that the `meseta` command would use. Several threads can share it.

    Args:
        master: Masters as `HOST:PORT,...`, like `--master`.
        context: A stored cluster with its login, like `--context`.
        team: The team of jobs that name none. Default: `MESETA_TEAM`, or else your personal team.
        leader_timeout: Seconds for which a request is repeated while no master leads.
        environment: Variables that override those of this process, such as `MESETA_TOKEN`.

    Raises:
        LoginError: The context or the login is missing or invalid.
        UnavailableError: No master leads.

    All methods can raise these errors too, and `RequestError` if the cluster rejects a request.
    """

    def __init__(
        self,
        master: str | None = None,
        *,
        context: str | None = None,
        team: str | None = None,
        leader_timeout: float = 30,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        variables = {**os.environ, **(environment or {})}
        self.team = team or variables.get("MESETA_TEAM") or None
        self._transport = Transport(master, context, variables, leader_timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. Jobs continue."""
        self._transport.close()

    def submit(self, job: JobSpec | str | os.PathLike[str]) -> Job:
        """Creates or updates a job, and returns without waiting for it.

        Args:
            job: The description of the job, or the path of a job file in TOML or JSON.
        """
        receipt = self._transport.post("/jobs/submit", self._submission(job), JobReceipt)
        if receipt.warning:
            warnings.warn(receipt.warning, stacklevel=2)
        return Job(self._transport, receipt.name, receipt.number or 0)

    def plan(self, job: JobSpec | str | os.PathLike[str]) -> JobPlan:
        """Returns the changes that `submit` would make, and whether the job fits now."""
        return self._transport.post("/jobs/plan", self._submission(job), JobPlan)

    def job(self, name: str) -> Job:
        """Returns the job `NAME` or `NAME@TEAM`, or raises `NotFoundError`."""
        name = self._qualified(name)
        summary = self.get("/jobs/summary", JobSummary, name=name)
        # A name stands for whichever job has it, and a number for one job.
        return Job(self._transport, summary.name, (summary.number or 0) if name.isdigit() else 0)

    def jobs(self) -> Iterator[JobSummary]:
        """Yields the jobs of the client's team, or else all that you may see, the newest first."""
        after = None
        while True:
            page = self.get("/jobs", JobList, team=self.team, after=after)
            yield from page.jobs
            after = page.next
            if after is None:
                return

    def change(self, names: str | Iterable[str], action: JobAction) -> list[JobReceipt | ApiError]:
        """Requests the same change of many jobs together, such as `"stop"`, and returns at once.

        Args:
            names: The names or numbers of the jobs. A string names one job.
            action: The change to make.

        Returns:
            For each name, the receipt or the reason for its refusal. A refusal does not affect other jobs.
            If the cluster fails after the first results, the remaining names get that error. With the code
            `unavailable`, their changes may still have been made.
        """
        changes = [
            ChangeRequest(name=self._qualified(name), action=action, token=secrets.token_hex(8))
            for name in ([names] if isinstance(names, str) else names)
        ]
        results: list[JobReceipt | ApiError] = []
        while batch := changes[len(results) : len(results) + _MAX_CHANGES]:
            try:
                results += self._send_changes(batch)
            except (LoginError, RequestError, UnavailableError) as error:
                if not results:
                    raise
                results += [_as_result(error)] * (len(changes) - len(results))
        return results

    def usage(
        self,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        user: str | None = None,
        job: str | None = None,
        by_team: bool = False,
        by_user: bool = False,
        by_job: bool = False,
        period: Literal["day", "week", "month"] | None = None,
    ) -> UsageReport:
        """Adds up the resources of ended tasks, as `meseta team usage` does.

        `since`, `until`, `user`, `job` and the client's team select the tasks. The other arguments divide the
        report into rows.
        """
        return self.get(
            "/usage",
            UsageReport,
            since=since.timestamp() if since else None,
            until=until.timestamp() if until else None,
            team=self.team,
            user=user,
            job=job,
            by_team=by_team,
            by_user=by_user,
            by_job=by_job,
            period=period,
        )

    def get[M: Model](self, path: str, result: type[M], /, **parameters: Parameter) -> M:
        """Reads any object below `/meseta/v1`, such as `client.get("/jobs/queue", models.QueuePage)`."""
        return self._transport.get(path, result, **parameters)

    def _send_changes(self, changes: list[ChangeRequest]) -> list[JobReceipt | ApiError]:
        """Returns the results up to the change at which the scheduler has become unavailable."""
        response = self._transport.post("/jobs/changes", ChangeList(changes=changes), ChangeResults)
        if len(response.results) != len(changes):
            raise MesetaError("the cluster has not sent one result for each change")
        results: list[JobReceipt | ApiError] = []
        for result in response.results:
            if isinstance(result, ChangeResultReceipt):
                results.append(result.receipt)
            elif results and result.error.code == "unavailable":
                break
            else:
                results.append(result.error)
        return results

    def _qualified(self, name: str) -> str:
        return f"{name}@{self.team}" if self.team and "@" not in name else name

    def _submission(self, job: JobSpec | str | os.PathLike[str]) -> SubmitRequest:
        if not isinstance(job, JobSpec):
            text = Path(job).read_text(encoding="utf-8")
            if text.lstrip().startswith("{"):
                job = JobSpec.model_validate_json(text)
            else:
                job = JobSpec.model_validate(tomllib.loads(text))
        if job.team is None and "@" not in job.name:
            job = job.model_copy(update={"team": self.team})
        # With the token, a request that is repeated after a failover takes effect only once.
        return SubmitRequest(job=job.to_dict(), default_user=own_account(), token=secrets.token_hex(8))
