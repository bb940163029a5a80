"""A connection from a worker's process to its relay, or to another process of the worker."""

import os
import socket
import threading
import traceback
from collections.abc import Callable
from typing import Any

from meseta import _blob
from meseta._blob import Blob
from meseta._payload import BlobPlace, Codec, Payload
from meseta._wire import READ_BYTES, Frame, FrameDecoder, Kind


class Link:
    """Carries frames and payloads over a socket. Any thread can send.

    `export` and `resolve` translate references, as for a `Codec`. Each file that a payload names passes to
    its receiver, except that the owner keeps the files that it names until `DROP_BLOB`.
    """

    def __init__(
        self,
        peer: socket.socket,
        export: Callable[[Any], int],
        resolve: Callable[[int], Any],
        *,
        leads_to_owner: bool = False,
    ) -> None:
        self.lock = threading.RLock()
        self._peer = peer
        self._export = export
        self._resolve = resolve
        self._leads_to_owner = leads_to_owner
        # Shared values thus stay mapped from one call to the next.
        self._borrowed: dict[str, Blob] = {}
        self._codec = Codec(export, resolve, self._export_blob, self._resolve_blob)

    def decode(self, frame: Frame) -> tuple[Payload, Any]:
        """Returns the payload and the details of a frame."""
        return self._codec.decode(frame.body)

    def send(self, kind: Kind, number: int, payload: Payload, details: object = None) -> None:
        """Sends a payload."""
        with self.lock:
            self.write(Frame(kind, number, self._codec.encode(payload, details)))

    def write(self, frame: Frame) -> None:
        """Sends a frame."""
        with self.lock:
            self._peer.sendall(frame.encode())

    def read(self, handle: Callable[[Frame], None]) -> None:
        """Passes each frame to a function, and returns when the other end has closed the connection."""
        decoder = FrameDecoder()
        try:
            while data := self._peer.recv(READ_BYTES):
                self._dispatch(decoder.feed(data), handle)
        except ConnectionError:
            # That end has exited with unread data.
            return

    def _dispatch(self, frames: list[Frame], handle: Callable[[Frame], None]) -> None:
        for frame in frames:
            if frame.kind == Kind.DROP_BLOB:
                self._borrowed.pop(frame.body.decode(), None)
                _blob.remove(frame.body.decode())
            else:
                handle(frame)

    def _export_blob(self, blob: Blob) -> str | int:
        loader = blob.loader
        return self._export(loader) if blob.name is None else blob.link()

    def _resolve_blob(self, place: BlobPlace) -> Blob:
        digest, size, name = place
        blob = _blob.intern(digest, size)
        if isinstance(name, int):
            loader = self._resolve(name)
            if blob.name is None:
                blob.loader = loader
            return blob
        if not self._leads_to_owner:
            blob.adopt(name)
        elif self._borrowed.setdefault(name, blob).name is None:
            blob.adopt(_blob.link(_blob.path_of(name)))
        blob.loader = None
        return blob


def start_thread(function: Callable[..., None], *args: object) -> None:
    """Starts a thread whose failure ends the worker, because callers would otherwise wait forever."""

    def run() -> None:
        try:
            function(*args)
        except BaseException:
            traceback.print_exc()
            os._exit(os.EX_SOFTWARE)

    threading.Thread(target=run, daemon=True).start()
