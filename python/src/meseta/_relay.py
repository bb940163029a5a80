"""The first process of a worker. It holds the stream, and passes one call at a time to the runner.

It runs none of the user's code. It thus sends heartbeats while a call holds the GIL, and can report which
calls had started when the runner crashed. It needs only the standard library.
"""

import contextlib
import math
import os
import select
import signal
import socket
import sys
import time
from collections import deque
from collections.abc import Callable

import meseta
from meseta._wire import (
    HEARTBEAT_SECS,
    MAX_WAIT_AHEAD_SECS,
    PRIVATE_DIRECTORY,
    SEGMENT_BYTES,
    SOCKET_PATH,
    ByteQueue,
    Channel,
    Frame,
    FrameDecoder,
    Kind,
    exit_status,
)

# While further calls wait, replies are collected for this long, so that they share a segment.
COLLECT_SECS = 0.002
# After SIGTERM and the end of the runner, the owner has this long to fetch the last frames.
EXIT_TIMEOUT_SECS = 3.0
# The scheduler stops a worker whose lease has expired. A worker that is cut off exits this much later.
LEASE_MARGIN_SECS = 15.0
# The agent sends these to all processes of a task. The runner decides whether the others end the worker.
TASK_SIGNALS = ("SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGXCPU")
# Without input for this long, the relay sends nothing, so its heartbeats prove that both directions work.
MUTE_AFTER_SECS = 5.0


class Connection:
    """A socket to another process. It never blocks."""

    def __init__(self, peer: socket.socket) -> None:
        self._peer = peer
        self.descriptor = peer.fileno()
        self.unwritten = b""
        self.is_open = True
        peer.setblocking(False)

    def read(self) -> bytes:
        """Returns the available bytes, and closes the socket at its end."""
        if not self.is_open:
            return b""
        try:
            data = os.read(self.descriptor, SEGMENT_BYTES)
        except BlockingIOError:
            return b""
        except ConnectionError:
            data = b""
        if not data:
            self.close()
        return data

    def write(self, produce: Callable[[], bytes]) -> None:
        """Writes until the socket is full, or `produce` returns nothing."""
        while self.is_open:
            self.unwritten = self.unwritten or produce()
            if not self.unwritten:
                return
            try:
                self.unwritten = self.unwritten[os.write(self.descriptor, self.unwritten) :]
            except BlockingIOError:
                return
            except ConnectionError:
                # The other direction may still have data. Its end closes the socket.
                self.unwritten = b""
                return

    def close(self) -> None:
        """Closes both directions."""
        self.is_open = False
        self._peer.close()


class Relay:
    """The event loop between the owner's current session and the runner."""

    def __init__(self, sandbox: str, runner_pid: int, runner: socket.socket, lease_secs: float) -> None:
        self._runner_pid = runner_pid
        self._runner = Connection(runner)
        self._to_runner = ByteQueue()
        self._from_runner = FrameDecoder()
        self._runner_status: int | None = None
        self._session: Connection | None = None
        self._channel = Channel()
        self._patience_secs = lease_secs + LEASE_MARGIN_SECS
        self._received_at = time.monotonic()
        self._sent_at = -math.inf
        self._mute_at = -math.inf
        self._exit_at = math.inf
        # Frames with the times of their arrival.
        self._waiting: deque[tuple[float, Frame]] = deque()
        self._running: set[int] = set()
        self._last_started = -1
        self._is_returning = False
        self._is_stopping = False
        self._is_terminated = False
        self._is_dismissed = False
        self._is_discarded = False
        self._signals, wakeup = os.pipe()
        os.set_blocking(wakeup, False)
        signal.set_wakeup_fd(wakeup)
        for name in "SIGCHLD", *TASK_SIGNALS:
            signal.signal(signal.Signals[name], lambda *_: None)
        self._listener = listen(sandbox)

    def run(self) -> int:
        """Returns the exit status of the worker."""
        self._reap()
        while not (self._is_dismissed and self._runner_status is not None):
            self._read()
            now = time.monotonic()
            if now >= self._exit_at:
                break
            if now - self._received_at > self._patience_secs:
                print("the worker has lost its owner for longer than the lease", file=sys.stderr)
                self._kill_runner()
                return os.EX_TEMPFAIL
            if self._is_terminated and (self._is_discarded or now - self._received_at > MUTE_AFTER_SECS):
                self._kill_runner()
            if self._waiting and now - self._waiting[0][0] >= MAX_WAIT_AHEAD_SECS:
                self._return_calls()
            if self._session is not None:
                self._session.write(self._next_segment)
            self._runner.write(self._to_runner.pop)
        # The scheduler would take the status 0 for the result of the job.
        return exit_status(-signal.SIGTERM) if self._is_terminated else self._runner_status or 0

    def _read(self) -> None:
        connections = [one for one in (self._runner, self._session) if one is not None and one.is_open]
        readable, _, _ = select.select(
            [self._signals, self._listener.fileno(), *(one.descriptor for one in connections)],
            [one.descriptor for one in connections if one.unwritten],
            [],
            COLLECT_SECS if self._waiting else HEARTBEAT_SECS / 2,
        )
        if self._signals in readable:
            if signal.SIGTERM in os.read(self._signals, SEGMENT_BYTES) and not self._is_terminated:
                self._leave()
            self._reap()
        if self._runner.descriptor in readable:
            self._read_runner()
        if (
            self._session is not None
            and self._session.descriptor in readable
            and (data := self._session.read())
        ):
            self._received_at = time.monotonic()
            self._mute_at = self._received_at + MUTE_AFTER_SECS
            for frame in self._channel.receive(data):
                self._handle(frame)
        if self._listener.fileno() in readable:
            self._accept()

    def _leave(self) -> None:
        """Starts the grace period. The owner dismisses the worker when its running calls have ended."""
        self._is_terminated = True
        self._is_stopping = True
        self._is_discarded |= self._is_dismissed
        self._waiting = deque((at, frame) for at, frame in self._waiting if frame.kind != Kind.CALL)
        self._advance()
        self._channel.send(Frame(Kind.LEAVING, self._last_started))

    def _accept(self) -> None:
        peer, _ = self._listener.accept()
        if self._session is not None:
            self._session.close()
        self._session = Connection(peer)
        self._mute_at = -math.inf
        self._channel.reconnect()
        self._sent_at = -math.inf

    def _next_segment(self) -> bytes:
        pause = HEARTBEAT_SECS
        if self._channel.has_output():
            pause = COLLECT_SECS if self._waiting else 0
        now = time.monotonic()
        if now - self._sent_at < pause or now >= self._mute_at:
            return b""
        segment = self._channel.next_segment()
        if not self._channel.has_output():
            self._sent_at = now
        return segment

    def _handle(self, frame: Frame) -> None:
        match frame.kind:
            case Kind.CALL if self._is_returning or self._is_terminated:
                pass
            # A blob must outlast the waiting calls that use it.
            case Kind.CALL | Kind.DROP_BLOB:
                self._waiting.append((time.monotonic(), frame))
                self._advance()
            case Kind.CONCURRENT_CALL:
                self._running.add(frame.number)
                self._to_runner.add(frame)
            case Kind.RESUME:
                self._is_returning = False
            case Kind.ABORT if frame.number in self._running:
                self._kill_runner()
            case Kind.ABORT | Kind.CANCEL if frame.number not in self._running:
                self._return_calls()
            case Kind.DISCARD:
                self._is_discarded = True
            case Kind.EXIT:
                self._is_dismissed = True
                self._to_runner.add(frame)
            case _:
                self._to_runner.add(frame)

    def _advance(self) -> None:
        while self._waiting:
            _, frame = self._waiting[0]
            if frame.kind == Kind.CALL:
                if self._last_started in self._running or self._is_stopping or not self._runner.is_open:
                    return
                self._last_started = frame.number
                self._running.add(frame.number)
            self._waiting.popleft()
            self._to_runner.add(frame)

    def _return_calls(self) -> None:
        if self._waiting:
            self._is_returning = True
            self._channel.send(Frame(Kind.RETURNED, self._last_started))
            self._waiting = deque((at, frame) for at, frame in self._waiting if frame.kind != Kind.CALL)
            self._advance()

    def _read_runner(self) -> bool:
        data = self._runner.read()
        for frame in self._from_runner.feed(data):
            self._channel.send(frame)
            if frame.kind == Kind.REPLY:
                self._running.discard(frame.number)
                self._advance()
        return bool(data)

    def _kill_runner(self) -> None:
        self._is_stopping = True
        if self._runner_status is None:
            os.kill(self._runner_pid, signal.SIGKILL)

    def _reap(self) -> None:
        if self._runner_status is None:
            pid, status = os.waitpid(self._runner_pid, os.WNOHANG)
            if pid == 0:
                return
            code = os.waitstatus_to_exitcode(status)
            if code < 0 and not (self._is_stopping or self._is_terminated):
                print(f"signal {-code} has ended Python: {signal.strsignal(-code)}", file=sys.stderr)
            self._runner_status = exit_status(code)
            self._is_stopping = True
            while self._read_runner():
                pass
            self._channel.send(Frame(Kind.ENDED, self._last_started))
        if self._is_terminated:
            self._exit_at = min(self._exit_at, time.monotonic() + EXIT_TIMEOUT_SECS)


def listen(sandbox: str) -> socket.socket:
    """Opens the socket to which sessions connect."""
    listener = socket.socket(socket.AF_UNIX)
    # The whole path is too long for the address of a socket.
    with contextlib.chdir(sandbox):
        listener.bind(SOCKET_PATH)
        listener.listen()
    return listener


def install_modules(relay: socket.socket, directory: str) -> None:
    """Waits for the first frame, and makes its modules importable. They include the rest of this package."""
    import io
    import zipfile

    decoder = FrameDecoder()
    frames: list[Frame] = []
    while not frames:
        data = relay.recv(SEGMENT_BYTES)
        if not data:
            sys.exit("the relay of the worker has ended")
        frames = decoder.feed(data)
    with zipfile.ZipFile(io.BytesIO(frames[0].body)) as archive:
        archive.extractall(directory)
    sys.path.insert(0, directory)
    meseta.__path__.insert(0, os.path.join(directory, "meseta"))


def main(lease_secs: float, project_paths: list[str]) -> None:
    """Splits the worker into the relay and the runner."""
    sandbox = os.environ["MESOS_SANDBOX"]
    directory = os.path.join(sandbox, PRIVATE_DIRECTORY)
    os.mkdir(directory, 0o700)
    to_runner, to_relay = socket.socketpair()
    if pid := os.fork():
        to_relay.close()
        os._exit(Relay(sandbox, pid, to_runner, lease_secs).run())
    to_runner.close()
    sys.path[:0] = [os.path.normpath(os.path.join(sandbox, path)) for path in project_paths]
    install_modules(to_relay, os.path.join(directory, "modules"))

    from meseta._runner import Runner

    Runner(to_relay).run()
