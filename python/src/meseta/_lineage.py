"""Records which function has made a large result, so that it can run again if that result is lost."""

import logging
import weakref
from collections.abc import Callable
from typing import Any

from meseta._blob import Blob, Origin
from meseta._bridge import Loss
from meseta._call import Call
from meseta._future import Outcome
from meseta._payload import Payload
from meseta._values import Value

logger = logging.getLogger("meseta.executor")

# Maximum size of the arguments that the script retains only for recipes.
MAX_RETAINED_BYTES = 1 << 30
# Maximum length of a chain of recipes. An endless loop of calls must not use ever more memory.
MAX_DEPTH = 100


class _Retained:
    """Counts bytes against the limit for as long as it exists."""

    total = 0

    def __init__(self, size: int, blob: Blob | None = None) -> None:
        self.blob = blob
        self._size = size
        _Retained.total += size

    def __del__(self) -> None:
        _Retained.total -= self._size


_arguments: weakref.WeakValueDictionary[bytes, _Retained] = weakref.WeakValueDictionary()


class CallRecipe:
    """A call that retains its arguments from the script, but not the results of earlier calls."""

    def __init__(self, call: Call) -> None:
        self.depth = 1
        self._pool = call.pool
        self._retries_used = call.retries_used
        self._small_parts = _Retained(sum(len(part) for part in call.request.parts() if type(part) is bytes))
        self._request = _convert(call.request, self._detach)

    def repeat(self, loss: Loss | None, done: Callable[[Value | str], None]) -> Call | None:
        """Runs the call again, if that is allowed. Without a loss, only a later call needs its result."""
        call = Call(self._pool, _convert(self._request, _attach), None, retries_used=self._retries_used)
        if loss is not None and not loss.is_planned(can_outlast_limit=True):
            call.retries_used += 1
        if call.retries_used > self._pool.retries or self._pool.has_ended():
            return None
        self._retries_used = call.retries_used
        if loss is not None:
            logger.warning("repeating a call whose result is lost, because %s", loss.message)
        call.listeners.append(lambda outcome: done(_new_value(outcome)))
        self._pool.add(call)
        return call

    def _detach(self, blob: Blob) -> _Retained | Value:
        if blob.name is not None and blob.origin is not Origin.RESULT:
            return _arguments.get(blob.digest) or _arguments.setdefault(
                blob.digest, _Retained(blob.size, blob)
            )
        value = Value.of(blob)
        if value.recipe is not None:
            self.depth = max(self.depth, value.recipe.depth + 1)
        return value


def remember(call: Call, result: Payload) -> None:
    """Gives the large result of a function its recipe."""
    blob = _result_blob(result)
    # Actors and streams would live as long as the recipe, and have changed since the call.
    if blob is None or not call.is_repeatable or call.request.has_handles():
        return
    recipe = CallRecipe(call)
    if recipe.depth <= MAX_DEPTH and _Retained.total <= MAX_RETAINED_BYTES:
        Value.of(blob).recipe = recipe


def _result_blob(result: Payload) -> Blob | None:
    """Returns the blob that has the whole result. A payload can wrap it together with global variables."""
    for payload in result, *result.references[:1]:
        if isinstance(payload, Payload) and isinstance(blob := payload.data, Blob):
            return blob if blob.origin is Origin.RESULT and not payload.references else None
    return None


def _new_value(outcome: Outcome) -> Value | str:
    if outcome.has_failed:
        return f"The repetition of its call has failed: {outcome.traceback or outcome.error()}"
    blob = _result_blob(outcome.payload)
    return (
        "The repetition of its call has returned another kind of result." if blob is None else Value.of(blob)
    )


def _attach(part: _Retained | Value) -> Blob | None:
    return part.blob if isinstance(part, _Retained) else part.blob()


def _convert(payload: Payload, convert_blob: Callable[[Any], Any]) -> Payload:
    data = payload.data if isinstance(payload.data, bytes) else convert_blob(payload.data)
    return Payload(data, tuple(_convert(part, convert_blob) for part in payload.references))
