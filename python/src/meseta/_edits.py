"""Detects that the user has edited a module whose old form the workers may run."""

import logging
import os
import site
import sys
import sysconfig
import threading
import time
from dataclasses import dataclass
from types import ModuleType

logger = logging.getLogger("meseta.executor")

# A reload is detected at once, and a change of only the file after this time.
CHECK_SECS = 1.0


@dataclass
class _Source:
    module: ModuleType
    path: str
    spec: object
    """A reload replaces it."""
    modified_at: float | None


class EditWatch:
    """Watches the imported modules that belong neither to Python nor to an installed library."""

    def __init__(self) -> None:
        paths = sysconfig.get_paths()
        libraries = [paths["stdlib"], *site.getsitepackages(), site.getusersitepackages()]
        self._libraries = tuple(os.path.join(directory, "") for directory in libraries)
        self._created_at = time.time()
        self._checked_at = time.monotonic()
        # The script itself travels with each call.
        self._seen = {"__main__", "__mp_main__"}
        self._module_count = 0
        self._sources: dict[str, _Source] = {}
        self._lock = threading.Lock()
        self._add_imports(is_first=True)

    def check(self) -> None:
        """Warns once about each change."""
        with self._lock:
            if len(sys.modules) != self._module_count:
                self._add_imports(is_first=False)
            is_due = time.monotonic() - self._checked_at >= CHECK_SECS
            if is_due:
                self._checked_at = time.monotonic()
            for name, source in self._sources.items():
                module = sys.modules.get(name, source.module)
                if is_due or getattr(module, "__spec__", None) is not source.spec:
                    source.spec = getattr(module, "__spec__", None)
                    self._compare(name, source)

    def _add_imports(self, *, is_first: bool) -> None:
        modules = dict(sys.modules)
        self._module_count = len(modules)
        for name in modules.keys() - self._seen:
            self._seen.add(name)
            module = modules[name]
            # Any attribute of a lazy module could import it.
            attributes = object.__getattribute__(module, "__dict__") if type(module) is ModuleType else {}
            path = attributes.get("__file__")
            if isinstance(path, str) and not path.startswith(self._libraries):
                source = _Source(module, path, attributes.get("__spec__"), _modified_at(path))
                self._sources[name] = source
                if not is_first and (source.modified_at or 0) > self._created_at:
                    _warn(name, source)

    def _compare(self, name: str, source: _Source) -> None:
        modified_at = _modified_at(source.path)
        if modified_at is not None and modified_at != source.modified_at:
            source.modified_at = modified_at
            _warn(name, source)


def _modified_at(path: str) -> float | None:
    try:
        return os.stat(path).st_mtime
    except OSError:
        # The module is in an archive, or an editor is replacing the file.
        return None


def _warn(name: str, source: _Source) -> None:
    logger.warning(
        "the module %s has changed since the executor was created, so workers may run its old form; "
        "create a new executor to use the present %s",
        name,
        source.path,
    )
