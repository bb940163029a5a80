//! A master and three agents, each in a network namespace of its own.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};

use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::support::{Meseta, processes_with, wait_until};

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");
const MASTER_IP: &str = "192.0.2.254";

/// A network namespace, in which no other test uses a port.
pub(super) struct PrivateNetwork(File);

impl PrivateNetwork {
    pub(super) fn new() -> Self {
        let thread = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        });
        let network = Self(thread.join().unwrap());
        network.shell("ip link set lo up");
        network
    }

    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path())).arg(program);
        command
    }

    /// Runs a script, in which `meseta` talks to the master.
    pub(super) fn try_shell(&self, script: &str) -> Output {
        let mut command = self.command("sh");
        command.arg("-ec").arg(format!("meseta() {{ timeout 100 {PROGRAM} \"$@\"; }}\n{script}"));
        command.env("MESOS_MASTER", format!("{MASTER_IP}:5050")).output().unwrap()
    }

    /// Returns the output of a script that must succeed.
    #[track_caller]
    pub(super) fn shell(&self, script: &str) -> String {
        let output = self.try_shell(script);
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Lists the interfaces, routes and rules.
    pub(super) fn snapshot(&self) -> String {
        self.shell("ls /proc/sys/net/ipv4/conf; ip -4 route show table all; ip rule; nft list ruleset")
    }
}

/// The hosts `n0` to `n2`, at 192.0.2.1 to 192.0.2.3. The host of the master is their router.
pub(super) struct ThreeHosts {
    pub(super) router: PrivateNetwork,
    pub(super) hosts: [PrivateNetwork; 3],
    /// Assign `None` to kill the master.
    pub(super) master: Option<Meseta>,
    /// Assign `None` to kill an agent.
    pub(super) agents: [Option<Meseta>; 3],
    pub(super) directory: TempDir,
}

impl ThreeHosts {
    pub(super) fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::set_permissions(directory.path(), PermissionsExt::from_mode(0o755)).unwrap();
        let router = PrivateNetwork::new();
        router.shell(&format!("ip link add switch up type bridge; ip address add {MASTER_IP}/24 dev switch"));
        let hosts = std::array::from_fn(|index| {
            let host = PrivateNetwork::new();
            router.shell(&format!(
                "ip link add v{index} up master switch type veth peer name eth0 netns {}",
                host.path()
            ));
            host.shell(&format!("ip address add 192.0.2.{}/24 dev eth0; ip link set eth0 up; ip route add default via {MASTER_IP}", index + 1));
            host
        });
        let mut site = Self { router, hosts, master: None, agents: [None, None, None], directory };
        site.start_master();
        wait_until("the master must write its token", || site.token().exists());
        for index in 0..site.hosts.len() {
            site.start_agent(index);
        }
        for agent in site.agents.iter_mut().flatten() {
            agent.wait_for("registered agent_id=");
        }
        site
    }

    pub(super) fn start_master(&mut self) {
        let work_dir = format!("--work_dir={}/master", self.directory.path().display());
        let arguments = ["master", &work_dir, "--ip", MASTER_IP];
        let master = Meseta::start_as(self.router.command(PROGRAM), &arguments, &[]);
        self.master.insert(master).wait_for("listening on ");
    }

    fn token(&self) -> PathBuf {
        self.directory.path().join("master/security/agent_token")
    }

    pub(super) fn work_dir(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("n{index}"))
    }

    /// Starts an agent, and does not wait for it.
    pub(super) fn start_agent(&mut self, index: usize) -> &mut Meseta {
        self.start_agent_with(index, &format!("--ip=192.0.2.{}", index + 1))
    }

    /// Starts an agent with another flag in place of its `--ip`.
    pub(super) fn start_agent_with(&mut self, index: usize, flag: &str) -> &mut Meseta {
        let arguments = [
            "agent",
            &format!("--work_dir={}", self.work_dir(index).display()),
            &format!("--master={MASTER_IP}:5050"),
            &format!("--join_token={}", self.token().display()),
            flag,
            &format!("--hostname=n{index}"),
            // The work directories, and the files through which tests watch tasks, are in /tmp.
            "--no-private_tmp",
            "--resources=cpus:4;mem:4096;disk:1024",
            "--allow_unencrypted_network",
        ];
        self.agents[index].insert(Meseta::start_as(self.hosts[index].command(PROGRAM), &arguments, &[]))
    }

    /// Submits a job file with these flags.
    #[track_caller]
    pub(super) fn submit(&self, flags: &str, job: &str) {
        let path = self.directory.path().join("job.toml");
        std::fs::write(&path, job).unwrap();
        self.router.shell(&format!("meseta submit {} {flags}", path.display()));
    }

    /// Returns the network process of an agent, if it runs.
    pub(super) fn network_process(&self, index: usize) -> Option<Pid> {
        let arguments = format!("network-process\0{}\0", self.work_dir(index).display());
        let mut processes = std::fs::read_dir("/proc").unwrap().flatten();
        let found = processes.find(|process| {
            std::fs::read(process.path().join("cmdline"))
                .is_ok_and(|line| line.ends_with(arguments.as_bytes()))
        });
        found?.file_name().to_str()?.parse().ok().map(Pid::from_raw)
    }

    /// Ends the agents together with their tasks.
    pub(super) fn shut_down(&mut self) {
        for agent in self.agents.iter().flatten() {
            agent.signal(Signal::SIGUSR1);
        }
        for agent in self.agents.iter_mut().filter_map(Option::take) {
            agent.wait();
        }
    }
}

impl Drop for ThreeHosts {
    fn drop(&mut self) {
        // Without a master, the shutdown would time out, and a second panic aborts all tests.
        if !std::thread::panicking() {
            self.shut_down();
        }
        self.agents = [None, None, None];
        let tasks = processes_with(&format!("MESOS_SANDBOX={}/", self.directory.path().display()));
        let networks = (0..self.hosts.len()).filter_map(|index| self.network_process(index));
        for pid in tasks.into_iter().map(Pid::from_raw).chain(networks) {
            // The process may have ended meanwhile.
            kill(pid, Signal::SIGKILL).ok();
        }
    }
}
