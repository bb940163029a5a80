//! Crash points: named points in the run of an agent at which tests crash its process.
//!
//! A debug build kills its own process with SIGKILL when it reaches the crash point in `MESETA_DIE_AT`. The value is
//! `NAME`, or `NAME:N` for the N-th time that the process gets there. A release build has no crash points.

/// The variable that selects a crash point.
const VARIABLE: &str = "MESETA_DIE_AT";

/// The names of all crash points, in the order in which a new agent reaches them with its first task.
pub const ALL: &[&str] = &[
    // Start of the agent.
    "checkpoint-opened",
    "recovery-requested",
    "containers-recovered",
    // Checkpoint of the launch: it must be durable before the container is launched.
    "checkpoint-requested",
    "checkpoint-written",
    "checkpoint-durable",
    "launch-requested",
    // Launch of the container.
    "sandbox-created",
    "prepared",
    "forked",
    "recorded",
    "executing",
    "launched",
    // Calls of the executor.
    "subscribing",
    "subscribed",
    "task-delivered",
    "update-received",
    "update-stored",
    "update-accepted",
    "update-forwarded",
    "acknowledged",
    "acknowledgement-stored",
    // Termination of the executor.
    "container-exited",
    "termination-stored",
    // Between two tasks of jobs in one container.
    "container-detached",
    "container-idle",
    "container-taken",
    "container-handed-over",
    // Creation and removal of persistent volumes.
    "volume-changing",
    "volume-changed",
];

/// Kills the process if `MESETA_DIE_AT` selects this crash point, which must be one of [`ALL`].
#[cfg(debug_assertions)]
pub fn reached(name: &'static str) {
    debug::reached(name);
}

/// Does nothing: a release build has no crash points.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn reached(_: &'static str) {}

/// Reports whether this process is to crash at any point.
pub fn is_requested() -> bool {
    cfg!(debug_assertions) && std::env::var_os(VARIABLE).is_some()
}

#[cfg(debug_assertions)]
mod debug {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{ALL, VARIABLE};
    use crate::host::os;

    /// The crash that `MESETA_DIE_AT` requests.
    struct Crash {
        crash_point: String,
        /// How many more times the process reaches the crash point, including the one at which it crashes.
        remaining: AtomicU64,
    }

    pub(super) fn reached(name: &'static str) {
        static CRASH: OnceLock<Option<Crash>> = OnceLock::new();
        assert!(ALL.contains(&name), "unknown crash point '{name}'");
        let crash = CRASH.get_or_init(|| std::env::var(VARIABLE).ok().map(|text| Crash::parse(&text)));
        if crash.as_ref().is_some_and(|crash| crash.is_due(name)) {
            os::kill(std::process::id().cast_signed());
        }
    }

    impl Crash {
        pub(super) fn parse(text: &str) -> Self {
            let (name, count) = match text.split_once(':') {
                Some((name, count)) => (name, count.parse().unwrap_or(1)),
                None => (text, 1),
            };
            assert!(
                ALL.contains(&name),
                "MESETA_DIE_AT={text}: unknown crash point; the crash points are {ALL:?}"
            );
            Self { crash_point: name.to_owned(), remaining: AtomicU64::new(count) }
        }

        /// Counts a visit to a crash point, and returns whether the process must crash there.
        pub(super) fn is_due(&self, name: &str) -> bool {
            self.crash_point == name && self.remaining.fetch_sub(1, Ordering::Relaxed) == 1
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn crash_is_due_at_the_requested_visit() {
            let crash = Crash::parse("forked:2");
            assert!(!crash.is_due("launched"));
            assert_eq!([1, 2, 3].map(|_| crash.is_due("forked")), [false, true, false]);
            assert!(Crash::parse("recorded").is_due("recorded"));
        }

        #[test]
        fn crash_points_do_nothing_by_default() {
            ALL.iter().for_each(|name| reached(name));
        }
    }
}
