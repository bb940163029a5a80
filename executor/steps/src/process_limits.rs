//! The limits of `ulimit`, which a script inherits from `sbatch`, and a task from the command that starts its step.
//!
//! Only soft limits are passed on, so no process gains a right. Commands outside of the job send them in variables such
//! as `SLURM_RLIMIT_STACK`. Source: Slurm.

use std::collections::BTreeMap;
use std::str::FromStr;

use nix::sys::resource::{Resource, getrlimit};
use protocol::steps::JOB_LIMIT_PREFIX;
use serde::{Deserialize, Serialize};

/// The limits by their names in Slurm.
const RESOURCES: &[(&str, Resource)] = &[
    ("CORE", Resource::RLIMIT_CORE),
    ("CPU", Resource::RLIMIT_CPU),
    ("DATA", Resource::RLIMIT_DATA),
    ("FSIZE", Resource::RLIMIT_FSIZE),
    ("NOFILE", Resource::RLIMIT_NOFILE),
    ("STACK", Resource::RLIMIT_STACK),
    #[cfg(target_os = "linux")]
    ("AS", Resource::RLIMIT_AS),
    #[cfg(target_os = "linux")]
    ("MEMLOCK", Resource::RLIMIT_MEMLOCK),
    #[cfg(target_os = "linux")]
    ("NPROC", Resource::RLIMIT_NPROC),
    #[cfg(target_os = "linux")]
    ("RSS", Resource::RLIMIT_RSS),
];
/// The limits that protect a login host, but would break InfiniBand and large jobs on a node.
const OF_HOST: [&str; 2] = ["MEMLOCK", "NPROC"];
/// The end of a value that does not lower the limit of a node.
const AT_LEAST: char = '+';

/// The limits to pass on, in the notation of `--propagate`: `ALL`, `NONE`, or a list such as `STACK,CORE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitSelection(Vec<&'static str>);

/// A [`LimitSelection`] names a limit that does not exist.
#[derive(Debug, thiserror::Error)]
#[error("expected ALL, NONE, or some of {}", LimitSelection::default().0.join(","))]
pub struct UnknownLimitError;

/// Selects all limits.
impl Default for LimitSelection {
    fn default() -> Self {
        Self(RESOURCES.iter().map(|(name, _)| *name).collect())
    }
}

impl FromStr for LimitSelection {
    type Err = UnknownLimitError;

    fn from_str(text: &str) -> Result<Self, UnknownLimitError> {
        let all = Self::default();
        let mut names = Vec::new();
        for word in text.to_ascii_uppercase().split(',') {
            match word.trim_start_matches("RLIMIT_") {
                "ALL" => return Ok(all),
                "NONE" => {}
                name => names.push(*all.0.iter().find(|known| **known == name).ok_or(UnknownLimitError)?),
            }
        }
        Ok(Self(names))
    }
}

impl LimitSelection {
    /// Returns the variables of a command that selects no limits. Those that protect its host can only raise a node's.
    pub fn default_variables(prefix: &str) -> BTreeMap<String, String> {
        let mut variables = Self::default().variables(prefix);
        for name in OF_HOST {
            variables.entry(format!("{prefix}{name}")).and_modify(|value| value.push(AT_LEAST));
        }
        variables
    }

    /// Returns the variables that carry the selected limits of this process into a job.
    pub fn variables(&self, prefix: &str) -> BTreeMap<String, String> {
        self.own().into_iter().map(|(name, soft)| (format!("{prefix}{name}"), soft.to_string())).collect()
    }

    /// Returns the selected limits from the variables with a prefix, or else those of this process.
    pub(crate) fn read(&self, prefix: &str) -> SoftLimits {
        let mut limits = self.own();
        for (name, soft) in &mut limits {
            let sent = std::env::var(format!("{prefix}{name}")).unwrap_or_default();
            *soft = inherit(&sent, *soft);
        }
        SoftLimits(limits)
    }

    fn own(&self) -> BTreeMap<String, u64> {
        let selected = RESOURCES.iter().filter(|(name, _)| self.0.contains(name));
        selected
            .filter_map(|&(name, resource)| Some((name.to_owned(), getrlimit(resource).ok()?.0)))
            .collect()
    }
}

/// Returns the limit that results from the value of a variable and the limit of this process.
fn inherit(sent: &str, own: u64) -> u64 {
    match sent.strip_suffix(AT_LEAST) {
        Some(minimum) => own.max(minimum.parse().unwrap_or(0)),
        None => sent.parse().unwrap_or(own),
    }
}

/// Returns the names of the variables with the submitter's limits, which the job's programs do not get.
pub(crate) fn limit_variables() -> impl Iterator<Item = String> {
    RESOURCES.iter().map(|(name, _)| format!("{JOB_LIMIT_PREFIX}{name}"))
}

/// The values of soft limits, by their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SoftLimits(BTreeMap<String, u64>);

/// The arguments of one call of `setrlimit`.
#[derive(Clone, Copy)]
pub(crate) struct LimitSetting {
    pub(crate) resource: Resource,
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

impl SoftLimits {
    /// Returns the settings for a child, within the hard limits of this process. `warn` receives a sentence if that
    /// reduces the stack: a program that exceeds another limit gets an error that names it, but this one just crashes.
    pub(crate) fn settings(&self, mut warn: impl FnMut(String)) -> Vec<LimitSetting> {
        let mut settings = Vec::new();
        for &(name, resource) in RESOURCES {
            let Some(&soft) = self.0.get(name) else { continue };
            let Ok((_, hard)) = getrlimit(resource) else { continue };
            if soft > hard && resource == Resource::RLIMIT_STACK {
                warn(format!("the hard limit of this node reduces 'ulimit -s' to {}", hard >> 10));
            }
            settings.push(LimitSetting { resource, soft: soft.min(hard), hard });
        }
        settings
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn limits_of_a_login_host_only_raise_those_of_a_node() {
        let sent = LimitSelection::default_variables("");
        for name in OF_HOST {
            assert_eq!(inherit(&sent[name], 0), LimitSelection::default().own()[name]);
        }
        assert_eq!(["16+", "99+", "16", ""].map(|sent| inherit(sent, 64)), [64, 99, 16, 64]);
    }
}
