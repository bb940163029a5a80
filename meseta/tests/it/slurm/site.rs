//! A cluster as a researcher finds it: two nodes, a shared directory, and Slurm's commands on the PATH.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, Weak};

use nix::sys::signal::Signal;
use nix::unistd::{User, geteuid};
use tempfile::TempDir;

use crate::support::{Meseta, start_agent_as, start_master_with, wait_until};

/// Ports that neither other tests nor outgoing connections use.
const SITE_PORTS: std::ops::Range<u16> = 30_000..31_000;
/// Number of ports of a node. Each job with steps needs two.
const NODE_PORTS: u16 = 12;

/// A master and two agents with 4 CPUs and 8 GB each. Scripts run as Alice, an ordinary member of the team `lab`.
pub(crate) struct Site {
    agents: Vec<Meseta>,
    _master: Meseta,
    /// The address of the master.
    pub(crate) address: String,
    /// Alice's home, in which her scripts start.
    pub(crate) home: PathBuf,
    account: User,
    token: String,
    path: String,
    _directory: TempDir,
    _commands: Arc<TempDir>,
    _ports: TcpListener,
}

impl Site {
    /// Starts the nodes `n1` and `n2`, whose names do not resolve.
    pub(crate) fn start() -> Self {
        Self::with_hosts(["n1", "n2"])
    }

    /// Starts nodes with these host names.
    pub(crate) fn with_hosts(hosts: [&str; 2]) -> Self {
        Self::with_nodes(&hosts, 4, &[])
    }

    /// Starts nodes with a number of CPUs, and with further flags.
    pub(crate) fn with_nodes(hosts: &[&str], cpus: usize, further_flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::set_permissions(root, Permissions::from_mode(0o755)).unwrap();
        let account = if geteuid().is_root() { User::from_name("nobody") } else { User::from_uid(geteuid()) };
        let account = account.unwrap().unwrap();
        let home = root.join("home");
        fs::create_dir(&home).unwrap();
        chown(&home, Some(account.uid.as_raw()), None).unwrap();
        let commands = installed_commands();
        let ports = reserve_ports();
        let mut last_port = ports.local_addr().unwrap().port();
        let (master, address) = start_master_with(root, &["--workplace=shared"]);
        let start_node = |host: &str| {
            let name = format!("--hostname={host}");
            let first_port = last_port + 1;
            last_port += NODE_PORTS;
            let resources =
                format!("--resources=cpus:{cpus};mem:8192;disk:4096;ports:[{first_port}-{last_port}]");
            let flags =
                [&[name.as_str(), resources.as_str(), "--gc_disk_headroom=0"], further_flags].concat();
            let program = Command::new(commands.path().join("meseta"));
            start_agent_as(program, &root.join(host), &address, &flags, &[])
        };
        let mut site = Self {
            agents: hosts.iter().copied().map(start_node).collect(),
            _master: master,
            address,
            home,
            account,
            token: String::new(),
            path: format!("{}:/usr/bin:/bin", commands.path().display()),
            _directory: directory,
            _commands: commands,
            _ports: ports,
        };
        site.administer("team create lab --members=alice");
        site.token = site.administer(&format!("auth user add alice --account={}", site.account.name));
        // The scheduler learns of the agents after the master, and sbatch refuses a job that it cannot place.
        wait_until("the scheduler lacks a node", || {
            site.administer("sinfo -ho %D") == hosts.len().to_string()
        });
        site
    }

    /// Runs `meseta` as an administrator, and returns its output.
    #[track_caller]
    pub(crate) fn administer(&self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        output_of(Meseta::start_with(&words, &[("MESOS_MASTER", &self.address)]), line)
    }

    /// Gives Alice's further scripts another group, as `newgrp` does, and returns the previous one. Needs root.
    pub(crate) fn switch_group(&mut self, group: u32) -> u32 {
        std::mem::replace(&mut self.account.gid, group.into()).as_raw()
    }

    /// Creates an executable file in Alice's home.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.home.join(name);
        // The children of other threads would inherit a descriptor of this process, and make the file busy.
        let script = r#"printf %s "$1" >"$0" && chmod 755 "$0""#;
        assert!(Command::new("sh").args(["-c", script]).arg(path).arg(text).status().unwrap().success());
    }

    /// Starts a script of bash as Alice.
    pub(crate) fn spawn(&self, script: &str) -> Meseta {
        let mut shell = Command::new("bash");
        shell.env_clear().current_dir(&self.home);
        if geteuid().is_root() {
            shell.uid(self.account.uid.as_raw()).gid(self.account.gid.as_raw());
        }
        let environment = [
            ("PATH", self.path.as_str()),
            ("HOME", self.home.to_str().unwrap()),
            ("USER", &self.account.name),
            ("MESOS_MASTER", &self.address),
            ("MESETA_TOKEN", &self.token),
        ];
        Meseta::start_as(shell, &["-c", script], &environment)
    }

    /// Runs a script whose commands must all succeed, and returns its output without the last line break.
    #[track_caller]
    pub(crate) fn run(&self, script: &str) -> String {
        output_of(self.spawn(&format!("set -e\n{script}")).slow(), script)
    }
}

impl Drop for Site {
    /// Kills the remaining tasks, which would survive their agents.
    fn drop(&mut self) {
        for agent in self.agents.drain(..) {
            agent.signal(Signal::SIGUSR1);
            agent.wait();
        }
    }
}

/// Returns a listener that keeps other sites from using the ports after its own.
fn reserve_ports() -> TcpListener {
    let reserved = std::cell::OnceCell::new();
    wait_until("other sites have all ports", || {
        let mut blocks = SITE_PORTS.step_by(usize::from(1 + 2 * NODE_PORTS));
        let listener = blocks.find_map(|port| TcpListener::bind(("127.0.0.1", port)).ok());
        listener.is_some_and(|listener| reserved.set(listener).is_ok())
    });
    reserved.into_inner().unwrap()
}

/// Returns a directory with the program and its links, because Alice may have no access to that of the build.
/// The program is large, so concurrent sites share it, and their agents can link to it instead of copying it.
fn installed_commands() -> Arc<TempDir> {
    static SHARED: Mutex<Weak<TempDir>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap();
    if let Some(directory) = shared.upgrade() {
        return directory;
    }
    let directory = Arc::new(tempfile::tempdir().unwrap());
    let script = r#"chmod 755 "$1" && { ln "$0" "$1" || cp "$0" "$1"; } && "$1/meseta" slurm link "$1""#;
    let arguments = ["-c", script, env!("CARGO_BIN_EXE_meseta"), directory.path().to_str().unwrap()];
    output_of(Meseta::start_as(Command::new("sh"), &arguments, &[]).slow(), script);
    *shared = Arc::downgrade(&directory);
    directory
}

#[track_caller]
fn output_of(process: Meseta, description: &str) -> String {
    let (status, stdout, stderr) = process.wait();
    let output = stdout.join("\n");
    assert!(status.success(), "{description}: {status}\n{output}\n{}", stderr.join("\n"));
    output
}
