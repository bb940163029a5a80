"""The owner's side of an executor.

One *scheduling thread* changes the pools of all executors in the process, so they need no locks, calls can
depend on those of another executor, and Ctrl-C cannot interrupt a change. That thread never waits and runs
none of the user's code. Each executor has a second thread, which unpickles results and runs callbacks.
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
from queue import Empty, SimpleQueue
from typing import Any, NamedTuple

from meseta._actor import NO_PAYLOAD, Actor, Command, Find, Kill, Spawn, Take
from meseta._call import Call, when_resolved
from meseta._edits import EditWatch
from meseta._future import DONE, Backlog, CallFuture, Outcome, Reply, is_completing, running_future
from meseta._items import ItemQueue
from meseta._launch import WorkerTemplate
from meseta._payload import Payload, serials
from meseta._pickling import pack
from meseta._pool import ActorPool, FunctionPool, Pool
from meseta._slot import Slot, Stage
from meseta._stream import Stream
from meseta._wire import Frame
from meseta._worker import Loss, Worker
from meseta.errors import ActorDiedError, ActorKilledError, CallAbortedError

logger = logging.getLogger("meseta.executor")

EXIT_CHECK_SECS = 0.2
# Each worker occupies two of the 512 requests that a master allows one user, and polls with further ones.
MAX_WORKERS = 200
SHUT_DOWN = "the executor was shut down"

Events = SimpleQueue[Callable[[], object]]

_actor_numbers = itertools.count(1)
_start_lock = threading.Lock()


@functools.cache
def _scheduling_thread(pid: int) -> Events:
    """Starts the thread of a process, and returns its queue."""
    events = Events()

    def run() -> None:
        while True:
            events.get()()

    threading.Thread(target=run, name="meseta-scheduler", daemon=True).start()
    return events


class PoolLimits(NamedTuple):
    """The numeric arguments of `ClusterExecutor`."""

    max_workers: int
    retries: int
    max_pending: int
    max_calls_per_worker: int | None
    idle_secs: float


class Recipient(ABC):
    """An object that accepts commands from the user's threads and from workers."""

    def __init__(self, scheduler: "Scheduler") -> None:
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

    def __init__(self, pool: Pool, workers: int) -> None:
        super().__init__(pool.scheduler)
        self.pool = pool
        self._backlog = Backlog(self._scheduler.limits.max_pending, min_calls=workers + 1)

    def call(self, request: Payload, deadline: float | None = None) -> CallFuture[Any]:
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


class ProjectHolder:
    """A held job with a lease. The masters may remove an upload to which only ended jobs refer."""

    def __init__(self, scheduler: "Scheduler") -> None:
        self._scheduler = scheduler
        self.worker = Worker(scheduler.template, scheduler.template.for_project(), self)

    def on_frames(self, frames: list[Frame]) -> None:
        """Ignores the event."""

    def on_check(self, delay: str | None) -> None:
        """Ignores the event."""

    def on_loss(self, loss: Loss) -> None:
        """Warns the user."""
        logger.warning("the masters may remove the uploaded project, because %s", loss.message)

    def on_close(self) -> None:
        """Passes the event to the scheduling thread."""
        self._scheduler.post(self._scheduler.forget, self)


def _has_script_failed() -> bool:
    """Reports whether an exception has ended the main thread. A prompt continues after one."""
    return getattr(sys, "last_value", None) is not None and not hasattr(sys, "ps1")


def check_size(workers: int) -> None:
    """Raises `ValueError` if an executor could use up the requests of its user."""
    if workers > MAX_WORKERS:
        raise ValueError(
            f"max_workers and the actors add up to {workers} workers, but the master's limit on requests "
            f"allows only {MAX_WORKERS}; use fewer and larger workers, or an array job"
        )


class Scheduler:
    """The pools of one executor, and their shutdown."""

    def __init__(self, template: WorkerTemplate, limits: PoolLimits, initializer: Payload | None) -> None:
        self.template = template
        self.edits = EditWatch()
        self.limits = limits
        self.is_shut_down = False
        self.cancels_waiting_calls = False
        self.functions = FunctionPool(self, initializer)
        self._actors: set[ActorPool] = set()
        self._names: dict[str, Actor] = {}
        # Includes the workers that have left their pools, until their jobs have ended.
        self._slots: set[Slot | ProjectHolder] = set()
        self._actor_submitted: threading.Event | None = None
        self._is_draining = False
        self._is_awaited = False
        self._is_dropped = False
        self._has_ended_pools = False
        self._is_closed = False
        self._finished = threading.Event()
        self._notifications = Events()
        self._pid = os.getpid()
        with _start_lock:
            self._events = _scheduling_thread(self._pid)
        threading.Thread(target=self._notify_user, name="meseta-executor", daemon=False).start()
        # Ctrl-C can interrupt the wait for that thread at the end of a script.
        atexit.register(self.terminate)

    # Any thread can call the following methods.

    def post(self, function: Callable[..., object], *args: object) -> None:
        """Runs a function in the scheduling thread."""
        self._events.put(functools.partial(self._run_event, function, args))

    def open(self) -> Address:
        """Returns the address of the functions. The executor ends when that and all actors are unused."""
        address = Address(self.functions, self.limits.max_workers)
        weakref.finalize(address, self.post, self._drop)
        if self.template.has_project:
            self.post(self._hold_project)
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
        """Aborts all calls, and waits for the end of the workers."""
        self.shut_down(cancel_futures=True)
        self.post(self._end_pools, SHUT_DOWN)
        self.join()

    def join(self) -> None:
        """Waits for the end of a shutdown, except in a callback or a forked process, which would hang."""
        if not is_completing.get() and os.getpid() == self._pid:
            self.post(self._await_end)
            self._finished.wait()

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

    def start_worker(self, pool: Pool, *, require_fit: bool) -> Slot:
        """Queues a job behind those of the earlier actors, which its calls may need."""
        slot = Slot(pool)
        slot.worker.start(after=self._actor_submitted, require_fit=require_fit)
        self._slots.add(slot)
        if pool in self._actors:
            self._actor_submitted = slot.worker.submitted
        return slot

    def forget(self, slot: Slot | ProjectHolder) -> None:
        """Records the end of a worker's job."""
        self._slots.remove(slot)
        self.close_if_done()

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
        """Reports whether an actor with restarts has lost its stream, so its task may have ended."""
        slots = (slot for pool in self._actors if pool.options.restarts for slot in pool.slots)
        return any(slot.stage is not Stage.STARTING and not slot.worker.stream.is_connected for slot in slots)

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
            self._end_pools(SHUT_DOWN)
        elif not self._slots:
            self.notify(self._finished.set)
            self._is_closed = True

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

    def _run_event(self, function: Callable[..., object], args: tuple[object, ...]) -> None:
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
        replicas = sum(pool.options.replicas for pool in self._actors)
        check_size(self.limits.max_workers + replicas + options.replicas)
        pool = ActorPool(self, next(_actor_numbers), options, spawner)
        address = Address(pool, options.replicas)
        weakref.finalize(address, self.post, pool.end, ActorDiedError, "the actor has no handles")
        actor = Actor(address, pool.number, options.class_name, options.methods)
        self._actors.add(pool)
        if options.name is not None:
            self._names[options.name] = actor
        when_resolved(Outcome(constructor), pool.start)
        return actor

    def _hold_project(self) -> None:
        holder = ProjectHolder(self)
        holder.worker.start(after=None, require_fit=False, hold=True)
        self._slots.add(holder)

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
        for slot in self._slots:
            if isinstance(slot, ProjectHolder):
                slot.worker.close(is_idle=False)
        self.close_if_done()
