"""The owner's record of a call, and the dependencies between calls. Only the scheduling thread uses them."""

from collections import OrderedDict
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from meseta._blob import Blob
from meseta._future import CallFuture, Outcome
from meseta._payload import Payload, packed, serials
from meseta._pickling import pack

if TYPE_CHECKING:
    from meseta._items import ItemQueue
    from meseta._pool import Pool
    from meseta._slot import Slot

# The pickle of a value that is nothing but a future.
_FUTURE_ALONE = pack(packed(None)).data
# Payloads are traversed and unpickled by recursion.
MAX_DEPTH = 100


@dataclass(eq=False, slots=True)
class Call:
    """A call from its submission on. After its end, it retains only its outcome."""

    pool: Pool
    request: Payload
    address: object
    """Keeps an actor alive that has no handles left."""
    caller: Hashable = None
    """An actor runs the calls with the same value in their order."""
    future: CallFuture[Any] | None = None
    """Absent if the caller is a worker."""
    submitter: Call | None = None
    """The call that has made this one."""
    parent: Call | None = None
    """The submitter, or the nearest call above it whose worker can run this one."""
    is_adopted: bool = False
    """Whether an actor or another executor lies between this call and its parent."""
    children: OrderedDict[Call, None] | None = None
    deputy: Call | None = None
    """The latest child that was started in this call's own worker."""
    slot: Slot | None = None
    exports: range = range(0)
    """The numbers under which the worker has received the references in the request."""
    is_ready: bool = False
    """Whether the futures in the request are replaced by their results."""
    blobs: Collection[Blob] = ()
    """The large values in the request, once that is ready."""
    is_settled: bool = False
    """Whether its caller has received the outcome directly from the actor."""
    may_have_run: bool = False
    retries_used: int = 0
    outcome: Outcome | None = None
    listeners: list[Callable[[Outcome], None]] = field(default_factory=list)
    items: ItemQueue | None = None
    """Present if this is the rest of a call whose result is a stream."""
    consumers: list[Call] | None = None
    """For such a call, the calls that have its stream among their arguments."""
    producers: tuple[Call, ...] = ()
    """The calls whose streams are among the arguments of this one."""
    is_repeatable: bool = True
    """False once the call has written to a stream, or has read from one that it has not created."""
    has_dependents: bool = False
    serial: int = field(default_factory=serials.__next__)

    def interrupt(self) -> None:
        """Cancels the call if it still waits, or if it runs in an event loop. Any thread can call this."""
        self.pool.scheduler.post(self.pool.interrupt, self)


def when_resolved(value: Outcome, listener: Callable[[Outcome], None]) -> None:
    """Reports a value once its futures are replaced by their results, or else the first of their failures."""
    calls = dict.fromkeys(part for part in value.payload.parts() if isinstance(part, Call))
    missing = len(calls)
    if not missing:
        listener(value)
        return

    def count(outcome: Outcome) -> None:
        nonlocal missing
        if missing:
            missing = 0 if outcome.has_failed else missing - 1
            if not missing:
                listener(outcome if outcome.has_failed else _resolve(value))

    for call in calls:
        call.has_dependents = True
        if call.outcome is None:
            call.listeners.append(count)
        else:
            count(call.outcome)


def _resolve(value: Outcome) -> Outcome:
    payload = _substitute(value.payload)
    level = [payload]
    for _ in range(MAX_DEPTH + 1):
        level = [part for outer in level for part in outer.references if isinstance(part, Payload)]
        if not level:
            return value._replace(payload=payload)
    problem = f"the results of futures are nested more than {MAX_DEPTH} deep; return a flat list of futures"
    return Outcome.of_error(RecursionError(problem))


def _substitute(part: Any) -> Any:
    if isinstance(part, Call):
        assert part.outcome is not None, "all dependencies must have ended"
        return part.outcome.payload
    if not isinstance(part, Payload):
        return part
    references = tuple(map(_substitute, part.references))
    # A chain of calls that each return the next one's future would otherwise nest without a limit.
    return references[0] if part.data == _FUTURE_ALONE else part._replace(references=references)
