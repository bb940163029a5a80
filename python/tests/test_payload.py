"""The division of calls into blobs."""

import tracemalloc
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pytest

from meseta._payload import LARGE_BYTES, Shared
from meseta._pickling import pack, pack_call, share


def test_large_arguments_keep_their_shared_objects() -> None:
    bias = [0.0]
    settings = {"rate": 1}
    model = {"weights": bytes(2 * LARGE_BYTES), "bias": bias}
    call = pack_call(lambda: settings, [model, 7], {"optimizer": (bias, settings)})
    function, args, kwargs = call.unpack()
    assert args == [model, 7]
    assert kwargs["optimizer"][0] is args[0]["bias"]
    assert kwargs["optimizer"][1] is function()


def test_calls_with_the_same_overlapping_arguments_share_a_blob() -> None:
    weights = bytearray(2 * LARGE_BYTES)
    first, second = (pack_call(print, [{"a": weights}, [weights], {"a": seed}], {}) for seed in range(2))
    assert len(first.blobs() | second.blobs()) == 1


@pytest.mark.parametrize("size", [1, LARGE_BYTES])
def test_class_definitions_do_not_join_arguments(size: int) -> None:
    @dataclass
    class Model:
        weights: bytes

    @dataclass
    class Params:
        seed: bytes

    model = Model(bytes(2 * LARGE_BYTES))
    first, second = (pack_call(print, [model, Params(seed * size)], {}) for seed in (b"a", b"b"))
    assert first.blobs() & second.blobs()


@pytest.mark.parametrize("common", [UTC, datetime(2000, 1, 1, tzinfo=UTC), Path("data"), Shared(pack(1))])
def test_immutable_values_and_handles_do_not_join_arguments(common: object) -> None:
    large = [bytes(2 * LARGE_BYTES), common]
    first, second = (pack_call(print, [large, [common, seed]], {}) for seed in range(2))
    assert len(first.blobs() | second.blobs()) == 1


def test_argument_with_many_objects_costs_no_more_than_its_pickle() -> None:
    def count(words: list[str], start: int) -> int:
        return start + len(words)

    def peak_bytes(action: Callable[[], object]) -> int:
        tracemalloc.start()
        try:
            action()
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    words = list(map(str, range(50_000)))
    assert peak_bytes(lambda: pack_call(count, [words, 1], {})) < 1.2 * peak_bytes(lambda: pack(words))


def test_small_arrays_of_a_shared_value_are_not_part_of_each_call() -> None:
    arrays = [np.full(1001, number, np.uint8) for number in range(200)] + [np.ones(3)]
    call = pack_call(print, [share(arrays)], {})
    assert sum(len(part) for part in call.parts() if isinstance(part, bytes)) < 10_000
    _, [shared], _ = call.unpack()
    assert all(map(np.array_equal, shared.value, arrays, strict=True))
    assert shared.value[-1].flags.aligned
