"""Pickled values, with their large parts stored once, and with their references to actors and futures."""

import functools
import hashlib
import itertools
import pickle
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any, NamedTuple, cast

from meseta._blob import Blob, Origin
from meseta._wire import OWNER_NUMBER, Bytes

LARGE_BYTES = 64 << 10

# The references of the payload that this thread is packing or unpacking.
packing: ContextVar[list[Any]] = ContextVar("packing")
unpacking: ContextVar[Sequence[Any]] = ContextVar("unpacking")

# Each referent other than a payload has one of these as its attribute `serial`.
serials = itertools.count()


class Payload(NamedTuple):
    """A pickle, and the other payloads, the targets and the calls that it names by their positions."""

    data: bytes | Blob
    references: tuple[Any, ...] = ()

    def parts(self) -> Iterator[Any]:
        """Yields the data and the other references of this payload, and of those within it."""
        yield self.data
        for reference in self.references:
            if isinstance(reference, Payload):
                yield from reference.parts()
            else:
                yield reference

    def blobs(self) -> set[Blob]:
        """Returns the blobs that a receiver needs."""
        return {part for part in self.parts() if isinstance(part, Blob)}

    def has_handles(self) -> bool:
        """Reports whether the value refers to an actor, a future, a stream or an executor."""
        return not all(isinstance(part, bytes | Blob) for part in self.parts())

    def absent_results(self) -> list[Blob]:
        """Returns the large results within the value that this process has not received."""
        return [blob for blob in self.blobs() if blob.name is None and blob.origin is Origin.RESULT]

    def fetch(self) -> list[Future[None]]:
        """Starts to copy those results to this process."""
        return [arrival for blob in self.absent_results() if (arrival := blob.fetch())]

    def size(self) -> int:
        """Returns the number of bytes of this payload, and of those within it."""
        parts = [part for part in self.parts() if isinstance(part, bytes | Blob)]
        return sum(part.size if isinstance(part, Blob) else len(part) for part in parts)

    def fingerprint(self) -> bytes:
        """Returns a hash that is equal for the same pickle with the same referents."""
        checksum = hashlib.sha256()
        for part in self.parts():
            if isinstance(part, Blob):
                checksum.update(part.digest)
            elif isinstance(part, bytes):
                checksum.update(part)
            else:
                checksum.update(part.serial.to_bytes(8))
        return checksum.digest()

    def unpack(self) -> Any:
        """Returns a new copy of the value. It waits for the files that this process has not received."""
        data, *buffers = self.data.parts() if isinstance(self.data, Blob) else [memoryview(self.data)]
        token = unpacking.set(self.references)
        try:
            return pickle.loads(data, buffers=buffers)
        finally:
            unpacking.reset(token)


class Reference:
    """Carries an object beside a pickle. Unpickling yields the object's counterpart in that process."""

    def __init__(self, referent: object) -> None:
        self._referent = referent

    def __reduce__(self) -> tuple[Any, ...]:
        references = packing.get(None)
        if references is None:
            raise TypeError("only a ClusterExecutor can pickle actors, futures, shared values and executors")
        references.append(self._referent)
        return _referent, (len(references) - 1,)


def _referent(position: int) -> Any:
    return unpacking.get()[position]


class Deferred(NamedTuple):
    """Stands in for the result of a function, which is called where this object is unpickled."""

    function: Callable[..., object]
    arguments: tuple[Any, ...] = ()

    def __reduce__(self) -> tuple[Any, ...]:
        return self.function, self.arguments


def packed(source: object) -> Deferred:
    """Returns a stand-in for a value that is pickled already, or for the result of a call."""
    return Deferred(_unpack, (Reference(source),))


def _unpack(payload: Payload) -> Any:
    return payload.unpack()


class Handle:
    """An object whose copies all stand for the same thing."""


class Shared[T](Handle):
    """A value from `ClusterExecutor.share`. Pass it to calls, or use it in their functions."""

    def __init__(self, payload: Payload, needs: tuple[str, ...] = (), token: bytes | None = None) -> None:
        self._payload = payload
        # The global variables that the value's functions and methods use.
        self._needs = needs
        # A global variable that is shared again must differ from its predecessor.
        self._token = token or secrets.token_bytes(8)

    @functools.cached_property
    def value(self) -> T:
        """The value. Its NumPy arrays are read-only, because all calls in a worker use the same memory."""
        return cast(T, self._payload.unpack())

    def __reduce__(self) -> tuple[Any, ...]:
        return Shared, (Reference(self._payload), self._needs, self._token)


# The digest and the size of a blob, with the name of its file or else the number of a reference to it.
BlobPlace = tuple[bytes, int, str | int]


class Exports:
    """The objects to which the other end of a connection refers, by their numbers."""

    def __init__(self) -> None:
        self.next_export = OWNER_NUMBER + 1
        self._objects: dict[int, Any] = {}

    def export(self, reference: Any) -> int:
        """Returns a new number for each mention of an object, so a release cannot cross a new mention."""
        self._objects[self.next_export] = reference
        self.next_export += 1
        return self.next_export - 1

    def add(self, number: int, reference: object) -> None:
        """Adds an object whose number the other end has chosen."""
        self._objects[number] = reference

    def has(self, number: int) -> bool:
        """Reports whether a number stands for an object."""
        return number in self._objects

    def resolve(self, number: int) -> Any:
        """Returns the object with a number."""
        return self._objects[number]

    def release(self, numbers: Iterable[int]) -> None:
        """Removes objects. The numbers of commands have none."""
        for number in numbers:
            self._objects.pop(number, None)

    def clear(self) -> None:
        """Removes all objects."""
        self._objects.clear()


class Codec(NamedTuple):
    """Converts between payloads and the bodies of frames, which contain only the places of blobs."""

    export: Callable[[Any], int]
    """Returns the number under which a reference travels."""
    resolve: Callable[[int], Any]
    export_blob: Callable[[Blob], str | int]
    resolve_blob: Callable[[BlobPlace], Blob]

    def encode(self, payload: Payload, details: object) -> bytes:
        """Returns the body of a frame. `details` must contain none of the user's objects."""
        return pickle.dumps((self._flatten(payload), details))

    def decode(self, body: Bytes) -> tuple[Payload, Any]:
        """Returns the payload and the details of a frame."""
        flat, details = pickle.loads(body)
        return self._restore(flat), details

    def _flatten(self, part: object) -> Any:
        if not isinstance(part, Payload):
            return self.export(part)
        data = part.data
        place = (data.digest, data.size, self.export_blob(data)) if isinstance(data, Blob) else data
        return place, tuple(map(self._flatten, part.references))

    def _restore(self, flat: Any) -> Any:
        if isinstance(flat, int):
            return self.resolve(flat)
        place, references = flat
        data = place if isinstance(place, bytes) else self.resolve_blob(place)
        return Payload(data, tuple(map(self._restore, references)))
