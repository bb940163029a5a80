"""A driver for frameworks: programs that receive offers of resources, and launch tasks on them.

The driver uses the scheduler API of Mesos with JSON. Its types cover the common fields, and `raw` and `extra`
give access to all others.
"""

import json
import logging
import threading
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import Generator, Iterable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from urllib3 import BaseHTTPResponse

from meseta._transport import RETRY_PAUSE_SECS, read_records
from meseta.client import Client, own_account
from meseta.errors import MesetaError, RequestError, UnavailableError

logger = logging.getLogger(__name__)

_ENDPOINT = "/api/v1/scheduler"
_STREAM_HEADER = "Mesos-Stream-Id"
# The master sends a heartbeat every 15 seconds.
_SILENCE_SECS = 45.0
_RECONCILE_INTERVAL_SECS = 10.0
_TEARDOWN_TIMEOUT_SECS = 30.0
_ACTIVE_STATES = ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING", "TASK_UNREACHABLE")


class FrameworkError(MesetaError):
    """The master has rejected or removed the framework, or another scheduler has replaced this one."""


@dataclass(frozen=True)
class Task:
    """A shell command with the resources that it needs."""

    command: str
    cpus: float = 0.1
    mem: float = 128
    """Memory in megabytes."""
    gpus: int = 0
    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    env: Mapping[str, str] = field(default_factory=dict)
    extra: Mapping[str, Any] = field(default_factory=dict)
    """Fields that are added to Mesos's `TaskInfo`, or replace its fields, such as `container`."""

    def _amounts(self) -> dict[str, float]:
        return {"cpus": self.cpus, "mem": self.mem, "gpus": self.gpus}

    def _info(self, agent_id: str) -> dict[str, Any]:
        variables = [{"name": name, "value": value} for name, value in self.env.items()]
        return {
            "name": self.id,
            "task_id": {"value": self.id},
            "agent_id": {"value": agent_id},
            "command": {"value": self.command, "environment": {"variables": variables}},
            "resources": [
                {"name": name, "type": "SCALAR", "scalar": {"value": amount}}
                for name, amount in self._amounts().items()
                if amount
            ],
            **self.extra,
        }


@dataclass(frozen=True)
class Offer:
    """Resources of one agent. Answer each offer once, with `launch_tasks` or `decline_offer`."""

    id: str
    agent_id: str
    hostname: str
    resources: Mapping[str, float]
    """The unreserved amounts by name, such as `cpus`, and `mem` in megabytes."""
    raw: Mapping[str, Any] = field(repr=False)
    """Mesos's whole `Offer`, with attributes, ports and reservations."""

    def fits(self, *tasks: Task) -> bool:
        """Returns whether the offer suffices for all these tasks together."""
        remaining = dict(self.resources)
        for task in tasks:
            for name, amount in task._amounts().items():
                # The master calculates in thousandths.
                remaining[name] = round(remaining.get(name, 0) - amount, 3)
        return all(amount >= 0 for amount in remaining.values())


def _parse_offer(raw: Mapping[str, Any]) -> Offer:
    amounts: dict[str, float] = {}
    for resource in raw.get("resources", []):
        if "scalar" in resource and not resource.get("reservations") and "revocable" not in resource:
            amounts[resource["name"]] = amounts.get(resource["name"], 0) + resource["scalar"]["value"]
    return Offer(raw["id"]["value"], raw["agent_id"]["value"], raw["hostname"], amounts, raw)


@dataclass(frozen=True)
class TaskStatus:
    """A state of a task. The same state can be reported more than once."""

    task_id: str
    state: str
    """A state of Mesos, such as `TASK_RUNNING`, `TASK_FINISHED`, `TASK_FAILED` or `TASK_LOST`."""
    message: str
    raw: Mapping[str, Any] = field(repr=False)
    """Mesos's whole `TaskStatus`."""

    @property
    def is_terminal(self) -> bool:
        """Whether the task has ended or is lost. A lost task can return with its agent."""
        return self.state not in _ACTIVE_STATES


class Scheduler(ABC):
    """The callbacks of a framework. They run one at a time, in the thread that has called `run`."""

    @abstractmethod
    def resource_offers(self, driver: SchedulerDriver, offers: list[Offer]) -> None:
        """Receives resources, which nobody else can use until the framework answers."""

    @abstractmethod
    def status_update(self, driver: SchedulerDriver, status: TaskStatus) -> None:
        """Receives a state of a task. The driver acknowledges the update when this method returns."""

    def registered(self, driver: SchedulerDriver, framework_id: str) -> None:
        """Reports the first subscription, and each one after a lost connection."""
        logger.info("framework %s registered", framework_id)

    def disconnected(self, driver: SchedulerDriver) -> None:
        """Reports a lost connection, which invalidates all offers. The driver connects again by itself."""
        logger.info("framework %s disconnected", driver.framework_id)

    def offer_rescinded(self, driver: SchedulerDriver, offer_id: str) -> None:
        """Reports that the master has withdrawn an offer."""
        logger.debug("offer %s rescinded", offer_id)

    def other_event(self, driver: SchedulerDriver, event: Mapping[str, Any]) -> None:
        """Receives each event of Mesos that has no callback of its own, such as `FAILURE`."""
        logger.debug("event %s received", event.get("type"))


class SchedulerDriver:
    """Connects a scheduler to the leading master. Any thread can call its methods.

    Args:
        scheduler: The callbacks.
        name: The name under which people see the framework.
        client: The cluster and the team. Default: `Client()`.
        user: The Unix account of the tasks. Default: the account of this process.
        role: The role whose resources are offered. Default: the name of the client's team, or else `*`.
        framework_id: The ID of an earlier run, whose tasks this one takes over.
        failover_timeout: Seconds for which the tasks continue without a connected scheduler.
        extra: Fields that are added to Mesos's `FrameworkInfo`, or replace its fields.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        name: str,
        *,
        client: Client | None = None,
        user: str | None = None,
        role: str | None = None,
        framework_id: str | None = None,
        failover_timeout: float = 60,
        extra: Mapping[str, Any] | None = None,
    ) -> None:
        user = user or own_account()
        if user is None:
            raise ValueError("this process has no account name; choose the account of the tasks with user=")
        client = client or Client()
        self.framework_id = framework_id
        self._scheduler = scheduler
        self._transport = client._transport
        labels = [{"key": "meseta.team", "value": client.team}] if client.team else []
        self._info: dict[str, Any] = {
            "name": name,
            "user": user,
            "roles": [role or client.team or "*"],
            "labels": {"labels": labels},
            "checkpoint": True,
            "failover_timeout": failover_timeout,
            "capabilities": [
                {"type": kind} for kind in ("MULTI_ROLE", "RESERVATION_REFINEMENT", "GPU_RESOURCES")
            ],
            **(extra or {}),
        }
        # Guards the fields below, and keeps calls in their order.
        self._lock = threading.RLock()
        self._stream: BaseHTTPResponse | None = None
        self._active_tasks: set[str] = set()
        self._unconfirmed_tasks: set[str] = set()
        self._pending_kills: set[str] = set()
        self._reconciled_at = 0.0
        self._is_suppressed = False
        self._teardown_deadline: float | None = None
        self._is_finished = False

    def run(self) -> None:
        """Delivers events until `stop` is called, and reconnects after every failure of a master.

        An exception from a callback ends this method. The tasks then continue for `failover_timeout`.

        Raises:
            FrameworkError: The master has ended the subscription for good.
            RequestError: The master has rejected the subscription or a call.
            UnavailableError: No master has answered after `stop`.
        """
        while not self._is_finished:
            self._serve_subscription()
            if self._is_finished:
                return
            if self._teardown_deadline is not None and time.monotonic() >= self._teardown_deadline:
                raise UnavailableError("cannot remove the framework; it ends after its failover timeout")
            time.sleep(RETRY_PAUSE_SECS)

    def stop(self, *, failover: bool = False) -> None:
        """Ends `run`, and removes the framework with its tasks. With `failover`, they await another run."""
        with self._lock:
            self._teardown_deadline = self._teardown_deadline or time.monotonic() + _TEARDOWN_TIMEOUT_SECS
            if failover or self.call("TEARDOWN"):
                self._is_finished = True
                self._disconnect()

    def launch_tasks(self, offer: Offer, tasks: Iterable[Task], *, refuse_seconds: float = 0) -> None:
        """Launches tasks, and returns the rest of the offer. A launch that is lost ends as `TASK_LOST`."""
        infos = [task._info(offer.agent_id) for task in tasks]
        if not infos:
            # Without a filter, the same resources would be offered again at once.
            self.decline_offer(offer, refuse_seconds=max(refuse_seconds, 1))
            return
        accept = {
            "offer_ids": [{"value": offer.id}],
            "operations": [{"type": "LAUNCH", "launch": {"task_infos": infos}}],
            "filters": {"refuse_seconds": refuse_seconds},
        }
        with self._lock:
            self.call("ACCEPT", accept)
            self._active_tasks.update(info["task_id"]["value"] for info in infos)

    def decline_offer(self, offer: Offer, *, refuse_seconds: float = 5) -> None:
        """Returns an offer. The master does not offer these resources again for `refuse_seconds`."""
        self.call(
            "DECLINE", {"offer_ids": [{"value": offer.id}], "filters": {"refuse_seconds": refuse_seconds}}
        )

    def kill_task(self, task_id: str) -> None:
        """Kills a task. The driver repeats the request until the task has ended."""
        with self._lock:
            self.call("KILL", {"task_id": {"value": task_id}})
            self._pending_kills.add(task_id)

    def suppress_offers(self) -> None:
        """Stops offers until `revive_offers` is called."""
        with self._lock:
            self._is_suppressed = True
            self.call("SUPPRESS")

    def revive_offers(self) -> None:
        """Requests offers again, including declined resources."""
        with self._lock:
            self._is_suppressed = False
            self.call("REVIVE")

    def call(self, kind: str, arguments: Mapping[str, Any] | None = None) -> bool:
        """Sends any call of Mesos's scheduler API once. Returns false if the call may not have arrived.

        Raises:
            RequestError: The call is malformed.
        """
        with self._lock:
            if self._stream is None:
                return False
            headers = {_STREAM_HEADER: self._stream.headers[_STREAM_HEADER]}
            try:
                with self._transport.open(
                    _ENDPOINT, self._encode(kind, arguments), headers=headers
                ) as response:
                    response.read()
            except (UnavailableError, RequestError) as error:
                # A new leader answers 403 until the framework has subscribed there.
                if isinstance(error, RequestError) and error.status != HTTPStatus.FORBIDDEN:
                    raise
                logger.warning("call %s failed, subscribing again: %s", kind, error)
                self._disconnect()
                return False
            return True

    def _encode(self, kind: str, arguments: Mapping[str, Any] | None) -> bytes:
        call: dict[str, Any] = {"type": kind}
        if self.framework_id is not None:
            call["framework_id"] = {"value": self.framework_id}
        if arguments is not None:
            call[kind.lower()] = arguments
        return json.dumps(call).encode()

    def _disconnect(self) -> None:
        """Wakes the thread that reads the events."""
        if self._stream is not None:
            # These errors mean that the connection has ended already.
            with suppress(OSError, RuntimeError, ValueError):
                self._stream.shutdown()
            self._stream = None

    def _events(self) -> Generator[Mapping[str, Any]]:
        """Subscribes, and yields events until the connection ends. Errors of callbacks never pass here."""
        if self.framework_id is not None:
            self._info["id"] = {"value": self.framework_id}
        body = self._encode("SUBSCRIBE", {"framework_info": self._info})
        try:
            with self._transport.open(_ENDPOINT, body, read_timeout=_SILENCE_SECS) as stream:
                for event in read_records(stream):
                    with self._lock:
                        if self._is_finished:
                            return
                        if event["type"] == "SUBSCRIBED":
                            self.framework_id = event["subscribed"]["framework_id"]["value"]
                            self._stream = stream
                            self._restore()
                    yield event
        except UnavailableError as error:
            logger.info("subscription ended: %s", error)
        finally:
            with self._lock:
                self._stream = None

    def _serve_subscription(self) -> None:
        was_registered = False
        with closing(self._events()) as events:
            for event in events:
                if self._teardown_deadline is None:
                    self._dispatch(event)
                    was_registered = True
                elif event["type"] == "ERROR":
                    # The teardown has arrived, and only its response was lost.
                    self._is_finished = True
                if time.monotonic() - self._reconciled_at >= _RECONCILE_INTERVAL_SECS:
                    self._reconcile()
        if was_registered and self._teardown_deadline is None:
            self._scheduler.disconnected(self)

    def _restore(self) -> None:
        """Repeats the requests that may have been lost with the previous subscription."""
        if self._teardown_deadline is not None:
            self.stop()
            return
        if self._is_suppressed:
            self.call("SUPPRESS")
        if "id" in self._info:
            self.call("RECONCILE", {"tasks": []})
        self._unconfirmed_tasks = set(self._active_tasks)
        self._reconcile()

    def _reconcile(self) -> None:
        with self._lock:
            self._reconciled_at = time.monotonic()
            if self._unconfirmed_tasks:
                tasks = [{"task_id": {"value": task_id}} for task_id in self._unconfirmed_tasks]
                self.call("RECONCILE", {"tasks": tasks})
            for task_id in list(self._pending_kills):
                self.kill_task(task_id)

    def _dispatch(self, event: Mapping[str, Any]) -> None:
        match event["type"]:
            case "SUBSCRIBED":
                self._scheduler.registered(self, event["subscribed"]["framework_id"]["value"])
            case "OFFERS":
                self._scheduler.resource_offers(
                    self, [_parse_offer(raw) for raw in event["offers"]["offers"]]
                )
            case "RESCIND":
                self._scheduler.offer_rescinded(self, event["rescind"]["offer_id"]["value"])
            case "UPDATE":
                self._update(event["update"]["status"])
            case "ERROR":
                raise FrameworkError(event["error"]["message"])
            case "HEARTBEAT":
                pass
            case _:
                self._scheduler.other_event(self, event)

    def _update(self, raw: Mapping[str, Any]) -> None:
        status = TaskStatus(raw["task_id"]["value"], raw["state"], raw.get("message", ""), raw)
        with self._lock:
            self._unconfirmed_tasks.discard(status.task_id)
            if status.is_terminal:
                self._active_tasks.discard(status.task_id)
                self._pending_kills.discard(status.task_id)
            else:
                self._active_tasks.add(status.task_id)
        self._scheduler.status_update(self, status)
        if raw.get("uuid"):
            self.call("ACKNOWLEDGE", {key: raw[key] for key in ("agent_id", "task_id", "uuid")})
