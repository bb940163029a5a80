//! Settings of the garbage collection of sandboxes.

use std::path::Path;
use std::time::Duration;

use super::policy::Policy;
use super::work_dir::usage;

/// Settings, with the defaults of their flags.
#[derive(Clone, Copy, Debug)]
pub struct SandboxGcSettings {
    /// `--gc_delay`: maximum age of the sandbox of a completed run.
    pub delay: Duration,
    /// `--gc_disk_headroom`: share of the disk that should stay free, in millionths.
    pub headroom_millionths: u64,
    /// `--disk_watch_interval`: interval between two checks of the disk usage.
    pub interval: Duration,
    /// `--gc_non_executor_container_sandboxes`: whether sandboxes of nested containers are removed while their parents run.
    pub includes_nested: bool,
}

impl SandboxGcSettings {
    /// Returns how long a sandbox is kept at the current usage of the disk, of which a share does not count.
    pub fn max_age(&self, work_dir: &Path, relief_millionths: u64) -> Duration {
        Policy::new(self.delay, self.headroom_millionths)
            .max_age(usage(work_dir).saturating_sub(relief_millionths))
    }
}

impl Default for SandboxGcSettings {
    fn default() -> Self {
        Self {
            delay: Duration::from_secs(7 * 24 * 3600),
            headroom_millionths: 100_000,
            interval: Duration::from_secs(60),
            includes_nested: true,
        }
    }
}
