"""The requests of one worker, and the references that it has. Only the scheduling thread changes them."""

import functools
import pickle
from typing import TYPE_CHECKING, Any, cast

from meseta import _unread
from meseta._actor import (
    NO_PAYLOAD,
    Adopt,
    CallPlace,
    Cancel,
    Forward,
    Load,
    OpenStream,
    Put,
    Route,
    Settle,
    Take,
    Track,
)
from meseta._blob import Blob
from meseta._call import Call
from meseta._future import DONE, Outcome, Reply
from meseta._payload import Exports, Payload
from meseta._wire import Frame, Kind
from meseta.errors import WorkerLostError

if TYPE_CHECKING:
    from meseta._pool import ActorPool
    from meseta._scheduler import Address
    from meseta._slot import Slot


class Requests(Exports):
    """Carries out what the user's code in a worker asks of the owner."""

    def __init__(self, slot: Slot) -> None:
        super().__init__()
        self.promises: dict[int, Call] = {}
        """The worker's direct calls that the owner knows, but that it neither has queued nor has sent."""
        self._slot = slot
        self._routes: dict[int, Route] = {}

    def export(self, reference: Any) -> int:
        """Returns the number under which a reference travels. A handle brings the route to its actor."""
        if offer_route := getattr(reference, "offer_route", None):
            offer_route(self._slot)
        return super().export(reference)

    def set_route(self, actor: int, route: Route | None) -> None:
        """Lets the worker call an actor directly, or no longer."""
        if self._routes.pop(actor, None) != route:
            self._slot.worker.send(Frame(Kind.ROUTE, actor, pickle.dumps(route)))
        if route is not None:
            self._routes[actor] = route

    def close(self) -> None:
        """Releases the references of an ended worker."""
        lost = WorkerLostError(f"worker {self._slot.worker.origin} has ended before its call to an actor")
        for call in list(self.promises.values()):
            call.pool.finish(call, Outcome.of_error(lost))
        self.clear()

    def handle(self, number: int, payload: Payload, details: Any) -> None:
        """Handles `REQUEST`."""
        target, command, parent = details
        slot = self._slot
        if isinstance(command, Settle):
            self._settle(number, Outcome(payload, *command))
        elif isinstance(command, Track | Forward):
            self._follow_direct_call(number, self.resolve(target), command, payload, parent)
        elif slot.is_closed:
            return
        elif command is None:
            call = self._new_call(number, self.resolve(target), payload, parent)
            call.pool.add(call)
        else:
            self._execute(target, command, payload, parent, functools.partial(slot.respond, number))

    def _execute(self, target: int, command: Any, payload: Payload, parent: int, reply: Reply) -> None:
        slot = self._slot
        match command:
            case Cancel():
                self.resolve(target).interrupt()
                reply(DONE)
            case Load():
                blob: Blob = self.resolve(target)
                loaded = Outcome(Payload(blob))
                waiter = slot.calls.get(parent)
                slot.store.gather(
                    [blob], lambda outcome: reply(outcome if outcome.has_failed else loaded), waiter
                )
            case Adopt(caller, root):
                self._adopt(parent, caller, payload, root)
                reply(DONE)
            case OpenStream():
                slot.calls[parent] = slot.pool.open_stream(slot.calls[parent])
                reply(DONE)
            case Put():
                slot.pool.put_item(slot, slot.calls[parent], payload, reply)
            case Take():
                stream = self.resolve(target)
                reader = slot.calls.get(parent)
                while reader is not None and reader.serial != stream.creator_serial:
                    reader.is_repeatable = False
                    reader = reader.submitter
                stream.execute(command, payload, slot, reply)
            case _:
                self.resolve(target).execute(command, payload, slot, reply)

    def _slot_of(self, worker: int) -> Slot | None:
        known: Any = self._slot.worker.bridge.workers.get(worker)
        return None if known is None else known.observer

    def _call_at(self, place: CallPlace) -> Call | None:
        slot = self._slot_of(place.worker)
        return None if slot is None else slot.calls.get(place.number)

    def _new_call(self, number: int, address: Address, payload: Payload, parent: int) -> Call:
        slot = self._slot
        caller = slot if slot.pool.is_one_caller else (slot, parent)
        call = Call(address.pool, payload, address, caller=caller)
        call.submitter = call.parent = slot.calls.get(parent)
        self._respond_to(number, call)
        return call

    def _respond_to(self, number: int, call: Call) -> None:
        call.listeners.append(functools.partial(self._deliver, number, call))
        self.add(number, call)

    def _deliver(self, number: int, call: Call, outcome: Outcome) -> None:
        slot = self._slot
        if self.promises.pop(number, None):
            slot.advance_end()
        if call.is_settled:
            return
        # An ending actor may still run direct calls.
        is_unread = slot.is_closed or (slot.is_ending and not slot.is_actor)
        if outcome.has_failed and is_unread and not call.has_dependents:
            slot.pool.scheduler.notify(lambda: _unread.report(outcome.error()))
        else:
            slot.respond(number, outcome)

    def _follow_direct_call(
        self, number: int, address: Address, command: Track | Forward, payload: Payload, parent: int
    ) -> None:
        pool = cast("ActorPool", address.pool)
        if not self.has(number):
            call = self.promises[number] = self._new_call(number, address, NO_PAYLOAD, parent)
            call.may_have_run = not isinstance(command, Track) or command.may_have_run
            pool.expect(call)
        # Without a promise, the actor's worker has passed the call on, or the actor has ended.
        if isinstance(command, Forward) and number in self.promises:
            pool.forward(self.promises.pop(number), payload, command.lost_with)

    def _settle(self, number: int, outcome: Outcome) -> None:
        if not self.has(number):
            self.add(number, Call(self._slot.pool, NO_PAYLOAD, None, outcome=outcome))
        elif call := self.promises.pop(number, None):
            call.is_settled = True
            call.pool.finish(call, outcome)

    def _adopt(self, number: int, caller: CallPlace, request: Payload, root: CallPlace) -> None:
        """Turns a direct call that this worker is running into one that the owner has sent."""
        slot = self._slot
        other = self._slot_of(caller.worker)
        call = None if other is None else other.requests.promises.pop(caller.number, None)
        if other is not None and other.requests.has(caller.number):
            known = other.requests.resolve(caller.number)
            call = known if slot.doubtful.pop(known, None) else call
        if call is None or call.outcome is not None:
            call = Call(slot.pool, request, None, parent=self._call_at(root))
            call.submitter = call.parent if root.worker == caller.worker else None
            if other is not None and not other.requests.has(caller.number):
                other.requests._respond_to(caller.number, call)
        cast("ActorPool", slot.pool).adopt(call, request)
        slot.assign(number, call, is_concurrent=True)
        if other is not None:
            other.advance_end()
