//! The scheduler of jobs in each master.

use std::time::Duration;

use jobs::shell::{JobsConfig, JobsService};
use libactor::{Node, SpawnError};
use master::group::GroupHandle;
use registry::replication::Leadership;

/// Time for which ended jobs are listed.
const HISTORY: Duration = Duration::from_secs(7 * 86_400);

/// Runs the scheduler whenever this master leads, until the master stops.
pub(super) fn start(node: &Node, master: GroupHandle) -> Result<(), SpawnError> {
    let config = JobsConfig::new(node.address().to_string(), HISTORY, master.policy());
    let service = JobsService::install(node, config, |_| {})?;
    let mut leadership = master.leadership();
    libactor::task::spawn_local(async move {
        loop {
            let current = leadership.borrow_and_update().clone();
            service.stand_by(match &current {
                Leadership::Following { leader } => Some(leader.address()),
                Leadership::Leading | Leadership::Leaderless => None,
            });
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                never = service.run(async |query| master.cluster_changes(query).await), if current == Leadership::Leading => match never {},
            }
        }
    });
    Ok(())
}
