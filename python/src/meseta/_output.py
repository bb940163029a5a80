"""Prints the output of a worker in the owner's terminal."""

import logging
import sys
import threading

from meseta._transport import Transport
from meseta.errors import IncompleteOutputWarning, MesetaError
from meseta.models import TaskReport
from meseta.sandbox import BOTH_STREAMS, OutputReader, Stream

logger = logging.getLogger("meseta.executor")

FIRST_PAUSE_SECS = 0.1
MAX_PAUSE_SECS = 1.0
STDERR_TAIL_CHARS = 1000
MAX_LINE_CHARS = 64 << 10


class OutputForwarder:
    """Prints whole lines, each with its origin. It has a thread, because a read from a silent host hangs."""

    def __init__(self, transport: Transport, task: TaskReport, origin: str) -> None:
        self.stderr_tail = ""
        self._origin = origin
        self._reader = OutputReader(transport, task, BOTH_STREAMS, attached=True)
        self._unfinished = dict.fromkeys(BOTH_STREAMS, "")
        self._closed = threading.Event()
        self._has_ended = False
        self._thread = threading.Thread(target=self._run, name="meseta-output", daemon=True)
        self._thread.start()

    def finish(self, timeout: float) -> None:
        """Prints the rest of the output of a task that has ended."""
        self._has_ended = True
        self.close()
        self._thread.join(timeout)

    def close(self) -> None:
        """Lets the thread end."""
        self._closed.set()

    def _run(self) -> None:
        pause = FIRST_PAUSE_SECS
        while not self._closed.wait(pause):
            if self._forward():
                pause = FIRST_PAUSE_SECS
            elif pause < MAX_PAUSE_SECS:
                pause = min(pause * 2, MAX_PAUSE_SECS)
            else:
                self._end_lines()
        if self._has_ended:
            self._forward()
        self._end_lines()

    def _forward(self) -> bool:
        has_output = False
        try:
            for chunk in self._reader.read(has_ended=self._has_ended):
                has_output = True
                if chunk.stream == "stderr":
                    self.stderr_tail = (self.stderr_tail + chunk.text)[-STDERR_TAIL_CHARS:]
                self._print(chunk.stream, chunk.text)
        except (MesetaError, IncompleteOutputWarning) as error:
            # The next read continues at the same offsets.
            logger.info("cannot read the output of %s: %s", self._origin, error)
        return has_output

    def _end_lines(self) -> None:
        for stream in BOTH_STREAMS:
            if self._unfinished[stream]:
                self._print(stream, "\n")

    def _print(self, stream: Stream, text: str) -> None:
        lines = (self._unfinished[stream] + text).splitlines(keepends=True)
        is_unfinished = not text.endswith(("\n", "\r")) and len(lines[-1]) < MAX_LINE_CHARS
        self._unfinished[stream] = lines.pop() if is_unfinished else ""
        labeled = "".join(f"[{self._origin}] {line}" for line in lines)
        file = getattr(sys, stream)
        try:
            encoding = getattr(file, "encoding", None) or "utf-8"
            print(
                labeled.encode(encoding, "backslashreplace").decode(encoding), end="", file=file, flush=True
            )
        except Exception as error:
            # The task would block if this thread stopped reading.
            logger.info("cannot print the output of %s: %s", self._origin, error)
