//! The labels of jobs and teams in DNS names.
//!
//! Host names and task IDs, which are names of directories, allow no slashes. So Meseta's own job `shop/web` becomes
//! `shop-web` in both. As in Marathon, an app has its name reversed in DNS, and `shop_web` in the IDs of its tasks.

use api::job_file::{JobId, JobSpec};
use protocol::TeamName;

use crate::JobOrigin;
use crate::launch::sidecar_discovery_name;

/// Length of the hash in the label of a team, in bytes: nobody must find another name with the same one.
const TEAM_HASH_BYTES: usize = 10;

/// Converts a name into one label, which leaves room for a suffix of `spare` characters.
pub fn label(name: &str, spare: usize) -> String {
    let mut label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    label.retain(|letter| letter.is_ascii_alphanumeric() || letter == '-');
    label.truncate(63_usize.saturating_sub(spare));
    label.trim_matches('-').to_owned()
}

/// Returns `shop-web`, the first label of the DNS name that people use for the job `shop/web`.
pub(crate) fn job_label(job: &JobId) -> String {
    label(&job.without_slashes(), 0)
}

/// Returns the first labels of the DNS names of a job and its sidecars. Different jobs can share one.
pub(crate) fn dns_labels(spec: &JobSpec, origin: &JobOrigin) -> impl Iterator<Item = String> {
    let job = &spec.name;
    let sidecars =
        spec.task.sidecars.iter().map(move |sidecar| label(&sidecar_discovery_name(job, sidecar), 0));
    let own = if *origin == JobOrigin::Native { job_label(job) } else { label(&job.discovery_name(), 0) };
    sidecars.chain([own])
}

/// Returns the label of a team's domain. A name that is no label gets `--`, which no plain name has, and a hash.
pub fn team_label(team: &TeamName) -> String {
    if team.is_plain() {
        return team.to_string();
    }
    let digest = ring::digest::digest(&ring::digest::SHA256, team.as_str().as_bytes());
    let hash: String = digest.as_ref()[..TEAM_HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect();
    let start = label(&team.as_str().replace('@', "-"), 2 * TEAM_HASH_BYTES + 2);
    format!("{}--{hash}", if start.is_empty() { "team" } else { &start })
}
