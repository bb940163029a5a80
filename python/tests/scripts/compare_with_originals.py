"""Runs the same programs on Meseta, on `ProcessPoolExecutor` and on Ray, and compares their results.

A program runs on an original only if that original guarantees the result. For example, Ray may run any call
in any worker, so only its actors are sure to keep their globals.
"""

import asyncio
import os
import random
import secrets
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from multiprocessing import get_context
from typing import Any

import numpy as np

import meseta

calls = 0
rng = random.Random(1)
model: str | None = None


class OnProcessPool:
    """The operations of the programs, as each system spells them."""

    def __init__(self, executor: Any) -> None:
        self.executor = executor

    def submit(self, function: Callable[..., object], *args: object) -> Any:
        return self.executor.submit(function, *args)

    def get(self, future: Any) -> Any:
        return future.result()


class OnMeseta(OnProcessPool):
    def spawn(self, cls: type) -> Any:
        return self.executor.spawn(cls)

    def call(self, method: Any, *args: object) -> Any:
        return method(*args)

    def share(self, value: object) -> Any:
        return self.executor.share(value)

    def unwrap(self, shared: Any) -> Any:
        return shared.value

    def cancel(self, future: Any) -> None:
        self.executor.abort(future)

    def is_cancellation(self, error: BaseException) -> bool:
        return isinstance(error, meseta.CallAbortedError)

    def stream(self, function: Callable[..., object], *args: object) -> Any:
        return self.submit(function, *args).result()


class OnRay:
    @property
    def ray(self) -> Any:
        # The other systems do not need to load it.
        import ray  # type: ignore[import-not-found]

        return ray

    def submit(self, function: Callable[..., object], *args: object) -> Any:
        return self.ray.remote(function).remote(*args)

    def get(self, future: Any) -> Any:
        return self.ray.get(future)

    def spawn(self, cls: type) -> Any:
        return self.ray.remote(cls).remote()

    def call(self, method: Any, *args: object) -> Any:
        return method.remote(*args)

    def share(self, value: object) -> Any:
        return self.ray.put(value)

    def unwrap(self, shared: Any) -> Any:
        return shared

    def cancel(self, future: Any) -> None:
        self.ray.cancel(future)

    def is_cancellation(self, error: BaseException) -> bool:
        return isinstance(error, self.ray.exceptions.TaskCancelledError)

    def stream(self, function: Callable[..., object], *args: object) -> Any:
        return map(self.get, self.submit(function, *args))


def failure(system: Any, future: Any) -> Exception:
    try:
        result = system.get(future)
    except Exception as error:
        return error
    raise AssertionError(f"the call has returned {result!r}")


def count() -> int:
    global calls
    calls += 1
    return calls


def draw() -> float:
    return rng.random()


def load(name: str) -> None:
    global model
    model = f"{model} replaced by {name}"


def predict() -> object:
    return model


def worker_keeps_its_globals(system: Any) -> object:
    return [system.get(system.submit(count)) for _ in range(4)], calls


def global_generator_advances(system: Any) -> object:
    return [system.get(system.submit(draw)) for _ in range(4)]


def initializer_runs_once(system: Any) -> object:
    return [system.get(system.submit(predict)) for _ in range(2)], model


class UserOfGlobals:
    def advance(self) -> object:
        return count(), draw()


def actor_keeps_its_own_globals(system: Any) -> object:
    actors = [system.spawn(UserOfGlobals) for _ in range(2)]
    return [system.get(system.call(actor.advance)) for actor in actors * 2]


def append_to(items: list[int]) -> list[int]:
    items.append(len(items))
    return items


def argument_is_a_copy(system: Any) -> object:
    items = [0]
    return [system.get(system.submit(append_to, items)) for _ in range(2)], items


def overwrite(system: Any, shared: Any) -> None:
    system.unwrap(shared)[:] = 0


def add_up(system: Any, shared: Any) -> int:
    return int(system.unwrap(shared).sum())


def shared_array_is_read_only(system: Any) -> object:
    results = []
    for size in 10, 1_000_000:
        shared = system.share(np.arange(size))
        error = failure(system, system.submit(overwrite, system, shared))
        is_refused = isinstance(error, ValueError) and "read-only" in str(error)
        results.append((is_refused, system.get(system.submit(add_up, system, shared))))
    return results


def reseed() -> int:
    random.seed(0)
    np.random.seed(0)
    return os.getpid()


def draw_around_nested_call(system: Any) -> object:
    random.seed(7)
    np.random.seed(7)
    is_apart = system.get(system.submit(reseed)) != os.getpid()
    return is_apart, random.random(), np.random.random()


def nested_call_keeps_the_seed_of_its_caller(system: Any) -> object:
    return system.get(system.submit(draw_around_nested_call, system))


class Journal:
    def __init__(self) -> None:
        self.entries: list[int] = []

    def add(self, entry: int, _ballast: bytes = b"") -> None:
        if entry % 10 == 9:
            raise KeyError(entry)
        self.entries.append(entry)

    def read(self) -> list[int]:
        return self.entries


def fill(system: Any, journal: Any) -> object:
    # Large arguments travel differently, and must not be overtaken.
    futures = [system.call(journal.add, n, bytes(1_000_000 if n % 7 == 0 else 0)) for n in range(30)]
    errors = [isinstance(failure(system, future), KeyError) for future in futures[9::10]]
    return errors, system.get(system.call(journal.read))


def actor_runs_calls_in_order_despite_exceptions(system: Any) -> object:
    from_script = fill(system, system.spawn(Journal))
    return from_script, system.get(system.submit(fill, system, system.spawn(Journal)))


class Barrier:
    def __init__(self) -> None:
        self.counts = {"waiting": 0, "cancelled": 0}
        self.opened = asyncio.Event()

    async def wait(self, number: int) -> int:
        self.counts["waiting"] += 1
        try:
            await self.opened.wait()
        except asyncio.CancelledError:
            self.counts["cancelled"] += 1
            raise
        return number

    async def reach(self, name: str, minimum: int) -> None:
        while self.counts[name] < minimum:
            await asyncio.sleep(0.01)

    async def open(self) -> dict[str, int]:
        self.opened.set()
        return self.counts


def async_actor_overlaps_calls_and_cancels_one(system: Any) -> object:
    barrier = system.spawn(Barrier)
    victim, *others = [system.call(barrier.wait, number) for number in range(20)]
    system.get(system.call(barrier.reach, "waiting", 20))
    system.cancel(victim)
    is_cancelled = system.is_cancellation(failure(system, victim))
    system.get(system.call(barrier.reach, "cancelled", 1))
    return is_cancelled, system.get(system.call(barrier.open)), [system.get(other) for other in others]


def squares_and_error(limit: int) -> Iterator[int]:
    yield from (n * n for n in range(limit))
    raise KeyError(limit)


def generator_yields_its_items_before_its_exception(system: Any) -> object:
    items: list[object] = []
    try:
        for item in system.stream(squares_and_error, 20):
            items.append(item)
    except KeyError:
        items.append("KeyError")
    return items


class ShortageError(Exception):
    missing: int


def run_short() -> None:
    error = ShortageError("too few parts")
    error.missing = 3
    raise error


def describe(error: Exception) -> object:
    # Ray raises a subclass, and adds the traceback to its text.
    return isinstance(error, ShortageError) and (error.missing, "too few parts" in str(error))


def exception_keeps_its_class_and_attributes(system: Any) -> object:
    return describe(failure(system, system.submit(run_short)))


def add(left: Any, right: Any) -> Any:
    return left + right


def exception_reaches_dependent_calls(system: Any) -> object:
    return describe(failure(system, system.submit(add, system.submit(run_short), 1)))


def leaf(seed: int) -> Any:
    return np.random.default_rng(seed).integers(1000, size=200_000)


def tree_reduce(system: Any) -> object:
    level = [system.submit(leaf, seed) for seed in range(16)]
    while len(level) > 1:
        level = [system.submit(add, *level[index : index + 2]) for index in range(0, len(level), 2)]
    total = system.get(level[0])
    return total.shape, int(total @ np.arange(len(total)))


Program = Callable[[Any], object]
ON_BOTH: list[Program] = [argument_is_a_copy, exception_keeps_its_class_and_attributes]
ON_PROCESS_POOL = [*ON_BOTH, worker_keeps_its_globals, global_generator_advances, initializer_runs_once]
ON_RAY = [
    *ON_BOTH,
    actor_keeps_its_own_globals,
    shared_array_is_read_only,
    nested_call_keeps_the_seed_of_its_caller,
    actor_runs_calls_in_order_despite_exceptions,
    async_actor_overlaps_calls_and_cancels_one,
    generator_yields_its_items_before_its_exception,
    exception_reaches_dependent_calls,
    tree_reduce,
]


@contextmanager
def start_process_pool() -> Iterator[object]:
    with ProcessPoolExecutor(1, get_context("spawn"), load, ("small",)) as executor:
        yield OnProcessPool(executor)


@contextmanager
def start_meseta(workers: int, **options: Any) -> Iterator[object]:
    with meseta.ClusterExecutor(workers, idle_timeout=600, **options) as executor:
        yield OnMeseta(executor)


@contextmanager
def start_ray() -> Iterator[object]:
    with tempfile.TemporaryDirectory() as directory:
        os.environ.update(RAY_USAGE_STATS_ENABLED="0", RAY_TMPDIR=directory)
        os.environ.update(RAY_AUTH_MODE="token", RAY_AUTH_TOKEN=secrets.token_hex())
        system = OnRay()
        with system.ray.init("local", num_cpus=2, object_store_memory=200_000_000, include_dashboard=False):
            yield system


def compare(
    programs: list[Program], original: AbstractContextManager[object], ours: AbstractContextManager[object]
) -> bool:
    """Prints the results, and reports whether all are equal."""
    with original as system:
        expected = [program(system) for program in programs]
    are_equal = True
    with ours as on_meseta:
        for program, result in zip(programs, expected, strict=True):
            print(f"{type(system).__name__} {program.__name__}: {result}", flush=True)
            if (actual := program(on_meseta)) != result:
                print(f"  DIFFERENT on Meseta: {actual}", flush=True)
                are_equal = False
    return are_equal


if __name__ == "__main__":
    one_worker = start_meseta(1, initializer=load, initargs=["small"])
    is_like_process_pool = compare(ON_PROCESS_POOL, start_process_pool(), one_worker)
    is_like_ray = compare(ON_RAY, start_ray(), start_meseta(2))
    sys.exit(0 if is_like_process_pool and is_like_ray else 1)
