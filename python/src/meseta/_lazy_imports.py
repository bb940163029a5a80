"""Completes the `lazy import` statements of Python 3.15 that a function depends on, before it is pickled."""

import functools
import sys
from collections.abc import Mapping
from contextlib import suppress
from types import CodeType, FunctionType, ModuleType


def resolve(function: FunctionType, used_globals: Mapping[str, object]) -> bool:
    """Imports what a function uses, and reports whether an earlier pickle of it would have missed that."""
    module_count = len(sys.modules)
    has_placeholders = False
    for name, value in used_globals.items():
        if type(value).__name__ == "lazy_import":
            has_placeholders = True
            # The first use of such a name replaces it by the imported object.
            value = eval(name, function.__globals__)
        if isinstance(value, ModuleType):
            _import_submodules(value, _names_in(function.__code__))
    return has_placeholders or len(sys.modules) != module_count


def submodules_of_inner_code(function: FunctionType, used_globals: Mapping[str, object]) -> list[ModuleType]:
    """Returns the submodules that inner functions and generators may use, which cloudpickle overlooks."""
    names = _names_in(function.__code__)
    packages = [value for value in used_globals.values() if isinstance(value, ModuleType)]
    if not packages or names == set(function.__code__.co_names):
        return []
    found: list[ModuleType] = []
    while packages:
        prefix = f"{packages.pop().__name__}."
        children = [module for name in sorted(names) if (module := sys.modules.get(prefix + name))]
        children = [module for module in children if module not in found]
        found += children
        packages += children
    return found


def _names_in(code: CodeType) -> set[str]:
    """Includes the names in inner functions and generators."""
    return set(code.co_names).union(
        *(_names_in(part) for part in code.co_consts if isinstance(part, CodeType))
    )


def _import_submodules(package: ModuleType, used_names: set[str]) -> None:
    """After `lazy import a.b`, the use of `a` does not import `b`, and a worker would not either."""
    prefix = f"{package.__name__}."
    for name in tuple(getattr(sys, "lazy_modules", ())):
        path = name.removeprefix(prefix).split(".")
        if name.startswith(prefix) and all(part in used_names for part in path):
            # The function may mean an attribute of another object.
            with suppress(AttributeError, ImportError):
                functools.reduce(getattr, path, package)
