//! Memory and CPU time of an idle master and an idle agent.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use libactor::Clock;

use super::{Scale, stderr_lines, wait_for};
use crate::runtime;

/// Log text before the address of a daemon.
const LISTENING: &str = "listening on ";
/// Log text of an agent that has registered.
const REGISTERED: &str = "registered agent_id=";
/// Unit of the CPU times in `/proc/<pid>/stat` (USER_HZ), which does not depend on the kernel's configuration.
const TICKS_PER_SECOND: f64 = 100.0;

/// Metrics with their values and units.
pub(super) type Metrics = Vec<(String, f64, &'static str)>;

/// Measures a master and an agent that is registered with it, together with their helper processes.
pub(super) fn measure(program: &Path, scale: Scale) -> Result<Metrics, Box<dyn Error>> {
    let seconds = match scale {
        Scale::Quick => 8,
        Scale::Full => 30,
    };
    let directory = std::env::temp_dir().join(format!("meseta-bench-{}", std::process::id()));
    let metrics = measure_daemons(program, &directory, Duration::from_secs(seconds));
    if let Err(error) = fs::remove_dir_all(&directory) {
        tracing::warn!(%error, directory = %directory.display(), "cannot remove the directory of the benchmark");
    }
    metrics
}

fn measure_daemons(program: &Path, directory: &Path, time: Duration) -> Result<Metrics, Box<dyn Error>> {
    let daemons = Daemons::start(program, directory, &[])?;
    let (master, agent) = (daemons.master.id(), daemons.agent.id());
    let before = (cpu_ticks(&process_tree(master)?)?, cpu_ticks(&process_tree(agent)?)?);
    let clock = Clock::real();
    runtime::block_on(async {
        clock.sleep_until(clock.now() + time).await;
        Ok::<(), std::io::Error>(())
    })?;
    let (master_tree, agent_tree) = (process_tree(master)?, process_tree(agent)?);
    let percent = |ticks: u64| ticks as f64 / TICKS_PER_SECOND / time.as_secs_f64() * 100.0;
    let mut metrics = vec![
        ("idle master: resident memory".to_owned(), resident_mib(master)?, "MiB"),
        ("idle agent: resident memory".to_owned(), resident_mib(agent)?, "MiB"),
        ("idle master: CPU".to_owned(), percent(cpu_ticks(&master_tree)? - before.0), "% of a core"),
        ("idle agent: CPU".to_owned(), percent(cpu_ticks(&agent_tree)? - before.1), "% of a core"),
    ];
    if let [_, helpers @ ..] = agent_tree.as_slice()
        && !helpers.is_empty()
    {
        let private = helpers.iter().map(|pid| private_mib(*pid)).sum::<Result<f64, _>>()?;
        let metric = format!("idle agent: private memory of helper processes ({})", helpers.len());
        metrics.push((metric, private, "MiB"));
    }
    Ok(metrics)
}

/// A master and its registered agent.
pub(crate) struct Daemons {
    pub(crate) master: Daemon,
    pub(crate) address: String,
    agent: Daemon,
}

impl Daemons {
    pub(crate) fn start(
        program: &Path,
        directory: &Path,
        agent_flags: &[&str],
    ) -> Result<Self, Box<dyn Error>> {
        let (master, pid) = start_daemon(program, "master", directory, &[], LISTENING)?;
        let (agent, _) = start_daemon(
            program,
            "agent",
            directory,
            &[&["--master", &pid], agent_flags].concat(),
            REGISTERED,
        )?;
        Ok(Self { master, address: pid.trim_start_matches("master@").to_owned(), agent })
    }
}

/// Daemon that is killed on drop.
pub(crate) struct Daemon(Child);

impl Daemon {
    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Fails if the daemon has exited already.
        if self.0.kill().is_ok() {
            drop(self.0.wait());
        }
    }
}

/// Starts a daemon, and returns it with the word that follows `ready` in its log.
fn start_daemon(
    program: &Path,
    kind: &str,
    directory: &Path,
    flags: &[&str],
    ready: &str,
) -> Result<(Daemon, String), Box<dyn Error>> {
    let mut command = Command::new(program);
    command.args([kind, "--ip=127.0.0.1", "--port=0", "--work_dir"]).arg(directory.join(kind)).args(flags);
    let mut daemon =
        Daemon(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?);
    let mut lines = stderr_lines(&mut daemon.0)?;
    let word = wait_for(&mut lines, ready)?;
    // A full pipe would block the daemon.
    std::thread::spawn(move || std::io::copy(&mut lines, &mut std::io::sink()));
    Ok((daemon, word))
}

/// Returns a process and all its descendants.
fn process_tree(root: u32) -> Result<Vec<u32>, Box<dyn Error>> {
    let mut tree = vec![root];
    let mut at = 0;
    while let Some(pid) = tree.get(at) {
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let children = fs::read_to_string(thread?.path().join("children"))?;
            tree.extend(children.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
        }
        at += 1;
    }
    Ok(tree)
}

/// Returns the CPU time of processes, in user and kernel mode.
fn cpu_ticks(processes: &[u32]) -> Result<u64, Box<dyn Error>> {
    let mut sum = 0;
    for pid in processes {
        let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        let (_, fields) = text.rsplit_once(") ").ok_or("invalid format of /proc/<pid>/stat")?;
        let mut fields = fields.split_ascii_whitespace().skip(11);
        for _ in 0..2 {
            sum += fields.next().ok_or("/proc/<pid>/stat has too few fields")?.parse::<u64>()?;
        }
    }
    Ok(sum)
}

pub(crate) fn resident_mib(pid: u32) -> Result<f64, Box<dyn Error>> {
    sum_mib(&fs::read_to_string(format!("/proc/{pid}/status"))?, &["VmRSS:"])
}

fn private_mib(pid: u32) -> Result<f64, Box<dyn Error>> {
    sum_mib(&fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?, &["Private_Clean:", "Private_Dirty:"])
}

/// Adds up fields of a file in `/proc` that are given in kB.
fn sum_mib(text: &str, fields: &[&str]) -> Result<f64, Box<dyn Error>> {
    let mut sum = 0.0;
    for field in fields {
        let line =
            text.lines().find_map(|line| line.strip_prefix(field)).ok_or("a field is missing in /proc")?;
        sum += line.trim().trim_end_matches(" kB").parse::<f64>()?;
    }
    Ok(sum / 1024.0)
}
