"""The resumable stream, without a cluster."""

import random

import pytest

from meseta._wire import SEGMENT_BYTES, Channel, Frame, Kind


@pytest.mark.parametrize("seed", range(30))
def test_frames_arrive_once_and_in_order_wherever_connections_break(seed: int) -> None:
    chance = random.Random(seed)
    ends = [Channel(), Channel()]
    under_way = [b"", b""]
    sent: list[list[Frame]] = [[], []]
    received: list[list[Frame]] = [[], []]
    for number in range(300):
        side = chance.randrange(2)
        if chance.random() < 0.3:
            body = chance.randbytes(chance.choice([0, 1, 100, SEGMENT_BYTES, 2 * SEGMENT_BYTES]))
            sent[side].append(Frame(Kind.CALL, number, body))
            ends[side].send(sent[side][-1])
        under_way[side] += ends[side].next_segment()
        cut = chance.randint(0, len(under_way[side]))
        received[side] += ends[1 - side].receive(under_way[side][:cut])
        under_way[side] = under_way[side][cut:]
        if chance.random() < 0.1:
            under_way = [b"", b""]
            for end in ends:
                end.reconnect()
    for side in 0, 1, 0:
        received[side] += ends[1 - side].receive(under_way[side] + ends[side].next_segment())
        under_way[side] = b""
        while ends[side].has_output():
            received[side] += ends[1 - side].receive(ends[side].next_segment())
    assert received == sent
    for end in ends:
        end.reconnect()
        assert not end.has_output(), "acknowledged segments must be dropped"
