"""Pickled values, with their large parts stored once, and with their references to actors and futures."""

import functools
import hashlib
import io
import itertools
import operator
import pickle
import sys
import weakref
from collections import ChainMap, OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar, cast

import cloudpickle

from meseta._wire import Bytes, Frame, Kind
from meseta.errors import MessageTooLargeError

T = TypeVar("T")

LARGE_BYTES = 64 << 10
MAX_MESSAGE_BYTES = 1 << 30
# Beyond this total, a worker drops the blobs that it has not used for the longest time.
CACHE_BYTES = 128 << 20
# Two pickles can each have a copy of these. Their mutable contents are separate entries in a pickler's memo.
COPYABLE = (str, bytes, tuple, frozenset, type, CodeType, FunctionType, BuiltinFunctionType, ModuleType)
# Nothing within these counts as shared. They are given by name, because imports delay the start of a worker.
OPAQUE = {
    "builtins": ("type", "complex", "range"),
    "datetime": ("date", "time", "timedelta", "tzinfo"),
    "decimal": ("Decimal",),
    "enum": ("Enum",),
    "fractions": ("Fraction",),
    "logging": ("Logger",),
    "numpy": ("dtype", "number", "bool_"),
    "pathlib": ("PurePath",),
    "re": ("Pattern",),
    "uuid": ("UUID",),
}

# The references of the payload that this thread is packing or unpacking.
_packing: ContextVar[list[Any]] = ContextVar("packing")
_unpacking: ContextVar[Sequence[Any]] = ContextVar("unpacking")


class Blob:
    """A pickle of which a process has one copy."""

    def __init__(self, digest: bytes, data: Bytes) -> None:
        self.digest = digest
        self.data = data

    @functools.cached_property
    def value(self) -> Any:
        """The value that all users of a `Shared` get."""
        return pickle.loads(self.data)


_blobs: weakref.WeakValueDictionary[bytes, Blob] = weakref.WeakValueDictionary()


def intern(data: Bytes) -> Blob:
    """Returns the blob with this content."""
    digest = hashlib.sha256(data).digest()
    return _blobs.setdefault(digest, Blob(digest, data))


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

    def unpack(self) -> Any:
        """Returns a new copy of the value."""
        token = _unpacking.set(self.references)
        try:
            return pickle.loads(self.data.data if isinstance(self.data, Blob) else self.data)
        finally:
            _unpacking.reset(token)


class Reference:
    """Carries an object beside a pickle. Unpickling yields the object's counterpart in that process."""

    def __init__(self, referent: object) -> None:
        self._referent = referent

    def __reduce__(self) -> tuple[Any, ...]:
        references = _packing.get(None)
        if references is None:
            raise TypeError("only a ClusterExecutor can pickle actors, futures, shared values and executors")
        references.append(self._referent)
        return _referent, (len(references) - 1,)


def _referent(position: int) -> Any:
    return _unpacking.get()[position]


class Packed:
    """Stands in for a value that is pickled already, or for the result of a call."""

    def __init__(self, source: object) -> None:
        self._source = source

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpack, (Reference(self._source),)


def _unpack(payload: Payload) -> Any:
    return payload.unpack()


class Handle:
    """An object whose copies all stand for the same thing."""


class Shared(Handle, Generic[T]):
    """A value from `ClusterExecutor.share`. Pass it to calls, or use it in their functions."""

    def __init__(self, payload: Payload) -> None:
        self._payload = payload

    @functools.cached_property
    def value(self) -> T:
        """The value. Do not change it, because the calls in one worker get the same object."""
        data, references = self._payload
        return cast(T, data.value if isinstance(data, Blob) and not references else self._payload.unpack())

    def __reduce__(self) -> tuple[Any, ...]:
        return Shared, (Reference(self._payload),)


class _BoundedFile:
    def __init__(self, limit: int) -> None:
        self.content = io.BytesIO()
        self._limit = limit

    def write(self, data: bytes) -> None:
        view = pickle.PickleBuffer(data).raw()
        if self.content.tell() + len(view) > self._limit:
            raise MessageTooLargeError(
                f"cannot send a value of more than {self._limit >> 20} MB; split it, or pass a path or a URL"
            )
        self.content.write(view)


def _reduce_code(code: CodeType) -> tuple[Any, ...]:
    """Retains the name of the file for tracebacks. Newer versions of cloudpickle drop it."""
    constructor, arguments = cloudpickle.Pickler.dispatch_table[CodeType](code)
    return constructor, tuple(code.co_filename if part == "<dynamic-code>" else part for part in arguments)


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    dispatch_table: ClassVar = ChainMap({CodeType: _reduce_code}, *cloudpickle.Pickler.dispatch_table.maps)


def _opaque_types() -> tuple[type, ...]:
    modules = sys.modules
    return Handle, *(getattr(modules.get(module), name, type) for module in OPAQUE for name in OPAQUE[module])


class _StatePickler(_Pickler):
    """Leaves class definitions, annotations and immutable values out. Only its memo is of use."""

    def __init__(self, file: _BoundedFile) -> None:
        super().__init__(file)
        self._opaque = _opaque_types()
        self._annotations: set[int] = set()

    def reducer_override(self, value: object) -> object:
        reduced = super().reducer_override(value)
        if isinstance(value, FunctionType) and reduced is not NotImplemented:
            self._annotations.add(id(value.__annotations__))
        return reduced

    def persistent_id(self, value: object) -> int | None:
        return 0 if isinstance(value, self._opaque) or id(value) in self._annotations else None


def pack(value: object, limit: int = MAX_MESSAGE_BYTES) -> Payload:
    """Pickles a value, or raises `MessageTooLargeError` or the error of `pickle`."""
    return _dump(value, limit)[0]


def _dump(value: object, limit: int, kind: type[_Pickler] = _Pickler) -> tuple[Payload, _Pickler]:
    file = _BoundedFile(limit)
    pickler = kind(file)
    references: list[Any] = []
    token = _packing.set(references)
    try:
        pickler.dump(value)
    finally:
        _packing.reset(token)
    data = file.content.getvalue()
    return Payload(intern(data) if len(data) > LARGE_BYTES else data, tuple(references)), pickler


class Piece:
    """A part of a call, pickled by itself."""

    def __init__(
        self,
        value: object,
        label: str = "the function or class with the variables that it uses",
        limit: int = MAX_MESSAGE_BYTES,
    ) -> None:
        self.value = value
        try:
            self.payload, self._pickler = _dump(value, limit)
        except Exception as error:
            error.add_note(f"Meseta cannot send {label}, which has the type {type(value).__name__}.")
            raise
        data = self.payload.data
        self._size = len(data.data if isinstance(data, Blob) else data)

    @functools.cached_property
    def _memo(self) -> dict[int, tuple[int, object]]:
        """The pickled objects by their IDs. This copy takes longer than the pickle."""
        return cast(dict[int, tuple[int, object]], self._pickler.memo.copy())

    @functools.cached_property
    def _mutable(self) -> set[int]:
        # An object that only one of the two picklers has seen is left out or temporary.
        keys = _dump(self.value, MAX_MESSAGE_BYTES, _StatePickler)[1].memo.copy().keys() & self._memo.keys()
        return {key for key in keys if not isinstance(self._memo[key][1], COPYABLE)}

    def has_state_in(self, other: "Piece") -> bool:
        """Reports whether the other pickle contains a mutable object of this one."""
        if self._size > LARGE_BYTES:
            # This usually spares a large value its second pickle.
            copyable = COPYABLE + _opaque_types()
            if all(
                isinstance(self._memo[key][1], copyable) for key in self._memo.keys() & other._memo.keys()
            ):
                return False
        return bool(self._mutable) and not other._memo.keys().isdisjoint(self._mutable)

    def overlaps(self, other: "Piece") -> bool:
        """Reports whether separate pickles would turn one object into two."""
        smaller, larger = (self, other) if self._size <= other._size else (other, self)
        return self.value is other.value or smaller.has_state_in(larger)


class _Member(NamedTuple):
    """Stands in for an item of a pickled list."""

    group: Packed
    position: int

    def __reduce__(self) -> tuple[Any, ...]:
        return operator.getitem, tuple(self)


def pack_call(function: object, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Payload:
    """Pickles a call. Each large argument becomes a blob, together with the arguments that it overlaps.

    A function for many calls can be given as a `Piece`, whose pickle is then reused.
    """
    try:
        if not isinstance(function, Piece):
            return pack((function, args, kwargs), LARGE_BYTES)
        call = Piece((Packed(function.payload), args, kwargs), "the list of arguments", LARGE_BYTES)
        if not function.has_state_in(call):
            return call.payload
    except (MessageTooLargeError, TypeError, pickle.PicklingError):
        # The second attempt finds the part that is responsible.
        pass
    pieces = [
        function if isinstance(function, Piece) else Piece(function),
        *(Piece(value, f"argument {position}") for position, value in enumerate(args, 1)),
        *(Piece(value, f"the argument '{name}'") for name, value in kwargs.items()),
    ]
    rest = dict.fromkeys(pieces)
    stand_ins: dict[Piece, object] = {}
    for piece in pieces:
        if piece in rest and (piece is function or isinstance(piece.payload.data, Blob)):
            group = _remove_group(piece, rest)
            if len(group) == 1:
                stand_ins[piece] = Packed(piece.payload)
            else:
                packed = Packed(pack([member.value for member in group]))
                stand_ins |= {member: _Member(packed, position) for position, member in enumerate(group)}
    function, *values = (stand_ins.get(piece, piece.value) for piece in pieces)
    return pack((function, values[: len(args)], dict(zip(kwargs, values[len(args) :], strict=True))))


def _remove_group(first: Piece, rest: dict[Piece, None]) -> list[Piece]:
    """Removes and returns a piece with all that overlap it, directly or through others."""
    del rest[first]
    group = [first]
    for member in group:
        for other in list(filter(member.overlaps, rest)):
            del rest[other]
            group.append(other)
    return group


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
        data = self._sent[part.data.digest].number if isinstance(part.data, Blob) else part.data
        return data, tuple(map(self._flatten, part.references))

    def _restore(self, flat: Any) -> Any:
        if isinstance(flat, int):
            return self._resolve(flat)
        data, references = flat
        content = self._received[data] if isinstance(data, int) else data
        return Payload(content, tuple(map(self._restore, references)))
