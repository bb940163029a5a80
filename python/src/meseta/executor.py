"""Runs Python functions and actors on a cluster."""

import functools
import inspect
import itertools
import os
import threading
import time
from annotationlib import Format
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from concurrent.futures import Executor, Future
from contextlib import AbstractContextManager
from types import ModuleType, TracebackType
from typing import TYPE_CHECKING, Any, cast

from meseta._actor import Actor, ActorGroup, Find, Kill, Spawn, Target, class_of, has_async_methods
from meseta._future import MAX_PENDING_CALLS, CallFuture
from meseta._payload import Handle, Payload, Reference, Shared
from meseta._pickling import Function, pack_call, share

if TYPE_CHECKING:
    from meseta._scheduler import Scheduler
    from meseta.client import Client


_MIN_LEASE_SECS = 5.0
_ASYNC_CONCURRENCY = 1000


class ClusterExecutor(Executor, Handle):
    """Runs functions on a cluster, as `ProcessPoolExecutor` does on one host, and actors.

    Each worker is a task of a pool, and runs one call at a time. The agents need this minor version of
    Python, but neither this package nor a shared file system. Functions and actors can use the executor too.

    Args:
        max_workers: Maximum number of workers for functions. Calls start as soon as one has room.
        initializer: A function that each worker for functions runs first, for example to load a model into
            a global variable. If it fails, calls raise `WorkerStartError`.
        initargs: The arguments of the initializer.
        client: The cluster. Default: `Client()`.
        cpus: CPUs of each worker. Default: 1 (0.1 for an actor), or a part of the agent for each GPU.
        mem: Memory of each worker, such as `"2GB"`. Default: 512 MB, or a part of the agent for each GPU.
        gpus: GPUs of each worker, or its part of one GPU, such as `0.25`.
        gpu_type: The model of the GPUs, such as `"a100"`.
        gpu_mem: Minimum memory of each GPU or part, such as `"40GB"`.
        image: A container image with Python and `sh`.
        python: The interpreter on the agents. Default: the path of this one if it exists there, or else the
            Python in their `PATH`.
        project: A directory that is copied to each worker, where uv installs its `uv.lock`.
        modules: Your own modules and packages, which are copied to each worker.
        retries: How often a function or a start is repeated after losing a worker, not after an exception.
            This includes a function whose large result is lost before it is used.
            A function that a drain or a preemption has interrupted is always repeated.
        max_pending: Number of unfinished calls of functions, or of one actor, at which a further call waits.
        max_tasks_per_child: Number of calls after which a worker is replaced. Default: no limit.
        idle_timeout: Seconds after which an idle worker releases its resources.
        lease: Seconds after which the cluster stops the workers if this host has died or is cut off.
        name: The start of the names of the jobs.
        job_fields: Further fields of the job file, such as `{"time_limit": "2h"}`.
    """

    def __init__(
        self,
        max_workers: int = 8,
        *,
        initializer: Callable[..., object] | None = None,
        initargs: Sequence[Any] = (),
        client: "Client | None" = None,  # noqa: UP037, because `inspect.signature` evaluates it
        cpus: float | None = None,
        mem: str | None = None,
        gpus: float = 0,
        gpu_type: str | None = None,
        gpu_mem: str | None = None,
        image: str | None = None,
        python: str | None = None,
        project: str | os.PathLike[str] | None = None,
        modules: Iterable[ModuleType] = (),
        retries: int = 0,
        max_pending: int = MAX_PENDING_CALLS,
        max_tasks_per_child: int | None = None,
        idle_timeout: float = 10,
        lease: float = 600,
        name: str = "python",
        job_fields: Mapping[str, Any] | None = None,
    ) -> None:
        # Workers import this module too, and may lack the libraries that these two need.
        from meseta._launch import WorkerTemplate
        from meseta._scheduler import PoolLimits, Scheduler, check_size

        if min(max_workers, max_pending) < 1 or (max_tasks_per_child is not None and max_tasks_per_child < 1):
            raise ValueError("max_workers, max_pending and max_tasks_per_child must be at least 1")
        check_size(max_workers)
        if lease < _MIN_LEASE_SECS:
            raise ValueError(f"the lease must last at least {_MIN_LEASE_SECS:g} seconds")
        initialization = _pack_initializer(initializer, initargs)
        fields: dict[str, Any] = {"image": image, **(job_fields or {})}
        size = _given(cpus=cpus, mem=mem, gpus=gpus, gpu_type=gpu_type, gpu_mem=gpu_mem)
        fields["resources"] = size | fields.get("resources", {})
        template = WorkerTemplate(
            client,
            name=name,
            python=python,
            project=project,
            modules=modules,
            lease_secs=lease,
            fields=fields,
        )
        limits = PoolLimits(max_workers, retries, max_pending, max_tasks_per_child, idle_timeout)
        scheduler = Scheduler(template, limits, initialization)
        self._scheduler: Scheduler | None = scheduler
        self._target: Target = scheduler.open()

    def __getstate__(self) -> dict[str, object]:
        return {"_scheduler": None, "_target": Reference(self._target)}

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> CallFuture[T]:
        """Queues a call. It pickles the function and the arguments at once, and raises if that fails.

        If the arguments contain futures, the call waits for them, and gets their results instead. Besides the
        function's own exceptions, the returned future can have a `CallError` or a `RemoteError`.
        If the function returns a generator, the result is a `Stream` of its items.
        """
        return self._target.call(pack_call(fn, args, kwargs))

    def map[T](
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        progress: bool = False,
        **options: Any,
    ) -> Iterator[T]:
        """Works like `Executor.map`, and sends `chunksize` items in each call to a worker.

        With `progress`, a bar in the terminal or the notebook counts the finished items.
        """
        if chunksize < 1:
            raise ValueError("chunksize must be at least 1")
        is_chunked = chunksize > 1
        items = zip(*iterables, strict=False)
        calls: Iterator[Any] = items
        if is_chunked:
            calls = iter(lambda: (list(itertools.islice(items, chunksize)),), ([],))
        bar = _ProgressBar(iterables) if progress else None
        mapper = _Mapper(self._target, fn, timeout, is_chunked, bar)
        results: Iterator[Any] = mapper.map(fn, mapper.while_timely(calls), timeout=timeout, **options)
        return itertools.chain.from_iterable(results) if is_chunked else results

    def share[T](self, value: T) -> Shared[T]:
        """Pickles a value once for many calls. Its NumPy arrays are read-only there, and are not copied."""
        return share(value)

    def joblib(self) -> AbstractContextManager[object]:
        """Returns a context in which joblib, and thus scikit-learn, runs its tasks in this executor."""
        from joblib import parallel_config

        from meseta._joblib import Backend

        backend = Backend(self, self._own_scheduler().limits.max_workers)
        return cast(AbstractContextManager[object], parallel_config(backend, n_jobs=-1))

    def spawn(
        self,
        cls: Callable[..., object],
        /,
        *args: Any,
        name: str | None = None,
        restarts: int | None = None,
        retries: int | None = None,
        replicas: int | None = None,
        concurrency: int | None = None,
        cpus: float | None = None,
        mem: str | None = None,
        gpus: float | None = None,
        **kwargs: Any,
    ) -> Actor:
        """Creates `cls(*args, **kwargs)` in a worker of its own, and returns its handle without waiting.

        The actor ends with the executor, with `kill`, or when it has no name, no handles and no calls.

        Args:
            cls: A class, or a function that returns the object.
            *args: The arguments of the constructor.
            name: A name for `ClusterExecutor.actor`.
            restarts: How often each replica is created anew after losing its worker. Default: never.
                Preemptions and drains do not count.
            retries: How often a call that may have run is repeated after a restart. Default: never.
            replicas: Number of objects, each in its own worker. A call goes to any free one. Default: 1.
            concurrency: Number of simultaneous calls of an object. Default: 1, or 1000 with `async` methods.
            cpus: CPUs of the worker. Default: those of the executor.
            mem: Memory of the worker. Default: that of the executor.
            gpus: GPUs of the worker. Default: those of the executor.
            **kwargs: Further arguments of the constructor.
        """
        size = _given(cpus=cpus, mem=mem, gpus=gpus)
        counts = _given(replicas=replicas, concurrency=concurrency)
        repetitions = _given(restarts=restarts, retries=retries)
        command = _describe_actor(cls, args, kwargs, name, size, counts, repetitions)
        default_concurrency = _ASYNC_CONCURRENCY if command.is_async else 1
        command = command._replace(replicas=replicas or 1, concurrency=concurrency or default_concurrency)
        return cast(Actor, self._target.begin(command, pack_call(cls, args, kwargs)).result().value())

    def spawn_group(
        self,
        cls: Callable[..., object],
        /,
        *args: Any,
        size: int,
        per_host: int | None = None,
        name: str | None = None,
        restarts: int | None = None,
        retries: int | None = None,
        cpus: float | None = None,
        mem: str | None = None,
        gpus: float | None = None,
        **kwargs: Any,
    ) -> ActorGroup:
        """Creates `size` actors that start together or not at all, for example to train one model.

        Each actor has the variables `RANK`, `WORLD_SIZE`, `LOCAL_RANK`, `LOCAL_WORLD_SIZE`, `MASTER_ADDR` and
        `MASTER_PORT`, as under `torchrun`. A method of the handle calls all actors, and returns a future of
        the list of their results. If one actor is lost, all of them end.

        Args:
            cls: A class, or a function that returns the object.
            *args: The arguments of each constructor.
            size: Number of actors.
            per_host: Number of actors on each host, which must divide `size`. They share one task, and see
                each other's GPUs. Default: as many as fit.
            name: A name for `ClusterExecutor.actor`.
            restarts: How often all actors are created anew after losing one. Default: never. Preemptions and
                drains do not count.
            retries: How often an interrupted call is repeated on all its actors. Default: never.
            cpus: CPUs of each actor. Default: those of the executor.
            mem: Memory of each actor. Default: that of the executor.
            gpus: GPUs of each actor. Default: those of the executor.
            **kwargs: Further arguments of each constructor.
        """
        resources = _given(cpus=cpus, mem=mem, gpus=gpus)
        counts = _given(size=size, per_host=per_host)
        repetitions = _given(restarts=restarts, retries=retries)
        command = _describe_actor(cls, args, kwargs, name, resources, counts, repetitions)
        if size % (per_host or 1):
            raise ValueError(
                f"cannot put {per_host} of {size} actors on each host; per_host must divide size"
            )
        command = command._replace(replicas=size, is_group=True, per_host=per_host)
        return cast(ActorGroup, self._target.begin(command, pack_call(cls, args, kwargs)).result().value())

    def actor(self, name: str) -> Actor:
        """Returns the living actor that was spawned with this name, or raises `LookupError`."""
        return cast(Actor, self._target.begin(Find(name)).result().value())

    def kill(self, actor: Actor) -> None:
        """Ends an actor for good. Its unfinished and later calls fail with `ActorKilledError`."""
        actor._meseta_target.begin(Kill()).result().value()

    def abort(self, future: Future[Any]) -> None:
        """Cancels a call, and stops its worker if the call is running already.

        A running call fails with `CallAbortedError`, unless its result arrives first. In an actor with
        `async` methods, only the call's task is cancelled. For a call that any other actor has received,
        this method raises `ValueError`, because only `kill` can stop that actor.
        """
        if not future.cancel():
            self._own_scheduler().abort(future)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Accepts no further calls, and ends the workers and the actors after the remaining ones."""
        self._own_scheduler().shut_down(cancel_futures=cancel_futures)
        if wait:
            self._own_scheduler().join()

    def terminate_workers(self) -> None:
        """Aborts all calls, and shuts the executor down. Large results that nobody has read are lost."""
        self._own_scheduler().terminate()

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc_val: BaseException | None,
        exc_tb: TracebackType | None,
    ) -> None:
        # A script that has failed must not occupy the cluster with its remaining calls.
        try:
            if exc_val is None or (isinstance(exc_val, SystemExit) and not exc_val.code):
                self.shutdown()
        finally:
            self.terminate_workers()

    def _own_scheduler(self) -> Scheduler:
        if self._scheduler is None:
            raise RuntimeError(
                "only the program that has created an executor can abort calls or shut it down"
            )
        return self._scheduler


class _ProgressBar:
    """Counts the items of one `map`, and closes its bar after the last one."""

    def __init__(self, iterables: Sequence[Iterable[Any]]) -> None:
        from tqdm.auto import tqdm

        lengths = [len(iterable) for iterable in iterables if isinstance(iterable, Sized)]
        self._bar = tqdm(total=min(lengths, default=None), unit="item")
        self._lock = threading.Lock()
        # The submission counts as one.
        self._unfinished = 1

    def follow(self, future: Future[Any], items: int) -> None:
        """Counts the items of a call when that has ended."""
        with self._lock:
            self._unfinished += 1
        future.add_done_callback(lambda future: self.advance(0 if future.cancelled() else items))

    def advance(self, items: int) -> None:
        """Records the end of a call, or that of the submission."""
        with self._lock:
            self._unfinished -= 1
            self._bar.update(items)
            if not self._unfinished:
                self._bar.close()


class _Mapper(Executor):
    """Submits the calls of one `map`, and pickles their function once."""

    def __init__(
        self,
        target: Target,
        function: object,
        timeout: float | None,
        is_chunked: bool,
        bar: _ProgressBar | None,
    ) -> None:
        self._is_late = False
        self._target = target
        self._function = Function(function, takes_chunks=is_chunked)
        self._is_chunked = is_chunked
        self._bar = bar
        self._deadline = None if timeout is None else time.monotonic() + timeout

    def while_timely[T](self, calls: Iterator[T]) -> Iterator[T]:
        """Yields the arguments of the calls until one of those has found no room before the deadline."""
        try:
            yield from itertools.takewhile(lambda _: not self._is_late, calls)
        finally:
            if self._bar is not None:
                self._bar.advance(0)

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        [arguments] = args
        request = self._function.pack_call(arguments, kwargs)
        try:
            future = self._target.call(request, self._deadline)
        except TimeoutError:
            self._is_late = True
            # The iterator raises the error when it reaches an unfinished future, and cancels the rest.
            return Future()
        future.add_done_callback(CallFuture._prefetch)  # type: ignore[arg-type]
        if self._bar is not None:
            self._bar.follow(future, len(arguments[0]) if self._is_chunked else 1)
        return future


def _given(**values: Any) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}


def _pack_initializer(initializer: Callable[..., object] | None, args: Sequence[Any]) -> Payload | None:
    from meseta._call import Call

    if initializer is None:
        if args:
            raise ValueError("initargs needs an initializer")
        return None
    if not callable(initializer):
        raise TypeError("the initializer must be callable")
    request = pack_call(initializer, args, {})
    if any(isinstance(part, Call) for part in request.parts()):
        raise TypeError("an initializer cannot use futures; pass their results")
    return request


def _describe_actor(
    cls: Callable[..., object],
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    name: str | None,
    resources: dict[str, Any],
    counts: dict[str, int],
    repetitions: dict[str, int],
) -> Spawn:
    """Checks the options that the user has given, and returns the command for a single object."""
    for options, minimum in (counts, 1), (repetitions, 0):
        if invalid := [option for option, count in options.items() if count < minimum]:
            raise ValueError(f"{invalid[0]} must be at least {minimum}")
    _check_constructor(cls, args, kwargs, resources | counts | repetitions | _given(name=name))
    origin = class_of(cls)
    methods = [key for key, _ in inspect.getmembers(origin, callable) if not key.startswith("__")]
    shows_methods = inspect.isclass(origin) and not hasattr(origin, "__getattr__")
    return Spawn(
        class_name=getattr(origin, "__name__", type(origin).__name__),
        methods=frozenset(methods) if shows_methods else None,
        name=name,
        resources=resources,
        restarts=repetitions.get("restarts", 0),
        retries=repetitions.get("retries", 0),
        replicas=1,
        concurrency=1,
        is_async=has_async_methods(cls),
    )


def _check_constructor(
    cls: Callable[..., object], args: tuple[Any, ...], kwargs: dict[str, Any], options: Iterable[str]
) -> None:
    """Rejects an option of `spawn` that may be meant for the constructor."""
    try:
        signature = inspect.signature(cls, annotation_format=Format.FORWARDREF)
    except ValueError:
        # Some built-in classes have no signature.
        return
    given = set(signature.bind_partial(*args, **kwargs).arguments)
    if isinstance(cls, functools.partial):
        given.update(cls.keywords)
    for option in options:
        if option in signature.parameters and option not in given:
            raise TypeError(
                f"both spawn and the constructor have the parameter '{option}'; "
                "pass the constructor's argument by position, or with functools.partial"
            )
