"""Draws random numbers in several workers, from generators that reach them in different ways."""

import random
from collections.abc import Callable
from random import gauss
from types import SimpleNamespace

import numpy as np

import meseta

standard = random.Random(1)
modern = np.random.default_rng(1)
bits = np.random.Philox(1)
model = SimpleNamespace(noise=np.random.RandomState(1))
model.noise.randn()


def prepare() -> None:
    globals()["drawn_at_start"] = standard.random()


def local_generator() -> Callable[[int], list[float]]:
    own = random.Random(2)
    return lambda _: [
        own.random(),
        standard.random(),
        modern.random(),
        modern.spawn(1)[0].random(),
        np.random.Generator(bits).random(),
        model.noise.randn(),
        gauss(0, 1),
    ]


class Shuffler:
    def draw(self) -> float:
        return modern.random()


# Each call gets a new worker.
with meseta.ClusterExecutor(2, max_tasks_per_child=1, initializer=prepare) as executor:
    rows = list(executor.map(local_generator(), range(3)))
    assert [len(set(column)) for column in zip(*rows, strict=True)] == [3] * 7, rows
    assert executor.submit(lambda: globals()["drawn_at_start"]).result() == random.Random(1).random()
    assert executor.submit(random.Random.random, standard).result() == random.Random(1).random()
    assert executor.spawn(Shuffler).draw().result() == np.random.default_rng(1).random()

with meseta.ClusterExecutor(1) as executor:
    assert executor.submit(lambda: modern.random()).result() == np.random.default_rng(1).random()
    for function in random.random, np.random.rand:
        assert executor.submit(function).result() != executor.submit(function).result()
