//! A master and an agent as processes, and their use of memory and CPU.

use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, bail, ensure};
use linux::procfs::{self, Stat};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Log text before the address of a daemon.
const LISTENING: &str = "listening on ";
/// Log text of an agent that has registered.
const REGISTERED: &str = "registered agent_id=";
/// Unit of the CPU times in `/proc/<pid>/stat` (USER_HZ), which does not depend on the kernel's configuration.
const TICK: Duration = Duration::from_millis(10);

/// A master and its registered agent.
pub(crate) struct Daemons {
    pub(crate) master: DaemonProcess,
    pub(crate) agent: DaemonProcess,
    /// Address of the master, as `ip:port`.
    pub(crate) address: String,
}

impl Daemons {
    /// Starts both daemons with work directories in `directory`, and waits until the agent has registered.
    ///
    /// # Errors
    /// A daemon cannot be started, or exits.
    pub(crate) fn start(program: &Path, directory: &Path, agent_flags: &[&str]) -> anyhow::Result<Self> {
        let mut master = DaemonProcess::start(program, "master", directory, &[])?;
        let pid = master.wait_for(LISTENING)?;
        let flags = [&["--master", &pid], agent_flags].concat();
        let mut agent = DaemonProcess::start(program, "agent", directory, &flags)?;
        agent.wait_for(REGISTERED)?;
        Ok(Self { master, agent, address: pid.trim_start_matches("master@").to_owned() })
    }

    /// Returns the CPU time of both daemons and of all processes that they have started.
    pub(crate) fn cpu_time(&self) -> anyhow::Result<Duration> {
        Ok(self.master.cpu_time()? + self.agent.cpu_time()?)
    }

    /// Stops the daemons. The agent removes its containers first, so that no mounts or cgroups remain.
    ///
    /// # Errors
    /// The agent has failed.
    pub(crate) fn stop(mut self) -> anyhow::Result<()> {
        kill(Pid::from_raw(self.agent.0.id().try_into()?), Signal::SIGUSR1)?;
        let status = self.agent.0.wait()?;
        ensure!(status.success(), "the agent has failed: {status}");
        Ok(())
    }
}

/// A daemon that is killed on drop.
pub(crate) struct DaemonProcess(pub(crate) Child);

impl DaemonProcess {
    fn start(program: &Path, kind: &str, directory: &Path, flags: &[&str]) -> io::Result<Self> {
        let mut command = Command::new(program);
        command
            .args([kind, "--ip=127.0.0.1", "--port=0", "--work_dir"])
            .arg(directory.join(kind))
            .args(flags);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().map(Self)
    }

    /// Reads the log until a line contains a text, and returns the word after the text. Discards the rest of
    /// the log.
    fn wait_for(&mut self, text: &str) -> anyhow::Result<String> {
        let mut log = BufReader::new(self.0.stderr.take().context("the log was read already")?);
        let mut output = String::new();
        loop {
            let mut line = String::new();
            if log.read_line(&mut line)? == 0 {
                bail!("a daemon has exited without printing '{text}'; its output was: {output}");
            }
            if let Some((_, rest)) = line.split_once(text) {
                // A full pipe would block the daemon.
                thread::spawn(move || io::copy(&mut log, &mut io::sink()));
                return Ok(rest.split_whitespace().next().unwrap_or_default().to_owned());
            }
            output.push_str(&line);
        }
    }

    /// Returns the CPU time of the daemon and its descendants, including those that have ended.
    pub(crate) fn cpu_time(&self) -> anyhow::Result<Duration> {
        let processes = self.descendants()?.into_iter().chain([self.0.id().cast_signed()]);
        let ticks: u64 =
            processes.filter_map(Stat::read).map(|stat| stat.user_ticks + stat.system_ticks).sum();
        Ok(TICK * u32::try_from(ticks)?)
    }

    /// Returns the resident memory of the daemon itself, in MiB.
    pub(crate) fn resident_mib(&self) -> anyhow::Result<f64> {
        sum_mib(&format!("/proc/{}/status", self.0.id()), &["VmRSS:"])
    }

    /// Returns the private memory of each descendant of the daemon, in MiB.
    pub(crate) fn private_mib_of_descendants(&self) -> anyhow::Result<Vec<f64>> {
        let private =
            |pid| sum_mib(&format!("/proc/{pid}/smaps_rollup"), &["Private_Clean:", "Private_Dirty:"]);
        self.descendants()?.into_iter().map(private).collect()
    }

    fn descendants(&self) -> anyhow::Result<Vec<i32>> {
        ensure!(procfs::lists_children(), "the kernel does not list the children of processes");
        let mut descendants = Vec::new();
        let mut unvisited = procfs::children(self.0.id().cast_signed());
        while let Some(pid) = unvisited.pop() {
            descendants.push(pid);
            unvisited.extend(procfs::children(pid));
        }
        Ok(descendants)
    }
}

impl Drop for DaemonProcess {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            tracing::error!(%error, "cannot kill a daemon of the benchmark");
        }
    }
}

/// Adds up fields of a file in `/proc` that are given in kB.
fn sum_mib(path: &str, fields: &[&str]) -> anyhow::Result<f64> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let mut sum = 0.0;
    for field in fields {
        let value = text.lines().find_map(|line| line.strip_prefix(field));
        let value = value.with_context(|| format!("{path} lacks {field}"))?;
        sum += value.trim().trim_end_matches(" kB").parse::<f64>()?;
    }
    Ok(sum / 1024.0)
}
