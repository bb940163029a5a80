"""The further processes of a worker, which run the calls that its functions have submitted.

A nested call must not change the state of its caller, such as the seed of `random`. Each helper is a
runner of its own, to which the worker's first runner acts as the owner.
"""

import functools
import os
import pickle
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from meseta._future import Outcome
from meseta._link import Link, start_thread
from meseta._payload import Exports, Payload
from meseta._wire import CONSTRUCTOR_NUMBER, OWNER_NUMBER, Frame, Kind, exit_status

if TYPE_CHECKING:
    from meseta._runner import Runner

IDLE_SECS = 10.0
PROGRAM = "import sys; sys.path[:] = sys.argv[2:]; import meseta._runner as runner; runner.serve_as_helper()"


class Helpers:
    """Starts helpers on demand, and uses each for one call at a time."""

    def __init__(self, runner: Runner) -> None:
        self.runner = runner
        self.initializer: Payload | None = None
        # Calls may change these.
        self.paths = list(sys.path)
        self.environment = dict(os.environ)
        self.directory = os.getcwd()
        self._lock = threading.Lock()
        self._living: list[Helper] = []
        # With the times of their last replies, the latest one last.
        self._idle: dict[Helper, float] = {}

    def run(self, number: int, request: Payload) -> None:
        """Starts a call."""
        with self._lock:
            if self._idle:
                helper, _ = self._idle.popitem()
            else:
                helper = Helper(self)
                self._living.append(helper)
        helper.start_call(number, request)

    def release(self, helper: Helper) -> None:
        """Makes a helper available for another call."""
        with self._lock:
            self._idle[helper] = time.monotonic()

    def free_memory(self) -> None:
        """Dismisses the helpers that have been idle for long."""
        with self._lock:
            unused = [helper for helper, since in self._idle.items() if time.monotonic() - since >= IDLE_SECS]
            for helper in unused:
                del self._idle[helper]
            self._living = [helper for helper in self._living if not helper.has_ended.is_set()]
        for helper in unused:
            helper.dismiss()

    def end(self) -> None:
        """Lets the helpers run their exit handlers, and waits for them."""
        for helper in self._living:
            helper.dismiss()
        for helper in self._living:
            helper.has_ended.wait()


class Helper:
    """One process. The worker ends with it, so that the owner treats each crash alike."""

    def __init__(self, helpers: Helpers) -> None:
        self._helpers = helpers
        self._runner = helpers.runner
        self._exports = Exports()
        self._exports.add(OWNER_NUMBER, self._runner.owner)
        self.has_ended = threading.Event()
        own, other = socket.socketpair()
        with other:
            self._process = subprocess.Popen(
                [sys.executable, "-u", "-c", PROGRAM, str(other.fileno()), *helpers.paths],
                pass_fds=[other.fileno()],
                env=helpers.environment,
                cwd=helpers.directory,
            )
        self.link = Link(own, self._exports.export, self._exports.resolve)
        self._initializer = helpers.initializer
        self._is_usable = True
        self._is_dismissed = False
        start_thread(self._read)
        # The socket would stay open for as long as any process that the helper has forked.
        start_thread(self._await_exit)

    def start_call(self, number: int, request: Payload) -> None:
        """Sends a call. The first one follows the initializer."""
        if self._initializer is not None:
            self._send(Kind.INITIALIZE, CONSTRUCTOR_NUMBER, self._initializer)
            self._initializer = None
        self._send(Kind.CALL, number, request)

    def dismiss(self) -> None:
        """Lets the process exit."""
        self._is_dismissed = True
        with suppress(ConnectionError):
            self.link.write(Frame(Kind.EXIT))

    def _send(self, kind: Kind, number: int, payload: Payload, details: object = None) -> None:
        """Sends a payload. If the helper has ended, the thread that waits for it handles that."""
        with suppress(ConnectionError):
            self.link.send(kind, number, payload, details)

    def _read(self) -> None:
        self.link.read(self._handle)
        self._exports.clear()

    def _await_exit(self) -> None:
        code = self._process.wait()
        if not self._is_dismissed:
            if code < 0:
                print(f"signal {-code} has ended a nested call: {signal.strsignal(-code)}", file=sys.stderr)
            os._exit(exit_status(code))
        self.has_ended.set()

    def _handle(self, frame: Frame) -> None:
        match frame.kind:
            # If the initializer has failed, the call after it fails with the same exception.
            case Kind.REPLY if frame.number == CONSTRUCTOR_NUMBER:
                _, (traceback, _) = self.link.decode(frame)
                self._is_usable = traceback is None
            case Kind.REPLY:
                payload, details = self.link.decode(frame)
                if self._is_usable:
                    self._helpers.release(self)
                else:
                    self.dismiss()
                self._runner.link.send(Kind.REPLY, frame.number, payload, details)
            case Kind.REQUEST:
                payload, (target, command, parent) = self.link.decode(frame)
                request = self._runner.new_request()
                if command is None:
                    self._exports.add(frame.number, request)
                self._runner.expect_response(request, functools.partial(self._respond, frame.number))
                self._runner.send_request(request, self._exports.resolve(target), command, payload, parent)
            case Kind.RELEASE:
                self._exports.release(pickle.loads(frame.body))

    def _respond(self, number: int, outcome: Outcome) -> None:
        self._send(Kind.RESPONSE, number, outcome.payload, (outcome.has_failed, outcome.traceback))
