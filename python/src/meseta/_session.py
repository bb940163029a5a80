"""The owner's end of the stream to a worker, over sessions like those of `meseta exec`."""

import base64
import json
import logging
import secrets
import threading
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import Any

from meseta._transport import Transport, api_target, encode_record, read_records, split_records
from meseta._wire import HEARTBEAT_SECS, SOCKET_PATH, Bytes, Channel, Frame
from meseta.errors import MesetaError, NotFoundError, RequestError, UnavailableError
from meseta.models import TaskContainer, TaskList, TaskReport

logger = logging.getLogger("meseta.executor")

READ_TIMEOUT_SECS = 8.0
FIRST_PAUSE_SECS = 0.02
MAX_PAUSE_SECS = 1.0
INPUT_HEADERS = {
    "Content-Type": "application/recordio",
    "Message-Content-Type": "application/json",
    # A server that responds before the end of the body closes the connection.
    "Connection": "close",
}
# A tool of the agent. Its output is RecordIO, with an empty record at each end of the connection.
CONNECT = {"shell": False, "value": "meseta:connect", "arguments": ["meseta:connect", SOCKET_PATH]}
MAX_STDERR_BYTES = 4096


class Stream:
    """Sends and receives frames, and opens a new session whenever one ends.

    Attributes:
        is_connected: Whether the current session has reached the worker.
        has_listened: Whether any session has found the socket of the worker.
        signs_of_life: Grows while the worker responds, or its agent does during the start.
        error: The reason why the latest session has failed.
        input_error: The latest failure of a request for input since the worker has responded.
    """

    def __init__(
        self, transport: Transport, on_frames: Callable[[list[Frame]], None], on_break: Callable[[], None]
    ) -> None:
        self.is_connected = False
        self.signs_of_life = 0
        self.error: Exception | None = None
        self.input_error: MesetaError | None = None
        self.has_listened = False
        self._transport = transport
        self._on_frames = on_frames
        self._on_break = on_break
        self._container: TaskContainer | None = None
        self._closed = threading.Event()
        # Guards the fields below.
        self._changed = threading.Condition(threading.Lock())
        self._channel = Channel()
        self._session: dict[str, Any] | None = None

    def open(self, task: TaskReport) -> None:
        """Starts to connect to a running task."""
        threading.Thread(target=self._run, args=[task], name="meseta-receiver", daemon=True).start()

    def send(self, frame: Frame) -> None:
        """Queues a frame."""
        with self._changed:
            self._channel.send(frame)
            self._changed.notify_all()

    def close(self) -> None:
        """Lets the threads end, and discards the frames that are under way."""
        with self._changed:
            self._closed.set()
            self._session = None
            self._channel = Channel()
            self._changed.notify_all()

    def _run(self, task: TaskReport) -> None:
        pause = 0.0
        while not self._closed.wait(pause):
            try:
                self._run_session(task)
            except Exception as error:
                logger.info("the session with %s has failed: %s", task.id, error)
                self.error = error
            pause = min(pause * 1.2 + FIRST_PAUSE_SECS, MAX_PAUSE_SECS)
            if self.is_connected:
                self.is_connected = False
                pause = FIRST_PAUSE_SECS
                self._on_break()

    def _run_session(self, task: TaskReport) -> None:
        target = api_target("/agents/containers", {"agent_id": task.agent_id})
        name = f"stream-{secrets.token_hex(8)}"
        session = TaskContainer(value=name, parent=self._find_container(task)).to_dict()
        launch = {
            "type": "LAUNCH_NESTED_CONTAINER_SESSION",
            "launch_nested_container_session": {"container_id": session, "command": CONNECT},
        }
        with self._transport.open(
            target, json.dumps(launch).encode(), read_timeout=READ_TIMEOUT_SECS
        ) as output:
            records = split_records(self._stdout(read_records(output)))
            if next(records, None) is None:
                if not self.has_listened:
                    # The worker may be installing its project.
                    self.signs_of_life += 1
                return
            self.has_listened = True
            self.error = None
            with self._changed:
                if self._closed.is_set():
                    return
                self._session = session
                self._channel.reconnect()
            try:
                threading.Thread(
                    target=self._send, args=[target, session], name="meseta-sender", daemon=True
                ).start()
                for record in records:
                    if not record or self._session is not session:
                        return
                    self._receive(session, record)
            finally:
                self._end(session)

    def _stdout(self, messages: Iterator[Any]) -> Iterator[bytes]:
        stderr = b""
        for message in messages:
            if message["type"] == "DATA":
                data = base64.b64decode(message["data"]["data"])
                if message["data"]["type"] == "STDOUT":
                    yield data
                else:
                    stderr = (stderr + data)[-MAX_STDERR_BYTES:]
        if stderr:
            self.error = MesetaError(
                f"cannot connect to {SOCKET_PATH}: {stderr.decode(errors='replace').strip()}"
            )

    def _find_container(self, task: TaskReport) -> TaskContainer:
        if self._container is None:
            found = self._transport.get("/tasks", TaskList, name=task.id, framework=task.framework_id)
            self._container = next((other.container_id for other in found.tasks if other.id == task.id), None)
        if self._container is None:
            raise NotFoundError(f"the master lists no container of {task.id}", HTTPStatus.NOT_FOUND, None)
        return self._container

    def _receive(self, session: dict[str, Any], data: Bytes) -> None:
        self.input_error = None
        self.signs_of_life += 1
        with self._changed:
            if self._session is not session:
                return
            frames = self._channel.receive(data)
            if self._channel.has_output():
                self._changed.notify_all()
        self.is_connected = True
        if frames:
            self._on_frames(frames)

    def _send(self, target: str, session: dict[str, Any]) -> None:
        try:
            with self._transport.open(target, self._input(session), headers=INPUT_HEADERS) as response:
                response.drain_conn()
        except MesetaError as error:
            logger.info("the input of the session %s has failed: %s", session["value"], error)
            self.input_error = error
        finally:
            self._end(session)

    def _input(self, session: dict[str, Any]) -> Iterator[bytes]:
        yield _input_record({"type": "CONTAINER_ID", "container_id": session})
        # The worker waits for the first segment.
        pause = 0.0
        while True:
            with self._changed:
                self._changed.wait_for(
                    lambda: self._session is not session or self._channel.has_output(), pause
                )
                if self._session is not session:
                    return
                segment = self._channel.next_segment()
            pause = HEARTBEAT_SECS
            data = {"type": "STDIN", "data": base64.b64encode(segment).decode()}
            yield _input_record({"type": "PROCESS_IO", "process_io": {"type": "DATA", "data": data}})

    def _end(self, session: dict[str, Any]) -> None:
        with self._changed:
            if self._session is session:
                self._session = None
                self._changed.notify_all()


def is_agent_restarting(error: Exception) -> bool:
    """Reports whether an error shows a living host whose agent is stopped or is recovering."""
    if isinstance(error, UnavailableError):
        cause = error.__cause__
        return isinstance(cause, RequestError) and cause.status == HTTPStatus.SERVICE_UNAVAILABLE
    # The API has one code for all failed connections to an agent.
    is_of_relay = isinstance(error, RequestError) and error.status == HTTPStatus.BAD_GATEWAY
    return is_of_relay and "Connection refused" in str(error)


def _input_record(content: dict[str, Any]) -> bytes:
    return encode_record({"type": "ATTACH_CONTAINER_INPUT", "attach_container_input": content})
