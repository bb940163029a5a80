"""Pickles annotations and type aliases, which Python evaluates only on demand.

They may name types that exist only for a type checker, and their unevaluated forms hold all globals of
their module. cloudpickle fails on both, and drops the annotations of classes.
"""

import functools
from annotationlib import (
    Format,
    ForwardRef,
    annotations_to_string,
    call_annotate_function,
    call_evaluate_function,
    get_annotations,
)
from collections.abc import Callable
from contextvars import ContextVar
from types import FunctionType
from typing import Any, NewType, TypeAliasType, TypeVar
from weakref import WeakKeyDictionary

_is_probing = ContextVar("is_probing", default=False)
# The source text of each annotation of a class that cannot be pickled.
_replacements: WeakKeyDictionary[type, dict[str, str]] = WeakKeyDictionary()


def of_definition(definition: FunctionType | type) -> dict[str, Any]:
    """Returns the values of the annotations, or their source text if one of them cannot be evaluated."""
    try:
        return get_annotations(definition)
    except Exception:
        return get_annotations(definition, format=Format.STRING)


def of_class(definition: type, probe: Callable[[object], object]) -> dict[str, Any]:
    """Returns the annotations, with the source text in place of each one for which `probe` has failed.

    A probe may take long, so it runs once for a class. It omits the annotations of the classes that it meets.
    """
    if _is_probing.get():
        return {}
    annotations = of_definition(definition)
    if definition not in _replacements:
        replacements = {}
        for name, annotation in annotations.items():
            try:
                with _is_probing.set(True):
                    probe(annotation)
            except Exception:
                replacements[name] = get_annotations(definition, format=Format.STRING)[name]
        _replacements[definition] = replacements
    return annotations | _replacements[definition]


def reduce_annotate(annotate: FunctionType) -> tuple[Any, ...]:
    """Pickles the result of an `__annotate__` function, which `update_wrapper` copies to any object."""
    try:
        annotations = call_annotate_function(annotate, Format.VALUE)
    except Exception:
        annotations = call_annotate_function(annotate, Format.STRING)
    return functools.partial, (_annotate, annotations)


def _annotate(annotations: dict[str, Any], form: Format) -> dict[str, Any]:
    return annotations_to_string(annotations) if form == Format.STRING else dict(annotations)


def reduce_new_type(new_type: NewType) -> tuple[Any, ...]:
    """Pickles a `NewType` of the script by value."""
    return NewType, (new_type.__name__, new_type.__supertype__), {"__module__": "__main__"}


def with_fixed_annotations(function: FunctionType) -> FunctionType:
    """Returns a copy of a function whose annotations need no evaluation."""
    copy = FunctionType(
        function.__code__,
        function.__globals__,
        function.__name__,
        function.__defaults__,
        function.__closure__,
        function.__kwdefaults__,
    )
    for name in ("__module__", "__qualname__", "__doc__", "__dict__"):
        setattr(copy, name, getattr(function, name))
    copy.__annotations__ = of_definition(function)
    return copy


def reduce_forward_reference(reference: ForwardRef) -> tuple[Any, ...]:
    """Retains the text of a reference, without the namespaces in which it was written."""
    return functools.partial(ForwardRef, module=reference.__forward_module__), (reference.__forward_arg__,)


def reduce_alias(alias: TypeAliasType) -> tuple[Any, ...]:
    """Pickles the result of a `type` statement by value. The value comes last, as it may use the alias."""
    value = call_evaluate_function(alias.evaluate_value, Format.FORWARDREF)
    parameters = [parameter.__name__ for parameter in alias.__type_params__]
    holder: list[object] = []
    return _create_alias, (alias.__name__, parameters, holder), (holder, value), None, None, _complete_alias


def _create_alias(name: str, parameters: list[str], holder: list[object]) -> object:
    # Unlike the statement, the constructor of `TypeAliasType` needs the value at once.
    brackets = f"[{', '.join(parameters)}]" if parameters else ""
    namespace: dict[str, object] = {"__name__": "__main__", "__holder__": holder}
    exec(f"type {name}{brackets} = __holder__[0]", namespace)
    return namespace[name]


def _complete_alias(alias: TypeAliasType, state: tuple[list[object], Any]) -> None:
    holder, value = state
    # The new alias has its own parameters, and the value has copies of the original ones.
    own = {parameter.__name__: parameter for parameter in alias.__type_params__}
    if isinstance(value, TypeVar):
        value = own.get(value.__name__, value)
    elif own and not isinstance(value, type) and (used := getattr(value, "__parameters__", ())):
        value = value[tuple(own.get(parameter.__name__, parameter) for parameter in used)]
    holder.append(value)
