"""The owner's side of an executor.

The scheduling thread of `_events` makes all decisions. Each executor has a second thread, which unpickles
results and runs callbacks.
"""

import atexit
import functools
import itertools
import logging
import os
import sys
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import Future
from queue import Empty
from typing import Any, NamedTuple

from meseta import _events
from meseta._actor import NO_PAYLOAD, Actor, ActorGroup, Command, Find, Kill, Spawn, Take
from meseta._bridge import Bridge, JobOrder, PoolJob
from meseta._call import Call, when_resolved
from meseta._edits import EditWatch
from meseta._future import DONE, Backlog, CallFuture, Outcome, Reply, is_completing, running_future
from meseta._group import GroupPool
from meseta._items import ItemQueue
from meseta._launch import WorkerTemplate
from meseta._payload import Payload, serials
from meseta._pickling import pack
from meseta._pool import ActorPool, FunctionPool, Pool
from meseta._slot import Slot
from meseta._stream import Stream
from meseta._values import Store
from meseta.errors import ActorDiedError, ActorKilledError, CallAbortedError

logger = logging.getLogger("meseta.executor")

EXIT_CHECK_SECS = 0.2
CHECK_SECS = 1.0
# Source: `MAX_POOL_TASKS` in `jobs/actors/src/limits.rs`.
MAX_WORKERS = 1000
# Each job occupies one of the 512 requests that a master allows one user.
MAX_JOBS = 200
SHUT_DOWN = "the executor was shut down"

_actor_numbers = itertools.count(1)


class PoolLimits(NamedTuple):
    """The numeric arguments of `ClusterExecutor`."""

    max_workers: int
    retries: int
    max_pending: int
    max_calls_per_worker: int | None
    idle_secs: float


class Recipient(ABC):
    """An object that accepts commands from the user's threads and from workers."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self.serial = next(serials)

    def begin(self, command: Command, payload: Payload = NO_PAYLOAD) -> Future[Outcome]:
        """Sends a command to the scheduling thread."""
        self._scheduler.check_process()
        response = running_future()
        self._scheduler.post(self.execute, command, payload, None, response.set_result)
        return response

    @abstractmethod
    def execute(self, command: Command, payload: Payload, sender: Slot | None, reply: Reply) -> None:
        """Carries out a command in the scheduling thread."""


class StreamAddress(Recipient):
    """The way to the items of a generator. The generator ends when nothing refers to its address."""

    def __init__(self, call: Call, items: ItemQueue, creator: Call | None) -> None:
        super().__init__(call.pool.scheduler)
        self.call = call
        self.creator_serial = None if creator is None else creator.serial
        self._items = items

    def execute(self, command: Command, payload: Payload, sender: Slot | None, reply: Reply) -> None:
        """Carries out `Take` or `Close`."""
        if isinstance(command, Take):
            self._items.take(reply, lambda: sender is not None and sender.is_closed)
        else:
            _close_stream(self.call, self._items)
            reply(DONE)


def _close_stream(call: Call, items: ItemQueue) -> None:
    items.close()
    call.pool.interrupt(call)


class Address(Recipient):
    """The way from the user's threads to a pool. An actor ends when nothing refers to its address."""

    def __init__(self, pool: Pool, workers: int, rank: int | None = None, group: object = None) -> None:
        super().__init__(pool.scheduler)
        self.pool = pool
        self.rank = rank
        # The address of a single rank keeps its whole group alive.
        self._group = group
        self._backlog = Backlog(self._scheduler.limits.max_pending, min_calls=workers + 1)

    def offer_route(self, caller: Slot) -> None:
        """Lets a worker that receives this address call its actor directly."""
        if isinstance(self.pool, ActorPool):
            self.pool.offer_route(caller)

    def call(
        self, request: Payload, deadline: float | None = None, actor: int | None = None
    ) -> CallFuture[Any]:
        """Queues a call as soon as there is room, or raises `TimeoutError` at the deadline."""
        self._scheduler.check_process()
        if self._scheduler.is_shut_down:
            raise RuntimeError("cannot submit a call after the shutdown of the executor")
        self._scheduler.edits.check()
        call = Call(self.pool, request, self)
        future = call.future = CallFuture[Any](call)
        self._backlog.admit(request, future, deadline)
        future.add_done_callback(self._scheduler.withdraw_if_cancelled)
        self._scheduler.post(self.pool.add, call)
        return future

    def execute(self, command: Command, payload: Payload, sender: Slot | None, reply: Reply) -> None:
        """Carries out `Spawn`, `Find` or `Kill`."""
        try:
            match command:
                case Spawn():
                    outcome = Outcome(pack(self._scheduler.spawn(command, payload, sender)))
                case Find(name):
                    outcome = Outcome(pack(self._scheduler.find(name)))
                case _:
                    assert isinstance(command, Kill), "the other commands have other recipients"
                    self.pool.end(ActorKilledError, "the actor was killed")
                    outcome = DONE
        except Exception as error:
            outcome = Outcome.of_error(error)
        reply(outcome)


def _has_script_failed() -> bool:
    """Reports whether an exception has ended the main thread. A prompt continues after one."""
    return getattr(sys, "last_value", None) is not None and not hasattr(sys, "ps1")


def check_size(workers: int) -> None:
    """Raises `ValueError` if one job cannot have that many workers."""
    if workers > MAX_WORKERS:
        raise ValueError(
            f"cannot start {workers} workers, because a pool can have only {MAX_WORKERS}; "
            "use fewer and larger workers, or an array job"
        )


class Scheduler:
    """The pools of one executor, and their shutdown."""

    def __init__(self, template: WorkerTemplate, limits: PoolLimits, initializer: Payload | None) -> None:
        self.template = template
        self.bridge = Bridge.acquire(template.client._transport)
        self.discards_values = False
        self.edits = EditWatch()
        self.limits = limits
        self.is_shut_down = False
        self.cancels_waiting_calls = False
        self.functions = FunctionPool(self, initializer)
        self._actors: set[ActorPool] = set()
        self._names: dict[str, Actor] = {}
        # Includes the workers that have left their pools, until they have handed their values over.
        self._slots: dict[Slot, None] = {}
        self._jobs: dict[PoolJob, None] = {}
        self._is_draining = False
        self._is_awaited = False
        self._is_dropped = False
        self._has_ended_pools = False
        self._is_closed = False
        self._finished = threading.Event()
        self._notifications = _events.Events()
        self._pid = os.getpid()
        threading.Thread(target=self._post_checks, name="meseta-timer", daemon=True).start()
        threading.Thread(target=self._notify_user, name="meseta-executor", daemon=False).start()
        # Ctrl-C can interrupt the wait for that thread at the end of a script.
        atexit.register(self.terminate)

    # Any thread can call the following methods.

    def post(self, function: Callable[..., object], *args: object) -> None:
        """Runs a function in the scheduling thread."""
        _events.post(self.run, function, *args)

    def open(self) -> Address:
        """Returns the address of the functions. The executor ends when that and all actors are unused."""
        address = Address(self.functions, self.limits.max_workers)
        weakref.finalize(address, self.post, self._drop)
        if self.template.has_project:
            # The masters may remove an upload to which only ended jobs refer.
            self.post(functools.partial(self.job_for, self.functions.order, require_fit=True))
        return address

    def check_process(self) -> None:
        """Raises in a forked process, which has none of the threads."""
        if os.getpid() != self._pid:
            raise RuntimeError("a forked process cannot use the actors or the executor of its parent")

    def abort(self, future: Future[Any]) -> None:
        """Ends the call of a future."""
        if isinstance(future, CallFuture) and isinstance(call := future._call, Call):
            if isinstance(call.pool, ActorPool) and not call.pool.is_async and future.running():
                raise ValueError(
                    "cannot abort a call that an actor without async methods has received; "
                    "use kill to end the actor"
                )
            self.post(call.pool.abort, call)

    def withdraw_if_cancelled(self, future: Future[Any]) -> None:
        """Removes the call of a cancelled future from its queue."""
        if future.cancelled():
            self.abort(future)

    def shut_down(self, *, cancel_futures: bool) -> None:
        """Ends the workers after the remaining calls, and after the calls that those make."""
        self.is_shut_down = True
        self.post(self._drain, cancel_futures)

    def terminate(self) -> None:
        """Aborts all calls, and waits for the end of the workers. Results that only they have are lost."""
        self.discards_values = True
        self.shut_down(cancel_futures=True)
        self.post(self._end_pools, SHUT_DOWN)
        self.join()

    def join(self) -> None:
        """Waits for the end of a shutdown, except in a callback or a forked process, which would hang."""
        if not is_completing.get() and os.getpid() == self._pid:
            self.post(self._await_end)
            self._finished.wait()

    def _post_checks(self) -> None:
        while not self._finished.wait(CHECK_SECS):
            self.post(self._check)

    def _notify_user(self) -> None:
        is_completing.set(True)
        has_script_ended = False
        while not self._finished.is_set():
            try:
                self._notifications.get(timeout=EXIT_CHECK_SECS)()
            except Empty:
                pass
            except BaseException:
                logger.exception("a callback of a future has failed")
            if not has_script_ended and not threading.main_thread().is_alive():
                has_script_ended = True
                if _has_script_failed():
                    self.terminate()
                else:
                    self.shut_down(cancel_futures=False)
                    self.post(self._await_end)
        atexit.unregister(self.terminate)

    # Only the scheduling thread calls the following methods.

    def notify(self, function: Callable[..., object], *args: object) -> None:
        """Completes a future in the thread that may run the user's code."""
        if self._is_closed:
            # The submission of this call has overlapped with the shutdown.
            threading.Thread(target=function, args=args).start()
        else:
            self._notifications.put(functools.partial(function, *args))

    def find(self, name: str) -> Actor:
        """Returns the living actor with a name."""
        if name not in self._names:
            raise LookupError(f"no living actor has the name '{name}'")
        return self._names[name]

    def link_streams(self, call: Call) -> None:
        """Records which generators a call is going to read."""
        streams = (part for part in call.request.parts() if isinstance(part, StreamAddress))
        call.producers = tuple(stream.call for stream in streams)
        for producer in call.producers:
            others = [other for other in producer.consumers or () if other.outcome is None]
            producer.consumers = [*others, call]

    def publish_stream(self, call: Call, items: ItemQueue, creator: Call | None) -> Outcome:
        """Returns the stream with the items of a call. `creator` has submitted the generator."""
        address = StreamAddress(call, items, creator)
        weakref.finalize(address, self.post, _close_stream, call, items)
        return Outcome(pack(Stream[Any](address)))

    def job_for(self, order: JobOrder, *, require_fit: bool) -> PoolJob:
        """Returns a job that takes another worker."""
        for job in self._jobs:
            if job.order == order and not job.has_ended and len(job.workers) < MAX_WORKERS:
                return job
        return self.open_job(order, require_fit=require_fit)

    def open_job(self, order: JobOrder, *, require_fit: bool) -> PoolJob:
        """Submits a job behind those of the earlier actors, which its calls may need."""
        job = PoolJob(self.bridge, order, self.template.lease_secs, require_fit, self._forget_job)
        self._jobs[job] = None
        return job

    def add(self, slot: Slot) -> Slot:
        """Records a new worker."""
        self._slots[slot] = None
        return slot

    def forget(self, slot: Slot) -> None:
        """Records the end of a worker."""
        del self._slots[slot]
        # The successor of the worker may be added in this turn.
        self.post(self._close_if_unused, slot.worker.job)

    def choose_heir(self) -> Store | None:
        """Returns the place for a value of an ending worker: the least busy other worker, or the script."""
        heirs = [slot for slot in self.functions.slots if slot.is_available()]
        heir = min(heirs, key=lambda slot: len(slot.calls), default=None)
        return None if heir is None else heir.store

    def _close_if_unused(self, job: PoolJob) -> None:
        is_kept = job.order == self.functions.order and not (job.has_ended or self._has_ended_pools)
        if not job.workers and not is_kept:
            job.close()
        self.close_if_done()

    def _forget_job(self, job: PoolJob) -> None:
        del self._jobs[job]
        self.post(self.close_if_done)

    def _check(self) -> None:
        for slot in list(self._slots):
            if slot in self._slots:
                slot.check()
        for job in list(self._jobs):
            if job.has_ended and not job.workers:
                job.close()

    def remove_actor(self, pool: ActorPool) -> None:
        """Frees the name of an actor that has ended."""
        if pool in self._actors:
            self._actors.remove(pool)
            if pool.options.name is not None:
                self._names.pop(pool.options.name, None)
            self.post(self.close_if_done)

    def may_delay_actor(self, worker: Slot) -> bool:
        """Reports whether an actor waits for room, and has not had the first choice of this worker's."""
        return any(
            pool.slots and all(slot.is_delayed and slot.created_at > worker.created_at for slot in pool.slots)
            for pool in self._actors
        )

    def may_restart_actor(self) -> bool:
        """Reports whether an actor with restarts may need the room that its ended task has left."""
        slots = (slot for pool in self._actors if pool.options.restarts for slot in pool.slots)
        return any(
            slot.is_failing() or (slot.restarts > 0 and not slot.worker.is_placed and not slot.is_delayed)
            for slot in slots
        )

    def close_if_done(self) -> None:
        """Advances a shutdown."""
        is_ending = self._is_draining or (self._is_dropped and not self._actors)
        if not is_ending or self._is_closed:
            return
        if any(pool.unfinished for pool in self._pools()):
            if self._is_awaited:
                self._cut_stalled_streams()
            return
        if not self._has_ended_pools:
            # The responses to the last nested calls are still queued, and must reach their workers first.
            self.post(self._end_pools_if_idle)
        elif not self._slots and not self._jobs:
            self.bridge.release()
            self.notify(self._finished.set)
            self._is_closed = True

    def _end_pools_if_idle(self) -> None:
        # The end of a call that has arrived meanwhile resumes the shutdown.
        if not self._has_ended_pools and not any(pool.unfinished for pool in self._pools()):
            self._end_pools(SHUT_DOWN)

    def _await_end(self) -> None:
        self._is_awaited = True
        self.close_if_done()

    def _cut_stalled_streams(self) -> None:
        """Ends the generators that only the program could read, which is waiting for them."""
        if any(pool.can_advance() for pool in self._pools()):
            return
        error = Outcome.of_error(CallAbortedError(f"{SHUT_DOWN} before the end of the generator"))
        for call in (call for pool in self._pools() for call in pool.unfinished):
            readers = (other.pool for other in call.consumers or () if other.outcome is None)
            has_other_reader = any(pool.scheduler is not self and pool.can_advance() for pool in readers)
            if call.items is not None and call.items.is_stalled() and not has_other_reader:
                call.items.cut(error)

    def _pools(self) -> list[Pool]:
        return [self.functions, *self._actors]

    def run(self, function: Callable[..., object], *args: object) -> None:
        """Runs a function, and ends the executor if that fails."""
        try:
            function(*args)
        except Exception as error:
            # The process may be out of threads or memory. No caller must be left waiting.
            logger.exception("the executor has failed")
            if not self._has_ended_pools:
                self.post(self._end_pools, f"the executor has failed: {error!r}")

    def spawn(self, options: Spawn, constructor: Payload, spawner: Slot | None) -> Actor:
        """Starts an actor, and returns its handle."""
        if self._has_ended_pools:
            raise RuntimeError("cannot spawn an actor after the shutdown of the executor")
        if options.name in self._names:
            namesake = next(pool for pool in self._actors if pool.options.name == options.name)
            if not namesake.is_repeated_by(options, spawner):
                raise ValueError(f"another actor has the name '{options.name}'")
            return self._names[options.name]
        check_size(options.replicas)
        pool = (GroupPool if options.is_group else ActorPool)(self, next(_actor_numbers), options, spawner)
        is_shared = not options.is_group and any(job.order == pool.order for job in self._jobs)
        if not is_shared and sum(not job.has_ended for job in self._jobs) >= MAX_JOBS:
            raise ValueError(f"an executor can have at most {MAX_JOBS} groups and kinds or sizes of actors")
        address = Address(pool, options.replicas)
        pool.address = weakref.ref(address)
        weakref.finalize(address, self.post, pool.end, ActorDiedError, "the actor has no handles")
        actor = Actor(address, pool.number, options.class_name, options.methods)
        if options.is_group:
            ranks = tuple(
                Actor(
                    Address(pool, 1, rank, address), next(_actor_numbers), options.class_name, options.methods
                )
                for rank in range(options.replicas)
            )
            actor = ActorGroup(ranks, address, pool.number, options.class_name, options.methods)
        self._actors.add(pool)
        if options.name is not None:
            self._names[options.name] = actor
        when_resolved(Outcome(constructor), pool.start)
        return actor

    def _drop(self) -> None:
        self._is_dropped = True
        # Nobody can look a name up without the executor.
        self._names.clear()
        self.close_if_done()

    def _drain(self, cancel_futures: bool) -> None:
        self._is_draining = True
        if cancel_futures:
            self.cancels_waiting_calls = True
            for pool in self._pools():
                for call in list(pool.unfinished):
                    if call.future is not None and not call.future.running():
                        pool.abort(call)
        self.close_if_done()

    def _end_pools(self, reason: str) -> None:
        self._has_ended_pools = True
        for pool in self._pools():
            pool.end(CallAbortedError, reason)
        for slot in list(self._slots):
            self.post(slot.advance_end)
        for job in list(self._jobs):
            self.post(self._close_if_unused, job)
        self.close_if_done()
