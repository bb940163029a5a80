"""The frames between a script, the program `meseta` and a worker. No IO.

The numbers of the kinds are repeated in `jobs/actors/src/workers/frame.rs`.
"""

import struct
from enum import IntEnum
from typing import NamedTuple

# Source: `WORKER_PROTOCOL` in `jobs/actors/src/workers/mod.rs`.
PROTOCOL = 1
# A relay returns the calls that were sent ahead when one of them has waited for this long.
MAX_WAIT_AHEAD_SECS = 0.1
READ_BYTES = 256 << 10
# In the sandbox. Only the user of the task can enter it.
PRIVATE_DIRECTORY = ".meseta-pool"
VALUE_DIRECTORY = f"{PRIVATE_DIRECTORY}/values"
# The number of the call that creates the actor, or that runs the initializer.
CONSTRUCTOR_NUMBER = 0
# The target of the commands that concern the sending call itself.
OWNER_NUMBER = 0

# Kind, number, length.
FRAME_HEAD = struct.Struct("<BqQ")

Bytes = bytes | bytearray


class Kind(IntEnum):
    """The meaning of a frame."""

    # From the owner.
    START = 1
    """Starts the runner. It is the first frame, and its body is JSON."""
    CONSTRUCT = 2
    """The call that creates the actor."""
    INITIALIZE = 3
    """The call that each process for functions runs first."""
    CALL = 4
    """A call that starts after the previous one has ended."""
    CONCURRENT_CALL = 5
    """A call that starts at once: a method in a thread or a task, and a function in another process."""
    ABORT = 6
    """Ends the runner if it has started the call."""
    CANCEL = 7
    """Cancels the call's task in the event loop."""
    KILL = 8
    """Ends the runner at once."""
    RESUME = 9
    """Confirms `RETURNED`."""
    RESPONSE = 10
    EXIT = 11
    """Lets the runner run its exit handlers, and exit."""
    QUIT = 12
    """Lets the task of an ended runner exit, because the owner needs none of its values."""
    DROP_BLOB = 13
    """The name of a file that the owner no longer needs in this worker."""
    ACCEPT_DIRECT_CALLS = 14
    """Lets other workers call the actor. The number limits its simultaneous calls."""
    ROUTE = 15
    """The way for direct calls to the actor with this number, or `None`."""

    # From the worker.
    READY = 16
    REPLY = 17
    RETURNED = 18
    """Until `RESUME`, the worker starts no `CALL` with a higher number than this frame."""
    LEAVING = 19
    """The task's grace period has begun. The worker starts no `CALL` with a higher number than this frame."""
    ENDED = 20
    """The runner has exited. It has started no `CALL` with a higher number than this frame."""
    REQUEST = 21
    """The user's code uses an actor or the executor."""
    RELEASE = 22
    """The numbers of references that the worker no longer has."""

    # Between two workers. A body starts with a line of JSON for the relays.
    DIRECT_CALL = 23
    DIRECT_REPLY = 24
    ADOPTED = 25
    """The owner has taken the call over, and sends its response."""
    REFUSED = 26
    """The call has not started, and never will in that worker."""
    LOST = 27
    """The call may have run."""
    DIRECT_CANCEL = 28
    """Cancels the task of a direct call. It has no response."""

    # Between the script and its own `meseta`.
    MESSAGE = 29
    """A command or an event, as JSON."""
    DATA = 30
    """A part of the frames to or from the worker with this number."""
    STDOUT = 31
    STDERR = 32


class Frame(NamedTuple):
    """A message. `number` identifies its call, request or worker."""

    kind: int
    number: int = 0
    body: Bytes = b""

    def encode(self) -> bytes:
        """Returns the bytes for a socket."""
        return FRAME_HEAD.pack(self.kind, self.number, len(self.body)) + self.body


def exit_status(code: int) -> int:
    """Converts the return code of a process, which is negative after a signal, as a shell does."""
    return code if code >= 0 else 128 - code


class FrameDecoder:
    """Splits bytes into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: Bytes) -> list[Frame]:
        """Returns the frames that the data completes."""
        buffer = self._buffer
        buffer += data
        frames = []
        start = 0
        while len(buffer) - start >= FRAME_HEAD.size:
            kind, number, length = FRAME_HEAD.unpack_from(buffer, start)
            end = start + FRAME_HEAD.size + length
            if end > len(buffer):
                break
            frames.append(Frame(kind, number, buffer[end - length : end]))
            start = end
        del buffer[:start]
        return frames
