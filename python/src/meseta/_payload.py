"""Pickled values, with their large parts stored once, and with their references to actors and futures."""

import functools
import hashlib
import itertools
import pickle
import secrets
import weakref
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any, Generic, NamedTuple, TypeVar, cast

from meseta._wire import Bytes, Frame, Kind

T = TypeVar("T")

LARGE_BYTES = 64 << 10
MAX_MESSAGE_BYTES = 1 << 30
# Beyond this total, a worker drops the blobs that it has not used for the longest time.
CACHE_BYTES = 128 << 20

# The references of the payload that this thread is packing or unpacking.
packing: ContextVar[list[Any]] = ContextVar("packing")
unpacking: ContextVar[Sequence[Any]] = ContextVar("unpacking")

# Each referent other than a payload has one of these as its attribute `serial`.
serials = itertools.count()


class Blob:
    """A pickle or the memory of an array, of which a process has one copy."""

    def __init__(self, digest: bytes, data: Bytes) -> None:
        self.digest = digest
        self.data = data


_blobs: weakref.WeakValueDictionary[bytes, Blob] = weakref.WeakValueDictionary()


def intern(data: Bytes) -> Blob:
    """Returns the blob with this content."""
    digest = hashlib.sha256(data).digest()
    return _blobs.setdefault(digest, Blob(digest, data))


def _content(part: bytes | Blob) -> Bytes:
    return part.data if isinstance(part, Blob) else part


class Payload(NamedTuple):
    """A pickle, and the other payloads, the targets and the calls that it names by their positions."""

    data: bytes | Blob
    references: tuple[Any, ...] = ()
    buffers: tuple[bytes | Blob, ...] = ()
    """The memory of arrays, as the separate buffers of pickle's protocol 5."""

    def parts(self) -> Iterator[Any]:
        """Yields the data, the buffers and the other references of this payload, and of those within it."""
        yield self.data
        yield from self.buffers
        for reference in self.references:
            if isinstance(reference, Payload):
                yield from reference.parts()
            else:
                yield reference

    def blobs(self) -> set[Blob]:
        """Returns the blobs that a receiver needs."""
        return {part for part in self.parts() if isinstance(part, Blob)}

    def size(self) -> int:
        """Returns the number of bytes of this payload, and of those within it."""
        return sum(len(_content(part)) for part in self.parts() if isinstance(part, bytes | Blob))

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

    def unpack(self, memory: Sequence[memoryview] = ()) -> Any:
        """Returns a new copy of the value. `memory` has the buffers if they are stored elsewhere."""
        buffers: Sequence[object] = memory or [bytearray(_content(buffer)) for buffer in self.buffers]
        token = unpacking.set(self.references)
        try:
            return pickle.loads(_content(self.data), buffers=buffers)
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


def unpack_read_only(value: Payload, memory: Payload, spans: list[tuple[int, int]]) -> Any:
    """Returns a value whose arrays are views of the data of `memory`, between these offsets."""
    view = memoryview(_content(memory.data)).toreadonly()
    return value.unpack([view[start:end] for start, end in spans])


class Handle:
    """An object whose copies all stand for the same thing."""


class Shared(Handle, Generic[T]):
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


class _SentBlob(NamedTuple):
    number: int
    size: int


class Codec:
    """Converts between payloads and the frames of one stream, on which each blob travels once.

    `export` returns the number under which a reference travels, and `resolve` is its inverse.
    """

    def __init__(
        self, send: Callable[[Frame], None], export: Callable[[Any], int], resolve: Callable[[int], Any]
    ) -> None:
        self._send = send
        self._export = export
        self._resolve = resolve
        self._numbers = itertools.count()
        # By digest, with the most recently used one last.
        self._sent: OrderedDict[bytes, _SentBlob] = OrderedDict()
        self._received: dict[int, Blob] = {}

    def has_sent_blobs(self, payload: Payload) -> bool:
        """Reports whether the other end has all blobs of a payload."""
        return all(blob.digest in self._sent for blob in payload.blobs())

    def send(self, kind: Kind, number: int, payload: Payload, details: object = None) -> None:
        """Sends a payload after its blobs. `details` must contain none of the user's objects."""
        if blobs := payload.blobs():
            self._send_blobs(blobs)
        self._send(Frame(kind, number, pickle.dumps((self._flatten(payload), details))))

    def decode(self, frame: Frame) -> tuple[Payload, Any]:
        """Returns the payload and the details of a frame."""
        flat, details = pickle.loads(frame.body)
        return self._restore(flat), details

    def update_blobs(self, frame: Frame) -> None:
        """Handles `BLOB` or `DROP_BLOB`."""
        if frame.kind == Kind.BLOB:
            self._received[frame.number] = intern(frame.body)
        else:
            del self._received[frame.number]

    def drop_blobs(self, *, only_unused: bool) -> None:
        """Makes the other end drop all blobs, or those that this process no longer has."""
        for digest in list(self._sent):
            if not only_unused or digest not in _blobs:
                self._send(Frame(Kind.DROP_BLOB, self._sent.pop(digest).number))

    def _send_blobs(self, blobs: set[Blob]) -> None:
        new = {blob for blob in blobs if blob.digest not in self._sent}
        for blob in blobs - new:
            self._sent.move_to_end(blob.digest)
        if not new:
            return
        self.drop_blobs(only_unused=True)
        for blob in new:
            self._sent[blob.digest] = _SentBlob(next(self._numbers), len(blob.data))
        total = sum(sent.size for sent in self._sent.values())
        while total > CACHE_BYTES and len(self._sent) > len(blobs):
            _, oldest = self._sent.popitem(last=False)
            total -= oldest.size
            self._send(Frame(Kind.DROP_BLOB, oldest.number))
        for blob in new:
            self._send(Frame(Kind.BLOB, self._sent[blob.digest].number, blob.data))

    def _flatten(self, part: object) -> Any:
        if not isinstance(part, Payload):
            return self._export(part)
        references = tuple(map(self._flatten, part.references))
        return self._shorten(part.data), references, tuple(map(self._shorten, part.buffers))

    def _shorten(self, part: bytes | Blob) -> bytes | int:
        return self._sent[part.digest].number if isinstance(part, Blob) else part

    def _expand(self, part: bytes | int) -> bytes | Blob:
        return self._received[part] if isinstance(part, int) else part

    def _restore(self, flat: Any) -> Any:
        if isinstance(flat, int):
            return self._resolve(flat)
        data, references, buffers = flat
        restored = tuple(map(self._restore, references))
        return Payload(self._expand(data), restored, tuple(map(self._expand, buffers)))
