"""Runs jobs, functions and frameworks on a Meseta cluster.

Start with `Client` for jobs, and with `ClusterExecutor` for functions and actors. `meseta.framework` has
the driver for schedulers of your own, and `meseta.models` has all types of the API.
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meseta._actor import Actor, ActorGroup
    from meseta._payload import Shared
    from meseta._stream import Stream
    from meseta.client import Client
    from meseta.errors import (
        ActorDiedError,
        ActorKilledError,
        CallAbortedError,
        CallError,
        IncompleteOutputWarning,
        JobFailedError,
        LoginError,
        MesetaError,
        MessageTooLargeError,
        NotFoundError,
        RemoteError,
        RequestError,
        UnavailableError,
        ValueLostError,
        WorkerLostError,
        WorkerStartError,
    )
    from meseta.executor import ClusterExecutor
    from meseta.job import Job
    from meseta.local import LocalCluster
    from meseta.models import JobSpec, TaskSize
    from meseta.sandbox import LogChunk

__all__ = [
    "Actor",
    "ActorDiedError",
    "ActorGroup",
    "ActorKilledError",
    "CallAbortedError",
    "CallError",
    "Client",
    "ClusterExecutor",
    "IncompleteOutputWarning",
    "Job",
    "JobFailedError",
    "JobSpec",
    "LocalCluster",
    "LogChunk",
    "LoginError",
    "MesetaError",
    "MessageTooLargeError",
    "NotFoundError",
    "RemoteError",
    "RequestError",
    "Shared",
    "Stream",
    "TaskSize",
    "UnavailableError",
    "ValueLostError",
    "WorkerLostError",
    "WorkerStartError",
]

# Names are imported at their first use, because a worker may lack the libraries of `models` and what follows.
_MODULES = (
    "errors",
    "_payload",
    "_actor",
    "_stream",
    "executor",
    "models",
    "sandbox",
    "job",
    "client",
    "local",
)

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name in _MODULES:
            return importlib.import_module(f"meseta.{name}")
        if name in __all__:
            for module in map(__getattr__, _MODULES):
                if hasattr(module, name):
                    return globals().setdefault(name, getattr(module, name))
        raise AttributeError(f"module 'meseta' has no attribute '{name}'")

    def __dir__() -> list[str]:
        return [*globals(), *__all__]
