"""A connection between two processes of a worker."""

import os
import socket
import threading
import traceback
from collections.abc import Callable
from typing import Any

from meseta._payload import Codec, Payload
from meseta._wire import SEGMENT_BYTES, ByteQueue, Frame, FrameDecoder, Kind


class Link:
    """Carries frames and payloads over a socket. Any thread can send.

    `export` and `resolve` translate references, as for a `Codec`.
    """

    def __init__(
        self, peer: socket.socket, export: Callable[[Any], int], resolve: Callable[[int], Any]
    ) -> None:
        self._peer = peer
        self._lock = threading.RLock()
        self._codec = Codec(self.write, export, resolve)
        self.decode = self._codec.decode

    def send(self, kind: Kind, number: int, payload: Payload, details: object = None) -> None:
        """Sends a payload."""
        with self._lock:
            self._codec.send(kind, number, payload, details)

    def write(self, frame: Frame) -> None:
        """Sends a frame."""
        output = ByteQueue()
        output.add(frame)
        with self._lock:
            while output:
                self._peer.sendall(output.pop())

    def drop_blobs(self) -> None:
        """Makes the other end drop all blobs. Otherwise each end could retain one because the other does."""
        with self._lock:
            self._codec.drop_blobs(only_unused=False)

    def read(self, handle: Callable[[Frame], None]) -> None:
        """Passes each frame to a function, and returns when the other end has closed the connection."""
        decoder = FrameDecoder()
        try:
            while data := self._peer.recv(SEGMENT_BYTES):
                self._dispatch(decoder.feed(data), handle)
        except ConnectionResetError:
            # That end has exited with unread data.
            return

    def _dispatch(self, frames: list[Frame], handle: Callable[[Frame], None]) -> None:
        for frame in frames:
            if frame.kind in (Kind.BLOB, Kind.DROP_BLOB):
                self._codec.update_blobs(frame)
            else:
                handle(frame)


def start_thread(function: Callable[..., None], *args: object) -> None:
    """Starts a thread whose failure ends the worker, because callers would otherwise wait forever."""

    def run() -> None:
        try:
            function(*args)
        except BaseException:
            traceback.print_exc()
            os._exit(os.EX_SOFTWARE)

    threading.Thread(target=run, daemon=True).start()
