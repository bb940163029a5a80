"""A worker's copy of the global variables of the user's script or notebook.

The functions of the script all use the worker's module `__main__` as their globals. Each call brings the
variables that its functions use, with a version for each. The worker replaces a variable only if it gets
another version, so the changes that earlier calls have made remain, as in a `ProcessPoolExecutor`.
"""

import pickle
import secrets
import sys
import threading
import weakref
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from meseta import _randomness
from meseta._payload import Deferred, Payload, unpacking

MAX_CLOSURE_BYTES = 128 << 20
MAX_CLOSURES = 64
OMITTED = Payload(b"")


class Variables(NamedTuple):
    """Global variables that are pickled together, because they share mutable objects."""

    names: tuple[str, ...]
    versions: dict[str, bytes]
    """By name. A variable without a version is outdated."""
    needs: tuple[str, ...]
    """The variables that the functions within these values use."""
    containers: dict[str, type]
    """The types of the plain containers. A class may register itself in one before that has arrived."""
    payload: Payload
    """The value of a single variable, or else a list of the values."""

    def restricted_to(self, names: Iterable[str]) -> Variables:
        """Returns a copy that sets only these variables."""
        return self._replace(versions={name: self.versions[name] for name in names})


class _Closure(NamedTuple):
    function: object
    size: int


class _Identity(NamedTuple):
    code: CodeType | None
    token: bytes


# The origin of each variable in a worker. It is absent in the process of the script itself.
_installed: dict[str, Variables] | None = None
_installing: ContextVar[Iterable[str]] = ContextVar("installing", default=())
# By their keys, with the most recently used one last.
_closures: OrderedDict[bytes, _Closure] = OrderedDict()
_definitions: weakref.WeakValueDictionary[bytes, Any] = weakref.WeakValueDictionary()
_identities: weakref.WeakKeyDictionary[Any, _Identity] = weakref.WeakKeyDictionary()
_lock = threading.RLock()


def become_worker() -> None:
    """Replaces the module `__main__` by an empty one."""
    global _installed
    _installed = {}
    sys.modules["__main__"] = ModuleType("__main__")


def is_worker() -> bool:
    """Reports whether this process has only a copy of the script."""
    return _installed is not None


def script_globals() -> dict[str, Any]:
    """Returns the globals of the script, or their copy."""
    return vars(sys.modules["__main__"])


def is_global(definition: Any) -> bool:
    """Reports whether the script has a function or a class under its own name."""
    name = definition.__qualname__
    is_named = definition.__module__ == "__main__" and script_globals().get(name) is definition
    return is_named and (_installed is None or name in _installed)


def token_of(definition: object) -> bytes:
    """Returns the identity of a function or a class among all processes. A reload of code changes it."""
    with _lock:
        identity = _identities.get(definition)
        if identity is None or identity.code is not _code_of(definition):
            identity = _register(definition, secrets.token_bytes(8))
        return identity.token


def unique_definition(token: bytes, constructor: Callable[..., object], arguments: tuple[Any, ...]) -> object:
    """Returns the function or class with this identity, and creates it only if this process has none."""
    with _lock:
        definition = _definitions.get(token)
        if definition is None:
            definition = constructor(*arguments)
            _register(definition, token)
        return definition


def _code_of(definition: object) -> CodeType | None:
    return definition.__code__ if isinstance(definition, FunctionType) else None


def _register(definition: object, token: bytes) -> _Identity:
    _definitions[token] = definition
    _identities[definition] = _Identity(_code_of(definition), token)
    return _identities[definition]


def look_up(name: str) -> Any:
    """Returns a global variable."""
    return script_globals()[name]


def received_variables(name: str) -> Variables | None:
    """Returns a variable as this worker has received it, with those that still belong to its pickle."""
    installed = _installed or {}
    with _lock:
        group = installed.get(name)
        if group is None:
            return None
        return group.restricted_to(other for other in group.versions if installed[other] is group)


def with_variables(payload: Payload, groups: list[Variables], *, is_call: bool) -> Payload:
    """Returns a payload that sets the variables before it yields its value.

    Only a call replaces variables. Any other value, such as an earlier result, may have outdated ones.
    """
    if not groups:
        return payload
    descriptions = [(group.names, group.versions, group.needs, group.containers) for group in groups]
    data = pickle.dumps(Deferred(_unpack_with_variables, (descriptions, is_call)))
    return Payload(data, (payload, *(group.payload for group in groups)))


def _unpack_with_variables(descriptions: list[Any], is_call: bool) -> Any:
    value, *payloads = unpacking.get()
    if _installed is not None:
        groups = [
            Variables._make((*one, payload)) for one, payload in zip(descriptions, payloads, strict=True)
        ]
        with _lock:
            _create_containers(groups)
            for group in groups:
                _install(group, _installed, may_replace=is_call)
    return value.unpack()


def variables_for_child() -> list[Variables]:
    """Returns the variables as the script has sent them. Large values and handles have an empty payload."""
    with _lock:
        names = {id(group): name for name, group in (_installed or {}).items()}.values()
        groups = [group for name in names if (group := received_variables(name))]
    return [
        group
        if all(isinstance(part, bytes) for part in group.payload.parts())
        else group._replace(payload=OMITTED, containers={})
        for group in groups
    ]


def install_in_child(groups: list[Variables]) -> None:
    """Sets the variables in a process that a call has spawned."""
    global _installed
    _installed = {}
    _create_containers(groups)
    if omitted := [name for group in groups if group.payload == OMITTED for name in group.versions]:
        print(
            f"a spawned process lacks the global variables {', '.join(omitted)}, which are large or "
            "contain handles; if it needs them, pass them as arguments",
            file=sys.stderr,
        )
    for group in [group for group in groups if group.payload != OMITTED]:
        try:
            _install(group, _installed, may_replace=True)
        except Exception as error:
            # The child may not need them, and a pool would restart it for ever.
            print(f"a child lacks the global variables {', '.join(group.names)}: {error!r}", file=sys.stderr)


def _create_containers(groups: list[Variables]) -> None:
    for group in groups:
        for name, container in group.containers.items():
            script_globals().setdefault(name, container())


def _install(group: Variables, installed: dict[str, Variables], *, may_replace: bool) -> None:
    if not may_replace:
        group = group.restricted_to(name for name in group.versions if name not in installed)
    if not group.versions or _is_current(group, installed):
        return
    token = _installing.set(group.versions)
    try:
        with _randomness.retaining():
            content = group.payload.unpack()
    finally:
        _installing.reset(token)
    values = dict(zip(group.names, [content] if len(group.names) == 1 else content, strict=True))
    _report_reset(group, installed)
    for name in group.versions:
        # A placeholder that the script defines late must not erase what the initializer has loaded.
        if name in installed or values[name] is not None or name not in script_globals():
            script_globals()[name] = values[name]
        installed[name] = group


def _report_reset(group: Variables, installed: dict[str, Variables]) -> None:
    known = [name for name in group.versions if name in installed]
    if known and all(installed[name].versions[name] == group.versions[name] for name in known):
        print(
            f"the global variables {', '.join(group.versions)} share an object, but have reached this worker "
            f"at different times; it resets {', '.join(known)} to the value in the script",
            file=sys.stderr,
        )


def _is_current(group: Variables, installed: dict[str, Variables]) -> bool:
    # Variables that have arrived separately do not share their objects.
    origin = installed.get(next(iter(group.versions)))
    return origin is not None and all(
        installed.get(name) is origin and origin.versions[name] == version
        for name, version in group.versions.items()
    )


def set_state(definition: Any, state: tuple[Callable[[Any, Any], object], Any]) -> None:
    """Completes a global function or class, unless it is complete. Each pickled instance has its class."""
    setter, attributes = state
    if not is_global(definition) or definition.__qualname__ in _installing.get():
        setter(definition, attributes)


def kept_closure(key: bytes, payload: Payload) -> object:
    """Returns a local function as its earlier calls in this worker have left it."""
    with _lock:
        if key in _closures:
            _closures.move_to_end(key)
            return _closures[key].function
        with _randomness.retaining():
            function = payload.unpack()
        _closures[key] = _Closure(function, payload.size())
        total = sum(closure.size for closure in _closures.values())
        while len(_closures) > MAX_CLOSURES or (total > MAX_CLOSURE_BYTES and len(_closures) > 1):
            total -= _closures.popitem(last=False)[1].size
        return function
