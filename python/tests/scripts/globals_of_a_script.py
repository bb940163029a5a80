"""Checks that one worker treats the variables of a script as a `ProcessPoolExecutor` does."""

import functools
import os
import random
from collections.abc import Callable
from concurrent.futures import Executor, ProcessPoolExecutor
from multiprocessing import get_context
from typing import Any

import meseta

rng = random.Random(1)
calls = 0
model: Any = None
weights = [0]
optimizer = {"weights": weights}
rate = 1


class Simulation:
    rng = random.Random(2)

    def draw(self) -> float:
        return self.rng.random() * rate


simulation = Simulation()
plugins: dict[str, type] = {}


class Plugin:
    def __init_subclass__(cls) -> None:
        plugins[cls.__name__] = cls


class Doubler(Plugin):
    factor = 2


def use_plugin() -> object:
    return vars(plugins["Doubler"])["factor"], isinstance(Doubler(), plugins["Doubler"])


def load(name: str) -> None:
    global model
    model = [name]


def predict() -> object:
    return model


def draw(_: object = None) -> float:
    return rng.random()


def draw_through_helper() -> float:
    return draw()


def draw_from_default(own: random.Random = random.Random(3)) -> float:  # noqa: B008
    return own.random()


def count() -> int:
    global calls
    calls += 1
    return calls


@functools.cache
def first_draw() -> float:
    return draw()


def read_weights() -> int:
    return weights[0]


def step() -> int:
    optimizer["weights"][0] += 1
    return weights[0]


def simulate() -> float:
    return simulation.draw()


def is_registered() -> bool:
    return draw in registry


def draw_left() -> float:
    return left[0].random() + common.random()


def draw_right() -> float:
    return right[0].random() + common.random()


registry = {draw: "random"}
common = random.Random(5)
left = [common]
right = [common]


def history(executor: Executor) -> list[object]:
    functions: list[Callable[[], object]] = [
        predict,
        use_plugin,
        is_registered,
        read_weights,
        step,
        draw,
        draw_through_helper,
        draw_from_default,
        count,
        first_draw,
        simulate,
        Simulation().draw,
    ]
    results = [executor.submit(function).result() for function in functions * 3]
    return [*results, *executor.map(draw, range(5)), *executor.map(draw, range(5), chunksize=2)]


def draw_in_nested_calls() -> list[object]:
    random.seed(7)
    executor.submit(random.seed, 0).result()
    draws = {executor.submit(draw).result() for _ in range(3)}
    is_apart = executor.submit(os.getpid).result() != os.getpid()
    return [random.random(), len(draws), is_apart, executor.submit(predict).result()]


def local_generator() -> Callable[[object], float]:
    own = random.Random(4)
    return lambda _: own.random()


with ProcessPoolExecutor(1, get_context("fork"), load, ("small",)) as original:
    expected = history(original)

with meseta.ClusterExecutor(1, initializer=load, initargs=["small"], idle_timeout=600) as executor:
    assert history(executor) == expected
    assert Simulation.rng.random() == random.Random(2).random(), "the script's own objects must not change"

    # Unlike in the original, a variable that the script has changed reaches the worker. The others remain.
    assert type(executor.submit(Doubler).result()) is plugins["Doubler"]
    shared = executor.share(simulation)
    rate = 0
    assert executor.submit(lambda own: own.value.draw(), shared).result() == 0
    assert executor.submit(simulate).result() == 0
    old_result = executor.submit(lambda: lambda: rate)
    rate = 2
    assert executor.submit(lambda function: (function(), rate), old_result).result() == (2, 2)
    assert executor.submit(count).result() == 4
    weights[0] = 10
    assert [executor.submit(step).result() for _ in range(2)] == [11, 12]

    # The second function brings a further variable with the same generator, which resets that once.
    executor.submit(draw_left).result()
    assert len({executor.submit(function).result() for function in [draw_right, draw_left] * 3}) == 6

    for number in range(2):
        future = executor.submit(abs, number)
        assert executor.submit(lambda: str(future)).result() == str(number)  # noqa: B023

    assert len(set(executor.map(local_generator(), range(5)))) == 5
    assert len({executor.submit(local_generator(), None).result() for _ in range(3)}) == 1

    assert executor.submit(draw_in_nested_calls).result() == [random.Random(7).random(), 3, True, ["small"]]
