"""Turns values and calls into payloads."""

import functools
import math
import operator
import pickle
import sys
from annotationlib import ForwardRef
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any, ClassVar, NewType, TypeAliasType, cast

import cloudpickle

from meseta import _annotations, _blob, _lazy_imports, _randomness, _script
from meseta._blob import Origin
from meseta._payload import LARGE_BYTES, Deferred, Handle, Payload, Reference, Shared, packed, packing
from meseta._script import Variables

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
    "typing": ("TypeAliasType",),
    "uuid": ("UUID",),
}
FUNCTION_LABEL = "the function or class with the variables that it uses"

_CachedFunction = type(functools.cache(int))
# The variables with which each has shared an object. If they travelled apart, they would reset each other.
_partners: dict[str, tuple[str, ...]] = {}


class _OverLimitError(Exception):
    """A pickle that should have been small is not."""


# After these, a second attempt pickles each part of a call by itself, and names the one that fails.
NEEDS_PIECES = (_OverLimitError, TypeError, pickle.PicklingError)


class _Output:
    """Receives a pickle and its buffers, up to a number of bytes."""

    def __init__(self, limit: float, min_buffer_bytes: int) -> None:
        self.chunks: list[memoryview] = []
        self.buffers: list[memoryview] = []
        self._limit = limit
        self._min_buffer_bytes = min_buffer_bytes
        self.size = 0

    def write(self, data: bytes) -> None:
        view = pickle.PickleBuffer(data).raw()
        self._count(view)
        self.chunks.append(view if isinstance(data, bytes) else memoryview(view.tobytes()))

    def offer(self, buffer: pickle.PickleBuffer) -> bool:
        """Reports whether a buffer stays within the pickle."""
        view = buffer.raw()
        if len(view) < self._min_buffer_bytes:
            return True
        self._count(view)
        self.buffers.append(view)
        return False

    def _count(self, view: memoryview) -> None:
        self.size += len(view)
        if self.size > self._limit:
            raise _OverLimitError


def _reduce_code(code: CodeType) -> tuple[Any, ...]:
    """Retains the name of the file for tracebacks. Newer versions of cloudpickle drop it."""
    constructor, arguments = cloudpickle.Pickler.dispatch_table[CodeType](code)
    return constructor, tuple(code.co_filename if part == "<dynamic-code>" else part for part in arguments)


def _add_cache(function: Callable[..., object], parameters: dict[str, Any]) -> object:
    return functools.lru_cache(**parameters)(function)


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickles one value without the script's global variables, and notes the names of those."""

    dispatch_table: ClassVar = ChainMap(
        {CodeType: _reduce_code, ForwardRef: _annotations.reduce_forward_reference},
        *cloudpickle.Pickler.dispatch_table.maps,
    )

    def __init__(
        self, value: object, limit: float = math.inf, min_buffer_bytes: int = LARGE_BYTES + 1
    ) -> None:
        self.needs: dict[str, None] = {}
        self.output = _Output(limit, min_buffer_bytes)
        self._references: list[Any] = []
        super().__init__(self.output, buffer_callback=self.output.offer)
        token = packing.set(self._references)
        try:
            self.dump(value)
        finally:
            packing.reset(token)

    def take_payload(self, origin: Origin = Origin.ARGUMENT) -> Payload:
        """Returns the result, and frees its first copy. A large one is written to a file."""
        output = self.output
        is_small = output.size <= LARGE_BYTES and origin is not Origin.SHARED
        data = b"".join(output.chunks) if is_small else _blob.store(output.chunks, output.buffers, origin)
        output.chunks.clear()
        output.buffers.clear()
        return Payload(data, tuple(self._references))

    def reducer_override(self, value: Any) -> Any:
        if type(value) is _CachedFunction and value.__module__ == "__main__":
            return _add_cache, (value.__wrapped__, value.cache_parameters())
        if type(value).__name__ == "memmap" and getattr(value, "mode", None) in ("r+", "w+"):
            # Writes to the copy would never reach the file.
            return _read_only, (value.__array__(),)
        if _randomness.is_generator(value):
            return _randomness.reduce(value)
        if type(value) is Shared:
            self.needs.update({name: None for name in value._needs if name in _script.script_globals()})
        if type(value) is TypeAliasType and value.__module__ == "__main__":
            return _annotations.reduce_alias(value)
        if type(value) is NewType and value.__module__ == "__main__":
            return _annotations.reduce_new_type(value)
        if type(value) is FunctionType and value.__name__ == "__annotate__":
            return _annotations.reduce_annotate(value)
        reduced = (
            self._reduce_function(value)
            if isinstance(value, FunctionType)
            else super().reducer_override(value)
        )
        if reduced is NotImplemented or not isinstance(value, FunctionType | type):
            return reduced
        if isinstance(value, FunctionType) and value.__globals__ is _script.script_globals():
            reduced = self._without_globals(*reduced)
        if isinstance(value, type) and len(reduced) > 2:
            attributes = reduced[2][0]
            # Python adds these caches at their first use, which would change the class's version.
            attributes.pop("__slotnames__", None)
            attributes.pop("__annotations_cache__", None)
            if annotations := _annotations.of_class(value, _probe):
                attributes["__annotations__"] = annotations
        if _script.is_global(value):
            self.needs[value.__qualname__] = None
            return _as_global(value, *reduced)
        return reduced

    def _reduce_function(self, function: FunctionType) -> Any:
        try:
            reduced = super().reducer_override(function)
        except Exception:
            # Any other cause than the annotations raises its error again.
            function = _annotations.with_fixed_annotations(function)
            reduced = super().reducer_override(function)
        if reduced is NotImplemented:
            return reduced
        _, _, (_, slots), *_ = reduced
        if _lazy_imports.resolve(function, slots["__globals__"]):
            reduced = super().reducer_override(function)
            _, _, (_, slots), *_ = reduced
        slots["_cloudpickle_submodules"] += _lazy_imports.submodules_of_inner_code(
            function, slots["__globals__"]
        )
        return reduced

    def _without_globals(self, constructor: object, arguments: Any, state: Any, *rest: object) -> Any:
        code, own_globals, *other_arguments = arguments
        attributes, slots = state
        self.needs.update(dict.fromkeys(slots["__globals__"]))
        if own_globals.get("__package__"):
            # Relative imports use it.
            self.needs["__package__"] = None
        arguments = (code, Deferred(_script.script_globals), *other_arguments)
        return constructor, arguments, (attributes, slots | {"__globals__": {}}), *rest


def _probe(value: object) -> None:
    """Raises an error unless a value and the global variables that it needs can be pickled."""
    _in_order(_Pickler(value).needs, lambda name: _Pickler(_script.look_up(name)).needs)


def _as_global(value: object, constructor: object, arguments: object, state: Any, *rest: object) -> Any:
    """Makes all pickles of a function or a class yield one object, whose state only its variable sets."""
    unique = (_script.token_of(value), constructor, arguments)
    return _script.unique_definition, unique, (rest[-1], state), None, None, _script.set_state


def _read_only(array: Any) -> Any:
    array.flags.writeable = False
    return array


class _CallPickler(_Pickler):
    """Pickles a global function as its name. Only a call has the present definition among its variables."""

    def reducer_override(self, value: Any) -> Any:
        if type(value) in (FunctionType, _CachedFunction) and _script.is_global(value):
            self.needs[value.__qualname__] = None
            return _script.look_up, (value.__qualname__,)
        return super().reducer_override(value)


def _opaque_types() -> tuple[type, ...]:
    modules = sys.modules
    return Handle, *(getattr(modules.get(module), name, type) for module in OPAQUE for name in OPAQUE[module])


class _StatePickler(_Pickler):
    """Leaves class definitions, annotations and immutable values out. Only its memo is of use."""

    def __init__(self, value: object) -> None:
        self._opaque = _opaque_types()
        self._annotations: set[int] = set()
        super().__init__(value)

    def reducer_override(self, value: object) -> object:
        reduced = super().reducer_override(value)
        if isinstance(value, FunctionType) and reduced is not NotImplemented:
            with suppress(Exception):
                # If the annotations cannot be evaluated, the pickle has only their text.
                self._annotations.add(id(value.__annotations__))
        return reduced

    def persistent_id(self, value: object) -> int | None:
        return 0 if isinstance(value, self._opaque) or id(value) in self._annotations else None


class Piece:
    """A part of a call, pickled by itself."""

    def __init__(
        self, value: object, label: str, limit: float = math.inf, kind: type[_Pickler] = _CallPickler
    ) -> None:
        self.value = value
        try:
            self._pickler = kind(value, limit)
        except Exception as error:
            error.add_note(f"Meseta cannot send {label}, which has the type {type(value).__name__}.")
            raise
        self.payload = self._pickler.take_payload()
        self.needs = self._pickler.needs
        self.size = self._pickler.output.size

    @functools.cached_property
    def _memo(self) -> dict[int, tuple[int, object]]:
        """The pickled objects by their IDs. This copy takes longer than the pickle."""
        return cast(dict[int, tuple[int, object]], self._pickler.memo.copy())

    @functools.cached_property
    def _mutable(self) -> set[int]:
        # An object that only one of the two picklers has seen is left out or temporary.
        keys = _StatePickler(self.value).memo.copy().keys() & self._memo.keys()
        return {key for key in keys if not isinstance(self._memo[key][1], COPYABLE)}

    def has_state_in(self, other: Piece) -> bool:
        """Reports whether the other pickle contains a mutable object of this one."""
        if self.size > LARGE_BYTES:
            # This usually spares a large value its second pickle.
            copyable = COPYABLE + _opaque_types()
            if all(
                isinstance(self._memo[key][1], copyable) for key in self._memo.keys() & other._memo.keys()
            ):
                return False
        return bool(self._mutable) and not other._memo.keys().isdisjoint(self._mutable)

    def overlaps(self, other: Piece) -> bool:
        """Reports whether separate pickles would turn one object into two."""
        smaller, larger = (self, other) if self.size <= other.size else (other, self)
        return self.value is other.value or smaller.has_state_in(larger)


def _remove_group(first: Piece, rest: dict[Piece, None]) -> list[Piece]:
    """Removes and returns a piece with all that overlap it, directly or through others."""
    del rest[first]
    group = [first]
    for member in group:
        for other in list(filter(member.overlaps, rest)):
            del rest[other]
            group.append(other)
    return group


def _has_own_state(value: object) -> bool:
    """Reports whether a function has variables apart from the globals."""
    return isinstance(value, FunctionType) and bool(
        value.__closure__ or value.__defaults__ or value.__kwdefaults__ or vars(value)
    )


def _is_closure(value: Any) -> bool:
    """Reports whether a function has variables of its own, and no name under which a worker keeps it."""
    return _has_own_state(value) and "<" in value.__code__.co_qualname and not _script.is_global(value)


def _may_overlap(value: object) -> bool:
    return _has_own_state(value) or not isinstance(
        value, FunctionType | ModuleType | str | int | float | None
    )


class _Snapshot:
    """The global variables of the script at one time. Each is pickled when it is first needed."""

    def __init__(self) -> None:
        self._pieces: dict[str, Piece] = {}
        self._groups: dict[tuple[str, ...], list[Variables]] = {}

    def variables(self, needs: Iterable[str]) -> list[Variables]:
        """Returns these variables, each after those that it needs itself."""
        names = tuple(needs)
        if not names:
            return []
        if names not in self._groups:
            self._groups[names] = _forward(names) if _script.is_worker() else self._collect(names)
        return self._groups[names]

    def _piece(self, name: str) -> Piece:
        if name not in self._pieces:
            label = f"the global variable '{name}'"
            self._pieces[name] = Piece(_script.look_up(name), label, kind=_Pickler)
        return self._pieces[name]

    def _companions(self, name: str) -> Iterator[str]:
        yield from self._piece(name).needs
        for partner in _partners.get(name, ()):
            try:
                _in_order([partner], lambda other: self._piece(other).needs)
            except Exception:
                # The script has deleted the variable, or uses it for something else now.
                continue
            yield partner

    def _collect(self, needs: Iterable[str]) -> list[Variables]:
        names = {self._piece(name): name for name in _in_order(needs, self._companions)}
        rest = {piece: None for piece in names if _may_overlap(piece.value)}
        groups = []
        # A group must follow all that its last member needs.
        for piece in reversed(names):
            if piece in rest:
                groups.append(_remove_group(piece, rest))
            elif not _may_overlap(piece.value):
                groups.append([piece])
        variables = [_join({names[piece]: piece for piece in group}) for group in reversed(groups)]
        _partners.update({name: group.names for group in variables for name in group.names})
        return variables


def _in_order(names: Iterable[str], needs_of: Callable[[str], Iterable[str]]) -> list[str]:
    """Returns variables with all that they need, directly or not. Those come first, except in a cycle."""
    seen: set[str] = set()
    ordered: list[str] = []

    def visit(name: str) -> None:
        if name not in seen:
            seen.add(name)
            for other in needs_of(name):
                visit(other)
            ordered.append(name)

    for name in names:
        visit(name)
    return ordered


def _join(pieces: dict[str, Piece]) -> Variables:
    versions = {name: piece.payload.fingerprint() for name, piece in pieces.items()}
    needs = {need: None for piece in pieces.values() for need in piece.needs}
    if len(pieces) == 1:
        [piece] = pieces.values()
        payload = piece.payload
    else:
        payload = _Pickler([piece.value for piece in pieces.values()]).take_payload()
    types = {name: type(piece.value) for name, piece in pieces.items()}
    containers: dict[str, type] = {name: kind for name, kind in types.items() if kind in (dict, list, set)}
    return Variables(tuple(pieces), versions, tuple(needs), containers, payload)


def _forward(needs: Iterable[str]) -> list[Variables]:
    """Returns the variables as the script has sent them. What a worker has changed is its own state."""
    groups: dict[int, Variables] = {}

    def needs_of(name: str) -> Iterable[str]:
        group = _script.received_variables(name)
        return () if group is None else group.needs

    for name in _in_order(needs, needs_of):
        if group := _script.received_variables(name):
            groups[id(group.payload)] = group
    return list(groups.values())


def pack(value: object) -> Payload:
    """Pickles a value, or raises `MessageTooLargeError` or the error of `pickle`."""
    pickler = _Pickler(value)
    variables = _Snapshot().variables(pickler.needs)
    return _script.with_variables(pickler.take_payload(Origin.RESULT), variables, is_call=False)


def share[T](value: T) -> Shared[T]:
    """Pickles a value as a blob, whose readers need not copy the memory of its arrays."""
    pickler = _Pickler(value, min_buffer_bytes=0)
    payload = pickler.take_payload(Origin.SHARED)
    variables = _Snapshot().variables(pickler.needs)
    return Shared(_script.with_variables(payload, variables, is_call=False), tuple(pickler.needs))


def _run_chunk[T](function: Callable[..., T], chunk: list[tuple[Any, ...]]) -> list[T]:
    return [function(*arguments) for arguments in chunk]


class Function:
    """A function, a class or the name of a method, pickled once for any number of calls.

    With `takes_chunks`, a call has a list of argument tuples, and returns a list of results.
    """

    def __init__(self, function: object, *, takes_chunks: bool = False) -> None:
        self._takes_chunks = takes_chunks
        self._piece = Piece(function, FUNCTION_LABEL)
        self._snapshot = _Snapshot()
        self._stand_in = packed(self._piece.payload)
        if isinstance(function, FunctionType) and _is_closure(function):
            key = _script.token_of(function) + self._piece.payload.fingerprint()
            self._stand_in = Deferred(_script.kept_closure, (key, Reference(self._piece.payload)))

    def pack_call(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Payload:
        """Pickles a call."""
        with suppress(*NEEDS_PIECES):
            call = Piece((self._wrap(self._stand_in), args, kwargs), "the list of arguments", LARGE_BYTES)
            if not ((args or kwargs) and self._piece.has_state_in(call)):
                return self._complete(call.payload, [call])
        return self._pack_in_pieces(args, kwargs)

    def _pack_in_pieces(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Payload:
        """Makes a blob of each large argument, together with the arguments that it overlaps."""
        pieces = [
            self._piece,
            *(Piece(value, f"argument {position}") for position, value in enumerate(args, 1)),
            *(Piece(value, f"the argument '{name}'") for name, value in kwargs.items()),
        ]
        rest = dict.fromkeys(pieces)
        stand_ins: dict[Piece, object] = {}
        for piece in pieces:
            if piece in rest and (piece is self._piece or piece.size > LARGE_BYTES):
                group = _remove_group(piece, rest)
                if len(group) == 1:
                    stand_ins[piece] = self._stand_in if piece is self._piece else packed(piece.payload)
                    continue
                members = packed(_CallPickler([member.value for member in group]).take_payload())
                for position, member in enumerate(group):
                    stand_ins[member] = Deferred(operator.getitem, (members, position))
        function, *values = (stand_ins.get(piece, piece.value) for piece in pieces)
        keywords = dict(zip(kwargs, values[len(args) :], strict=True))
        call = _CallPickler((self._wrap(function), values[: len(args)], keywords))
        return self._complete(call.take_payload(), pieces)

    def _wrap(self, function: object) -> object:
        return Deferred(functools.partial, (_run_chunk, function)) if self._takes_chunks else function

    def _complete(self, call: Payload, pieces: list[Piece]) -> Payload:
        needs = {need: None for piece in (self._piece, *pieces) for need in piece.needs}
        return _script.with_variables(call, self._snapshot.variables(needs), is_call=True)


def pack_call(function: object, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Payload:
    """Pickles a single call."""
    if _is_closure(function):
        return Function(function).pack_call(args, kwargs)
    with suppress(*NEEDS_PIECES):
        pickler = _CallPickler((function, args, kwargs), LARGE_BYTES)
        variables = _Snapshot().variables(pickler.needs)
        return _script.with_variables(pickler.take_payload(), variables, is_call=True)
    return Function(function)._pack_in_pieces(args, kwargs)
