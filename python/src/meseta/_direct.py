"""Calls from a worker straight to an actor, of which the owner learns nothing.

The owner takes part as soon as it is concerned:

| event | command |
|---|---|
| Another call needs the future or must run after the call, or the calling call has ended. | `Track` |
| A tracked call ends, or another call needs the future of an ended one. | `Settle` |
| The actor's worker refuses the call, or is lost. | `Forward` |
| The result has handles or is large, or the method needs the owner. | `Adopt`, from the actor's worker |
"""

import json
import pickle
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from meseta import _blob
from meseta._actor import NO_PAYLOAD, Adopt, CallPlace, Forward, Route, Settle, Track
from meseta._blob import Blob, Origin
from meseta._future import Outcome, Reply
from meseta._payload import BlobPlace, Codec, Payload
from meseta._wire import Bytes, Frame, Kind
from meseta.errors import CallAbortedError

if TYPE_CHECKING:
    from meseta._runner import Remote, Runner

# Larger arguments and results stay in their files, and only their places travel through the owner.
MAX_DIRECT_BYTES = 4 << 20


def _can_travel(payload: Payload) -> bool:
    size = 0
    for part in payload.parts():
        if isinstance(part, bytes):
            size += len(part)
        elif isinstance(part, Blob) and part.name is not None and part.origin is not Origin.SHARED:
            size += part.size
        else:
            return False
    return size <= MAX_DIRECT_BYTES


def _refuse_reference(reference: object) -> Any:
    raise AssertionError("a direct call must not contain references")


def _adopt_blob(place: BlobPlace) -> Blob:
    digest, size, name = place
    blob = _blob.intern(digest, size)
    blob.adopt(str(name))
    return blob


def _encode(relay: str | None, payload: Payload, details: object) -> bytes:
    files: list[str] = []

    def export_blob(blob: Blob) -> str:
        files.append(blob.link())
        return files[-1]

    content = Codec(_refuse_reference, _refuse_reference, export_blob, _adopt_blob).encode(payload, details)
    return b"%b\n%b" % (json.dumps({"relay": relay, "files": files}).encode(), content)


def _decode(body: Bytes) -> tuple[Payload, Any]:
    codec = Codec(_refuse_reference, _refuse_reference, _refuse_reference, _adopt_blob)
    return codec.decode(body[body.index(b"\n") + 1 :])


@dataclass(eq=False, slots=True)
class _Outgoing:
    """A call of this process to an actor."""

    remote: Remote
    target: Remote
    request: Payload
    parent: int
    reply: Reply
    lane: _Lane
    route: Route | None
    """Present while the call is on its direct way."""


@dataclass(eq=False, slots=True)
class _Lane:
    """The unfinished calls of this process to one actor."""

    actor: int
    direct: dict[int, _Outgoing] = field(default_factory=dict)
    untracked: dict[int, _Outgoing] = field(default_factory=dict)
    parents: Counter[int] = field(default_factory=Counter)
    """The number of untracked calls of each calling call."""
    indirect: set[int] = field(default_factory=set)


class DirectCaller:
    """Chooses the way of each call to an actor, and keeps the order of the calls across both ways."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._lock = runner.link.lock
        self._routes: dict[int, Route] = {}
        self._lanes: dict[int, _Lane] = {}
        self._calls: dict[int, _Outgoing] = {}
        self._running: set[int] = set()

    def update_route(self, frame: Frame) -> None:
        """Handles `ROUTE`."""
        with self._lock:
            self._routes.pop(frame.number, None)
            if route := pickle.loads(frame.body):
                self._routes[frame.number] = route

    def send(self, actor: int, remote: Remote, target: Remote, request: Payload, reply: Reply) -> None:
        """Sends a call."""
        parent = self._runner.current_call()
        with self._lock:
            lane = self._lanes.setdefault(actor, _Lane(actor))
            call = _Outgoing(remote, target, request, parent, reply, lane, self._route_for(lane, request))
            self._calls[remote.number] = call
            self._runner.expect_response(remote, lambda outcome: self._finish(call, outcome))
            if call.route is None:
                self._track(lane)
                self._send_to_owner(call, None)
                return
            remote.is_known = False
            lane.direct[remote.number] = lane.untracked[remote.number] = call
            lane.parents[parent] += 1
            details = (CallPlace(self._runner.number, remote.number), self._runner.callee.root_of(parent))
            self._runner.link.write(
                Frame(Kind.DIRECT_CALL, remote.number, _encode(call.route.relay, request, details))
            )
            if parent not in self._running:
                self._track(lane)

    def cancel(self, remote: Remote) -> bool:
        """Cancels a direct call if its actor has an event loop. Reports whether the call is a direct one."""
        with self._lock:
            call = self._calls.get(remote.number)
            if call is None or call.route is None:
                return not remote.is_known
            if call.route.is_async:
                body = _encode(call.route.relay, NO_PAYLOAD, CallPlace(self._runner.number, remote.number))
                self._runner.link.write(Frame(Kind.DIRECT_CANCEL, body=body))
                self._settle(call, Outcome.of_error(CallAbortedError("the call was aborted")))
            return True

    def introduce(self, remote: Remote) -> None:
        """Makes a direct call known to the owner, because a frame is about to refer to it."""
        if call := self._calls.get(remote.number):
            self._track(call.lane)
        elif remote.settlement is not None:
            outcome = remote.settlement
            remote.settlement = None
            remote.is_known = True
            self._report(remote, outcome)

    def start_call(self, number: int) -> None:
        """Records that the owner, or a caller that the owner knows, waits for a call of this process."""
        self._running.add(number)

    def end_call(self, number: int) -> None:
        """Makes the unfinished calls of an ending call known to the owner, whose shutdown waits for them."""
        with self._lock:
            self._running.discard(number)
            for lane in self._lanes.values():
                if lane.parents[number]:
                    self._track(lane)

    def handle_answer(self, frame: Frame) -> None:
        """Handles the relay's response to a direct call."""
        payload, traceback = _decode(frame.body) if frame.kind == Kind.DIRECT_REPLY else (NO_PAYLOAD, None)
        with self._lock:
            call = self._calls.get(frame.number)
            if call is None or call.route is None:
                return
            route = call.route
            if frame.kind == Kind.DIRECT_REPLY:
                text = traceback and f"in worker {route.origin}:\n{traceback}"
                self._settle(call, Outcome(payload, traceback is not None, text))
            elif frame.kind == Kind.ADOPTED:
                call.remote.is_known = True
                self._end_direct_way(call)
            else:
                if self._routes.get(call.lane.actor) == route:
                    del self._routes[call.lane.actor]
                self._track(call.lane, refused=call if frame.kind == Kind.REFUSED else None)
                self._end_direct_way(call)
                self._send_to_owner(call, Forward(route.worker if frame.kind == Kind.LOST else None))

    def _route_for(self, lane: _Lane, request: Payload) -> Route | None:
        route = self._routes.get(lane.actor)
        if route is None or not _can_travel(request):
            return None
        first = next(iter(lane.direct.values()), None)
        may_overtake = bool(lane.indirect) or (first is not None and first.route != route)
        return None if route.is_ordered and may_overtake else route

    def _send_to_owner(self, call: _Outgoing, command: Forward | None) -> None:
        call.lane.indirect.add(call.remote.number)
        request = call.request
        call.request = NO_PAYLOAD
        self._runner.send_request(call.remote, call.target, command, request, call.parent)

    def _track(self, lane: _Lane, refused: _Outgoing | None = None) -> None:
        for call in lane.untracked.values():
            call.remote.is_known = True
            command = Track(may_have_run=call is not refused)
            self._runner.send_request(call.remote, call.target, command, NO_PAYLOAD, call.parent)
        lane.untracked.clear()
        lane.parents.clear()

    def _end_direct_way(self, call: _Outgoing) -> None:
        lane = call.lane
        call.route = None
        lane.direct.pop(call.remote.number, None)
        if lane.untracked.pop(call.remote.number, None):
            lane.parents[call.parent] -= 1
            if not lane.parents[call.parent]:
                del lane.parents[call.parent]

    def _settle(self, call: _Outgoing, outcome: Outcome) -> None:
        if call.remote.is_known:
            self._report(call.remote, outcome)
        else:
            call.remote.settlement = outcome
        self._runner.forget_request(call.remote)
        self._remove(call)
        call.reply(outcome)

    def _report(self, remote: Remote, outcome: Outcome) -> None:
        command = Settle(outcome.has_failed, outcome.traceback)
        self._runner.send_request(remote, self._runner.owner, command, outcome.payload, 0)

    def _finish(self, call: _Outgoing, outcome: Outcome) -> None:
        """Handles the owner's response."""
        with self._lock:
            if call.remote.number not in self._calls:
                return
            call.remote.is_known = True
            self._remove(call)
        call.reply(outcome)

    def _remove(self, call: _Outgoing) -> None:
        lane = call.lane
        self._end_direct_way(call)
        lane.indirect.discard(call.remote.number)
        del self._calls[call.remote.number]
        if not lane.direct and not lane.indirect and self._lanes.get(lane.actor) is lane:
            del self._lanes[lane.actor]


class _Incoming(NamedTuple):
    caller: CallPlace
    root: CallPlace
    """The nearest call above this one that the owner knows."""
    request: Payload


class DirectCallee:
    """The calls that other workers have sent to this one, and that the owner does not know."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner
        self._lock = runner.link.lock
        self._calls: dict[int, _Incoming] = {}
        # Includes the adopted calls, whose callers may not have learned of that.
        self._numbers: dict[CallPlace, int] = {}
        self._callers: dict[int, CallPlace] = {}

    def receive(self, frame: Frame) -> Payload:
        """Returns the request of a call."""
        request, (caller, root) = _decode(frame.body)
        with self._lock:
            self._calls[frame.number] = _Incoming(caller, root, request)
            self._numbers[caller] = frame.number
            self._callers[frame.number] = caller
        return request

    def cancel(self, frame: Frame) -> None:
        """Handles `DIRECT_CANCEL`."""
        if number := self._numbers.get(_decode(frame.body)[1]):
            self._runner.cancel(number)

    def root_of(self, number: int) -> CallPlace:
        """Returns the call itself if the owner knows it, and otherwise the nearest such call above it."""
        call = self._calls.get(number)
        return CallPlace(self._runner.number, number) if call is None else call.root

    def adopt(self, number: int) -> None:
        """Lets the owner take a call over, unless it knows the call."""
        runner = self._runner
        with self._lock:
            if call := self._calls.pop(number, None):
                remote = runner.new_request()
                # Until the owner has the call, its caller must learn of a loss of this worker.
                runner.expect_response(remote, lambda _: runner.link.write(Frame(Kind.ADOPTED, number)))
                runner.send_request(remote, runner.owner, Adopt(call.caller, call.root), call.request, number)

    def reply(self, number: int, outcome: Outcome) -> bool:
        """Sends the outcome of a call to its caller, or reports that the owner must get it."""
        with self._lock:
            if number not in self._callers:
                return False
            del self._numbers[self._callers.pop(number)]
            if number not in self._calls or not _can_travel(outcome.payload):
                self.adopt(number)
                return False
            del self._calls[number]
            body = _encode(None, outcome.payload, outcome.traceback)
            self._runner.link.write(Frame(Kind.DIRECT_REPLY, number, body))
            return True
