"""The backend with which joblib, and thus scikit-learn, runs its tasks in an executor."""

from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from meseta._future import is_completing

if TYPE_CHECKING:
    from meseta.executor import ClusterExecutor


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Submits each batch of tasks as one call."""

    supports_retrieve_callback = True

    def __init__(self, executor: "ClusterExecutor", max_workers: int) -> None:
        super().__init__()
        self._executor = executor
        self._max_workers = max_workers
        self._unfinished: set[Future[Any]] = set()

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
        # joblib holds a lock that its callbacks need, so this thread must not wait for room.
        token = is_completing.set(True)
        try:
            future: Future[Any] = self._executor.submit(func)
        except Exception as error:
            # Most batches are submitted by callbacks, whose exceptions would never reach the user.
            future = Future()
            future.set_exception(error)
        finally:
            is_completing.reset(token)
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    # The name in joblib before 1.5.
    apply_async = submit

    def retrieve_result_callback(self, out: Future[Any]) -> object:
        """Returns the results of a finished batch."""
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Aborts the remaining batches after a failure or Ctrl-C."""
        for future in self._unfinished.copy():
            self._executor.abort(future)

    def terminate(self) -> None:
        """Forgets the durations of the batches. The executor continues."""
        self.reset_batch_stats()
