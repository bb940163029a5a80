"""The process of a worker that runs the user's code."""

import contextvars
import faulthandler
import functools
import itertools
import os
import pickle
import signal
import socket
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import TYPE_CHECKING, Any

from meseta import _blob, _randomness, _script
from meseta._actor import NO_PAYLOAD, ActorMode, Cancel, Command, Load
from meseta._blob import Blob
from meseta._direct import DirectCallee, DirectCaller
from meseta._future import (
    MAX_PENDING_CALLS,
    Backlog,
    CallFuture,
    Outcome,
    Reply,
    Turn,
    complete_arrival,
    current_turn,
    is_completing,
    running_future,
)
from meseta._helper import Helpers
from meseta._link import Link, start_thread
from meseta._payload import Payload, serials
from meseta._pickling import pack
from meseta._spawning import pass_script_to_children
from meseta._stream import Producer
from meseta._wire import CONSTRUCTOR_NUMBER, OWNER_NUMBER, VALUE_DIRECTORY, Frame, Kind

if TYPE_CHECKING:
    import asyncio

MIN_PENDING_CALLS = 8
RELEASE_INTERVAL_SECS = 1.0
# The owner does not respond to a closed worker, so a callback can wait forever.
COMPLETION_SECS = 5.0
# The shell of a worker passes the socket to the relay under this number.
RELAY_DESCRIPTOR = 3
MISSING_MODULE_ADVICE = (
    "The worker lacks this module. Send your own code with ClusterExecutor(modules=[...]), "
    "and provide libraries with project= or image=."
)
# Tracebacks start below the frames of these modules.
OWN_MODULES = (__name__, Producer.__module__)


class Remote:
    """A target, a stream, a blob or a call in the owner, which retains it as long as this object exists.

    Attributes:
        is_known: False for a direct call of which the owner has not learned.
        settlement: The outcome of such a call.
    """

    def __init__(self, runner: Runner, number: int) -> None:
        self._runner = runner
        self.number = number
        self.serial = next(serials)
        self.is_known = True
        self.settlement: Outcome | None = None

    def __del__(self) -> None:
        if self.is_known:
            self._runner.released.append(self.number)

    def call(
        self, request: Payload, deadline: float | None = None, actor: int | None = None
    ) -> CallFuture[Any]:
        """Queues a call as soon as there is room, or raises `TimeoutError` at the deadline."""
        return self._runner.call(self, request, deadline, actor)

    def begin(self, command: Command, payload: Payload = NO_PAYLOAD) -> Future[Outcome]:
        """Sends a command to the owner."""
        runner = self._runner
        response = running_future()
        request = runner.new_request()
        runner.expect_response(request, response.set_result)
        runner.send_request(request, self, command, payload, runner.current_call())
        return response

    def load(self, blob: Blob) -> Future[None]:
        """Starts to copy the file of this blob to the worker."""
        arrival = Future[None]()
        self.begin(Load()).add_done_callback(lambda response: complete_arrival(arrival, response.result()))
        return arrival

    def interrupt(self) -> None:
        """Cancels this call if it still waits, or if it runs in an event loop."""
        if not self._runner.caller.cancel(self):
            self.begin(Cancel())


class _Caller(threading.local):
    """Each thread has its own limit, so that a call cannot use up the room of the calls that it awaits."""

    def __init__(self) -> None:
        self.backlog = Backlog(MAX_PENDING_CALLS, MIN_PENDING_CALLS)


class Runner:
    """Runs calls, and sends their own requests to the owner or to other workers.

    `number` is that of the worker. A helper has 0, and its first runner stands for the owner.
    """

    def __init__(self, relay: socket.socket, number: int) -> None:
        self.number = number
        self.released: deque[int] = deque()
        self.link = Link(relay, self._export, functools.partial(Remote, self), leads_to_owner=number != 0)
        self.owner = Remote(self, OWNER_NUMBER)
        self.caller = DirectCaller(self)
        self.callee = DirectCallee(self)
        self._is_terminated = False
        self._pid = os.getpid()
        self._helpers = Helpers(self)
        self._calls: SimpleQueue[tuple[int, int, Payload]] = SimpleQueue()
        self._completions: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._requests: dict[int, Reply] = {}
        # The owner gives positive numbers to its references.
        self._request_numbers = itertools.count(-1, -1)
        self._thread = _Caller()
        self._main_call = CONSTRUCTOR_NUMBER
        self._failed_initialization: Outcome | None = None
        self._ordinal: int | None = None
        self._actor: object = None
        self._mode: ActorMode | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._loop_lock = threading.Lock()
        # Only the thread of the loop uses this.
        self._tasks: dict[int, asyncio.Task[Outcome]] = {}

    def run(self) -> None:
        """Runs the calls of the main thread until the owner dismisses the worker."""
        faulthandler.enable(all_threads=False)
        outlast_sigterm(self._note_termination)
        _script.become_worker()
        pass_script_to_children()
        self.link.write(Frame(Kind.READY))
        for duty in self._read, self._complete_futures, self._release_unused:
            start_thread(duty)
        while self._run_next():
            pass
        self._await_completions()
        self._actor = None
        self._helpers.end()

    def call(
        self, target: Remote, request: Payload, deadline: float | None, actor: int | None
    ) -> CallFuture[Any]:
        """Sends a call to the functions of an executor, or to the actor with a number."""
        remote = self.new_request()
        future: CallFuture[Any] = CallFuture(remote)
        future._claim()
        self._thread.backlog.admit(request, future, deadline)
        complete = functools.partial(self._complete_later, future)
        if actor is None:
            self.expect_response(remote, complete)
            self.send_request(remote, target, None, request, self.current_call())
        else:
            self.caller.send(actor, remote, target, request, complete)
        return future

    def new_request(self) -> Remote:
        """Returns the reference to a request that is about to be sent."""
        if os.getpid() != self._pid:
            raise RuntimeError("a forked process cannot use the actors or the executor of its parent")
        return Remote(self, next(self._request_numbers))

    def current_call(self) -> int:
        """Returns the number of the call to which this thread or task belongs."""
        turn = current_turn.get()
        return self._main_call if turn is None else turn.call_number

    def expect_response(self, request: Remote, reply: Reply) -> None:
        """Sets the receiver of the owner's response. `reply` must not run the user's code."""
        self._requests[request.number] = reply

    def forget_request(self, request: Remote) -> None:
        """Ignores the owner's response to a request."""
        self._requests.pop(request.number, None)

    def send_request(
        self, request: Remote, target: Remote, command: Command | None, payload: Payload, parent: int
    ) -> None:
        """Sends a command to the owner, or else a call."""
        with self.link.lock:
            # The owner must know the sender of a request, and must get the request before that call's reply.
            self.callee.adopt(parent)
            self.link.send(Kind.REQUEST, request.number, payload, (target.number, command, parent))

    def cancel(self, number: int) -> None:
        """Cancels the task of a call."""
        self._event_loop().call_soon_threadsafe(self._cancel_task, number)

    def _export(self, remote: Remote) -> int:
        if not remote.is_known:
            self.caller.introduce(remote)
        return remote.number

    def _note_termination(self) -> None:
        self._is_terminated = True

    def _read(self) -> None:
        self.link.read(self._handle)
        os._exit(os.EX_UNAVAILABLE)

    def _handle(self, frame: Frame) -> None:
        match frame.kind:
            case Kind.CONSTRUCT:
                payload, self._mode = self.link.decode(frame)
                self._start(frame, payload)
            case Kind.INITIALIZE:
                self._helpers.initializer = self.link.decode(frame)[0]
                self._start(frame, self._helpers.initializer)
            case Kind.CALL | Kind.CONCURRENT_CALL:
                payload, self._ordinal = self.link.decode(frame)
                self._start(frame, payload)
            case Kind.CANCEL:
                self.cancel(frame.number)
            case Kind.RESPONSE:
                payload, details = self.link.decode(frame)
                if reply := self._requests.pop(frame.number, None):
                    reply(Outcome(payload, *details))
            case Kind.ROUTE:
                self.caller.update_route(frame)
            case Kind.DIRECT_CALL:
                is_concurrent = self._mode is not None and self._mode.is_concurrent
                kind = Kind.CONCURRENT_CALL if is_concurrent else Kind.CALL
                self._start(frame._replace(kind=kind), self.callee.receive(frame))
            case Kind.DIRECT_CANCEL:
                self.callee.cancel(frame)
            case Kind.DIRECT_REPLY | Kind.ADOPTED | Kind.REFUSED | Kind.LOST:
                self.caller.handle_answer(frame)
            case Kind.EXIT:
                self._calls.put((frame.kind, frame.number, NO_PAYLOAD))

    def _start(self, frame: Frame, request: Payload) -> None:
        call = (frame.kind, frame.number, request)
        self.caller.start_call(frame.number)
        if self._mode is not None and self._mode.is_async:
            # The objects of asyncio are not thread-safe, so all methods and the constructor use the loop.
            self._event_loop().call_soon_threadsafe(self._start_task, *call, context=contextvars.Context())
        elif frame.kind != Kind.CONCURRENT_CALL:
            self._calls.put(call)
        elif self._mode is None:
            # Its calls come from the helper, and go through the owner.
            self.caller.end_call(frame.number)
            self._helpers.run(frame.number, request)
        else:
            start_thread(self._run_call, *call)

    def _complete_later(self, future: CallFuture[Any], outcome: Outcome) -> None:
        self._completions.put(functools.partial(future._complete, outcome))

    def _complete_futures(self) -> None:
        is_completing.set(True)
        while True:
            self._completions.get()()

    def _await_completions(self) -> None:
        """Waits until the responses so far have run their callbacks, and have printed their unread errors."""
        reached = threading.Event()
        self._completions.put(reached.set)
        if not reached.wait(COMPLETION_SECS):
            print("the worker exits although a callback of a future has not returned", file=sys.stderr)

    def _release_unused(self) -> None:
        while True:
            time.sleep(RELEASE_INTERVAL_SECS)
            self._helpers.free_memory()
            if numbers := [self.released.popleft() for _ in range(len(self.released))]:
                self.link.write(Frame(Kind.RELEASE, body=pickle.dumps(numbers)))

    def _run_next(self) -> bool:
        kind, self._main_call, request = self._calls.get()
        if kind != Kind.EXIT:
            self._run_call(kind, self._main_call, request)
        return kind != Kind.EXIT

    def _run_call(self, kind: int, number: int, request: Payload) -> None:
        started_at = time.monotonic()
        outcome = self._failed_initialization or self._evaluate(kind, number, request)
        if kind == Kind.INITIALIZE and outcome.has_failed:
            self._failed_initialization = outcome
        self._reply(number, outcome, started_at)

    def _evaluate(self, kind: int, number: int, request: Payload) -> Outcome:
        try:
            result = self._invoke(number, request)
            if isinstance(result, CoroutineType | AsyncGeneratorType):
                return self._await_in_loop(kind, result)
            if isinstance(result, GeneratorType) and number != CONSTRUCTOR_NUMBER:
                Producer(self.owner).run(result)
                result = None
            return self._succeed(kind, result)
        except BaseException as error:
            return describe_failure(error)

    def _await_in_loop(self, kind: int, result: object) -> Outcome:
        import asyncio

        return asyncio.run_coroutine_threadsafe(
            self._settle(kind, lambda: result), self._event_loop()
        ).result()

    def _start_task(self, kind: int, number: int, request: Payload) -> None:
        settle = self._settle(kind, functools.partial(self._invoke, number, request))
        self._tasks[number] = self._event_loop().create_task(settle)
        self._tasks[number].add_done_callback(functools.partial(self._end_task, number, time.monotonic()))

    def _cancel_task(self, number: int) -> None:
        if task := self._tasks.get(number):
            task.cancel()

    def _end_task(self, number: int, started_at: float, task: asyncio.Task[Outcome]) -> None:
        del self._tasks[number]
        try:
            outcome = task.result()
        except BaseException as error:
            # The task was cancelled before its first step.
            outcome = describe_failure(error)
        self._reply(number, outcome, started_at)

    async def _settle(self, kind: int, start: Callable[[], object]) -> Outcome:
        try:
            result = start()
            if isinstance(result, CoroutineType):
                result = await result
            is_call = kind in (Kind.CALL, Kind.CONCURRENT_CALL)
            if is_call and isinstance(result, GeneratorType | AsyncGeneratorType):
                await Producer(self.owner).run_async(result)
                result = None
            return self._succeed(kind, result)
        except BaseException as error:
            return describe_failure(error)

    def _invoke(self, number: int, request: Payload) -> object:
        current_turn.set(Turn(number, None if self._mode is None else self._mode.exclusive_actor))
        if self._mode is None:
            _randomness.track_copies()
        function, args, kwargs = request.unpack()
        if number != CONSTRUCTOR_NUMBER:
            _randomness.separate_copies(self._ordinal)
        if isinstance(function, str):
            function = getattr(self._actor, function)
        return function(*args, **kwargs)

    def _succeed(self, kind: int, result: object) -> Outcome:
        if kind == Kind.CONSTRUCT:
            self._actor = result
        return Outcome(pack_result(None if kind in (Kind.CONSTRUCT, Kind.INITIALIZE) else result))

    def _reply(self, number: int, outcome: Outcome, started_at: float) -> None:
        if os.getpid() != self._pid:
            # The call has forked, and only its original may reply.
            os._exit(outcome.has_failed)
        if outcome.has_failed and self._is_terminated and self.number:
            # The signal may have caused the failure, so the owner must learn of the signal first.
            self.link.write(Frame(Kind.LEAVING))
        self.caller.end_call(number)
        if not self.callee.reply(number, outcome):
            details = (outcome.traceback, time.monotonic() - started_at)
            self.link.send(Kind.REPLY, number, outcome.payload, details)

    def _event_loop(self) -> asyncio.AbstractEventLoop:
        # The import would double the time in which a worker starts.
        import asyncio

        with self._loop_lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                start_thread(self._loop.run_forever)
            return self._loop


def serve_as_worker(number: int) -> None:
    """Runs the calls that the relay of the task passes on."""
    _serve(RELAY_DESCRIPTOR, number)


def serve_as_helper() -> None:
    """Runs the calls that the first runner of the worker passes on."""
    _serve(int(sys.argv[1]), 0)


def _serve(descriptor: int, number: int) -> None:
    del sys.argv[1:]
    os.set_inheritable(descriptor, False)
    _blob.use_directory(os.path.join(os.environ["MESOS_SANDBOX"], VALUE_DIRECTORY))
    Runner(socket.socket(fileno=descriptor), number).run()


def outlast_sigterm(on_signal: Callable[[], None]) -> None:
    """Lets a call continue in the grace period of its task. The relay decides when the process ends."""

    def ignore(*_: object) -> None:
        on_signal()

    def block() -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])

    def restore() -> None:
        # `multiprocessing` ends its children with this signal, which can arrive before this function runs.
        if signal.getsignal(signal.SIGTERM) is ignore:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        unblock()

    # Unlike `SIG_IGN`, a handler is not inherited by other programs.
    signal.signal(signal.SIGTERM, ignore)
    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=restore)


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
    while frames is not None and frames.tb_frame.f_globals.get("__name__") in OWN_MODULES:
        frames = frames.tb_next
    text = "".join(traceback.format_exception(type(error), error, frames)).rstrip()
    try:
        return Outcome(pack(error), has_failed=True, traceback=text)
    except Exception:
        return Outcome(pack(None), has_failed=True, traceback=text)
