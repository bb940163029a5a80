//! A host. Each boot gives it new namespaces, so only its disks survive a loss of power.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;

use crate::requests::{BootClient, PlainClient};
use crate::system::{self, output_of, send_signal, shell};

/// The namespaces of a host. No container leaves the one for time, which therefore identifies the host's processes.
const NAMESPACES: [&str; 4] = ["--net", "--uts", "--mount", "--time"];

/// Moves this thread into a new network, with a bridge and with names for some hosts.
pub(crate) fn create_network(directory: &Path, hosts: &[LabHost]) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNET)?;
    let mut names = "127.0.0.1 localhost\n".to_owned();
    names.extend(hosts.iter().map(|host| format!("{} {}\n", host.ip(), host.name)));
    let file = directory.join("hosts");
    std::fs::write(&file, names)?;
    shell(&format!("ip link add br0 up type bridge; mount --bind '{}' /etc/hosts", file.display()))?;
    Ok(())
}

/// The packets that a host loses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PacketLoss {
    All,
    Inbound,
    Outbound,
}

pub(crate) struct LabHost {
    pub(crate) name: String,
    /// The last part of the IP address.
    number: u8,
    /// The directory with the disks, the logs, and the runtime state.
    pub(crate) directory: PathBuf,
    pub(crate) cgroup: String,
    pub(crate) client: BootClient,
    /// The process that keeps the namespaces alive.
    holder: Option<Child>,
    is_cut_off: bool,
}

impl LabHost {
    /// Returns a host without power.
    pub(crate) fn new(root: &Path, cgroup_prefix: &str, name: String, number: u8) -> Self {
        let cgroup = format!("{cgroup_prefix}-{name}");
        Self {
            directory: root.join(&name),
            name,
            number,
            cgroup,
            client: BootClient::default(),
            holder: None,
            is_cut_off: false,
        }
    }

    pub(crate) fn ip(&self) -> String {
        format!("10.77.0.{}", self.number)
    }

    pub(crate) fn runtime_dir(&self) -> PathBuf {
        self.directory.join("run")
    }

    pub(crate) fn has_power(&self) -> bool {
        self.holder.is_some()
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.has_power() && !self.is_cut_off
    }

    /// Returns a command that runs its arguments on this host.
    pub(crate) fn enter(&self) -> Result<Command> {
        let holder = self.holder.as_ref().with_context(|| format!("{} has no power", self.name))?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &holder.id().to_string()]).args(NAMESPACES);
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", &self.directory);
        Ok(command)
    }

    fn shell(&self, script: &str) -> Result<()> {
        output_of(self.enter()?.args(["sh", "-ec", script]))?;
        Ok(())
    }

    pub(crate) fn power_on(&mut self) -> Result<()> {
        let mut command = Command::new("unshare");
        command.args(NAMESPACES).args(["sh", "-c", "echo; exec sleep infinity"]);
        let mut holder = command.stdout(Stdio::piped()).spawn()?;
        holder.stdout.take().context("no pipe")?.read_exact(&mut [0]).context("cannot create namespaces")?;
        let pid = holder.id();
        self.holder = Some(holder);
        self.client.set(Some(PlainClient::beside(pid)?));
        let Self { name, number, .. } = &*self;
        shell(&format!(
            "ip link add name v{name} master br0 up type veth peer name eth0 address 02:00:00:00:00:{number:02x} netns {pid}"
        ))?;
        self.shell(&format!(
            r#"hostname {name}; ip link set lo up; ip addr add {}/24 dev eth0; ip link set eth0 up
            cat /proc/sys/kernel/random/uuid >"$HOME/boot_id"
            mount --bind "$HOME/boot_id" /proc/sys/kernel/random/boot_id"#,
            self.ip()
        ))
    }

    /// Ends all processes of the host at once, without closing their connections.
    pub(crate) fn power_off(&mut self) -> Result<()> {
        let Some(mut holder) = self.holder.take() else { return Ok(()) };
        self.client.set(None);
        self.is_cut_off = false;
        let marker = std::fs::read_link(format!("/proc/{}/ns/time", holder.id()))?;
        let is_here = |path: &Path| path.join("ns/time").read_link().is_ok_and(|link| link == marker);
        // All processes stop first, so that no executor sees the end of its task.
        let mut stopped = Vec::new();
        loop {
            let pids = system::processes_where(is_here)?;
            if pids == stopped {
                break;
            }
            pids.iter().try_for_each(|pid| send_signal(*pid, Signal::SIGSTOP))?;
            stopped = pids;
        }
        shell(&format!("ip link delete v{}", self.name))?;
        stopped.iter().try_for_each(|pid| send_signal(*pid, Signal::SIGKILL))?;
        holder.wait()?;
        system::remove_cgroups(&self.cgroup)?;
        system::remove_directory(&self.runtime_dir())
    }

    /// Drops packets between this host and all others, without an answer.
    pub(crate) fn disconnect(&mut self, loss: PacketLoss) -> Result<()> {
        self.is_cut_off = true;
        match loss {
            PacketLoss::All => shell(&format!("ip link set v{} nomaster", self.name)).map(drop),
            PacketLoss::Inbound => self.drop_at("prerouting", "iif eth0"),
            PacketLoss::Outbound => self.drop_at("postrouting", "oif eth0"),
        }
    }

    /// Drops the packets between this host and one other.
    pub(crate) fn cut_link(&mut self, ip: &str) -> Result<()> {
        self.is_cut_off = true;
        self.drop_at("prerouting", &format!("ip saddr {ip}"))?;
        self.drop_at("postrouting", &format!("ip daddr {ip}"))
    }

    fn drop_at(&self, hook: &str, packets: &str) -> Result<()> {
        self.shell(&format!(
            "nft 'add table ip chaos; add chain ip chaos cut_{hook} {{ type filter hook {hook} priority -300; {packets} drop; }}'"
        ))
    }

    pub(crate) fn reconnect(&mut self) -> Result<()> {
        if self.is_cut_off {
            shell(&format!("ip link set v{} master br0", self.name))?;
            self.shell("nft 'add table ip chaos; delete table ip chaos'")?;
            self.is_cut_off = false;
        }
        Ok(())
    }

    /// Returns the cgroups of containers, one in each line.
    pub(crate) fn container_cgroups(&self) -> Result<String> {
        shell(&format!(
            r#"for group in /sys/fs/cgroup/{0}/*/*-*/ /sys/fs/cgroup/*/{0}/*/*-*/; do [ ! -d "$group" ] || echo "$group"; done"#,
            self.cgroup
        ))
    }
}
