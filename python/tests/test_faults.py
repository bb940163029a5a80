"""Logins, failovers and lost agents, with masters and agents as separate processes. They need root."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

import numpy as np
import pytest
from daemons import Daemons
from support import SILENCE_SECS, Gate, Recorder, eventually, journal_class, running

import meseta
from meseta import Client, ClusterExecutor, JobSpec
from meseta._login import find_program
from meseta._wire import PRIVATE_DIRECTORY
from meseta.framework import SchedulerDriver, Task
from meseta.sandbox import sandbox_target

# The firewall recognizes the processes of a laptop by this group.
LAPTOP_GROUP = 54322


@pytest.fixture
def daemons(public_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemons]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(public_directory))
    with Daemons(public_directory) as daemons:
        daemons.callback(daemons.signal_tasks, signal.SIGKILL)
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


def test_lost_host_fails_a_call_unless_it_has_retries(daemons: Daemons, gate: Gate) -> None:
    daemons.start_masters(1, "--agent_ping_timeout=2secs", "--max_agent_ping_timeouts=3")
    agent = daemons.start_agent()
    client = Client(daemons.masters[0])
    with ClusterExecutor(client=client) as once, ClusterExecutor(client=client, retries=1) as twice:
        lost = once.submit(gate.function())
        repeated = twice.submit(gate.function())
        gate.await_call()
        gate.await_call()
        daemons.kill(agent)
        daemons.signal_tasks(signal.SIGKILL, agent)
        daemons.start_agent()
        with pytest.raises(meseta.WorkerLostError, match="does not respond"):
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
            for outage_secs in 0, SILENCE_SECS + 3:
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
        daemons.signal_tasks(signal.SIGSTOP, agent)
        with pytest.raises(meseta.WorkerLostError, match=r"does not respond.*may have run"):
            actor.add(2).result(2 * SILENCE_SECS)
        assert actor.read().result(2 * SILENCE_SECS) == []


def test_other_users_cannot_reach_a_worker(daemons: Daemons, tmp_path: Path) -> None:
    daemons.start_masters(1)
    daemons.start_agent()
    client = Client(daemons.masters[0], team="ml", environment={"MESETA_TOKEN": daemons.add_member()})
    (tmp_path / "data").touch()
    with ClusterExecutor(client=client, project=tmp_path) as executor:
        actor = executor.spawn(journal_class())
        private = actor.run(Path.cwd).result() / PRIVATE_DIRECTORY
        assert (private / "socket").is_socket()
        assert private.stat().st_mode & 0o077 == 0
        assert private.owner() == "nobody"


@pytest.mark.parametrize("victim", ["worker", "agent", "host", "leader"])
def test_tree_reduce_stays_right_after_a_kill(daemons: Daemons, gate: Gate, victim: str) -> None:
    daemons.start_masters(3 if victim == "leader" else 1)
    agents = [daemons.start_agent(), daemons.start_agent()]
    blocked = gate.function()
    with ClusterExecutor(2, cpus=2, retries=1, client=Client(daemons.leader())) as executor:
        # Both workers must make some of the arrays.
        executor.map(lambda _: blocked(), range(2))
        for connection in [gate.await_call(), gate.await_call()]:
            connection.send(b"1")
        level = [executor.submit(lambda n: time.sleep(0.1) or np.arange(1 << 17) + n, n) for n in range(8)]  # type: ignore[func-returns-value]
        level = [executor.submit(np.add, a, b) for a, b in zip(level[::2], level[1::2], strict=True)]
        wait(level)
        sandbox = executor.submit(lambda _: os.getcwd(), level[0]).result()
        [agent] = [one for one in agents if Path(sandbox).is_relative_to(daemons.work_dir(one))]
        if victim in ("agent", "host"):
            daemons.kill(agent)
        if victim in ("worker", "host"):
            daemons.signal_tasks(signal.SIGKILL, agent)
        if victim == "leader":
            daemons.kill(daemons.leader())
        while len(level) > 1:
            level = [executor.submit(np.add, a, b) for a, b in zip(level[::2], level[1::2], strict=True)]
        assert np.array_equal(level[0].result(), 8 * np.arange(1 << 17) + 28)
        if victim == "agent":
            daemons.restart(agent)


def test_laptop_that_reaches_only_the_masters_survives_their_failover(daemons: Daemons, gate: Gate) -> None:
    daemons.start_masters(3)
    agent = daemons.start_agent()
    daemons.reject(f"meta skgid {LAPTOP_GROUP} tcp dport {{ {agent.split(':')[1]}, 31000-32000 }}")
    script = f"""
import meseta, socket
with meseta.ClusterExecutor(1, client=meseta.Client("{daemons.leader()}")) as executor:
    data = bytes(1 << 20)
    wait = lambda: socket.create_connection({gate.server.getsockname()}).recv(1) + data
    assert [executor.submit(wait).result() for _ in range(2)] == [b"1" + data, b"2" + data]
"""
    environment = os.environ | {"MESETA_TOKEN": daemons.add_member()}
    with subprocess.Popen([sys.executable, "-c", script], env=environment, group=LAPTOP_GROUP) as process:
        connection = gate.await_call()
        daemons.kill(daemons.leader())
        connection.send(b"1")
        connection = gate.await_call()
        daemons.kill(agent)
        connection.send(b"2")
        daemons.restart(agent)
    assert process.returncode == 0


def test_workers_that_cannot_reach_each_other_take_a_detour(
    daemons: Daemons, caplog: pytest.LogCaptureFixture
) -> None:
    daemons.start_masters(1)
    daemons.start_agent()
    client = Client(daemons.masters[0], environment={"MESETA_TOKEN": daemons.add_member()})
    with ClusterExecutor(1, client=client) as executor:
        actor = executor.spawn(journal_class())
        port = actor.run(os.getenv, "PORT0").result()
        daemons.reject(f"meta skuid nobody tcp dport {port}")
        assert executor.submit(lambda: actor.add(1).result()).result() == 1
        assert executor.submit(len, actor.run(bytes, 1 << 20)).result() == 1 << 20
    assert "cannot reach worker python-journal 0" in caplog.text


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
