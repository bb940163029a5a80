"""A cluster of separate processes that tests can kill."""

import json
import os
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from support import eventually

from meseta import Client
from meseta._login import find_program


class Daemons(ExitStack):
    """Masters and agents by their addresses."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.masters: list[str] = []
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.commands: dict[str, list[str]] = {}

    def reserve_address(self) -> str:
        """Returns a port that the kernel assigns to nobody else, but on which a daemon can listen."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{holder.getsockname()[1]}"

    def work_dir(self, address: str) -> Path:
        return self.directory / address.split(":")[1]

    def start_masters(self, count: int, *flags: str) -> None:
        self.masters = [self.reserve_address() for _ in range(count)]
        peers = ",".join(f"{number}={address}" for number, address in enumerate(self.masters, 1))
        token = self.work_dir(self.masters[0]) / "security/master_token"
        for number, address in enumerate(self.masters, 1):
            join = [f"--join_token={token}"] if number > 1 else []
            self.start(
                address,
                "master",
                f"--id={number}",
                f"--peers={peers}",
                "--election_timeout=1secs",
                *join,
                *flags,
            )
            eventually(token.exists)
        self.leader()

    def start_agent(self) -> str:
        address = self.reserve_address()
        self.start(
            address,
            "agent",
            f"--master={','.join(self.masters)}",
            "--resources=cpus:2;mem:2048",
            f"--runtime_dir={self.work_dir(address)}-run",
            "--launcher=posix",
            "--isolation=posix/cpu,posix/mem",
        )
        client = Client(",".join(self.masters))
        eventually(lambda: address.encode() in client._transport.request("/agents"))
        return address

    def start(self, address: str, *arguments: str) -> None:
        ip, port = address.split(":")
        place = [f"--ip={ip}", f"--port={port}", f"--work_dir={self.work_dir(address)}"]
        self.commands[address] = [find_program(), *arguments, *place, "--logging_level=WARNING"]
        self.restart(address)
        self.callback(self.kill, address)

    def restart(self, address: str) -> None:
        self.processes[address] = subprocess.Popen(self.commands[address], stdin=subprocess.DEVNULL)

    def kill(self, address: str) -> None:
        self.processes[address].kill()
        self.processes[address].wait()

    def signal_tasks(self, number: signal.Signals, agent: str | None = None) -> None:
        """Signals the executors and tasks of one agent or of all, which outlive their agents."""
        directory = self.directory if agent is None else self.work_dir(agent)
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (process / "cwd").readlink().is_relative_to(directory):
                    os.kill(int(process.name), number)

    def reject(self, connections: str) -> None:
        """Lets the firewall refuse the outgoing connections that an expression of nftables selects."""
        table = f"inet test{os.getpid()}"
        rule = f"type filter hook output priority 0; {connections} reject with tcp reset;"
        subprocess.run(["nft", f"table {table} {{ chain output {{ {rule} }}; }}"], check=True)
        self.callback(subprocess.run, ["nft", f"delete table {table}"], check=True)

    def command(self, *arguments: str) -> str:
        """Runs a command as an administrator."""
        cluster = [f"--master={','.join(self.masters)}", "--master_timeout=90s"]
        return subprocess.check_output([find_program(), *arguments, *cluster], text=True)

    def leader(self) -> str:
        return str(json.loads(self.command("auth", "export"))["leader"])

    def add_member(self) -> str:
        """Adds alice to the team ml, and returns her token."""
        self.command("team", "create", "ml", "--members=alice")
        return self.command("auth", "user", "add", "alice", "--account=nobody").strip()
