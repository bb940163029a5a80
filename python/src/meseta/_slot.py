"""The calls, the references and the end of one worker. Only the scheduling thread changes them."""

import functools
import itertools
import logging
import math
import pickle
import time
from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING

from meseta import _blob, _lineage
from meseta._actor import ActorMode
from meseta._blob import Blob
from meseta._bridge import Loss, LossCause, PoolJob, Worker
from meseta._call import Call, when_resolved
from meseta._future import Outcome
from meseta._payload import BlobPlace, Codec, Payload
from meseta._requests import Requests
from meseta._values import File, Store, Value
from meseta._wire import CONSTRUCTOR_NUMBER, MAX_WAIT_AHEAD_SECS, Frame, Kind

if TYPE_CHECKING:
    from meseta._pool import Pool

logger = logging.getLogger("meseta.executor")

MAX_CALLS_AHEAD = 256
# The amount of work that is sent ahead.
WORK_AHEAD_SECS = MAX_WAIT_AHEAD_SECS / 4
EXPLAIN_AFTER_SECS = 3.0
SLOW_START_SECS = 30.0
# The time for the exit handlers and the remaining threads of the user's code.
CLEANUP_SECS = 30.0


class Stage(Enum):
    """The stages of a worker, in their order."""

    STARTING = auto()
    CONSTRUCTING = auto()
    SERVING = auto()


@dataclass(slots=True)
class _Unsent:
    """A frame that waits for its large values, or for an earlier frame."""

    kind: Kind
    payload: Payload
    details: object
    is_ready: bool


class Slot:
    """A worker as a member of a pool. `restarts` counts its predecessors."""

    def __init__(self, pool: Pool, job: PoolJob, rank: int | None = None, restarts: int = 0) -> None:
        self.pool = pool
        self.rank = rank
        self.restarts = restarts
        self._scheduler = pool.scheduler
        self.worker = Worker(job, rank, self)
        self.store = Store(self.worker, self._scheduler, self._blobs_in_use)
        self.requests = Requests(self)
        self.stage = Stage.STARTING
        # The unanswered calls by their numbers, in the order of sending.
        self.calls: dict[int, Call] = {}
        self.replies = 0
        """The number of answered calls, without the constructor and the initializer."""
        self.ordinal: int | None = None
        """The number of workers for functions that have been ready before this one."""
        self.first_call_serial: int | None = None
        self.interrupted: dict[Call, Outcome] = {}
        """The calls that have failed in the grace period, whose signal ends their child processes."""
        self.doubtful: dict[Call, float] = {}
        """The direct calls whose callers have lost this worker, with the times of those losses."""
        self.created_at = self.active_at = time.monotonic()
        self.is_delayed = False
        self.is_lost = False
        self.is_actor = False
        self.is_leaving = False
        """Whether the task is in its grace period, in which it only finishes its running calls."""
        self.is_ending = False
        self.is_closed = False
        self._has_started = False
        self._has_exited = False
        self._is_killed = False
        self._is_released = False
        self._report_start_at = self._kill_at = math.inf
        self._concurrent: set[int] = set()
        self._unsent: dict[int, _Unsent] = {}
        self._window = 1
        self._call_numbers = itertools.count(CONSTRUCTOR_NUMBER + 1)
        self._codec = Codec(
            self.requests.export, self.requests.resolve, self._export_blob, self._resolve_blob
        )

    def on_change(self) -> None:
        """Starts the worker's process as soon as its task can be reached."""
        self._scheduler.run(self._follow_task)

    def on_frames(self, frames: list[Frame]) -> None:
        """Handles the frames of the worker."""
        self._scheduler.run(self._handle, frames)

    def on_loss(self, loss: Loss) -> None:
        """Repeats or fails the calls of the worker."""
        self._scheduler.run(self._lose, loss)

    def is_available(self) -> bool:
        """Reports whether the worker accepts new work now."""
        return self.is_reachable() and not self.is_leaving

    def is_reachable(self) -> bool:
        """Reports whether a call would reach the worker now."""
        return self.stage is Stage.SERVING and not self.is_ending and self.worker.is_connected

    def is_failing(self) -> bool:
        """Reports whether there are signs that the worker is about to be lost."""
        return self.is_leaving or self.is_ending or (self._has_started and not self.worker.is_connected)

    def is_stalled(self) -> bool:
        """Reports whether the worker runs only generators that wait for their readers."""
        streams = [call.items for call in self.calls.values()]
        return bool(streams) and all(items is not None and items.is_stalled() for items in streams)

    def is_unused(self) -> bool:
        """Reports whether the worker still awaits its first call."""
        return not self.replies and not self.calls

    def can_start_soon(self, call: Call) -> bool:
        """Reports whether the worker is free, or the call is small and the calls before it seem short."""
        return not self.calls or (
            len(self.calls) < self._window
            and not (self._concurrent or self._unsent)
            and time.monotonic() - self.active_at < MAX_WAIT_AHEAD_SECS
            and all(map(self.store.has, call.blobs))
        )

    def started_calls(self) -> list[Call]:
        """Returns the calls that were running according to the latest frames."""
        first = next((number for number in self.calls if number not in self._concurrent), None)
        return [call for number, call in self.calls.items() if number == first or number in self._concurrent]

    def construct(self, request: Payload, mode: ActorMode) -> None:
        """Creates the actor."""
        self.is_actor = True
        self._queue(Kind.CONSTRUCT, CONSTRUCTOR_NUMBER, request, mode)

    def initialize(self, request: Payload) -> None:
        """Runs the initializer of the functions."""
        self._queue(Kind.INITIALIZE, CONSTRUCTOR_NUMBER, request)

    def send(self, call: Call, *, is_concurrent: bool) -> None:
        """Hands a call to the worker, unless its future was just cancelled."""
        if call.future is not None and not call.future._claim():
            return
        number = next(self._call_numbers)
        self.assign(number, call, is_concurrent=is_concurrent)
        self._queue(Kind.CONCURRENT_CALL if is_concurrent else Kind.CALL, number, call.request, self.ordinal)

    def assign(self, number: int, call: Call, *, is_concurrent: bool) -> None:
        """Records that the worker has a call."""
        if not self.calls:
            self.active_at = time.monotonic()
        if self.first_call_serial is None:
            self.first_call_serial = call.serial
        self.calls[number] = call
        if is_concurrent:
            self._concurrent.add(number)
        call.exports = range(0)
        call.slot = self

    def respond(self, number: int, outcome: Outcome) -> None:
        """Responds to a request of the worker."""
        if not self.is_closed:
            body = self._codec.encode(outcome.payload, (outcome.has_failed, outcome.traceback))
            self.worker.send(Frame(Kind.RESPONSE, number, body))

    def abort(self, call: Call) -> None:
        """Makes the worker skip a call, or else cancel its task, or else end."""
        number = next(number for number, other in self.calls.items() if other is call)
        if number in self._unsent:
            self._remove_call(number)
            self._send_ready()
        else:
            call.may_have_run = True
            self.worker.send(Frame(Kind.CANCEL if self.pool.is_async else Kind.ABORT, number))

    def recall_unsent(self) -> None:
        """Returns the calls that still wait for their values to the queue."""
        for number in reversed([number for number in self._unsent if number in self.calls]):
            self.pool.requeue(self._remove_call(number))

    def close(self, *, is_urgent: bool = False) -> list[Call]:
        """Ends the worker after it has handed its values over, and returns its unanswered calls."""
        calls = list(self.calls.values())
        for number, call in self.calls.items():
            call.slot = None
            call.may_have_run |= number not in self._unsent
        self.is_closed = True
        self.calls.clear()
        self._unsent.clear()
        if calls or is_urgent or self.stage is not Stage.SERVING or not self.worker.is_connected:
            self._kill()
        # The other workers that end now must not inherit the values.
        self._scheduler.post(self.advance_end)
        return calls

    def check(self) -> None:
        """Makes the decisions that depend on time. The scheduler calls this every second."""
        now = time.monotonic()
        if now >= self._kill_at:
            logger.warning(
                "stopping worker %s, which has not exited in %g seconds", self.worker.origin, CLEANUP_SECS
            )
            self._kill()
        self.advance_end()
        if self.is_closed:
            return
        if now >= self._report_start_at and self.stage is Stage.STARTING:
            self._report_start_at = math.inf
            logger.warning(
                "worker %s is still starting after %g seconds", self.worker.origin, SLOW_START_SECS
            )
        delay = None if self.worker.is_placed else self.worker.job.waiting
        was_delayed = self.is_delayed
        self.is_delayed = delay is not None and now - self.created_at >= EXPLAIN_AFTER_SECS
        if self.restarts and self.is_delayed and not was_delayed:
            # These workers may have received the actor's room. Their successors queue behind it.
            self._scheduler.functions.withdraw_unused()
        self.pool.review(self, f"a worker is waiting: {delay}" if self.is_delayed else None)

    def advance_end(self) -> None:
        """Takes the next steps towards the end of a worker that is closed, is leaving, or has crashed."""
        if self._is_released or not (self.is_closed or self.is_leaving or self._has_exited):
            return
        # The worker must still report the results of its direct calls.
        is_idle = not self.calls and not self.requests.promises
        if is_idle and not (self.is_ending or self._is_killed):
            self.is_ending = True
            self.worker.send(Frame(Kind.EXIT))
            if self.is_closed:
                self._kill_at = time.monotonic() + CLEANUP_SECS
        keeps_values = not self.store.is_closed and not self._scheduler.discards_values
        if keeps_values and not self.store.hand_over(self._scheduler.choose_heir, self.advance_end):
            return
        if self.is_closed and (self._has_exited or self._is_killed):
            self._release()
        elif self._has_exited and not self.store.is_closed:
            self._close_store()
            self.worker.send(Frame(Kind.QUIT))

    def _kill(self) -> None:
        self._is_killed = True
        self._kill_at = math.inf
        self.worker.send(Frame(Kind.KILL))

    def _close_store(self) -> None:
        end = f"the executor was terminated while only worker {self.worker.origin} had it"
        self.store.close(Loss(LossCause.FAILURE, end))

    def _release(self) -> None:
        self._is_released = True
        self._close_store()
        self.interrupted.clear()
        self.doubtful.clear()
        self.requests.close()
        self.worker.close()
        self._scheduler.forget(self)

    def _lose(self, loss: Loss) -> None:
        self._has_exited = self._is_killed = True
        self.store.close(loss)
        self.pool.lose(self, loss)
        self.advance_end()

    def _follow_task(self) -> None:
        if self.is_closed:
            return
        if self.worker.is_placed:
            self.is_delayed = False
            self._report_start_at = time.monotonic() + SLOW_START_SECS
        if self.worker.is_connected and not self._has_started:
            self._has_started = True
            self._queue(Kind.START, CONSTRUCTOR_NUMBER, Payload(self._scheduler.template.archive))
        self.pool.wake()
        self._scheduler.functions.wake()

    def _blobs_in_use(self) -> set[Blob]:
        blobs = {blob for call in self.calls.values() for blob in call.blobs}
        return blobs.union(*(unsent.payload.blobs() for unsent in self._unsent.values()))

    def _export_blob(self, blob: Blob) -> str | int:
        return self.store.name_of(blob) or self.requests.export(blob)

    def _resolve_blob(self, place: BlobPlace) -> Blob:
        digest, size, name = place
        if isinstance(name, int):
            known: Blob = self.requests.resolve(name)
            return known
        blob = _blob.intern(digest, size)
        self.store.add(Value.of(blob), File(name, size), is_cached=False)
        return blob

    def _queue(self, kind: Kind, number: int, payload: Payload, details: object = None) -> None:
        """Sends a frame as soon as the worker has its large values."""
        call = self.calls.get(number)
        missing = [
            blob for blob in (payload.blobs() if call is None else call.blobs) if not self.store.has(blob)
        ]
        unsent = self._unsent[number] = _Unsent(kind, payload, details, is_ready=not missing)
        if missing:
            done = functools.partial(self._scheduler.post, self._gathered, number, unsent)
            self.store.gather(missing, done, call)
        else:
            self._send_ready()

    def _gathered(self, number: int, unsent: _Unsent, outcome: Outcome) -> None:
        if self._unsent.get(number) is not unsent:
            return
        if not outcome.has_failed:
            unsent.is_ready = True
        elif number in self.calls:
            self.pool.finish(self._remove_call(number), outcome)
        else:
            del self._unsent[number]
            self.pool.fail_start(self, f"worker {self.worker.origin} cannot start: {outcome.error()}")
        self._send_ready()

    def _send_ready(self) -> None:
        is_blocked = False
        for number, unsent in list(self._unsent.items()):
            # An earlier call may wait for the value that a nested function makes again.
            is_nested = number in self._concurrent and not self.is_actor
            if unsent.is_ready and (is_nested or not is_blocked):
                del self._unsent[number]
                self._transmit(number, unsent)
            else:
                is_blocked = True

    def _transmit(self, number: int, unsent: _Unsent) -> None:
        if unsent.kind is Kind.START:
            archive = self.store.name_of(self._scheduler.template.archive) or ""
            self.worker.send(Frame(Kind.START, body=self.pool.start_order(self, archive)))
            return
        first_export = self.requests.next_export
        self.worker.send(Frame(unsent.kind, number, self._codec.encode(unsent.payload, unsent.details)))
        if call := self.calls.get(number):
            call.exports = range(first_export, self.requests.next_export)

    def _remove_call(self, number: int) -> Call:
        self._unsent.pop(number, None)
        self._concurrent.discard(number)
        call = self.calls.pop(number)
        call.slot = None
        return call

    def _handle(self, frames: list[Frame]) -> None:
        for frame in frames:
            if frame.kind == Kind.REQUEST:
                self.requests.handle(frame.number, *self._codec.decode(frame.body))
            elif frame.kind == Kind.RELEASE:
                self.requests.release(pickle.loads(frame.body))
            elif frame.kind == Kind.ENDED:
                self._handle_exit(frame.number)
            elif not self.is_closed:
                self._handle_frame(frame)
        self.advance_end()
        self.pool.wake()

    def _handle_frame(self, frame: Frame) -> None:
        match frame.kind:
            case Kind.REPLY:
                self._handle_reply(frame)
            case Kind.READY:
                self.active_at = time.monotonic()
                self.pool.welcome(self)
            case Kind.RETURNED:
                self._window = 1
                self._recall_after(frame.number)
                self.worker.send(Frame(Kind.RESUME))
            case Kind.LEAVING:
                self.is_leaving = True
                self._recall_after(frame.number)

    def _handle_exit(self, last_started: int) -> None:
        self.is_ending = self._has_exited = True
        self._kill_at = math.inf
        self.recall_unsent()
        # The arguments of a first call may have ended the worker, and would end each replacement.
        if self.replies or self.is_actor:
            self._recall_after(last_started)

    def _recall_after(self, last_started: int) -> None:
        for number in reversed(list(self.calls)):
            if number > last_started and number not in self._concurrent:
                call = self._remove_call(number)
                self.requests.release(call.exports)
                self.pool.requeue(call)

    def _handle_reply(self, frame: Frame) -> None:
        payload, (traceback, seconds) = self._codec.decode(frame.body)
        outcome = Outcome(payload)
        if traceback is not None:
            outcome = Outcome(
                payload, has_failed=True, traceback=f"in worker {self.worker.origin}:\n{traceback}"
            )
        self.active_at = time.monotonic()
        if frame.number == CONSTRUCTOR_NUMBER:
            self.pool.confirm_construction(self, outcome)
            return
        self.replies += 1
        if seconds * self._window < WORK_AHEAD_SECS:
            self._window = min(self._window + 1, MAX_CALLS_AHEAD)
        else:
            self._window = max(self._window // 2, 1)
        call = self._remove_call(frame.number)
        call.may_have_run = True
        if not outcome.has_failed and not self.is_actor and call.outcome is None:
            _lineage.remember(call, payload)
        may_be_interrupted = outcome.has_failed and self.is_leaving and self.pool.repeats_after_planned_end
        # A caller in this worker must get the exception, or it could not finish in the grace period.
        is_awaited_here = call.parent is not None and call.parent.slot is self
        if may_be_interrupted and call.is_repeatable and not is_awaited_here:
            # Whether the call is repeated depends on the cause of the task's end.
            self.interrupted[call] = outcome
        else:
            when_resolved(outcome, functools.partial(self._finish, call))

    def _finish(self, call: Call, outcome: Outcome) -> None:
        if outcome.has_failed and outcome.traceback is None:
            origin = f"a call in worker {self.worker.origin} has returned a future with this failure"
            outcome = outcome._replace(traceback=origin)
        self.pool.finish(call, outcome)
