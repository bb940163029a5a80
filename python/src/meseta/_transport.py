"""HTTP requests to the leading master."""

import io
import json
import math
import subprocess
import threading
import time
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import urllib3
from pydantic import ValidationError
from urllib3.exceptions import HTTPError, ReadTimeoutError, SSLError

from meseta._login import Login, export_login, find_program
from meseta._model import Model
from meseta.errors import LoginError, MesetaError, NotFoundError, RequestError, UnavailableError
from meseta.models import ApiError

API_PREFIX = "/meseta/v1"
CONNECT_TIMEOUT_SECS = 5.0
READ_TIMEOUT_SECS = 20.0
RETRY_PAUSE_SECS = 0.25
MAX_IDLE_CONNECTIONS = 64
MAX_MASTERS = 256
MAX_ERROR_BYTES = 64 << 10
MAX_RECORD_BYTES = 64 << 20
MAX_LENGTH_DIGITS = 20

Parameter = str | float | bool | None


def api_target(path: str, parameters: Mapping[str, Parameter]) -> str:
    """Returns a path of Meseta's API with the parameters that are not `None`."""
    given = {
        name: str(value).lower() if isinstance(value, bool) else value
        for name, value in parameters.items()
        if value is not None
    }
    return f"{API_PREFIX}{path}?{urlencode(given)}"


def encode_record(message: Mapping[str, Any]) -> bytes:
    """Encodes a message for a stream in Mesos's format RecordIO."""
    data = json.dumps(message).encode()
    return b"%d\n%b" % (len(data), data)


def read_records(response: urllib3.BaseHTTPResponse) -> Iterator[Any]:
    """Yields each JSON message of a RecordIO stream as soon as it is complete."""
    return map(json.loads, split_records(response.stream(io.DEFAULT_BUFFER_SIZE)))


def split_records(chunks: Iterable[bytes]) -> Iterator[bytearray]:
    """Yields each record of a RecordIO stream as soon as it is complete."""
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        while buffer:
            length, newline, _ = buffer[: MAX_LENGTH_DIGITS + 1].partition(b"\n")
            if not length.isdigit() or len(length) > MAX_LENGTH_DIGITS or int(length) > MAX_RECORD_BYTES:
                raise MesetaError("the cluster has sent a record with an invalid length")
            start = len(length) + 1
            end = start + int(length)
            if not newline or len(buffer) < end:
                break
            yield buffer[start:end]
            del buffer[:end]


def _rejection(response: urllib3.BaseHTTPResponse) -> RequestError:
    text = response.read(MAX_ERROR_BYTES).decode(errors="replace").strip()
    try:
        error = ApiError.model_validate_json(text)
    except ValidationError:
        return RequestError(text or f"HTTP status {response.status}", response.status, None)
    kind = NotFoundError if error.code in ("not_found", "gone") else RequestError
    return kind(error.message, response.status, error.code)


class _Connections:
    """The connections of one login. They use no proxies."""

    def __init__(self, login: Login) -> None:
        self.login = login
        self.scheme = "http"
        self.headers = {"Content-Type": "application/json", "Accept": "application/json"}
        options: dict[str, Any] = {}
        if login.tls is not None:
            self.scheme = "https"
            options = {"ssl_context": login.tls.ssl_context(), "server_hostname": login.tls.server_name}
            if login.token is not None:
                self.headers["Authorization"] = f"Bearer {login.token.get_secret_value()}"
        self.pools = urllib3.PoolManager(maxsize=MAX_IDLE_CONNECTIONS, retries=False, **options)


class Transport:
    """Sends requests to the leader of one cluster. Several threads can use it."""

    def __init__(
        self, master: str | None, context: str | None, environment: Mapping[str, str], leader_timeout: float
    ) -> None:
        login = export_login(master, context, environment)
        self._environment = environment
        self._leader_timeout = leader_timeout
        self._lock = threading.Lock()
        self._connections = _Connections(login)
        self._served_at = -math.inf
        # The first master is the presumed leader.
        self._masters = login.masters
        self._prefer(login.leader)

    def close(self) -> None:
        """Closes the idle connections."""
        self._connections.pools.clear()

    def run_program(self, arguments: list[str], directory: Path) -> None:
        """Runs `meseta` with this cluster and login, or raises `subprocess.CalledProcessError`."""
        subprocess.run(
            self._command(arguments),
            cwd=directory,
            env=self._environment,
            input="",
            capture_output=True,
            text=True,
            check=True,
        )

    def start_program(self, arguments: list[str], stdin: int) -> subprocess.Popen[bytes]:
        """Starts `meseta` with this cluster and login. The signals of the terminal do not reach it."""
        context = self._connections.login.context
        return subprocess.Popen(
            self._command(arguments),
            # The program reads the context again when its login has expired.
            env={**self._environment, **({"MESETA_CONTEXT": context} if context else {})},
            stdin=stdin,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )

    def identity(self) -> Hashable:
        """Returns a value that is equal for transports to the same cluster with the same login."""
        login = self._connections.login
        authority = login.tls and login.tls.authority
        return (
            frozenset(login.masters),
            authority,
            login.context,
            login.token and login.token.get_secret_value(),
        )

    def _command(self, arguments: list[str]) -> list[str]:
        command = [find_program(), *arguments, f"--master={','.join(self._masters)}"]
        if context := self._connections.login.context:
            command.append(f"--context={context}")
        return command

    def get[M: Model](self, path: str, result: type[M], /, **parameters: Parameter) -> M:
        """Requests an object of Meseta's API."""
        return result.model_validate_json(self.request(api_target(path, parameters)))

    def post[M: Model](self, path: str, body: Model, result: type[M]) -> M:
        """Posts an idempotent request to Meseta's API."""
        return result.model_validate_json(
            self.request(API_PREFIX + path, json.dumps(body.to_dict()).encode())
        )

    def request(self, target: str, body: bytes | None = None) -> bytes:
        """Repeats an idempotent request until a leader answers, and returns the body of the response."""
        deadline = time.monotonic() + self._leader_timeout
        while True:
            try:
                with self.open(target, body) as response:
                    return response.read()
            except UnavailableError:
                if time.monotonic() >= deadline:
                    raise
            time.sleep(RETRY_PAUSE_SECS)

    @contextmanager
    def open(
        self,
        target: str,
        body: bytes | Iterable[bytes] | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        read_timeout: float = READ_TIMEOUT_SECS,
    ) -> Iterator[urllib3.BaseHTTPResponse]:
        """Sends a request once, as POST if it has a body, and provides the unread response.

        Raises:
            UnavailableError: Another attempt may succeed, because it uses another master or a new login.
            RequestError: The leader has rejected the request.
            LoginError: The login is no longer valid.
        """
        with self._lock:
            connections = self._connections
            address = self._masters[0]
        try:
            response = connections.pools.urlopen(
                "GET" if body is None else "POST",
                f"{connections.scheme}://{address}{target}",
                body=body,
                headers={**connections.headers, **(headers or {})},
                timeout=urllib3.Timeout(connect=CONNECT_TIMEOUT_SECS, read=read_timeout),
                redirect=False,
                preload_content=False,
            )
            try:
                self._check(response, address, connections)
                self._served_at = time.monotonic()
                yield response
            finally:
                # The connection of a response that was read to its end is back in the pool already.
                response.close()
                response.release_conn()
        except HTTPError as error:
            # If the leader serves other requests, the silence is that of an agent behind it.
            is_serving = time.monotonic() - self._served_at < read_timeout / 2
            if not (is_serving and isinstance(error, ReadTimeoutError)):
                self._demote(address)
            if isinstance(error, SSLError):
                self._log_in_again(connections)
            raise UnavailableError(f"the request to the master {address} has failed: {error}") from error

    def _check(self, response: urllib3.BaseHTTPResponse, address: str, connections: _Connections) -> None:
        if response.status < HTTPStatus.MULTIPLE_CHOICES:
            return
        rejection = _rejection(response)
        if response.status == HTTPStatus.TEMPORARY_REDIRECT:
            with self._lock:
                self._prefer(urlsplit(response.headers.get("Location", "")).netloc or address)
        elif response.status == HTTPStatus.SERVICE_UNAVAILABLE:
            self._demote(address)
        elif response.status == HTTPStatus.UNAUTHORIZED:
            self._log_in_again(connections)
            if self._connections.login == connections.login:
                raise LoginError(f"the master {address} rejects the login: {rejection}")
        else:
            raise rejection
        raise UnavailableError(f"the master {address} does not serve the request: {rejection}") from rejection

    def _prefer(self, leader: str) -> None:
        self._masters = list(dict.fromkeys([leader, *self._masters]))[:MAX_MASTERS]

    def _demote(self, address: str) -> None:
        with self._lock:
            if self._masters[0] == address:
                self._masters = [*self._masters[1:], address]

    def _log_in_again(self, failed: _Connections) -> None:
        """Picks up a new token, certificate or authority, unless another thread has done so."""
        with self._lock:
            if self._connections is not failed:
                return
            # Naming the masters and the context retains the cluster after `meseta auth context use`.
            login = export_login(",".join(self._masters), failed.login.context, self._environment)
            self._connections = _Connections(login)
            self._masters = login.masters
            self._prefer(login.leader)
