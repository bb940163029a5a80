"""The division of calls into blobs."""

from meseta._payload import LARGE_BYTES, pack_call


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
