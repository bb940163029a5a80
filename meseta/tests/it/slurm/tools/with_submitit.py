"""Runs the case that the argument names through submitit's executor for Slurm."""

import os
import signal
import sys

import submitit


def array():
    executor.update_parameters(slurm_array_parallelism=2)
    jobs = executor.map_array(lambda number: 12 // number, [1, 2, 0])
    assert [job.result() for job in jobs[:2]] == [12, 6]
    assert "ZeroDivisionError" in str(jobs[2].exception())
    assert jobs[0].get_info(mode="force")["NodeList"].startswith("127.0.0.")


def nodes():
    def place():
        own = submitit.JobEnvironment()
        return own.node, own.local_rank, own.num_tasks, len(own.hostnames)

    executor.update_parameters(nodes=2, tasks_per_node=2)
    places = executor.submit(place).results()
    assert places == [(node, rank, 4, 2) for node in (0, 1) for rank in (0, 1)], places


class Training:
    def __call__(self, checkpoint=None):
        if checkpoint is None:
            signal.pause()
        return checkpoint, os.environ["SLURM_RESTART_COUNT"]

    def checkpoint(self):
        return submitit.helpers.DelayedSubmission(self, "saved")


def timeout():
    # The job must requeue itself with its own token.
    executor.update_parameters(timeout_min=1, slurm_signal_delay_s=40)
    assert executor.submit(Training()).result() == ("saved", "1")


executor = submitit.AutoExecutor(folder="logs/%j")
assert executor.cluster == "slurm"
executor.update_parameters(timeout_min=5, mem_gb=1)
globals()[sys.argv[1]]()
