"""The backend with which joblib, and thus scikit-learn, runs its tasks in an executor."""

import logging
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

if TYPE_CHECKING:
    from meseta.executor import ClusterExecutor

logger = logging.getLogger("meseta")


def _run_callback(callback: Callable[[Future[Any]], object], future: Future[Any]) -> None:
    try:
        callback(future)
    except Exception:
        logger.exception("a callback of joblib has failed")


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Submits each batch of tasks as one call."""

    supports_retrieve_callback = True

    def __init__(self, executor: ClusterExecutor, max_workers: int) -> None:
        super().__init__()
        self._executor = executor
        self._max_workers = max_workers
        # With the `Parallel` of each.
        self._unfinished: dict[Future[Any], object] = {}
        # A callback reads the user's iterator, which may wait for other futures or for another `Parallel`.
        self._callback_threads: WeakKeyDictionary[object, ThreadPoolExecutor] = WeakKeyDictionary()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Returns the number of batches that should run at once."""
        if n_jobs == 0:
            raise ValueError("n_jobs must not be 0")
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        # With 1, joblib would run the tasks in this process.
        return max(self._max_workers + 1 + (n_jobs or -1), 2)

    def submit(
        self, func: Callable[[], object], callback: Callable[[Future[Any]], object] | None = None
    ) -> Future[Any]:
        """Starts a batch."""
        try:
            future: Future[Any] = self._executor.submit(func)
        except Exception as error:
            # Most batches are submitted by callbacks, whose exceptions would never reach the user.
            future = Future()
            future.set_exception(error)
        parallel = getattr(callback, "parallel", self)
        self._unfinished[future] = parallel
        future.add_done_callback(self._unfinished.pop)
        if callback is not None:
            thread = self._callback_threads.setdefault(parallel, ThreadPoolExecutor(1, "meseta-joblib"))
            future.add_done_callback(lambda done: thread.submit(_run_callback, callback, done))
        return future

    # The name in joblib before 1.5.
    apply_async = submit

    def retrieve_result_callback(self, out: Future[Any]) -> object:
        """Returns the results of a finished batch."""
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Aborts the remaining batches after a failure or Ctrl-C."""
        for future, parallel in self._unfinished.copy().items():
            # Several `Parallel` objects can share this backend.
            if getattr(parallel, "_aborting", True):
                self._executor.abort(future)

    def terminate(self) -> None:
        """Forgets the durations of the batches. The executor continues."""
        self.reset_batch_stats()
