"""Logins, failovers and lost agents, with masters and agents as separate processes. They need root."""

import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from daemons import Daemons
from support import Gate, Recorder, eventually, journal_class, running

import meseta
from meseta import Client, ClusterExecutor, JobSpec
from meseta._login import find_program
from meseta._session import INPUT_HEADERS, Stream, _input_record
from meseta._transport import api_target
from meseta._wire import PRIVATE_DIRECTORY
from meseta._worker import MAX_SILENCE_SECS
from meseta.framework import SchedulerDriver, Task
from meseta.sandbox import sandbox_target


@pytest.fixture
def daemons(public_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemons]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(public_directory))
    with Daemons(public_directory) as daemons:
        daemons.callback(daemons.kill_tasks)
        yield daemons


def test_context_works_across_a_new_authority_until_its_user_is_removed(daemons: Daemons) -> None:
    daemons.start_masters(1)
    daemons.start_agent()
    token = daemons.add_member()
    subprocess.run(
        [find_program(), "auth", "context", "add", "lab", daemons.masters[0], f"--token={token}"], check=True
    )
    client = Client(team="ml")
    job = client.submit(JobSpec(name="hello", type="batch", command="echo hello"))
    assert job.name == "hello@ml"
    assert job.wait().submitter == "alice"
    assert client.job("hello").output() == "hello\n"

    subprocess.run([find_program(), "auth", "context", "unset"], check=True)
    daemons.command("cluster", "keys", "rotate", "authority")
    client.close()
    assert job.status().state == "succeeded"
    daemons.command("auth", "user", "rm", "alice")
    with pytest.raises(meseta.LoginError):
        job.status()


def test_user_without_a_token_gets_a_certificate_for_a_remote_master(daemons: Daemons) -> None:
    daemons.start_masters(1)
    command = [sys.executable, str(Path(__file__).with_name("stranger_proxy.py")), daemons.masters[0]]
    proxy = daemons.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    daemons.callback(proxy.kill)
    assert proxy.stdout is not None
    remote = proxy.stdout.readline().strip()
    client = Client(remote, leader_timeout=0)
    assert list(client.jobs()) == []
    login = client._transport._connections.login
    assert login.leader == remote
    assert login.tls is not None
    assert login.tls.certificate is not None


def test_other_cluster_at_the_same_address_is_not_trusted(daemons: Daemons) -> None:
    daemons.start_masters(1)
    [master] = daemons.masters
    client = Client(master, environment={"MESETA_TOKEN": daemons.add_member()}, leader_timeout=0)
    daemons.kill(master)
    daemons.work_dir(master).rename(daemons.directory / "old")
    daemons.restart(master)
    daemons.leader()
    with pytest.raises(meseta.UnavailableError) as raised:
        list(client.jobs())
    assert "CERTIFICATE_VERIFY_FAILED" in str(raised.value.__context__)


def test_agent_cannot_pose_as_a_master(daemons: Daemons) -> None:
    daemons.start_masters(1)
    agent = daemons.start_agent()
    client = Client(daemons.masters[0], environment={"MESETA_TOKEN": daemons.add_member()}, leader_timeout=0)
    client.submit(JobSpec(name="probe", type="batch", command="true")).wait()
    client._transport._prefer(agent)
    with pytest.raises(meseta.UnavailableError, match="Hostname mismatch"):
        list(client.jobs())


def test_call_survives_the_leader_and_a_restart_of_its_agent(daemons: Daemons, gate: Gate) -> None:
    daemons.start_masters(3)
    agent = daemons.start_agent()
    client = Client(daemons.leader(), environment={"MESETA_TOKEN": daemons.add_member()})
    with ClusterExecutor(1, client=client) as executor:
        future = executor.submit(gate.function())
        connection = gate.await_call()
        daemons.kill(daemons.leader())
        daemons.kill(agent)
        connection.send(b"1")
        daemons.restart(agent)
        assert future.result() == b"1"
        assert executor.submit(abs, -2).result() == 2


def test_lost_agent_fails_a_call_unless_it_has_retries(daemons: Daemons, gate: Gate) -> None:
    daemons.start_masters(1, "--agent_ping_timeout=2secs", "--max_agent_ping_timeouts=3")
    agent = daemons.start_agent()
    client = Client(daemons.masters[0])
    with ClusterExecutor(client=client) as once, ClusterExecutor(client=client, retries=1) as twice:
        lost = once.submit(gate.function())
        repeated = twice.submit(gate.function())
        gate.await_call()
        gate.await_call()
        daemons.kill(agent)
        daemons.start_agent()
        with pytest.raises(meseta.WorkerLostError, match="unreachable"):
            lost.result()
        gate.await_call().send(b"2")
        assert repeated.result() == b"2"


def test_framework_recovers_the_calls_that_a_failover_has_lost(daemons: Daemons) -> None:
    daemons.start_masters(3)
    daemons.start_agent()
    client = Client(daemons.leader(), team="ml", environment={"MESETA_TOKEN": daemons.add_member()})
    scheduler = Recorder()
    driver = SchedulerDriver(scheduler, "survivor", client=client, user="nobody")
    with running(driver):
        driver.launch_tasks(scheduler.next_offer(), [Task("sleep 600", id="early")])
        scheduler.await_state("early", "TASK_RUNNING")
        offer = scheduler.next_offer()
        daemons.kill(daemons.leader())
        driver.launch_tasks(offer, [Task("true", id="late")])
        driver.kill_task("early")
        scheduler.await_state("late", "TASK_LOST")
        scheduler.await_state("early", "TASK_KILLED")


def test_no_call_is_lost_or_repeated_while_leaders_and_the_agent_fail(daemons: Daemons) -> None:
    daemons.start_masters(3)
    agent = daemons.start_agent()
    client = Client(daemons.leader(), environment={"MESETA_TOKEN": daemons.add_member()})
    with ClusterExecutor(client=client, max_pending=100) as executor, ThreadPoolExecutor() as threads:
        actor = executor.spawn(journal_class())

        def disturb() -> None:
            for outage_secs in 0, MAX_SILENCE_SECS + 3:
                actor.run(int).result()
                daemons.kill(agent)
                time.sleep(outage_secs)
                daemons.restart(agent)
                actor.run(int).result()
                leader = daemons.leader()
                daemons.kill(leader)
                actor.run(int).result()
                daemons.restart(leader)

        faults = threads.submit(disturb)
        futures: list[Future[int]] = []
        while not faults.done():
            futures.append(actor.add(len(futures)))
        faults.result()
        assert [future.result() - 1 for future in futures] == list(range(len(futures)))
        assert actor.read().result() == list(range(len(futures)))


def test_actor_keeps_its_state_while_the_leader_is_silent(daemons: Daemons) -> None:
    daemons.start_masters(3)
    daemons.start_agent()
    with ClusterExecutor(client=Client(daemons.leader())) as executor:
        actor = executor.spawn(journal_class())
        actor.add(1).result()
        daemons.processes[daemons.leader()].send_signal(signal.SIGSTOP)
        assert actor.add(2).result() == 2


def test_actor_leaves_a_silent_host_long_before_it_is_unreachable(daemons: Daemons) -> None:
    daemons.start_masters(1)
    agent = daemons.start_agent()
    client = Client(daemons.masters[0], environment={"MESETA_TOKEN": daemons.add_member()})
    with ClusterExecutor(client=client) as executor:
        actor = executor.spawn(journal_class(), restarts=1)
        actor.add(1).result()
        daemons.start_agent()
        daemons.processes[agent].send_signal(signal.SIGSTOP)
        with pytest.raises(meseta.WorkerLostError, match=r"silent for 15 seconds.*may have run"):
            actor.add(2).result(2 * MAX_SILENCE_SECS)
        assert actor.read().result(2 * MAX_SILENCE_SECS) == []


def test_other_users_cannot_reach_a_worker(daemons: Daemons, tmp_path: Path) -> None:
    daemons.start_masters(1)
    daemons.start_agent()
    client = Client(daemons.masters[0], team="ml", environment={"MESETA_TOKEN": daemons.add_member()})
    token = daemons.command("auth", "user", "add", "mallory", "--account=daemon").strip()
    (tmp_path / "data").touch()
    with ClusterExecutor(client=client, project=tmp_path) as executor:
        actor = executor.spawn(journal_class())
        private = actor.run(Path.cwd).result() / PRIVATE_DIRECTORY
        assert (private / "socket").is_socket()
        assert private.stat().st_mode & 0o077 == 0

        job = client.job(next(job.name for job in client.jobs() if job.state == "running"))
        stranger = Client(daemons.masters[0], environment={"MESETA_TOKEN": token})._transport
        [task] = job.status().tasks
        [pool] = executor._own_scheduler()._actors
        own = pool.slots[0].worker.stream
        stream = Stream(stranger, print, print)
        stream._container = own._container
        with pytest.raises(meseta.RequestError) as launch:
            stream._run_session(task)
        target = api_target("/agents/containers", {"agent_id": task.agent_id})
        record = _input_record({"type": "CONTAINER_ID", "container_id": own._session})
        with (
            pytest.raises(meseta.RequestError) as attach,
            stranger.open(target, record, headers=INPUT_HEADERS),
        ):
            pass
        assert (launch.value.status, attach.value.status) == (403, 403)
        assert actor.read().result() == []


def test_agent_that_refuses_connections_is_given_up(
    daemons: Daemons, monkeypatch: pytest.MonkeyPatch
) -> None:
    daemons.start_masters(1)
    agent = daemons.start_agent()
    monkeypatch.setattr("meseta._worker.MAX_SILENCE_SECS", 4)
    monkeypatch.setattr("meseta._worker.MAX_AGENT_RESTART_SECS", 5)
    with ClusterExecutor(client=Client(daemons.masters[0])) as executor:
        actor = executor.spawn(journal_class())
        actor.read().result()
        daemons.kill(agent)
        with pytest.raises(meseta.CallError, match=r"silent for 5 seconds.*refused"):
            actor.read().result()


def test_silent_agent_does_not_demote_the_leader(daemons: Daemons, monkeypatch: pytest.MonkeyPatch) -> None:
    daemons.start_masters(1)
    agent = daemons.start_agent()
    client = Client(daemons.masters[0])
    job = client.submit(JobSpec(name="probe", type="batch", command="true"))
    job.wait()
    target = sandbox_target("download", job.status().tasks[0], path="stdout")
    demoted: list[str] = []
    monkeypatch.setattr(client._transport, "_demote", demoted.append)
    daemons.processes[agent].send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor() as threads:
        read = threads.submit(client._transport.open(target, read_timeout=3).__enter__)
        eventually(lambda: job.status() and read.done())
    assert "Read timed out" in str(read.exception())
    assert not demoted
