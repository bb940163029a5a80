//! Resource usage of containers, read from `/proc` and cgroups.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use linux::procfs::Stat;
use protocol::ContainerId;

use super::os;
use super::process_tree::session;
use crate::plan::{Pressure, Stall, Usage};

impl Pressure {
    /// Reads one file per resource. Returns `None` if the kernel does not provide PSI.
    pub fn read(path: impl Fn(&str) -> PathBuf) -> Option<Self> {
        let stall = |name: &str| Stall::parse(&fs::read_to_string(path(name)).ok()?);
        let all = Self { cpu: stall("cpu"), memory: stall("memory"), io: stall("io") };
        (all != Self::default()).then_some(all)
    }

    /// Returns the pressure on this host.
    pub fn of_host() -> Option<Self> {
        Self::read(|name| Path::new("/proc/pressure").join(name))
    }
}

impl Stall {
    fn parse(text: &str) -> Option<Self> {
        let line = |kind: &str| -> Option<(f64, f64)> {
            let line = text.lines().find_map(|line| line.strip_prefix(kind))?;
            let value = |name: &str| {
                line.split(' ')
                    .find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse::<f64>().ok())
            };
            Some((value("avg10")?, value("total")? / 1e6))
        };
        let (some_avg10, some_total_secs) = line("some")?;
        let (full_avg10, full_total_secs) = line("full").unwrap_or_default();
        Some(Self { some_avg10, some_total_secs, full_avg10, full_total_secs })
    }
}

/// Sums up the usage of processes. Returns `None` if none of them is running.
pub fn of_processes(pids: impl IntoIterator<Item = i32>) -> Option<Usage> {
    let mut all = Usage::default();
    // Processes that have exited meanwhile are skipped.
    for stat in pids.into_iter().filter_map(Stat::read).filter(Stat::is_alive) {
        all.processes += 1;
        all.threads += stat.threads;
        // Includes the time of children that the process has reaped. Otherwise the sum would shrink when one
        // of them exits.
        all.cpus_user += time(stat.user_ticks, os::ticks_per_second());
        all.cpus_system += time(stat.system_ticks, os::ticks_per_second());
        all.mem_rss_bytes += stat.resident_pages.saturating_mul(os::page_bytes());
    }
    (all.processes > 0).then_some(all)
}

fn time(ticks: u64, ticks_per_second: u64) -> Duration {
    let rest = u128::from(ticks % ticks_per_second) * 1_000_000_000 / u128::from(ticks_per_second);
    Duration::new(ticks / ticks_per_second, u32::try_from(rest).unwrap_or_default())
}

/// Returns the usage of a cgroup v2 and its descendants, or `None` if it does not exist or has no processes.
pub(crate) fn of_cgroup(path: &Path) -> Option<Usage> {
    // A cgroup only has statistics of controllers that are enabled in it, so the rest is summed up over the
    // processes.
    let mut usage = of_processes(processes_in(path))?;
    let (user, system) = parse_cpu_stat(&fs::read_to_string(path.join("cpu.stat")).ok()?)?;
    usage.cpus_user = user;
    usage.cpus_system = system;
    // The isolators add the statistics of their controllers.
    usage.pressure = Pressure::read(|name| path.join(format!("{name}.pressure")));
    Some(usage)
}

/// Returns the CPU time of a cgroup v2 and its descendants, also after their processes have exited.
pub(crate) fn cpu_time_of_cgroup(path: &Path) -> Option<Duration> {
    field(&fs::read_to_string(path.join("cpu.stat")).ok()?, "usage_usec").map(Duration::from_micros)
}

/// Returns the processes of a cgroup and its descendants.
pub fn processes_in(cgroup: &Path) -> Vec<i32> {
    let mut pids = Vec::new();
    let mut cgroups = vec![cgroup.to_owned()];
    while let Some(cgroup) = cgroups.pop() {
        let text = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
        pids.extend(text.lines().filter_map(|line| line.parse::<i32>().ok()));
        let entries = fs::read_dir(cgroup).into_iter().flatten().flatten();
        let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        cgroups.extend(children.map(|entry| entry.path()));
    }
    pids
}

/// Returns the value of a field in a file with lines of the form `name value`.
pub fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn parse_cpu_stat(text: &str) -> Option<(Duration, Duration)> {
    Some((
        Duration::from_micros(field(text, "user_usec")?),
        Duration::from_micros(field(text, "system_usec")?),
    ))
}

/// Returns the running processes of a container that is tracked by session.
pub fn processes_of_session(container_id: &ContainerId, main: u32) -> Vec<i32> {
    let (Ok(all), Ok(main)) = (linux::procfs::processes(), i32::try_from(main)) else { return Vec::new() };
    session::processes_of(&all, container_id, main)
}

/// Returns the usage of containers that are tracked by session. Scans `/proc` once for all of them.
pub(crate) fn of_sessions(containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
    let Ok(all) = linux::procfs::processes() else { return BTreeMap::new() };
    let usage = |(container_id, main): &(ContainerId, u32)| {
        let main = i32::try_from(*main).ok()?;
        // The ID of a main process that has exited may belong to another session by now.
        let members = all.contains_key(&main).then(|| session::processes_of(&all, container_id, main))?;
        Some((container_id.clone(), of_processes(members)?))
    };
    containers.iter().filter_map(usage).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_converted_without_overflow() {
        assert_eq!(time(250, 100), Duration::from_millis(2500));
        assert_eq!(time(1, 1024), Duration::from_nanos(976_562));
        assert_eq!(time(u64::MAX, 1), Duration::from_secs(u64::MAX));
    }

    #[test]
    fn usage_of_this_process_is_read() {
        let usage = of_processes([std::process::id().cast_signed(), i32::MAX]).unwrap();
        assert!(usage.processes == 1 && usage.threads > 1 && usage.mem_rss_bytes > 100_000, "{usage:?}");
        assert_eq!(of_processes([i32::MAX]), None);
    }

    #[test]
    fn cgroup_statistics_are_parsed() {
        let text = "usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000\n";
        assert_eq!(parse_cpu_stat(text), Some((Duration::from_secs(2), Duration::from_secs(1))));
        assert_eq!(parse_cpu_stat("usage_usec 1\n"), None);
        assert_eq!(field("file_mapped 1\nfile 2\n", "file"), Some(2));
        assert_eq!(of_cgroup(Path::new("/nowhere")), None);
    }

    #[test]
    fn pressure_is_parsed() {
        let text = "some avg10=1.50 avg60=0.32 avg300=0.51 total=2500000\nfull avg10=0.25 avg60=0.00 avg300=0.00 total=500000\n";
        let stall = Stall::parse(text).unwrap();
        assert_eq!((stall.some_avg10, stall.some_total_secs), (1.5, 2.5));
        assert_eq!((stall.full_avg10, stall.full_total_secs), (0.25, 0.5));
        assert_eq!(Stall::parse("full avg10=0.25 total=1\n"), None);
    }
}
