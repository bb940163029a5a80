"""Keeps the workers for functions from drawing the same random numbers.

A generator reaches each worker as a copy. If the worker retains that copy for further calls, it gives the
copy a sequence of its own before the first call. An argument remains an exact copy, so a seed can be passed.
"""

import copyreg
import functools
import importlib
import pickle
import secrets
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from meseta._payload import Deferred

# The modules and the names of the generators behind functions such as `random.random`.
DEFAULT_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}

Reseeding = Callable[[Any, int], None]

_is_retaining: ContextVar[bool] = ContextVar("is_retaining", default=False)
# The retained generators that still have the script's sequence. Absent unless this process runs functions.
_copies: list[Any] | None = None
_lock = threading.Lock()


def _reseed_standard(generator: Any, ordinal: int) -> None:
    generator.seed(int(generator.random() * 2**53) + ordinal)


def _reseed_bits(bits: Any, ordinal: int) -> None:
    bits.__setstate__(type(bits)([*map(int, bits.random_raw(4)), ordinal]).__getstate__())


def _reseed_numpy(generator: Any, ordinal: int) -> None:
    _reseed_bits(generator.bit_generator, ordinal)


def _reseed_legacy_numpy(generator: Any, ordinal: int) -> None:
    _reseed_bits(generator._bit_generator, ordinal)
    # Normal values come in pairs, and the second one may still be stored.
    generator.set_state(generator.get_state(legacy=False) | {"has_gauss": 0})


def _reseed_torch(generator: Any, ordinal: int) -> None:
    drawn = sys.modules["torch"].randint(1 << 62, (), generator=generator, device=generator.device)
    generator.manual_seed(int(drawn) ^ ordinal)


# By the package and the name of a class, because imports delay the start of a worker.
RESEEDINGS: dict[tuple[str, str], Reseeding] = {
    ("random", "Random"): _reseed_standard,
    ("numpy", "BitGenerator"): _reseed_bits,
    ("numpy", "Generator"): _reseed_numpy,
    ("numpy", "RandomState"): _reseed_legacy_numpy,
    ("torch", "Generator"): _reseed_torch,
}


@functools.lru_cache(256)
def _reseeding_of(kind: type) -> Reseeding | None:
    """Returns the function that gives a generator of this type a new sequence, or `None` for other types."""
    names = ((str(base.__module__).partition(".")[0], base.__name__) for base in kind.__mro__)
    return next(filter(None, map(RESEEDINGS.get, names)), None)


def is_generator(value: object) -> bool:
    """Reports whether a value is a random generator, unless the user has chosen how to pickle it."""
    kind: type = type(value)
    return _reseeding_of(kind) is not None and kind not in copyreg.dispatch_table


def reduce(generator: Any) -> tuple[Any, ...]:
    """Returns the pickle's recipe for a generator. Each process has its own default generators."""
    for module, name in DEFAULT_GENERATORS.items():
        if generator is getattr(sys.modules.get(module), name, None):
            return getattr, (Deferred(importlib.import_module, (module,)), name)
    constructor, arguments, *rest = generator.__reduce_ex__(pickle.HIGHEST_PROTOCOL)
    return _construct, (constructor, arguments), *rest


def _construct(constructor: Callable[..., object], arguments: tuple[Any, ...]) -> object:
    generator = constructor(*arguments)
    if _copies is not None and _is_retaining.get():
        _copies.append(generator)
    return generator


@contextmanager
def retaining() -> Iterator[None]:
    """Marks the values that are unpickled within the block as ones that later calls share."""
    token = _is_retaining.set(True)
    try:
        yield
    finally:
        _is_retaining.reset(token)


def track_copies() -> None:
    """Starts to note the retained generators for `separate_copies`."""
    global _copies
    if _copies is None:
        _copies = []


def separate_copies(ordinal: int | None) -> None:
    """Gives each new retained generator a sequence that depends on its state and on the worker's ordinal.

    The first worker continues the sequence of the script. A helper has no ordinal, and gets a random one.
    """
    with _lock:
        while _copies:
            generator = _copies.pop()
            kind: type = type(generator)
            if ordinal != 0 and (reseed := _reseeding_of(kind)):
                reseed(generator, secrets.randbits(62) if ordinal is None else ordinal)
