"""The frames between an owner and a worker, and the resumable stream that carries them. No IO."""

import struct
from collections import deque
from enum import IntEnum, auto
from typing import NamedTuple

HEARTBEAT_SECS = 1.0
# A worker returns the calls that were sent ahead when one of them has waited for this long.
MAX_WAIT_AHEAD_SECS = 0.1
SEGMENT_BYTES = 64 << 10
# Smaller amounts are acknowledged with the next data or heartbeat.
ACKNOWLEDGE_BYTES = 1 << 20
# In the sandbox. Only the user of the task can enter it.
PRIVATE_DIRECTORY = ".meseta-worker"
SOCKET_PATH = f"{PRIVATE_DIRECTORY}/socket"
# The number of the call that creates the actor, or that runs the initializer.
CONSTRUCTOR_NUMBER = 0
# The target of the commands that concern the sending call itself.
OWNER_NUMBER = 0

# Kind, number, length.
FRAME_HEAD = struct.Struct("<BqQ")
# Offset of the data, number of bytes that the sender has received, length.
SEGMENT_HEAD = struct.Struct("<QQI")

Bytes = bytes | bytearray


class Kind(IntEnum):
    """The meaning of a frame."""

    # From the owner.
    MODULES = auto()
    """A ZIP archive. It is the first frame."""
    CONSTRUCT = auto()
    """The call that creates the actor."""
    INITIALIZE = auto()
    """The call that each process for functions runs first."""
    CALL = auto()
    """A call that starts after the previous one has ended."""
    CONCURRENT_CALL = auto()
    """A call that starts at once: a method in a thread or a task, and a function in another process."""
    ABORT = auto()
    """Ends the runner if it has started the call."""
    CANCEL = auto()
    """Cancels the call's task in the event loop."""
    DISCARD = auto()
    """The owner wants no more replies, so the runner needs no grace period."""
    RESUME = auto()
    """Confirms `RETURNED`."""
    RESPONSE = auto()
    EXIT = auto()

    # From the worker.
    READY = auto()
    REPLY = auto()
    RETURNED = auto()
    """Until `RESUME`, the worker starts no `CALL` with a higher number than this frame."""
    LEAVING = auto()
    """The task's grace period has begun. The worker starts no `CALL` with a higher number than this frame."""
    ENDED = auto()
    """The runner has exited. It has started no `CALL` with a higher number than this frame."""
    REQUEST = auto()
    """The user's code uses an actor or the executor."""
    RELEASE = auto()
    """The numbers of references that the worker no longer has."""

    # From both.
    BLOB = auto()
    DROP_BLOB = auto()


class Frame(NamedTuple):
    """A message. `number` identifies its call, request or blob."""

    kind: int
    number: int = 0
    body: Bytes = b""


def exit_status(code: int) -> int:
    """Converts the return code of a process, which is negative after a signal, as a shell does."""
    return code if code >= 0 else 128 - code


class ByteQueue:
    """Bytes that wait to be written. It does not copy large bodies."""

    def __init__(self) -> None:
        self._parts: deque[memoryview] = deque()

    def __bool__(self) -> bool:
        return bool(self._parts)

    def add(self, frame: Frame) -> None:
        """Appends a frame."""
        self._parts.append(memoryview(FRAME_HEAD.pack(frame.kind, frame.number, len(frame.body))))
        if frame.body:
            self._parts.append(memoryview(frame.body))

    def pop(self) -> bytes:
        """Removes and returns at most `SEGMENT_BYTES`."""
        parts = []
        room = SEGMENT_BYTES
        while self._parts and room:
            part = self._parts.popleft()
            if len(part) > room:
                self._parts.appendleft(part[room:])
                part = part[:room]
            parts.append(part)
            room -= len(part)
        return b"".join(parts)


class FrameDecoder:
    """Splits bytes into frames."""

    def __init__(self) -> None:
        self._head: tuple[int, int, int] | None = None
        self._buffer = bytearray()

    def feed(self, data: Bytes) -> list[Frame]:
        """Returns the frames that the data completes."""
        frames: list[Frame] = []
        rest = memoryview(data)
        while True:
            size = FRAME_HEAD.size if self._head is None else self._head[2]
            missing = size - len(self._buffer)
            self._buffer += rest[:missing]
            if len(rest) < missing:
                return frames
            rest = rest[missing:]
            if self._head is None:
                self._head = FRAME_HEAD.unpack(self._buffer)
            else:
                frames.append(Frame(self._head[0], self._head[1], self._buffer))
                self._head = None
            self._buffer = bytearray()


class Channel:
    """One end of a stream that delivers each frame once and in order, over a series of connections."""

    def __init__(self) -> None:
        self._unsent = ByteQueue()
        # Segments with their offsets.
        self._unacknowledged: deque[tuple[int, bytes]] = deque()
        self._to_repeat: deque[tuple[int, bytes]] = deque()
        self._sent = 0
        self._received = 0
        self._confirmed = 0
        self._input = bytearray()
        self._frames = FrameDecoder()

    def reconnect(self) -> None:
        """Starts a connection, on which all unacknowledged segments are repeated."""
        self._input.clear()
        self._to_repeat = self._unacknowledged.copy()

    def send(self, frame: Frame) -> None:
        """Queues a frame."""
        self._unsent.add(frame)

    def has_output(self) -> bool:
        """Reports whether a segment is due before the next heartbeat."""
        return bool(self._to_repeat or self._unsent) or self._received - self._confirmed >= ACKNOWLEDGE_BYTES

    def next_segment(self) -> bytes:
        """Returns the next bytes for the connection. Without output, they are a heartbeat."""
        if self._to_repeat:
            offset, data = self._to_repeat.popleft()
        else:
            offset = self._sent
            data = self._unsent.pop()
            if data:
                self._unacknowledged.append((offset, data))
                self._sent += len(data)
        self._confirmed = self._received
        return SEGMENT_HEAD.pack(offset, self._received, len(data)) + data

    def receive(self, data: Bytes) -> list[Frame]:
        """Returns the new frames that these bytes of the connection complete."""
        frames = []
        self._input += data
        while len(self._input) >= SEGMENT_HEAD.size:
            offset, acknowledged, length = SEGMENT_HEAD.unpack_from(self._input)
            if offset > self._received or acknowledged > self._sent or length > SEGMENT_BYTES:
                raise ConnectionError("the stream contains an invalid segment")
            end = SEGMENT_HEAD.size + length
            if len(self._input) < end:
                break
            while self._unacknowledged and self._unacknowledged[0][0] < acknowledged:
                self._unacknowledged.popleft()
            if offset == self._received:
                frames += self._frames.feed(self._input[SEGMENT_HEAD.size : end])
                self._received += length
            del self._input[:end]
        return frames
