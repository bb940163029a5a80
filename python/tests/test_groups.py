"""Actors that start together."""

import os
import socket
from collections.abc import Iterator

import pytest
from support import Gate, eventually, journal_class, running_tasks

import meseta
from meseta import Client, ClusterExecutor, JobSpec, TaskSize

pytestmark = pytest.mark.usefixtures("meseta_client")
Journal = journal_class()


@pytest.fixture
def executor() -> Iterator[ClusterExecutor]:
    executor = ClusterExecutor(mem="256MB")
    yield executor
    executor.terminate_workers()


def test_ranks_fill_as_few_hosts_as_possible(executor: ClusterExecutor) -> None:
    group = executor.spawn_group(Journal, size=4, cpus=2)

    def read(name: str) -> list[str]:
        values: list[str] = group.run(os.getenv, name).result()
        return values

    assert read("RANK") == ["0", "1", "2", "3"]
    assert read("LOCAL_RANK") == ["0", "1", "0", "1"]
    assert {*read("WORLD_SIZE")} == {"4"}
    assert {*read("LOCAL_WORLD_SIZE"), *read("OMP_NUM_THREADS")} == {"2"}
    assert len({*zip(read("MASTER_ADDR"), map(int, read("MASTER_PORT")), strict=True)}) == 1
    group[0].run(lambda: socket.create_server(("", int(os.environ["MASTER_PORT"]))).close()).result()
    group[2].add("only")
    assert group.read().result() == [[], [], ["only"], []]


def test_function_can_start_and_call_a_group(executor: ClusterExecutor) -> None:
    def trial() -> object:
        return executor.spawn_group(Journal, size=2).run(os.getenv, "RANK").result()

    assert executor.submit(trial).result() == ["0", "1"]


def test_no_rank_starts_until_all_have_room(
    executor: ClusterExecutor, meseta_client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    blocker = JobSpec(name="blocker", type="service", command="sleep 600", resources=TaskSize(cpus=4))
    job = meseta_client.submit(blocker)
    job.wait()
    future = executor.spawn_group(Journal, size=2, cpus=3).read()
    eventually(lambda: "is waiting" in caplog.text)
    assert not running_tasks(meseta_client, "python-journal")
    job.stop()
    assert future.result() == [[], []]


def test_group_that_cannot_exist_is_explained(executor: ClusterExecutor) -> None:
    with pytest.raises(ValueError, match="must divide"):
        executor.spawn_group(Journal, size=3, per_host=2)
    with pytest.raises(meseta.WorkerStartError, match="never fit"):
        executor.spawn_group(Journal, size=3, cpus=4).read().result()
    with pytest.raises(meseta.ActorDiedError, match=r"(?s)constructor of rank.*not iterable"):
        executor.spawn_group(Journal, 5, size=2).read().result()


def test_exception_of_one_rank_arrives_while_the_others_wait(executor: ClusterExecutor, gate: Gate) -> None:
    blocked = gate.function()
    group = executor.spawn_group(Journal, size=2)
    assert isinstance(
        group.run(lambda: 1 / int(os.environ["RANK"]) and blocked()).exception(), ZeroDivisionError
    )
    gate.await_call().send(b"1")
    assert group.read().result() == [[], []]


@pytest.mark.parametrize("per_host", [1, 2])
def test_crash_of_one_rank_restarts_all(executor: ClusterExecutor, per_host: int) -> None:
    group = executor.spawn_group(Journal, size=2, per_host=per_host, restarts=1)
    group.add(1)
    with pytest.raises(meseta.WorkerLostError, match="status 7"):
        group.run(lambda: os.environ["RANK"] == "1" and os._exit(7)).result()
    assert group.read().result() == [[], []]
    group[0].run(os._exit, 7).exception()
    with pytest.raises(meseta.ActorDiedError, match="no restarts left"):
        group.read().result()


def test_preempted_call_is_repeated_on_all_ranks(meseta_client: Client, gate: Gate) -> None:
    with ClusterExecutor(job_fields={"class": "scavenger", "kill_grace": "1s"}) as executor:
        future = executor.spawn_group(Journal, size=2, per_host=1, restarts=1, retries=1).run(gate.function())
        for number in range(2):
            connections = [gate.await_call(), gate.await_call()]
            spec = JobSpec(name=f"first-{number}", type="batch", command="true", resources=TaskSize(cpus=4))
            meseta_client.submit(spec).wait()
            assert [connection.recv(1) for connection in connections] == [b"", b""]
        for _ in range(2):
            gate.await_call().send(b"1")
        assert future.result() == [b"1", b"1"]
