"""The process of a worker that runs the user's code."""

import faulthandler
import itertools
import os
import pickle
import socket
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Coroutine
from queue import SimpleQueue
from types import CoroutineType
from typing import TYPE_CHECKING, Any

from meseta._actor import NO_PAYLOAD, Command, has_async_methods
from meseta._future import MAX_PENDING_CALLS, Backlog, CallFuture, Outcome, Turn, current_turn, is_completing
from meseta._payload import Codec, Payload, pack
from meseta._wire import HEARTBEAT_SECS, SEGMENT_BYTES, ByteQueue, Frame, FrameDecoder, Kind

if TYPE_CHECKING:
    import asyncio

MIN_PENDING_CALLS = 8
MISSING_MODULE_ADVICE = (
    "The worker lacks this module. Send your own code with ClusterExecutor(modules=[...]), "
    "and provide libraries with project= or image=."
)


class Remote:
    """A target or a call in the owner, which retains it for as long as this object exists."""

    def __init__(self, runner: "Runner", number: int) -> None:
        self._runner = runner
        self.number = number

    def __del__(self) -> None:
        self._runner.released.append(self.number)

    def call(self, request: Payload, deadline: float | None = None) -> CallFuture[Any]:
        """Queues a call as soon as there is room, or raises `TimeoutError` at the deadline."""
        return self._runner.request(self, None, request, deadline)

    def control(self, command: Command, payload: Payload = NO_PAYLOAD) -> Any:
        """Returns the result of a command to the owner."""
        return self._runner.request(self, command, payload).result()


class _Caller(threading.local):
    """Each thread has its own limit, so that a call cannot use up the room of the calls that it awaits."""

    def __init__(self) -> None:
        self.backlog = Backlog(MAX_PENDING_CALLS, MIN_PENDING_CALLS)


class Runner:
    """Runs calls, and sends their own requests to the owner."""

    def __init__(self, relay: socket.socket) -> None:
        self.released: deque[int] = deque()
        self._relay = relay
        self._pid = os.getpid()
        self._lock = threading.RLock()
        self._codec = Codec(self._write, lambda remote: remote.number, lambda number: Remote(self, number))
        self._calls: SimpleQueue[tuple[int, int, Payload]] = SimpleQueue()
        self._responses: SimpleQueue[tuple[CallFuture[Any], Outcome]] = SimpleQueue()
        self._requests: dict[int, CallFuture[Any]] = {}
        # The owner gives positive numbers to its references.
        self._request_numbers = itertools.count(-1, -1)
        self._caller = _Caller()
        self._main_call = 0
        self._actor: object = None
        self._is_async = False
        self._exclusive_actor: int | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    def run(self) -> None:
        """Runs the calls of the main thread until the owner dismisses the worker."""
        faulthandler.enable(all_threads=False)
        self._write(Frame(Kind.READY))
        for duty in self._read, self._complete_futures, self._release_unused:
            start_thread(duty)
        while self._run_next():
            pass
        self._actor = None

    def request(
        self, target: Remote, command: Command | None, payload: Payload, deadline: float | None = None
    ) -> CallFuture[Any]:
        """Sends a command to the owner, or else a call."""
        if os.getpid() != self._pid:
            raise RuntimeError("a forked process cannot use the actors or the executor of its parent")
        number = next(self._request_numbers)
        future: CallFuture[Any] = CallFuture(Remote(self, number))
        future._claim()
        self._caller.backlog.admit(payload, future, deadline)
        self._requests[number] = future
        turn = current_turn.get()
        parent = self._main_call if turn is None else turn.call_number
        with self._lock:
            self._codec.send(Kind.REQUEST, number, payload, (target.number, command, parent))
        return future

    def _write(self, frame: Frame) -> None:
        output = ByteQueue()
        output.add(frame)
        while output:
            self._relay.sendall(output.pop())

    def _read(self) -> None:
        decoder = FrameDecoder()
        while data := self._relay.recv(SEGMENT_BYTES):
            self._handle(decoder.feed(data))
        os._exit(os.EX_UNAVAILABLE)

    def _handle(self, frames: list[Frame]) -> None:
        for frame in frames:
            match frame.kind:
                case Kind.CONSTRUCT:
                    payload, self._exclusive_actor = self._codec.decode(frame)
                    self._calls.put((frame.kind, frame.number, payload))
                case Kind.CALL:
                    self._calls.put((frame.kind, frame.number, self._codec.decode(frame)[0]))
                case Kind.CONCURRENT_CALL:
                    start_thread(self._run_call, frame.kind, frame.number, self._codec.decode(frame)[0])
                case Kind.RESPONSE:
                    payload, details = self._codec.decode(frame)
                    self._responses.put((self._requests.pop(frame.number), Outcome(payload, *details)))
                case Kind.BLOB | Kind.DROP_BLOB:
                    self._codec.update_blobs(frame)
                case Kind.EXIT:
                    self._calls.put((frame.kind, frame.number, NO_PAYLOAD))

    def _complete_futures(self) -> None:
        is_completing.set(True)
        while True:
            CallFuture._complete(*self._responses.get())

    def _release_unused(self) -> None:
        while True:
            time.sleep(HEARTBEAT_SECS)
            with self._lock:
                # Otherwise each end could retain a blob only because the other one does.
                self._codec.drop_blobs(only_unused=False)
                if numbers := [self.released.popleft() for _ in range(len(self.released))]:
                    self._write(Frame(Kind.RELEASE, body=pickle.dumps(numbers)))

    def _run_next(self) -> bool:
        kind, self._main_call, request = self._calls.get()
        if kind != Kind.EXIT:
            self._run_call(kind, self._main_call, request)
        return kind != Kind.EXIT

    def _run_call(self, kind: int, number: int, request: Payload) -> None:
        current_turn.set(Turn(number, self._exclusive_actor))
        started_at = time.monotonic()
        try:
            outcome = Outcome(pack_result(self._evaluate(kind, request)))
        except BaseException as error:
            outcome = describe_failure(error)
        if os.getpid() != self._pid:
            # The call has forked, and only its original may reply.
            os._exit(outcome.has_failed)
        details = (outcome.traceback, time.monotonic() - started_at)
        with self._lock:
            self._codec.send(Kind.REPLY, number, outcome.payload, details)

    def _evaluate(self, kind: int, request: Payload) -> object:
        function, args, kwargs = request.unpack()
        if kind == Kind.CONSTRUCT:
            self._is_async = has_async_methods(function)
            self._actor = self._invoke(lambda: function(*args, **kwargs))
            return None
        if isinstance(function, str):
            function = getattr(self._actor, function)
        return self._invoke(lambda: function(*args, **kwargs))

    def _invoke(self, function: Callable[[], object]) -> object:
        async def in_loop() -> object:
            result = function()
            return await result if isinstance(result, CoroutineType) else result

        # The objects of asyncio are not thread-safe, so the constructor and plain methods use the loop too.
        result = in_loop() if self._is_async else function()
        return self._await(result) if isinstance(result, CoroutineType) else result

    def _await(self, coroutine: Coroutine[Any, Any, object]) -> object:
        # The import would double the time in which a worker starts.
        import asyncio

        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                start_thread(self._loop.run_forever)
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()


def start_thread(function: Callable[..., None], *args: object) -> None:
    """Starts a thread whose failure ends the worker, because callers would otherwise wait forever."""

    def run() -> None:
        try:
            function(*args)
        except BaseException:
            traceback.print_exc()
            os._exit(os.EX_SOFTWARE)

    threading.Thread(target=run, daemon=True).start()


def pack_result(result: object) -> Payload:
    """Pickles the result of a call."""
    try:
        return pack(result)
    except Exception as error:
        error.add_note(
            f"The call has run, but its result of the type {type(result).__name__} cannot be sent."
        )
        raise


def describe_failure(error: BaseException) -> Outcome:
    """Returns an exception with its traceback, or only the traceback if it cannot be pickled."""
    if isinstance(error, ModuleNotFoundError):
        error.add_note(MISSING_MODULE_ADVICE)
    frames = error.__traceback__
    while frames is not None and frames.tb_frame.f_globals is globals():
        frames = frames.tb_next
    text = "".join(traceback.format_exception(type(error), error, frames)).rstrip()
    try:
        return Outcome(pack(error), has_failed=True, traceback=text)
    except Exception:
        return Outcome(pack(None), has_failed=True, traceback=text)
