"""Queues of calls with the workers that serve them. Only the scheduling thread uses them."""

import functools
import logging
import math
import time
from abc import ABC, abstractmethod
from collections import OrderedDict, deque
from collections.abc import Hashable
from concurrent.futures import CancelledError
from typing import TYPE_CHECKING

from meseta._actor import NO_PAYLOAD, ActorMode, Spawn
from meseta._call import Call, when_resolved
from meseta._future import Outcome
from meseta._items import ItemQueue
from meseta._payload import Payload
from meseta._slot import Slot, Stage
from meseta._worker import Loss, LossCause
from meseta.errors import ActorDiedError, CallAbortedError, CallError, WorkerLostError, WorkerStartError
from meseta.models import JobSpec

if TYPE_CHECKING:
    from meseta._scheduler import Scheduler

logger = logging.getLogger("meseta.executor")

# After a failed start, the remaining workers serve the queue alone for this long.
START_BACKOFF_SECS = 30.0
# Even without retries, this many starts in a row are repeated after the loss of their hosts.
MIN_RETRIES_FOR_HOSTS = 2
REPORT_STALL_SECS = 5.0
CANCELLED = Outcome.of_error(CancelledError("a call that this one depends on was cancelled"))


class Pool(ABC):
    """The behavior that functions and actors have in common."""

    is_async = False
    """Whether the calls are tasks of an event loop, which can be cancelled one by one."""
    repeats_after_planned_end = False

    def __init__(self, scheduler: "Scheduler", spec: JobSpec, retries: int) -> None:
        self.scheduler = scheduler
        self.spec = spec
        self.slots: list[Slot] = []
        self.unfinished: dict[Call, None] = {}
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self._retries = retries
        self._failed_starts = 0
        self._has_started = False
        self._has_reported_delay = False
        self._has_reported_stall = False
        self._is_woken = False
        self._end: tuple[type[CallError], str] | None = None

    def add(self, call: Call) -> None:
        """Accepts a new call."""
        self.unfinished[call] = None
        if self._end is not None:
            self._fail(call, *self._end)
        else:
            when_resolved(Outcome(call.request), functools.partial(self._prepare, call))

    def requeue(self, call: Call) -> None:
        """Puts a call that a worker has had at the front of the queue."""
        if call.outcome is not None:
            return
        self._queue[call] = None
        self._queue.move_to_end(call, last=False)
        if call.future is not None and not call.may_have_run:
            call.future._unclaim()
            if self.scheduler.cancels_waiting_calls:
                self.abort(call)

    def finish(self, call: Call, outcome: Outcome) -> None:
        """Ends a call, unless it has ended."""
        if call.outcome is not None:
            return
        call.outcome = outcome
        del self.unfinished[call]
        self._queue.pop(call, None)
        if call.future is not None:
            if outcome is CANCELLED and not call.future.running():
                self.scheduler.notify(call.future.cancel)
            else:
                self.scheduler.notify(call.future._complete, outcome)
        for listener in call.listeners:
            self.scheduler.post(listener, outcome)
        call.listeners.clear()
        call.request = NO_PAYLOAD
        call.producers = ()
        if (parent := call.parent) is not None:
            if parent.children:
                parent.children.pop(call, None)
            if parent.deputy is call:
                parent.deputy = None
        call.address = call.caller = call.future = None
        call.submitter = call.parent = call.children = call.deputy = None
        self.wake()

    def abort(self, call: Call) -> None:
        """Cancels a waiting call, or aborts one that a worker has."""
        if call.outcome is not None:
            return
        if call.slot is not None:
            call.may_have_run = True
            call.slot.abort(call)
        if call.may_have_run:
            self.scheduler.functions.cancel_descendants([call])
            self._fail(call, CallAbortedError, "the call was aborted")
        else:
            self.finish(call, CANCELLED)

    def interrupt(self, call: Call) -> None:
        """Aborts a call, unless that would end a worker."""
        if call.slot is None and call.may_have_run:
            return
        if call.slot is None or self.is_async:
            self.abort(call)

    def open_stream(self, call: Call) -> Call:
        """Ends a running call with a stream as its result, and returns the call that stands for the rest."""
        items = ItemQueue(self.scheduler.notify)
        rest = Call(self, NO_PAYLOAD, call.address, parent=call.parent, slot=call.slot, items=items)
        rest.is_repeatable = False
        rest.may_have_run = call.may_have_run = True
        rest.listeners.append(items.finish)
        self.unfinished[rest] = None
        children = list(call.children or ())
        call.slot = None
        self.finish(call, self.scheduler.publish_stream(rest, items, call.submitter))
        # The generator may wait for calls that were submitted before its start.
        call.parent = rest
        for child in children:
            child.submitter = rest if child.submitter is call else child.submitter
            self.scheduler.functions.offer_to_parent(child)
        return rest

    def can_advance(self) -> bool:
        """Reports whether any call can end or start while nobody reads the streams."""
        for slot in self.slots:
            if slot.interrupted or (slot.calls and not slot.is_stalled()):
                return True
            if self._queue and not slot.calls and not slot.is_delayed:
                return True
        return self._is_woken

    def end(self, error: type[CallError], reason: str) -> None:
        """Ends the workers, and fails all present and future calls."""
        self._end = self._end or (error, reason)
        while self.slots:
            self.slots.pop().close()
        if calls := list(self.unfinished):
            for call in calls:
                self._fail(call, error, reason)
            self.scheduler.functions.cancel_descendants(calls)

    def wake(self) -> None:
        """Distributes calls after the events that are waiting now."""
        if not self._is_woken:
            self._is_woken = True
            self.scheduler.post(self._run)

    def welcome(self, slot: Slot) -> None:
        """Starts to use a worker."""
        self._has_started = True
        self._has_reported_delay = False
        self._failed_starts = 0
        slot.stage = Stage.SERVING

    @abstractmethod
    def confirm_construction(self, slot: Slot, outcome: Outcome) -> None:
        """Handles the reply of a constructor or an initializer."""

    def review(self, slot: Slot, delay: str | None) -> None:
        """Makes the decisions about a worker that depend on time."""
        is_stuck = delay is not None and all(other.stage is Stage.STARTING for other in self.slots)
        if is_stuck and not self._has_reported_delay:
            self._has_reported_delay = True
            logger.warning("%s", delay)
        is_stalled = slot.is_stalled() and time.monotonic() - slot.active_at >= REPORT_STALL_SECS
        if is_stalled and self._queue and not self._has_reported_stall and not self.can_advance():
            self._has_reported_stall = True
            logger.warning(
                "calls wait for worker %s, whose generator waits for a reader; read or close its stream",
                slot.worker.origin,
            )
        if self._queue or slot.is_stalled():
            self.wake()

    def lose(self, slot: Slot, loss: Loss) -> None:
        """Repeats or fails the calls of a lost worker."""
        if slot not in self.slots:
            return
        self.slots.remove(slot)
        started = slot.started_calls()
        slot.is_lost = True
        calls = [*slot.interrupted, *slot.close()]
        self.scheduler.functions.cancel_descendants(calls)
        for call in reversed(calls):
            # A call that has had the whole time limit would exceed it again.
            is_planned = loss.cause is LossCause.EVICTION or (
                loss.cause is LossCause.TIME_LIMIT and call.serial != slot.first_call_serial
            )
            may_repeat = call.retries_used < self._retries or (is_planned and self.repeats_after_planned_end)
            if not (may_repeat and call.is_repeatable):
                lost = Outcome.of_error(WorkerLostError(loss.message, call.may_have_run))
                self.finish(call, slot.interrupted.get(call, lost))
                continue
            if (call in started or call in slot.interrupted) and call.outcome is None:
                call.retries_used += not is_planned
                logger.warning("repeating a call, because %s", loss.message)
            self.requeue(call)
        if slot.stage is not Stage.STARTING:
            self._handle_loss(slot, loss)
        elif self._may_repeat_start(loss):
            logger.warning("starting another worker, because %s", loss.message)
        else:
            self._abandon(slot, WorkerStartError, f"cannot start a worker: {loss.message}")
        self.wake()

    def _may_repeat_start(self, loss: Loss) -> bool:
        if loss.cause is LossCause.EVICTION:
            return True
        self._failed_starts += 1
        allowed = self._start_retries()
        if loss.cause is LossCause.LOST_HOST:
            allowed = max(allowed, MIN_RETRIES_FOR_HOSTS)
        return loss.cause is not LossCause.REJECTION and self._failed_starts <= allowed

    def _prepare(self, call: Call, request: Outcome) -> None:
        if request.has_failed:
            self.finish(call, request)
        elif call.outcome is None:
            call.request = request.payload
            call.is_ready = True
            self.scheduler.link_streams(call)
            self._enqueue(call)
            self.wake()

    def _fail(self, call: Call, error: type[CallError], reason: str) -> None:
        self.finish(call, Outcome.of_error(error(reason, call.may_have_run)))

    def _give_up(self, error: type[CallError], reason: str) -> None:
        if not self.unfinished and self._end is None:
            logger.warning("%s", reason)
        self.end(error, reason)

    def _run(self) -> None:
        self._is_woken = False
        if self._end is None:
            self._dispatch()
        self.scheduler.close_if_done()

    def _deal(self, *, is_concurrent: bool) -> None:
        """Hands out the queued calls in rounds, the least busy worker first."""
        slots = deque(sorted(filter(Slot.is_available, self.slots), key=lambda slot: len(slot.calls)))
        while slots and self._queue:
            slot = slots.popleft()
            call = next(iter(self._queue))
            if self._has_room(slot, call):
                del self._queue[call]
                slot.send(call, is_concurrent=is_concurrent)
                slots.append(slot)

    def _retire(self, slot: Slot) -> None:
        self.slots.remove(slot)
        slot.close()

    def _add_worker(self) -> Slot:
        # If a worker has fitted before, its host may only be away for a while.
        slot = self.scheduler.start_worker(self, require_fit=not self._has_started)
        self.slots.append(slot)
        return slot

    @abstractmethod
    def _enqueue(self, call: Call) -> None: ...

    @abstractmethod
    def _dispatch(self) -> None: ...

    @abstractmethod
    def _has_room(self, slot: Slot, call: Call) -> bool: ...

    @abstractmethod
    def _start_retries(self) -> int: ...

    @abstractmethod
    def _handle_loss(self, slot: Slot, loss: Loss) -> None: ...

    @abstractmethod
    def _abandon(self, slot: Slot, error: type[CallError], reason: str) -> None:
        """Continues without a worker that has ended, or fails the calls if it was the last one."""


class FunctionPool(Pool):
    """The workers for functions, which come and go with demand."""

    repeats_after_planned_end = True

    def __init__(self, scheduler: "Scheduler", initializer: Payload | None) -> None:
        super().__init__(scheduler, scheduler.template.for_functions(), scheduler.limits.retries)
        self._initializer = initializer
        self._limits = scheduler.limits
        self._max_calls = self._limits.max_calls_per_worker or math.inf
        self._grow_at = -math.inf
        # The running calls that have submitted others.
        self._parents: set[Call] = set()

    def requeue(self, call: Call) -> None:
        """Puts a call that a worker has had at the front of the queue."""
        super().requeue(call)
        self.offer_to_parent(call)

    def review(self, slot: Slot, delay: str | None) -> None:
        """Ends a worker that has been idle for too long, or whose resources an actor may need."""
        super().review(slot, delay)
        if slot.calls or slot.is_leaving or self._queue:
            return
        if time.monotonic() - slot.active_at >= self._limits.idle_secs or self.scheduler.may_delay_actor(
            slot
        ):
            self._retire(slot)

    def welcome(self, slot: Slot) -> None:
        """Starts to use a worker, after its initializer."""
        if self._initializer is None:
            self._start_serving(slot)
        else:
            slot.initialize(self._initializer)

    def confirm_construction(self, slot: Slot, outcome: Outcome) -> None:
        """Handles the reply of the initializer."""
        if outcome.has_failed:
            self._retire(slot)
            self._abandon(slot, WorkerStartError, f"the initializer has failed\n{outcome.traceback}")
        else:
            self._start_serving(slot)

    def _start_serving(self, slot: Slot) -> None:
        super().welcome(slot)
        self._grow_at = min(self._grow_at, time.monotonic() + START_BACKOFF_SECS)

    def withdraw_unused(self) -> None:
        """Ends the workers that have had no call. Their successors queue behind the actors."""
        for slot in list(filter(Slot.is_unused, self.slots)):
            self._retire(slot)
        self.wake()

    def cancel_descendants(self, calls: list[Call]) -> None:
        """Cancels the waiting functions that these calls have submitted, directly or through functions."""
        ancestors = set(calls)
        for call in list(self.unfinished):
            if call.submitter in ancestors:
                ancestors.add(call)
                if call.slot is None:
                    self.finish(call, CANCELLED)

    def _enqueue(self, call: Call) -> None:
        self._queue[call] = None
        self.offer_to_parent(call)

    def offer_to_parent(self, call: Call) -> None:
        """Lets the worker of the nearest running ancestor take a call."""
        parent = call.parent
        # An actor, or a call that has returned the future of its child, leaves that child to its own parent.
        while parent is not None and (parent.slot is None or parent.pool is not self):
            call.is_adopted |= parent.is_adopted or parent.pool is not self
            parent = parent.parent
        if parent is None:
            # A generator occupies its worker, which may be the only one, until this call reads its items.
            parent = next((other for other in call.producers if other.slot and other.pool is self), None)
            call.is_adopted |= parent is not None
        call.parent = parent
        if parent is not None:
            parent.children = parent.children or OrderedDict()
            parent.children[call] = None
            self._parents.add(parent)

    def _dispatch(self) -> None:
        for slot in list(self.slots):
            if slot.replies >= self._max_calls and not slot.calls and not slot.is_leaving:
                self._retire(slot)
        self._deal(is_concurrent=False)
        self._start_deputies(is_last_resort=False)
        if self._queue and (not self.slots or time.monotonic() >= self._grow_at):
            demand = len(self._queue) + sum(len(slot.calls) for slot in self.slots)
            while len(self.slots) < min(demand, self._limits.max_workers):
                self._add_worker()
        if self._parents and all(slot.calls or slot.is_delayed for slot in self.slots):
            # No fresh worker can come, and any running call may be waiting for a queued one.
            self._start_deputies(is_last_resort=True)

    def _start_deputies(self, *, is_last_resort: bool) -> None:
        """Runs one child of each call in that call's worker, since all workers may await children."""
        for parent in [parent for parent in self._parents if parent.slot is None]:
            self._parents.remove(parent)
            while parent.children:
                self.offer_to_parent(parent.children.popitem(last=False)[0])
        max_calls = math.inf if is_last_resort else self._max_calls
        for parent in self._parents:
            slot = parent.slot
            if slot is not None and slot.is_reachable() and slot.replies + len(slot.calls) < max_calls:
                while parent.children and (parent.deputy is None or parent.deputy.slot is not slot):
                    child = next(iter(parent.children))
                    if child.is_adopted and child in self._queue and not is_last_resort:
                        break
                    del parent.children[child]
                    if child in self._queue:
                        del self._queue[child]
                        parent.deputy = child
                        slot.send(child, is_concurrent=True)

    def _has_room(self, slot: Slot, call: Call) -> bool:
        if slot.calls and call.parent is not None:
            return False
        if slot.is_unused() and self.scheduler.may_restart_actor():
            # This worker may have received the actor's room, and its call may then wait for that actor.
            return False
        return slot.replies + len(slot.calls) < self._max_calls and slot.can_start_soon(call)

    def _start_retries(self) -> int:
        return self._retries

    def _handle_loss(self, slot: Slot, loss: Loss) -> None:
        logger.info("%s", loss.message)

    def _abandon(self, slot: Slot, error: type[CallError], reason: str) -> None:
        if self.slots:
            if time.monotonic() >= self._grow_at:
                logger.warning("%s", reason)
            # Until a start succeeds, the pool must shrink, or slow failures would overlap forever.
            is_served = any(other.stage is Stage.SERVING for other in self.slots)
            self._grow_at = time.monotonic() + START_BACKOFF_SECS if is_served else math.inf
            return
        self._failed_starts = 0
        self._grow_at = -math.inf
        for call in list(self._queue):
            self._fail(call, error, reason)


class ActorPool(Pool):
    """The workers of one actor, and its supervisor."""

    def __init__(self, scheduler: "Scheduler", number: int, options: Spawn, spawner: Slot | None) -> None:
        spec = scheduler.template.for_actor(options.class_name, options.resources)
        super().__init__(scheduler, spec, options.retries)
        self.number = number
        self.options = options
        self.is_async = options.is_async
        self._spawner = spawner
        self._constructor = NO_PAYLOAD
        # By the latest worker of each living replica.
        self._restarts_left: dict[Slot, int] = {}
        # A call that waits for a future holds back the later calls of its own caller only.
        self._held: dict[Hashable, deque[Call]] = {}

    def start(self, constructor: Outcome) -> None:
        """Starts the workers, once the arguments of the constructor are known."""
        if constructor.has_failed:
            cause = constructor.traceback or repr(constructor.error())
            self._give_up(ActorDiedError, f"an argument of the actor's constructor has failed\n{cause}")
        elif self._end is None:
            self._constructor = constructor.payload
            for _ in range(self.options.replicas):
                self._restarts_left[self._add_worker()] = self.options.restarts

    def is_repeated_by(self, options: Spawn, spawner: Slot | None) -> bool:
        """Reports whether the successor of a lost worker spawns this actor again."""
        if spawner is None or self._spawner is None:
            return False
        return self._spawner.is_lost and self._spawner.pool is spawner.pool and options == self.options

    def add(self, call: Call) -> None:
        """Accepts a new call."""
        self._held.setdefault(call.caller, deque()).append(call)
        super().add(call)

    def finish(self, call: Call, outcome: Outcome) -> None:
        """Ends a call, unless it has ended."""
        caller = call.caller
        super().finish(call, outcome)
        self._release_held(caller)

    def end(self, error: type[CallError], reason: str) -> None:
        """Ends the workers, and fails all present and future calls."""
        super().end(error, reason)
        self._constructor = NO_PAYLOAD
        self.scheduler.remove_actor(self)

    def welcome(self, slot: Slot) -> None:
        """Creates the object in a new worker."""
        super().welcome(slot)
        slot.stage = Stage.CONSTRUCTING
        is_exclusive = self.options.replicas == self.options.concurrency == 1
        slot.construct(self._constructor, ActorMode(self.is_async, self.number if is_exclusive else None))

    def confirm_construction(self, slot: Slot, outcome: Outcome) -> None:
        """Handles the reply of the constructor."""
        if outcome.has_failed:
            self._retire(slot)
            self._abandon(
                slot, ActorDiedError, f"the constructor of the actor has failed\n{outcome.traceback}"
            )
        else:
            slot.stage = Stage.SERVING

    def _enqueue(self, call: Call) -> None:
        self._release_held(call.caller)

    def _release_held(self, caller: Hashable) -> None:
        held = self._held.get(caller)
        while held and (held[0].is_ready or held[0].outcome is not None):
            call = held.popleft()
            if call.outcome is None:
                self._queue[call] = None
        if not held:
            self._held.pop(caller, None)

    def _dispatch(self) -> None:
        self._deal(is_concurrent=self.options.concurrency > 1)
        for lost in [slot for slot in self._restarts_left if slot.is_lost]:
            self._restarts_left[self._add_worker()] = self._restarts_left.pop(lost)

    def _has_room(self, slot: Slot, call: Call) -> bool:
        if self.options.concurrency > 1:
            return len(slot.calls) < self.options.concurrency
        return slot.can_start_soon(call)

    def _start_retries(self) -> int:
        return max(sum(self._restarts_left.values()), self.scheduler.limits.retries)

    def _handle_loss(self, slot: Slot, loss: Loss) -> None:
        # Without `restarts`, callers rely on the state, so it must not start afresh for any reason.
        is_planned = loss.cause is LossCause.EVICTION or (
            loss.cause is LossCause.TIME_LIMIT and slot.stage is Stage.SERVING
        )
        if not is_planned or not self.options.restarts:
            self._restarts_left[slot] -= 1
        name = self.options.class_name
        if self._restarts_left[slot] < 0:
            self._abandon(
                slot, ActorDiedError, f"the actor {name} has no restarts left, and its {loss.message}"
            )
        else:
            logger.warning("restarting the actor %s, because %s", name, loss.message)
            self._dispatch()
            self.scheduler.functions.withdraw_unused()

    def _abandon(self, slot: Slot, error: type[CallError], reason: str) -> None:
        del self._restarts_left[slot]
        if self._restarts_left:
            logger.warning("continuing with one replica fewer: %s", reason)
        else:
            self._give_up(error, reason)
