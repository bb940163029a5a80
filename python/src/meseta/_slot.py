"""The calls and the references that one worker has. Only the scheduling thread changes them."""

import functools
import itertools
import pickle
import time
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

from meseta import _unread
from meseta._actor import ActorMode, Cancel, OpenStream, Put, Take
from meseta._call import Call, when_resolved
from meseta._future import DONE, Outcome
from meseta._payload import Codec, Payload
from meseta._wire import CONSTRUCTOR_NUMBER, MAX_WAIT_AHEAD_SECS, OWNER_NUMBER, Frame, Kind
from meseta._worker import Loss, Worker

if TYPE_CHECKING:
    from meseta._pool import Pool
    from meseta._scheduler import Address

MAX_CALLS_AHEAD = 256
# The amount of work that is sent ahead.
WORK_AHEAD_SECS = MAX_WAIT_AHEAD_SECS / 4


class Stage(Enum):
    """The stages of a worker, in their order."""

    STARTING = auto()
    CONSTRUCTING = auto()
    SERVING = auto()


class Slot:
    """A worker as a member of a pool."""

    def __init__(self, pool: "Pool") -> None:
        self.pool = pool
        self._scheduler = pool.scheduler
        self.worker = Worker(self._scheduler.template, pool.spec, self)
        self.stage = Stage.STARTING
        # The unanswered calls by their numbers, in the order of sending.
        self.calls: dict[int, Call] = {}
        self.replies = 0
        """The number of answered calls, without the constructor and the initializer."""
        self.first_call_serial: int | None = None
        self.interrupted: dict[Call, Outcome] = {}
        """The calls that have failed in the grace period, whose signal ends their child processes."""
        self.created_at = self.active_at = time.monotonic()
        self.is_delayed = False
        self.is_lost = False
        self._is_actor = False
        self.is_leaving = False
        """Whether the task is in its grace period, in which it only finishes its running calls."""
        self.is_ending = False
        self.is_closed = False
        self._concurrent: set[int] = set()
        self._window = 1
        self._call_numbers = itertools.count(CONSTRUCTOR_NUMBER + 1)
        self._exports: dict[int, Any] = {}
        self._next_export = OWNER_NUMBER + 1
        self._codec = self._new_codec()

    def on_frames(self, frames: list[Frame]) -> None:
        """Passes the event to the scheduling thread."""
        self._scheduler.post(self._handle, frames)

    def on_check(self, delay: str | None) -> None:
        """Passes the event to the scheduling thread."""
        self._scheduler.post(self._check, delay)

    def on_loss(self, loss: Loss) -> None:
        """Passes the event to the scheduling thread."""
        self._scheduler.post(self.pool.lose, self, loss)

    def on_close(self) -> None:
        """Passes the event to the scheduling thread."""
        self._scheduler.post(self._scheduler.forget, self)

    def is_available(self) -> bool:
        """Reports whether the worker accepts new work now."""
        return self.is_reachable() and not self.is_leaving

    def is_reachable(self) -> bool:
        """Reports whether a call would reach the worker now."""
        return self.stage is Stage.SERVING and not self.is_ending and self.worker.stream.is_connected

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
            and not self._concurrent
            and time.monotonic() - self.active_at < MAX_WAIT_AHEAD_SECS
            and self._codec.has_sent_blobs(call.request)
        )

    def started_calls(self) -> list[Call]:
        """Returns the calls that were running according to the latest frames."""
        first = next((number for number in self.calls if number not in self._concurrent), None)
        return [call for number, call in self.calls.items() if number == first or number in self._concurrent]

    def construct(self, request: Payload, mode: ActorMode) -> None:
        """Creates the actor."""
        self._is_actor = True
        self._codec.send(Kind.CONSTRUCT, CONSTRUCTOR_NUMBER, request, mode)

    def initialize(self, request: Payload) -> None:
        """Runs the initializer of the functions."""
        self._codec.send(Kind.INITIALIZE, CONSTRUCTOR_NUMBER, request)

    def send(self, call: Call, *, is_concurrent: bool) -> None:
        """Hands a call to the worker, unless its future was just cancelled."""
        if call.future is not None and not call.future._claim():
            return
        if not self.calls:
            self.active_at = time.monotonic()
        if self.first_call_serial is None:
            self.first_call_serial = call.serial
        number = next(self._call_numbers)
        self.calls[number] = call
        if is_concurrent:
            self._concurrent.add(number)
        first_export = self._next_export
        self._codec.send(Kind.CONCURRENT_CALL if is_concurrent else Kind.CALL, number, call.request)
        call.exports = range(first_export, self._next_export)
        call.slot = self

    def abort(self, call: Call) -> None:
        """Makes the worker skip a call, or else cancel its task, or else end."""
        number = next(number for number, other in self.calls.items() if other is call)
        self.worker.stream.send(Frame(Kind.CANCEL if self.pool.is_async else Kind.ABORT, number))

    def close(self) -> list[Call]:
        """Ends the worker, and returns its unanswered calls."""
        calls = list(self.calls.values())
        self.worker.close(is_idle=self.stage is Stage.SERVING and not calls and not self.is_leaving)
        self.is_closed = True
        self.calls.clear()
        self._exports.clear()
        self._codec = self._new_codec()
        for call in calls:
            call.slot = None
            call.may_have_run = True
        return calls

    def _new_codec(self) -> Codec:
        return Codec(self.worker.stream.send, self._export, self._exports.__getitem__)

    def _export(self, reference: object) -> int:
        # Each mention has a number of its own, so a release cannot cross a new mention.
        self._exports[self._next_export] = reference
        self._next_export += 1
        return self._next_export - 1

    def _check(self, delay: str | None) -> None:
        if not self.is_closed:
            self.is_delayed = delay is not None
            self._codec.drop_blobs(only_unused=True)
            self.pool.review(self, delay)

    def _handle(self, frames: list[Frame]) -> None:
        for frame in frames:
            if frame.kind == Kind.ENDED:
                self.worker.stream.send(Frame(Kind.EXIT))
            if not self.is_closed:
                self._handle_frame(frame)
        if self.is_leaving and not (self.calls or self.is_ending or self.is_closed):
            self.is_ending = True
            self.worker.stream.send(Frame(Kind.EXIT))
        self.pool.wake()

    def _handle_frame(self, frame: Frame) -> None:
        match frame.kind:
            case Kind.REPLY:
                self._handle_reply(frame)
            case Kind.REQUEST:
                self._handle_request(frame)
            case Kind.BLOB | Kind.DROP_BLOB:
                self._codec.update_blobs(frame)
            case Kind.RELEASE:
                for number in pickle.loads(frame.body):
                    # The futures of commands have no entry.
                    self._exports.pop(number, None)
            case Kind.READY:
                self.active_at = time.monotonic()
                self.pool.welcome(self)
            case Kind.RETURNED:
                self._window = 1
                self._recall_after(frame.number)
                self.worker.stream.send(Frame(Kind.RESUME))
            case Kind.LEAVING:
                self.is_leaving = True
                self._recall_after(frame.number)
            case Kind.ENDED:
                self.is_ending = True
                # The arguments of a first call may have ended the worker, and would end each replacement.
                if self.replies or self._is_actor:
                    self._recall_after(frame.number)

    def _recall_after(self, last_started: int) -> None:
        for number in reversed(list(self.calls)):
            if number > last_started and number not in self._concurrent:
                call = self.calls.pop(number)
                call.slot = None
                for export in call.exports:
                    del self._exports[export]
                self.pool.requeue(call)

    def _handle_reply(self, frame: Frame) -> None:
        payload, (traceback, seconds) = self._codec.decode(frame)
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
        self._concurrent.discard(frame.number)
        call = self.calls.pop(frame.number)
        call.slot = None
        call.may_have_run = True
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

    def _handle_request(self, frame: Frame) -> None:
        payload, (target, command, parent) = self._codec.decode(frame)
        reply = functools.partial(self._respond, frame.number)
        match command:
            case None:
                self._add_call(frame.number, self._exports[target], payload, parent)
            case Cancel():
                self._exports[target].interrupt()
                reply(DONE)
            case OpenStream():
                self.calls[parent] = self.pool.open_stream(self.calls[parent])
                reply(DONE)
            case Put():
                items = self.calls[parent].items
                assert items is not None, "a worker opens a stream before its first item"
                self.active_at = time.monotonic()
                items.put(payload, reply)
            case Take():
                stream = self._exports[target]
                reader = self.calls.get(parent)
                while reader is not None and reader.serial != stream.creator_serial:
                    reader.is_repeatable = False
                    reader = reader.submitter
                stream.execute(command, payload, self, reply)
            case _:
                self._exports[target].execute(command, payload, self, reply)

    def _add_call(self, number: int, address: "Address", payload: Payload, parent: int) -> None:
        pool = address.pool
        is_one_caller = self._is_actor and parent not in self._concurrent
        call = Call(pool, payload, address, caller=self if is_one_caller else (self, parent))
        call.submitter = call.parent = self.calls.get(parent)
        call.listeners.append(functools.partial(self._deliver, number, call))
        self._exports[number] = call
        pool.add(call)

    def _deliver(self, number: int, call: Call, outcome: Outcome) -> None:
        if outcome.has_failed and (self.is_closed or self.is_ending) and not call.has_dependents:
            self._scheduler.notify(lambda: _unread.report(outcome.error()))
        else:
            self._respond(number, outcome)

    def _respond(self, number: int, outcome: Outcome) -> None:
        if not self.is_closed:
            self._codec.send(Kind.RESPONSE, number, outcome.payload, (outcome.has_failed, outcome.traceback))
