"""Large pickles as immutable files, which their readers map into memory.

Each task has one directory for them, and so has the script. A process owns one link to each file that it
uses, and removes that link with its last reference.
"""

import atexit
import functools
import hashlib
import mmap
import os
import resource
import shutil
import struct
import tempfile
import threading
import weakref
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from enum import Enum
from typing import Protocol

from meseta.errors import MessageTooLargeError

ALIGNMENT = 64
# Each mapping occupies a file descriptor. Beyond this number, a value is read into memory instead.
MAX_MAPPINGS = min(resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4, 4096)
_LENGTH = struct.Struct("<Q")


class Origin(Enum):
    """The purpose of a blob. It is the first byte of its digest."""

    ARGUMENT = b"a"
    """The digest is a hash, so that equal arguments and variables are stored and sent once."""
    RESULT = b"r"
    SHARED = b"s"
    """The arrays of the value are read-only."""


class Loader(Protocol):
    """The way to a file that this process may lack."""

    def load(self, blob: Blob) -> Future[None]:
        """Starts to copy the file to this process. The future can have a `ValueLostError`."""


class Blob:
    """A pickle with the memory of its arrays. A process has one such object for each digest.

    Attributes:
        name: The file in this process's directory, once it is there.
    """

    def __init__(self, digest: bytes, size: int) -> None:
        self.digest = digest
        self.origin = Origin(digest[:1])
        self.size = size
        self.name: str | None = None
        self.loader: Loader | None = None
        self._path = ""
        self._shared_memory: memoryview | None = None

    def adopt(self, name: str) -> None:
        """Takes over a file with the content of this blob."""
        with _lock:
            if self.name is None:
                self._path = path_of(name)
                self.name = name
                weakref.finalize(self, _remove_own, self._path, os.getpid()).atexit = False
                return
        remove(name)

    def link(self) -> str:
        """Returns another name of the file, which its receiver owns."""
        return link(self._path)

    def fetch(self) -> Future[None] | None:
        """Starts to copy the file to this process, unless it is here."""
        loader = self.loader
        return loader.load(self) if self.name is None and loader is not None else None

    def parts(self) -> list[memoryview]:
        """Returns the pickle and its buffers. Changes to the memory affect no other reader."""
        if arrival := self.fetch():
            arrival.result()
        if self.origin is not Origin.SHARED:
            return _split(_map(self._path, mmap.ACCESS_COPY))
        if self._shared_memory is None:
            self._shared_memory = _map(self._path, mmap.ACCESS_READ).toreadonly()
        return _split(self._shared_memory)


_blobs: weakref.WeakValueDictionary[bytes, Blob] = weakref.WeakValueDictionary()
_mappings: weakref.WeakSet[mmap.mmap] = weakref.WeakSet()
_lock = threading.RLock()
_task_directory: str | None = None


def _forget_parent() -> None:
    global _lock
    _lock = threading.RLock()
    _blobs.clear()


os.register_at_fork(after_in_child=_forget_parent)


def use_directory(path: str) -> None:
    """Makes this process store its values in the directory of its task."""
    global _task_directory
    _task_directory = path


def directory() -> str:
    """Returns the directory with the values of this process."""
    with _lock:
        return _task_directory or _script_directory(os.getpid())


@functools.cache
def _script_directory(pid: int) -> str:
    path = tempfile.mkdtemp(prefix="meseta-values-")

    @atexit.register
    def remove_directory() -> None:
        if os.getpid() == pid:
            shutil.rmtree(path, ignore_errors=True)

    return path


def new_name() -> str:
    """Returns a name that no file in any directory has."""
    return os.urandom(12).hex()


def path_of(name: str) -> str:
    """Returns the path of a file in the directory of this process."""
    return os.path.join(directory(), name)


def link(path: str) -> str:
    """Returns another name of a file."""
    name = new_name()
    os.link(path, path_of(name))
    return name


def remove(name: str) -> None:
    """Removes a file, if it exists."""
    _remove_own(path_of(name), os.getpid())


def _remove_own(path: str, pid: int) -> None:
    # A forked process does not own the files of its parent.
    if os.getpid() == pid:
        with suppress(FileNotFoundError):
            os.unlink(path)


def intern(digest: bytes, size: int) -> Blob:
    """Returns the blob with a digest."""
    with _lock:
        blob = _blobs.get(digest)
        if blob is None:
            blob = _blobs[digest] = Blob(digest, size)
        return blob


def store(chunks: Sequence[bytes | memoryview], buffers: Sequence[memoryview], origin: Origin) -> Blob:
    """Writes a pickle that consists of chunks, and its buffers. Raises `MessageTooLargeError`."""
    lengths = [sum(map(len, chunks)), *map(len, buffers)]
    head = b"".join(map(_LENGTH.pack, [len(lengths), *lengths]))
    pieces = [head, bytes(-len(head) % ALIGNMENT), *chunks]
    for earlier, buffer in zip(lengths, buffers, strict=False):
        pieces += bytes(-earlier % ALIGNMENT), buffer
    blob = intern(origin.value + _identify(pieces, origin), sum(map(len, pieces)))
    if blob.name is None:
        name = new_name()
        try:
            with open(path_of(name), "xb") as file:
                file.writelines(pieces)
        except BaseException as error:
            remove(name)
            if isinstance(error, OSError):
                place = "its task" if _task_directory else f"{directory()} (set TMPDIR to use another disk)"
                raise no_room(blob.size, place, error.strerror) from None
            raise
        blob.adopt(name)
    return blob


def no_room(size: int, place: str, cause: object) -> MessageTooLargeError:
    """Returns the error for a value that cannot be written."""
    return MessageTooLargeError(
        f"cannot store a value of {size / 2**20:.1f} MB in {place}: {cause}; "
        "free some space there, keep fewer results, or split the value"
    )


def _identify(pieces: Sequence[bytes | memoryview], origin: Origin) -> bytes:
    if origin is not Origin.ARGUMENT:
        return os.urandom(16)
    checksum = hashlib.sha256()
    for piece in pieces:
        checksum.update(piece)
    return checksum.digest()


def _map(path: str, access: int) -> memoryview:
    with open(path, "rb") as file:
        if len(_mappings) >= MAX_MAPPINGS:
            memory = bytearray(os.fstat(file.fileno()).st_size)
            file.readinto(memory)
            return memoryview(memory)
        mapping = mmap.mmap(file.fileno(), 0, access=access)
    _mappings.add(mapping)
    return memoryview(mapping)


def _split(memory: memoryview) -> list[memoryview]:
    [count] = _LENGTH.unpack_from(memory)
    end = (count + 1) * _LENGTH.size
    parts = []
    for (length,) in _LENGTH.iter_unpack(memory[_LENGTH.size : end]):
        start = end + -end % ALIGNMENT
        end = start + length
        parts.append(memory[start:end])
    return parts
