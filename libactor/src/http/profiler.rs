//! The profiler endpoints of libprocess, as far as they work without gperftools and jemalloc. They compare counters that
//! exist anyway, so a running profile costs nothing. Only Linux reports threads and memory.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use serde_json::json;

use super::HttpResponse;
use crate::sync::lock;
use crate::{Node, Time, system};

/// The start of the running profile. As in libprocess, a process has only one.
static START: Mutex<Option<ProfileSample>> = Mutex::new(None);

struct ProfileSample {
    time: Time,
    /// CPU time of each thread, in microseconds.
    threads: BTreeMap<String, u64>,
    /// Number of handled messages of each actor.
    actors: BTreeMap<String, u64>,
}

impl ProfileSample {
    fn of(node: &Node) -> Self {
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        let actors = node.entries().into_iter();
        Self {
            time: node.clock().now(),
            threads: threads.filter_map(|thread| cpu_time(&thread)).collect(),
            actors: actors
                .map(|actor| (actor.pid.to_string(), actor.handled.load(Ordering::Relaxed)))
                .collect(),
        }
    }
}

/// Returns `name/ID` and the CPU time of a thread in microseconds, unless it has ended. Source: `proc_pid_stat(5)`.
fn cpu_time(thread: &fs::DirEntry) -> Option<(String, u64)> {
    const MICROSECONDS_PER_TICK: u64 = 10_000;
    let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
    let (id, rest) = stat.split_once(" (")?;
    let (name, fields) = rest.rsplit_once(") ")?;
    let ticks: Option<u64> = fields.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().ok()).sum();
    Some((format!("{name}/{id}"), ticks? * MICROSECONDS_PER_TICK))
}

/// Starts a profile. Source of the sentences: libprocess.
pub(super) fn start(node: &Node) -> HttpResponse {
    let mut start = lock(&START);
    if start.is_some() {
        return HttpResponse::bad_request("Profiler already started.\n");
    }
    *start = Some(ProfileSample::of(node));
    HttpResponse::text(super::StatusCode::OK, "Profiler started.\n")
}

/// Ends the profile. Returns the work of the threads and actors that still exist.
pub(super) fn stop(node: &Node) -> HttpResponse {
    let Some(start) = lock(&START).take() else {
        return HttpResponse::bad_request("Profiler not running.\n");
    };
    let mut end = ProfileSample::of(node);
    for (before, after) in [(&start.threads, &mut end.threads), (&start.actors, &mut end.actors)] {
        for (name, count) in after {
            *count = count.saturating_sub(before.get(name).copied().unwrap_or(0));
        }
    }
    let seconds = end.time.since(start.time).as_secs_f64();
    HttpResponse::json(&json!({"seconds": seconds, "cpu_microseconds": end.threads, "messages": end.actors}))
}

/// Returns the memory of this process.
pub(super) fn memory() -> HttpResponse {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let lines =
        [("resident_bytes", "VmRSS:"), ("peak_resident_bytes", "VmHWM:"), ("anonymous_bytes", "RssAnon:")];
    HttpResponse::json(&BTreeMap::from(lines.map(|(name, line)| (name, system::size_in(&status, line)))))
}
