"""Queues of calls with the workers that serve them. Only the scheduling thread uses them."""

import functools
import itertools
import json
import logging
import math
import time
import weakref
from abc import ABC, abstractmethod
from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from concurrent.futures import CancelledError
from typing import TYPE_CHECKING

from meseta._actor import NO_PAYLOAD, ActorMode, Route, Spawn
from meseta._bridge import JobOrder, Loss, LossCause
from meseta._call import Call, when_resolved
from meseta._future import Outcome, Reply
from meseta._items import ItemQueue
from meseta._payload import Payload
from meseta._slot import Slot, Stage
from meseta._wire import Frame, Kind
from meseta.errors import (
    ActorDiedError,
    ActorKilledError,
    CallAbortedError,
    CallError,
    WorkerLostError,
    WorkerStartError,
)

if TYPE_CHECKING:
    from meseta._scheduler import Scheduler

logger = logging.getLogger("meseta.executor")

# After a failed start, the remaining workers serve the queue alone for this long.
START_BACKOFF_SECS = 30.0
# Even without retries, this many starts in a row are repeated after the loss of their hosts.
MIN_RETRIES_FOR_HOSTS = 2
REPORT_STALL_SECS = 5.0
# If an actor's worker is not lost within this time, only the connection of its caller has failed.
MAX_DOUBT_SECS = 20.0
CANCELLED = Outcome.of_error(CancelledError("a call that this one depends on was cancelled"))


class Pool(ABC):
    """The behavior that functions and actors have in common."""

    is_async = False
    """Whether the calls are tasks of an event loop, which can be cancelled one by one."""
    is_one_caller = False
    """Whether all calls that a worker makes must keep their order."""
    repeats_after_planned_end = False

    def __init__(self, scheduler: Scheduler, order: JobOrder, retries: int) -> None:
        self.scheduler = scheduler
        self.order = order
        self.slots: list[Slot] = []
        self.unfinished: dict[Call, None] = {}
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self.retries = retries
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

    def has_ended(self) -> bool:
        """Reports whether the pool fails all calls."""
        return self._end is not None

    def start_order(self, slot: Slot, archive: str) -> bytes:
        """Returns the body of `START`."""
        command = self.scheduler.template.command(slot.worker.number, archive, self.variables(slot))
        type_name, name = self._describe(slot)
        order = {"command": command, "type_name": type_name, "name": name, "restarts": slot.restarts}
        return json.dumps(order).encode()

    def variables(self, slot: Slot) -> dict[str, int]:
        """Returns further variables for the environment of a worker."""
        return {}

    def fail_start(self, slot: Slot, reason: str) -> None:
        """Continues without a worker that cannot receive its program or its first arguments."""
        self._retire(slot)
        self._abandon(slot, WorkerStartError, reason)

    def requeue(self, call: Call) -> None:
        """Puts a call that a worker has had at the front of the queue."""
        if call.outcome is not None:
            return
        call.is_ready = True
        # A direct call has kept its place.
        if call not in self._queue:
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
        call.blobs = ()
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
        slot = call.slot
        if slot is not None:
            slot.abort(call)
        if call.may_have_run or slot is not None:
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

    def put_item(self, slot: Slot, call: Call, item: Payload, receipt: Reply) -> None:
        """Adds an item to the stream of a call."""
        assert call.items is not None, "a worker opens a stream before its first item"
        slot.active_at = time.monotonic()
        call.items.put(item, receipt)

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
            self.slots.pop().close(is_urgent=error is ActorKilledError)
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
        slot.recall_unsent()
        started = {*slot.started_calls(), *slot.interrupted, *slot.doubtful}
        slot.is_lost = True
        calls = [*slot.interrupted, *slot.close(), *slot.doubtful]
        self.scheduler.functions.cancel_descendants(calls)
        for call in reversed(calls):
            # A call that has had the whole time limit would exceed it again.
            is_planned = loss.is_planned(can_outlast_limit=call.serial != slot.first_call_serial)
            failure = slot.interrupted.get(call)
            self._repeat_or_fail(
                call, loss, is_planned=is_planned, has_started=call in started, failure=failure
            )
        if slot.stage is not Stage.STARTING:
            self._handle_loss(slot, loss)
        elif self._may_repeat_start(loss):
            logger.warning("starting another worker, because %s", loss.message)
        else:
            self._abandon(slot, WorkerStartError, f"cannot start a worker: {loss.message}")
        self.wake()

    def _repeat_or_fail(
        self,
        call: Call,
        loss: Loss,
        *,
        is_planned: bool,
        has_started: bool = True,
        failure: Outcome | None = None,
    ) -> None:
        may_repeat = call.retries_used < self.retries or (is_planned and self.repeats_after_planned_end)
        if not (may_repeat and call.is_repeatable):
            self.finish(call, failure or Outcome.of_error(WorkerLostError(loss.message, call.may_have_run)))
            return
        if has_started and call.outcome is None:
            if not is_planned:
                call.retries_used += 1
            logger.warning("repeating a call, because %s", loss.message)
        self.requeue(call)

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
            call.blobs = request.payload.blobs()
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
            call = next(iter(self._queue))
            slot = _nearest_idle(slots, call) if call.blobs else slots[0]
            slots.remove(slot)
            if call.is_ready and self._has_room(slot, call):
                del self._queue[call]
                slot.send(call, is_concurrent=is_concurrent)
                slots.append(slot)

    def _retire(self, slot: Slot) -> None:
        self.slots.remove(slot)
        slot.close()

    def _add_worker(self, restarts: int = 0) -> Slot:
        # If a worker has fitted before, its host may only be away for a while.
        job = self.scheduler.job_for(self.order, require_fit=not self._has_started)
        slot = self.scheduler.add(Slot(self, job, restarts=restarts))
        self.slots.append(slot)
        return slot

    @abstractmethod
    def _describe(self, slot: Slot) -> tuple[str, str]:
        """Returns the type and the name under which `meseta status` shows a worker."""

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


def _nearest_idle(slots: deque[Slot], call: Call) -> Slot:
    """Returns the idle worker that has most of a call's arguments, or else the first worker."""
    idle = [slot for slot in slots if not slot.calls] or [slots[0]]
    return max(idle, key=lambda slot: sum(blob.size for blob in call.blobs if slot.store.has(blob)))


class FunctionPool(Pool):
    """The workers for functions, which come and go with demand."""

    repeats_after_planned_end = True

    def __init__(self, scheduler: Scheduler, initializer: Payload | None) -> None:
        super().__init__(scheduler, scheduler.template.for_functions(), scheduler.limits.retries)
        self._initializer = initializer
        self._limits = scheduler.limits
        self._max_calls = self._limits.max_calls_per_worker or math.inf
        self._grow_at = -math.inf
        self._ordinals = itertools.count()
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
        slot.ordinal = next(self._ordinals)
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

    def _describe(self, slot: Slot) -> tuple[str, str]:
        return "functions", f"worker-{slot.worker.number}"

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
        for parent in list(self._parents):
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
        return self.retries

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

    def __init__(self, scheduler: Scheduler, number: int, options: Spawn, spawner: Slot | None) -> None:
        super().__init__(scheduler, scheduler.template.for_actor(options), options.retries)
        self.number = number
        self.options = options
        self.is_async = options.is_async
        self.is_one_caller = options.concurrency == 1
        self.address: Callable[[], object] = lambda: None
        """Returns the address of the actor while that exists."""
        self._route: Route | None = None
        # The workers that have a handle, with the call that must end before they call the actor directly.
        self._callers: weakref.WeakKeyDictionary[Slot, int | None] = weakref.WeakKeyDictionary()
        self._last_loss: Loss | None = None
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
            self._start_workers()

    def offer_route(self, caller: Slot) -> None:
        """Lets a worker that receives a handle call the actor directly, once the earlier calls have ended."""
        if caller.worker.bridge is not self.scheduler.bridge or self._end is not None:
            return
        last = next(reversed(self.unfinished), None) if self.is_one_caller else None
        if last is not None and self._callers.get(caller) != last.serial:
            last.listeners.append(functools.partial(self._admit_caller, caller, last.serial))
        self._callers[caller] = None if last is None else last.serial
        caller.requests.set_route(self.number, self._route if last is None else None)

    def expect(self, call: Call) -> None:
        """Records a direct call. Later calls wait for it, unless the actor runs several at once."""
        self.unfinished[call] = None
        if self._end is not None:
            self._fail(call, *self._end)
        elif self.is_one_caller:
            self._queue[call] = None

    def forward(self, call: Call, request: Payload, lost_with: int | None) -> None:
        """Takes over a direct call without a reply. `lost_with` is the worker in which it may have run."""
        if call.outcome is not None:
            return
        call.request = request
        call.blobs = request.blobs()
        call.may_have_run = lost_with is not None
        slot = next((slot for slot in self.slots if slot.worker.number == lost_with), None)
        if slot is not None:
            slot.doubtful[call] = time.monotonic()
        elif lost_with is not None and self._last_loss is not None:
            is_planned = self._last_loss.is_planned(can_outlast_limit=False)
            self._repeat_or_fail(call, self._last_loss, is_planned=is_planned)
        else:
            call.is_ready = True
            self._queue[call] = None
        self.wake()

    def adopt(self, call: Call, request: Payload) -> None:
        """Takes over a direct call that is running."""
        self.unfinished[call] = None
        self._queue.pop(call, None)
        call.address = self.address()
        call.request = request
        call.blobs = request.blobs()
        call.may_have_run = True

    def review(self, slot: Slot, delay: str | None) -> None:
        """Gives up the direct calls whose connections have failed while the actor has continued."""
        super().review(slot, delay)
        for call, since in list(slot.doubtful.items()):
            if time.monotonic() - since >= MAX_DOUBT_SECS and not slot.is_failing():
                del slot.doubtful[call]
                problem = f"the caller has lost its connection to worker {slot.worker.origin}"
                advice = "check the network and the firewalls between the hosts"
                self._repeat_or_fail(
                    call, Loss(LossCause.LOST_HOST, f"{problem}; {advice}"), is_planned=False
                )
                self.wake()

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
        self._set_route(None)
        self.scheduler.remove_actor(self)

    def welcome(self, slot: Slot) -> None:
        """Creates the object in a new worker."""
        super().welcome(slot)
        slot.stage = Stage.CONSTRUCTING
        is_exclusive = self.options.replicas == self.options.concurrency == 1
        mode = ActorMode(self.options.is_async, not self.is_one_caller, self.number if is_exclusive else None)
        slot.construct(self._constructor, mode)

    def confirm_construction(self, slot: Slot, outcome: Outcome) -> None:
        """Handles the reply of the constructor."""
        if outcome.has_failed:
            self._retire(slot)
            self._abandon(
                slot, ActorDiedError, f"the constructor of the actor has failed\n{outcome.traceback}"
            )
            return
        slot.stage = Stage.SERVING
        worker = slot.worker
        if self.options.replicas == 1 and worker.relay is not None:
            worker.send(Frame(Kind.ACCEPT_DIRECT_CALLS, self.options.concurrency))
            self._set_route(
                Route(worker.relay, worker.number, worker.origin, self.is_one_caller, self.is_async)
            )

    def _start_workers(self) -> None:
        for _ in range(self.options.replicas):
            self._restarts_left[self._add_worker()] = self.options.restarts

    def _describe(self, slot: Slot) -> tuple[str, str]:
        name = self.options.name or f"actor-{self.number}"
        return self.options.class_name, name if slot.rank is None else f"{name}[{slot.rank}]"

    def _set_route(self, route: Route | None) -> None:
        self._route = route
        for caller in list(self._callers):
            if route is None:
                caller.requests.set_route(self.number, None)
            elif not caller.is_closed:
                # The calls that have waited for this worker come first.
                self.offer_route(caller)

    def _admit_caller(self, caller: Slot, awaited: int, _: Outcome) -> None:
        if self._callers.get(caller) == awaited:
            self._callers[caller] = None
            caller.requests.set_route(self.number, self._route)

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
        if self._route is not None and any(slot.is_leaving or slot.is_ending for slot in self.slots):
            self._set_route(None)
        self._deal(is_concurrent=self.options.concurrency > 1)
        for lost in [slot for slot in self._restarts_left if slot.is_lost]:
            # A worker that has never started does not count as a restart.
            restarts = lost.restarts + (lost.stage is not Stage.STARTING)
            self._restarts_left[self._add_worker(restarts)] = self._restarts_left.pop(lost)

    def _has_room(self, slot: Slot, call: Call) -> bool:
        if self.options.concurrency > 1:
            return len(slot.calls) < self.options.concurrency
        return slot.can_start_soon(call)

    def _start_retries(self) -> int:
        return max(sum(self._restarts_left.values()), self.scheduler.limits.retries)

    def _handle_loss(self, slot: Slot, loss: Loss) -> None:
        self._last_loss = loss
        self._set_route(None)
        is_planned = loss.is_planned(can_outlast_limit=slot.stage is Stage.SERVING)
        # Without `restarts`, callers rely on the state, so it must not start afresh for any reason.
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

    def _abandon(self, slot: Slot, error: type[CallError], reason: str) -> None:
        del self._restarts_left[slot]
        if self._restarts_left:
            logger.warning("continuing with one replica fewer: %s", reason)
        else:
            self._give_up(error, reason)
