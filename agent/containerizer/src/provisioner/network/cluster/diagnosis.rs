//! The problems of the network on this host, for `meseta doctor`.

use std::path::Path;

use crate::host::files;

/// The file with the descriptions of the current conflicts, or of the current error.
pub(super) const PROBLEMS: &str = "problems.json";
/// The file with the [`TunnelPlan`].
pub(super) const RECORD: &str = "tunnels.json";

/// Returns the problems that the [`ClusterKernel`](super::ClusterKernel) with this directory has met most recently.
pub fn recorded_problems(directory: &Path) -> Vec<String> {
    match files::read_optional(&directory.join(PROBLEMS)) {
        Ok(problems) => problems.unwrap_or_default(),
        Err(error) => vec![format!("cannot read {PROBLEMS} in {}: {error}", directory.display())],
    }
}
