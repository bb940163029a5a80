"""The handles of actors, which work alike in the owner and in workers."""

import functools
import inspect
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, NamedTuple, Protocol

from meseta._future import CallFuture, Outcome, current_turn
from meseta._payload import Handle, Payload, Reference
from meseta._pickling import pack_call


class Spawn(NamedTuple):
    """Starts an actor. The payload is the call of its constructor, and the result is its handle."""

    class_name: str
    methods: frozenset[str] | None
    """Absent if the class does not show its methods."""
    name: str | None
    resources: dict[str, Any]
    restarts: int
    retries: int
    replicas: int
    concurrency: int
    is_async: bool
    is_group: bool = False
    """Whether the replicas are the ranks of a group."""
    per_host: int | None = None


class Find(NamedTuple):
    """Returns the handle of a named actor."""

    name: str


class Kill(NamedTuple):
    """Ends the actor that is the target."""


class Cancel(NamedTuple):
    """Cancels the call that is the target, if it still waits or if it runs in an event loop."""


class OpenStream(NamedTuple):
    """Gives the sending call a stream as its result. The worker stays occupied until its reply."""


class Put(NamedTuple):
    """Adds the payload to the stream of the sending call. The response is sent when a reader takes it."""


class Take(NamedTuple):
    """Returns the next item of the stream that is the target."""


class Close(NamedTuple):
    """Ends the stream that is the target."""


class Load(NamedTuple):
    """Copies the blob that is the target to the sending worker. The response names its file."""


class CallPlace(NamedTuple):
    """A call or a request, as one worker numbers it."""

    worker: int
    number: int


class Track(NamedTuple):
    """Reports a direct call to the actor that is the target. `Settle` or `Forward` follows."""

    may_have_run: bool


class Settle(NamedTuple):
    """Reports the outcome of a direct call. The payload is its result."""

    has_failed: bool
    traceback: str | None


class Forward(NamedTuple):
    """Passes a direct call without a reply to the owner. The payload is its request."""

    lost_with: int | None
    """The number of the worker in which the call may have run."""


class Adopt(NamedTuple):
    """Passes the sending call, a direct one, to the owner. The payload is its request."""

    caller: CallPlace
    root: CallPlace
    """The nearest call above it that the owner knows."""


class Route(NamedTuple):
    """The way for direct calls to an actor."""

    relay: str
    worker: int
    origin: str
    is_ordered: bool
    is_async: bool


Command = (
    Spawn | Find | Kill | Cancel | OpenStream | Put | Take | Close | Load | Track | Settle | Forward | Adopt
)
NO_PAYLOAD = Payload(b"")


class ActorMode(NamedTuple):
    """How a worker runs the methods of its actor."""

    is_async: bool
    is_concurrent: bool
    exclusive_actor: int | None
    """The number of the actor, if it runs only one call at a time."""


def class_of(constructor: Callable[..., object]) -> Callable[..., object]:
    """Returns the class or function behind a `functools.partial`."""
    return constructor.func if isinstance(constructor, functools.partial) else constructor


def has_async_methods(constructor: Callable[..., object]) -> bool:
    """Reports whether an actor runs in an event loop."""
    methods = [method for _, method in inspect.getmembers(class_of(constructor), callable)]
    return any(map(inspect.iscoroutinefunction, methods)) or any(map(inspect.isasyncgenfunction, methods))


class Recipient(Protocol):
    """An object of the owner that accepts commands."""

    def begin(self, command: Command, payload: Payload = NO_PAYLOAD) -> Future[Outcome]:
        """Sends a command. The callbacks of the future must neither wait nor run the user's code."""


class Target(Recipient, Protocol):
    """An actor, or the workers that run the functions of an executor."""

    def call(
        self, request: Payload, deadline: float | None = None, actor: int | None = None
    ) -> CallFuture[Any]:
        """Queues a call as soon as there is room, or raises `TimeoutError` at the deadline."""


class Actor(Handle):
    """A handle from `ClusterExecutor.spawn`. It has the methods of the actor, but they return futures.

    The handle keeps working after a restart, and can be passed to functions and to other actors.
    """

    def __init__(self, target: Target, number: int, class_name: str, methods: frozenset[str] | None) -> None:
        self._meseta_target = target
        self.__number = number
        self.__class_name = class_name
        self.__methods = methods

    def __getattr__(self, name: str) -> Callable[..., CallFuture[Any]]:
        is_method = not name.startswith("_") if self.__methods is None else name in self.__methods
        if not is_method:
            raise AttributeError(f"the actor {self.__class_name} has no method '{name}'")
        return lambda *args, **kwargs: self.__send(pack_call(name, args, kwargs))

    def __call__(self, /, *args: Any, **kwargs: Any) -> CallFuture[Any]:
        """Calls the actor's `__call__`."""
        return self.__send(pack_call("__call__", args, kwargs))

    def __send(self, request: Payload) -> CallFuture[Any]:
        future = self._meseta_target.call(request, actor=self.__number)
        turn = current_turn.get()
        if turn is not None and turn.actor_number == self.__number:
            future._blocked_by = turn
        return future

    def __dir__(self) -> list[str]:
        return list(self.__methods or ())

    def __repr__(self) -> str:
        return f"<Actor {self.__class_name} {self.__number}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Actor) and self.__number == other.__number

    def __hash__(self) -> int:
        return self.__number

    def __copy__(self) -> Actor:
        return self

    def __deepcopy__(self, _: object) -> Actor:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        return Actor, (Reference(self._meseta_target), self.__number, self.__class_name, self.__methods)


class ActorGroup(Actor):
    """A handle from `ClusterExecutor.spawn_group`.

    Each method calls all ranks, and returns a future of the list of their results. `group[0]` is the handle
    of a single rank.
    """

    def __init__(self, ranks: tuple[Actor, ...], *whole: Any) -> None:
        super().__init__(*whole)
        self.__ranks = ranks

    def __len__(self) -> int:
        return len(self.__ranks)

    def __getitem__(self, rank: int) -> Actor:
        return self.__ranks[rank]

    def __reduce__(self) -> tuple[Any, ...]:
        return ActorGroup, (self.__ranks, *super().__reduce__()[1])
