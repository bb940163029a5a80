"""The owner's record of where large values are. Only the scheduling thread changes it.

A value stays in the task that has made it. The owner orders its copies, and the bytes go from task to task.
All copies are removed when nothing in the script refers to the value's blob.
"""

import functools
import logging
import weakref
from collections import OrderedDict
from collections.abc import Callable, Collection
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from meseta import _blob, _events
from meseta._blob import Blob
from meseta._bridge import CopyFailure, Loss, LossCause, Worker
from meseta._call import Call
from meseta._future import DONE, Outcome, Reply, complete_arrival
from meseta._wire import Frame, Kind
from meseta.errors import ValueLostError

logger = logging.getLogger("meseta.executor")

# Beyond this total, a worker drops the copies of others' values that it has not used for the longest time.
CACHE_BYTES = 128 << 20
# The script sends a larger value only once, and the workers pass it on.
MAX_REPEATED_BYTES = 1 << 20


class File(NamedTuple):
    """A copy of a value in a task."""

    name: str
    size: int


class Recipe(Protocol):
    """The call that has made a value."""

    depth: int

    def repeat(self, loss: Loss | None, done: Callable[[Value | str], None]) -> Call | None:
        """Runs the call again, if that is allowed. `done` gets the new value, or the reason for a failure."""


@dataclass(eq=False)
class _Transfer:
    """The demand for a value in one place."""

    blob: Blob
    listeners: list[Reply] = field(default_factory=list)
    waiter: Call | None = None
    """A call that occupies a worker meanwhile."""
    is_running: bool = False
    source: Store | None = None


class Value:
    """The places of a blob. It can outlive that blob, because the recipes of later values refer to it."""

    def __init__(self, blob: Blob) -> None:
        self.copies: dict[Store, File] = {}
        self.recipe: Recipe | None = None
        self.is_inherited = False
        """Whether an ending worker has passed the value on."""
        self._digest = blob.digest
        self._size = blob.size
        # By their targets. `None` stands for the script.
        self._transfers: dict[Store | None, _Transfer] = {}
        self._recovery: Call | None = None
        self._loss: Loss | None = None
        self._end = "it was dropped"
        self._attach(blob)

    @classmethod
    def of(cls, blob: Blob) -> Value:
        """Returns the record of a blob."""
        return blob.loader if isinstance(blob.loader, Value) else cls(blob)

    def blob(self) -> Blob:
        """Returns the blob, and thus retains the copies that exist now or later."""
        blob = self._blob()
        if blob is None:
            blob = Blob(self._digest, self._size)
            self._attach(blob)
        return blob

    def load(self, blob: Blob) -> Future[None]:
        """Copies the value to the script. Any thread can call this."""
        arrival = Future[None]()
        if not _events.post(self.bring, None, functools.partial(complete_arrival, arrival)):
            raise RuntimeError("a forked process cannot fetch a large result of its parent; read it before")
        return arrival

    def bring(self, target: Store | None, done: Reply, waiter: Call | None = None) -> None:
        """Copies the value to a task or to the script, and makes it again if it is lost."""
        transfer = self._transfers.get(target) or _Transfer(self.blob())
        self._transfers[target] = transfer
        transfer.listeners.append(done)
        transfer.waiter = waiter or transfer.waiter
        self._advance_to(target)

    def is_safe_without(self, store: Store) -> bool:
        """Reports whether the value has another place that is going to last, or is no longer needed."""
        blob = self._blob()
        if blob is None or blob.name is not None:
            return True
        # Another executor may be terminated at any time.
        others = (other for other in self.copies if other is not store and other.executor is store.executor)
        return any(not other.is_leaving for other in others)

    def lose(self, store: Store, loss: Loss) -> None:
        """Records that a copy no longer exists."""
        del self.copies[store]
        blob = self._blob()
        if blob is not None and blob.name is None and not self.copies:
            self._end = loss.message
            self._loss = loss
            # The executor may have closed when somebody asks for the value.
            _events.post(self._recover_if_needed)
        _events.post(self._advance)

    def _recover_if_needed(self) -> None:
        if (blob := self._blob()) is not None:
            self._recover(blob)

    def _attach(self, blob: Blob) -> None:
        blob.loader = self
        self._blob = weakref.ref(blob)
        weakref.finalize(blob, _events.post, self._drop).atexit = False

    def _drop(self) -> None:
        if self._blob() is None:
            for store in list(self.copies):
                store.discard(self)

    def _advance(self) -> None:
        for target in list(self._transfers):
            self._advance_to(target)

    def _advance_to(self, target: Store | None) -> None:
        transfer = self._transfers.get(target)
        if transfer is None or transfer.is_running:
            return
        in_script = transfer.blob.name is not None
        sources = [store for store in self.copies if target is None or target.reaches(store)]
        if target in self.copies or (target is None and in_script):
            self._finish(target, DONE)
        elif target is not None and target.is_closed:
            self._finish(target, _lost("the worker that needs it has ended"))
        elif in_script and (self._size <= MAX_REPEATED_BYTES or not any(map(Store.is_connected, sources))):
            is_busy = any(other.is_running and other.source is None for other in self._transfers.values())
            if self._size <= MAX_REPEATED_BYTES or not is_busy:
                self._start(None, target, transfer)
        elif sources:
            self._start(min(sources, key=lambda store: store.distance_to(target)), target, transfer)
        elif self.copies:
            # Only the script reaches both workers.
            if None not in self._transfers:
                self.bring(None, self._fail_detours)
        elif self._recover(transfer.blob):
            self._lend_worker(transfer.waiter)
        else:
            self._finish(target, _lost(self._end))

    def _fail_detours(self, outcome: Outcome) -> None:
        if outcome.has_failed:
            for target, transfer in list(self._transfers.items()):
                if not transfer.is_running:
                    self._finish(target, outcome)

    def _finish(self, target: Store | None, outcome: Outcome) -> None:
        if transfer := self._transfers.pop(target, None):
            for listener in transfer.listeners:
                listener(outcome)

    def _start(self, source: Store | None, target: Store | None, transfer: _Transfer) -> None:
        worker = source or target
        assert worker is not None, "a copy must involve a worker"
        if source is None:
            file = File(transfer.blob.name or "", transfer.blob.size)
        else:
            file = self.copies[source]
            source.readers += 1
        copy = File(_blob.new_name(), file.size)
        transfer.is_running = True
        transfer.source = source
        worker.worker.bridge.copy(
            functools.partial(self._copied, target, copy),
            source=source and source.worker.number,
            source_name=file.name,
            target=target and target.worker.number,
            target_name=copy.name,
            bytes=file.size,
        )

    def _copied(self, target: Store | None, copy: File, failure: CopyFailure | None) -> None:
        transfer = self._transfers[target]
        transfer.is_running = False
        source = transfer.source
        if source is not None:
            source.readers -= 1
        if failure is None and target is None:
            transfer.blob.size = copy.size
            transfer.blob.adopt(copy.name)
        elif failure is None and target is not None:
            target.add(self, copy, is_cached=True)
        elif target is None:
            _blob.remove(copy.name)
        else:
            target.remove_file(copy.name)
        if failure is not None and not self._may_repeat(source, target, failure):
            return
        self._advance()
        if target is not None:
            target.trim_cache()

    def _may_repeat(self, source: Store | None, target: Store | None, failure: CopyFailure) -> bool:
        """Handles a failed copy, and reports whether the transfers can continue now."""
        if failure.kind == "unwritable":
            place = _blob.directory() if target is None else f"worker {target.worker.origin}"
            self._finish(target, Outcome.of_error(_blob.no_room(self._size, place, failure.details)))
        elif failure.kind == "unreadable" and source is None:
            self._finish(target, _lost(f"its file in {_blob.directory()} is unreadable: {failure.details}"))
        elif failure.kind == "unreadable" and source in self.copies:
            problem = f"its file in worker {source.worker.origin} is unreadable: {failure.details}"
            source.forget(self, Loss(LossCause.FAILURE, problem))
        elif failure.kind == "unreachable" and source is not None and target is not None:
            target.note_separation(source, failure.details)
        elif failure.kind == "interrupted":
            ends = [store for store in (source, target) if store is not None]
            if not any(store.is_closed for store in ends):
                # The loss of one of these workers is about to be reported.
                for store in ends:
                    store.interrupted.add(self)
                return False
        return True

    def _recover(self, blob: Blob) -> bool:
        """Repeats the call that has made the value, and reports whether it is running."""
        if self._recovery is None and self.recipe is not None and not self.copies and blob.name is None:
            self._recovery = self.recipe.repeat(self._loss, functools.partial(self._recovered, blob))
        return self._recovery is not None

    def _lend_worker(self, waiter: Call | None) -> None:
        """Lets a waiting call's worker repeat the call, because all workers may be waiting."""
        call = self._recovery
        if call is None or waiter is None:
            return
        # A worker can return a call that it has received ahead.
        call.parent = waiter
        if call.slot is None:
            call.pool.scheduler.functions.offer_to_parent(call)
            call.pool.wake()

    def _recovered(self, blob: Blob, result: Value | str) -> None:
        self._recovery = None
        if isinstance(result, str):
            self.recipe = None
            self._end = f"{self._end}\n{result}"
        else:
            self._loss = result._loss
            for store in list(result.copies):
                store.add(self, store.take(result), is_cached=False)
        self._advance()


def _lost(reason: str) -> Outcome:
    advice = "With `retries`, the executor repeats the function whose result is lost."
    return Outcome.of_error(ValueLostError(f"a large value is lost, because {reason}\n{advice}"))


class Store:
    """The files of one worker that the owner knows.

    `in_use` returns the blobs that the worker's present calls need.
    """

    def __init__(self, worker: Worker, executor: object, in_use: Callable[[], set[Blob]]) -> None:
        self.executor = executor
        self.worker = worker
        self.is_leaving = False
        self.is_closed = False
        self.readers = 0
        self.interrupted: set[Value] = set()
        self._in_use = in_use
        self._values: set[Value] = set()
        # The sizes of the values that were copied here, with the most recently used one last.
        self._cached: OrderedDict[Value, int] = OrderedDict()
        self._cached_bytes = 0
        self._rescues: set[Value] = set()
        self._unsaved: dict[Value, Loss] = {}

    def is_connected(self) -> bool:
        """Reports whether the owner reaches the worker."""
        return self.worker.is_connected

    def reaches(self, source: Store) -> bool:
        """Reports whether this worker can read the files of another one."""
        bridge = self.worker.bridge
        is_separated = (self.worker.host, source.worker.host) in bridge.separated_hosts
        return source.worker.bridge is bridge and not is_separated

    def note_separation(self, source: Store, address: str) -> None:
        """Records that this worker has not reached another one, which the owner still reaches."""
        if source.is_connected() and self.reaches(source):
            self.worker.bridge.separated_hosts.add((self.worker.host, source.worker.host))
            logger.warning(
                "worker %s cannot reach worker %s at %s, so their values take a slow detour through this "
                "script; check the network and the firewalls between these hosts",
                self.worker.origin,
                source.worker.origin,
                address,
            )

    def distance_to(self, target: Store | None) -> tuple[bool, bool, int]:
        """Returns the key by which the sources of a copy are ranked."""
        return not self.is_connected(), target is None or target.worker.host != self.worker.host, self.readers

    def name_of(self, blob: Blob) -> str | None:
        """Returns the file of a blob, if this worker has one."""
        value = Value.of(blob)
        if value in self._cached:
            self._cached.move_to_end(value)
        return value.copies[self].name if value in self._values else None

    def has(self, blob: Blob) -> bool:
        """Reports whether the worker has a blob."""
        return blob.loader in self._values

    def gather(self, blobs: Collection[Blob], done: Reply, waiter: Call | None) -> None:
        """Copies blobs to the worker. `done` gets the first failure, if there is one."""
        missing = len(blobs)

        def count(outcome: Outcome) -> None:
            nonlocal missing
            if missing:
                missing = 0 if outcome.has_failed else missing - 1
                if not missing:
                    done(outcome)

        for blob in blobs:
            Value.of(blob).bring(self, count, waiter)

    def add(self, value: Value, file: File, *, is_cached: bool) -> None:
        """Records a file. The owner removes it again when it is no longer needed."""
        if self.is_closed or value in self._values:
            self.remove_file(file.name)
            return
        self._values.add(value)
        value.copies[self] = file
        if is_cached:
            self._cached[value] = file.size
            self._cached_bytes += file.size

    def take(self, value: Value) -> File:
        """Removes the record of a file, but not the file."""
        self._unlist(value)
        return value.copies.pop(self)

    def discard(self, value: Value) -> None:
        """Removes the file of a value."""
        self.remove_file(self.take(value).name)

    def forget(self, value: Value, loss: Loss) -> None:
        """Records the loss of a file."""
        self._unlist(value)
        value.lose(self, loss)

    def remove_file(self, name: str) -> None:
        """Removes a file after the calls that the worker has received."""
        self.worker.send(Frame(Kind.DROP_BLOB, body=name.encode()))

    def trim_cache(self) -> None:
        """Removes the oldest copies of values that exist elsewhere too."""
        if self._cached_bytes <= CACHE_BYTES:
            return
        in_use = {blob.loader for blob in self._in_use()}
        for value in list(self._cached)[:-1]:
            if self._cached_bytes > CACHE_BYTES and value not in in_use and value.is_safe_without(self):
                self.discard(value)

    def hand_over(self, choose_heir: Callable[[], Store | None], on_progress: Callable[[], None]) -> bool:
        """Copies the values that exist only here to other places, and reports whether none is left."""
        self.is_leaving = True
        if self._rescues:
            return False
        self._rescues = {
            value for value in self._values - self._unsaved.keys() if not value.is_safe_without(self)
        }
        has_rescues = bool(self._rescues)
        for value in list(self._rescues):
            # Otherwise, a value could move again with each worker that retires.
            self._rescue(value, None if value.is_inherited else choose_heir(), on_progress)
        return not has_rescues

    def close(self, loss: Loss) -> None:
        """Records the end of all files."""
        self.is_closed = self.is_leaving = True
        for value in list(self._values):
            self.forget(value, self._unsaved.get(value, loss))
        while self.interrupted:
            _events.post(self.interrupted.pop()._advance)
        self._unsaved.clear()

    def _unlist(self, value: Value) -> None:
        self._values.remove(value)
        self._cached_bytes -= self._cached.pop(value, 0)

    def _rescue(self, value: Value, heir: Store | None, on_progress: Callable[[], None]) -> None:
        def done(outcome: Outcome) -> None:
            if outcome.has_failed and heir is not None and value in self._values:
                self._rescue(value, None, on_progress)
                return
            if outcome.has_failed and value in self._values:
                problem = f"worker {self.worker.origin} could not pass it on: {outcome.error()}"
                self._unsaved[value] = Loss(LossCause.FAILURE, problem)
            elif heir is not None:
                value.is_inherited = True
                heir._cached_bytes -= heir._cached.pop(value, 0)
            self._rescues.remove(value)
            if not self._rescues:
                _events.post(on_progress)

        value.bring(heir, done)
