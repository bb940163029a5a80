"""The caller's view of calls, in the owner and in workers: futures, and the limit on their number."""

import linecache
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Generator
from concurrent.futures import Future
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, NamedTuple, Protocol, TypeVar

from meseta import _unread
from meseta._payload import Blob, Payload, packed
from meseta._pickling import pack
from meseta.errors import CallError, RemoteError

T = TypeVar("T")

MAX_PENDING_CALLS = 10_000
# Applies to the small arguments of pending calls, and again to their large ones.
MAX_PENDING_BYTES = 128 << 20
FRAME_WITHOUT_SOURCE = re.compile(r'^  File "(.+)", line (\d+), in .+\n(?!    )', re.MULTILINE)

# True in a thread that completes futures. If one of its callbacks waited for room, no room would appear.
is_completing: ContextVar[bool] = ContextVar("is_completing", default=False)


class Turn(NamedTuple):
    """A running call of a worker."""

    call_number: int
    actor_number: int | None
    """The actor that can start no other call meanwhile."""


current_turn: ContextVar[Turn | None] = ContextVar("current_turn", default=None)


class Outcome(NamedTuple):
    """The result of a call, or its exception."""

    payload: Payload
    has_failed: bool = False
    traceback: str | None = None

    @classmethod
    def of_error(cls, error: BaseException) -> "Outcome":
        """Returns a failure that does not come from the user's code."""
        return cls(pack(error), has_failed=True)

    def value(self) -> Any:
        """Returns the result, or raises the exception."""
        if self.has_failed:
            raise self.error()
        return self.payload.unpack()

    def error(self) -> BaseException:
        """Returns the exception of a failure, with the remote traceback as its cause."""
        remote = RemoteError(FRAME_WITHOUT_SOURCE.sub(_add_source, self.traceback or ""))
        try:
            error = self.payload.unpack()
        except BaseException as problem:
            remote.__cause__ = problem
            return remote
        if not isinstance(error, BaseException):
            return remote
        if self.traceback is not None:
            # A frozen dataclass rejects an assignment.
            BaseException.__setattr__(error, "__cause__", remote)
            if isinstance(error, CallError):
                # Its verdict was about an inner call.
                vars(error)["may_have_run"] = True
        return error


Reply = Callable[[Outcome], None]
DONE = Outcome(pack(None))


class Interruptible(Protocol):
    """A call, or a worker's reference to one."""

    def interrupt(self) -> None:
        """Cancels the call if it still waits, or if it runs in an event loop."""


def running_future() -> Future[Outcome]:
    """Returns a future that cannot be cancelled."""
    future = Future[Outcome]()
    future.set_running_or_notify_cancel()
    return future


def _add_source(frame: re.Match[str]) -> str:
    """Completes a frame of a script or a notebook that the worker does not have."""
    line = linecache.getline(frame[1], int(frame[2])).strip()
    return f"{frame[0]}    {line}\n" if line else frame[0]


class CallFuture(Future[T]):
    """The future of a call. When it is passed to another call, it arrives there as its result."""

    def __init__(self, call: Interruptible) -> None:
        super().__init__()
        # Whether the outcome was read, or has become the business of another call.
        self._is_observed = False
        self._failure: BaseException | None = None
        self._call = call
        self._blocked_by: Turn | None = None
        # A worker can return a call, but the state of the base class cannot go back to pending.
        self._claim_lock = threading.RLock()
        self._is_claimed = False
        self._is_withdrawn = False

    def cancel(self) -> bool:
        """Cancels the call, unless a worker has it."""
        with self._claim_lock:
            if self._is_claimed or self._is_withdrawn:
                return self._is_withdrawn
            self._is_withdrawn = True
        super().cancel()
        self.set_running_or_notify_cancel()
        return True

    def result(self, timeout: float | None = None) -> T:
        """Waits for the result. Raises `RuntimeError` if an actor would wait for itself forever."""
        if self._blocked_by is not None and self._blocked_by is current_turn.get():
            raise RuntimeError("an actor cannot wait for a call to its own handle; call the method on self")
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Waits for the call, and returns its exception, which is then not printed."""
        error = super().exception(timeout)
        self._is_observed = True
        return error

    def running(self) -> bool:
        """Reports whether a worker has the call."""
        return self._is_claimed and not self.done()

    def __reduce__(self) -> tuple[Any, ...]:
        self._is_observed = True
        return packed(self._call).__reduce__()

    def __del__(self) -> None:
        self._report_if_unread()

    def __await__(self) -> Generator[Any, None, T]:
        import asyncio

        try:
            return (yield from asyncio.wrap_future(self).__await__())
        except asyncio.CancelledError:
            if not self.done():
                self._call.interrupt()
            raise

    def _report_if_unread(self) -> None:
        if self._failure is not None and not self._is_observed:
            self._is_observed = True
            _unread.report(self._failure)

    def _fail(self, error: BaseException) -> None:
        self._failure = error
        _unread.holders.add(self)
        self.set_exception(error)

    def _claim(self) -> bool:
        with self._claim_lock:
            self._is_claimed = not self._is_withdrawn
            return self._is_claimed

    def _unclaim(self) -> None:
        self._is_claimed = False

    def _complete(self, outcome: Outcome) -> None:
        if not self._claim():
            return
        if outcome.has_failed:
            self._fail(outcome.error())
            return
        try:
            result = outcome.payload.unpack()
        except BaseException as error:
            # A frozen dataclass accepts no note.
            with suppress(AttributeError):
                error.add_note("The call has succeeded, but its caller cannot unpickle the result.")
            self._fail(error)
        else:
            self.set_result(result)


class Backlog:
    """Makes callers wait while too many calls are pending. `min_calls` are accepted whatever their size."""

    def __init__(self, max_calls: int, min_calls: int) -> None:
        self._max_calls = max_calls
        self._min_calls = min_calls
        self._changed = threading.Condition()
        self._calls = 0
        self._small_bytes = 0
        self._blob_bytes = 0
        self._blob_uses: Counter[bytes] = Counter()

    def admit(self, request: Payload, future: Future[Any], deadline: float | None) -> None:
        """Waits for room, and occupies it until the future is done. Raises `TimeoutError` at the deadline."""
        small_bytes = 0
        blobs: dict[bytes, int] = {}
        for part in request.parts():
            if isinstance(part, bytes):
                small_bytes += len(part)
            elif isinstance(part, Blob):
                blobs[part.digest] = len(part.data)
        with self._changed:
            timeout = None if deadline is None else deadline - time.monotonic()
            if not self._changed.wait_for(lambda: self._has_room(blobs) or is_completing.get(), timeout):
                raise TimeoutError
            self._calls += 1
            self._small_bytes += small_bytes
            for digest, size in blobs.items():
                if digest not in self._blob_uses:
                    self._blob_bytes += size
                self._blob_uses[digest] += 1
        future.add_done_callback(lambda _: self._release(small_bytes, blobs))

    def _has_room(self, blobs: dict[bytes, int]) -> bool:
        is_large = self._small_bytes > MAX_PENDING_BYTES or (
            self._blob_bytes > MAX_PENDING_BYTES and not blobs.keys() <= self._blob_uses.keys()
        )
        return self._calls < self._max_calls and (self._calls < self._min_calls or not is_large)

    def _release(self, small_bytes: int, blobs: dict[bytes, int]) -> None:
        with self._changed:
            self._calls -= 1
            self._small_bytes -= small_bytes
            for digest, size in blobs.items():
                self._blob_uses[digest] -= 1
                if not self._blob_uses[digest]:
                    del self._blob_uses[digest]
                    self._blob_bytes -= size
            self._changed.notify_all()
