"""Gives the script's functions and classes to the processes that a call starts with `multiprocessing`.

With the start methods `spawn` and `forkserver`, a child imports the script again. A worker has no such file.
"""

import multiprocessing.spawn
import sys
from typing import Any

from meseta import _script
from meseta._payload import Deferred


def pass_script_to_children() -> None:
    """Adds the global variables to the data that each such child unpickles first."""
    original = multiprocessing.spawn.get_preparation_data

    def with_variables(name: str) -> dict[str, Any]:
        # The child needs the paths in order to import this package.
        set_paths = Deferred(exec, ("import sys; sys.path[:] = paths", {"paths": sys.path}))
        install = Deferred(_script.install_in_child, (_script.variables_for_child(),))
        data = original(name)
        data.pop("init_main_from_path", None)
        return data | {"meseta": (set_paths, install)}

    multiprocessing.spawn.get_preparation_data = with_variables
