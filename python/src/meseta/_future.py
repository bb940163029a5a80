"""The caller's view of calls, in the owner and in workers: futures, and the limit on their number."""

import linecache
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Generator
from concurrent.futures import Future, wait
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, NamedTuple, Protocol

from meseta import _unread
from meseta._blob import Blob
from meseta._payload import Payload, packed
from meseta._pickling import pack
from meseta.errors import CallError, MessageTooLargeError, RemoteError

MAX_PENDING_CALLS = 10_000
# Applies to the small arguments of pending calls, and again to their large ones.
MAX_PENDING_BYTES = 128 << 20
MIN_FETCH_SECS = 10.0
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
    def of_error(cls, error: BaseException) -> Outcome:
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


def complete_arrival(arrival: Future[None], outcome: Outcome) -> None:
    """Completes the future of `Loader.load`."""
    if outcome.has_failed:
        arrival.set_exception(outcome.error())
    else:
        arrival.set_result(None)


def _add_source(frame: re.Match[str]) -> str:
    """Completes a frame of a script or a notebook that the worker does not have."""
    line = linecache.getline(frame[1], int(frame[2])).strip()
    return f"{frame[0]}    {line}\n" if line else frame[0]


class CallFuture[T](Future[T]):
    """The future of a call. When it is passed to another call, it arrives there as its result.

    A large result stays in its worker until `result` or `exception` is called.
    """

    def __init__(self, call: Interruptible) -> None:
        super().__init__()
        # Whether the outcome was read, or has become the business of another call.
        self._is_observed = False
        self._failure: BaseException | None = None
        self._unfetched: Payload | None = None
        self._fetch_lock = threading.RLock()
        self._call = call
        self._blocked_by: Turn | None = None
        # A worker can return a call, but the state of the base class cannot go back to pending.
        self._claim_lock = threading.RLock()
        self._is_claimed = False
        self._is_withdrawn = False
        self._is_complete = False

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
        deadline = None if timeout is None else time.monotonic() + timeout
        super().exception(timeout)
        if (payload := self._unfetched) is not None:
            self._fetch(payload, deadline)
        self._is_observed = True
        return super().exception()

    def running(self) -> bool:
        """Reports whether a worker has the call."""
        # `done` takes a lock, which `concurrent.futures.wait` holds while it fetches a result.
        return self._is_claimed and not self._is_complete

    def __reduce__(self) -> tuple[Any, ...]:
        self._is_observed = True
        return packed(self._call).__reduce__()

    def __del__(self) -> None:
        self._report_if_unread()

    def __await__(self) -> Generator[Any, None, T]:
        import asyncio

        # `wrap_future` would fetch the result in the thread of the loop.
        end = running_future()
        self.add_done_callback(lambda _: end.set_result(DONE))
        try:
            yield from asyncio.wrap_future(end).__await__()
        except asyncio.CancelledError:
            if not self.cancel() and not self.done():
                self._call.interrupt()
            raise
        if self.cancelled():
            raise asyncio.CancelledError
        if self._unfetched is not None:
            yield from asyncio.to_thread(self.exception).__await__()
        return self.result()

    def _prefetch(self) -> None:
        """Starts to fetch a result that is certain to be read."""
        if (payload := self._unfetched) is not None:
            payload.fetch()

    def _fetch(self, payload: Payload, deadline: float | None) -> None:
        arrivals = payload.fetch()
        # `result(timeout=0)` of a future that is done must still return its result.
        if wait(
            arrivals, None if deadline is None else max(deadline - time.monotonic(), MIN_FETCH_SECS)
        ).not_done:
            raise TimeoutError
        with self._fetch_lock:
            if self._unfetched is None:
                return
            try:
                for arrival in arrivals:
                    arrival.result()
                self._result = _unpack_result(payload)
            except MessageTooLargeError:
                # Another attempt can succeed.
                raise
            except Exception as error:
                # This frame refers to the future.
                self._exception = error.with_traceback(error.__traceback__ and error.__traceback__.tb_next)
            self._unfetched = None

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
        self._is_complete = True
        if outcome.has_failed:
            self._fail(outcome.error())
            return
        result: Any = None
        try:
            if outcome.payload.absent_results():
                self._unfetched = outcome.payload
            else:
                result = _unpack_result(outcome.payload)
        except BaseException as error:
            self._fail(error)
        else:
            self.set_result(result)


def _unpack_result(payload: Payload) -> Any:
    try:
        return payload.unpack()
    except BaseException as error:
        # A frozen dataclass accepts no note.
        with suppress(AttributeError):
            error.add_note("The call has succeeded, but its caller cannot unpickle the result.")
        raise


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
                blobs[part.digest] = part.size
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
