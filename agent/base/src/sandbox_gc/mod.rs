//! The collector of an agent's disk. The sandboxes of completed runs are kept for a while and then removed, earlier if the
//! disk is full. Source: Mesos. Unlike there, data that can be fetched again is removed before any sandbox, and the
//! results and the output of batch jobs are never removed for their space.
//!
//! | module | contents |
//! |---|---|
//! | `actor` | the actor that knows all runs, and removes their sandboxes one at a time |
//! | `caches` | evicts and measures unused images and downloads |
//! | `claim` | the contents of a sandbox that its user has yet to fetch |
//! | `output` | reduces a sandbox to its output |
//! | `policy` | decides which sandbox is removed, and when |
//! | `reclaim` | makes room at once, for work that needs it |
//! | `scratch` | removes the temporary files of a run when it ends |
//! | `work_dir` | finds the sandboxes in the work directory, and records the ends of their runs |

mod actor;
pub mod caches;
mod claim;
mod output;
mod policy;
pub mod reclaim;
mod scratch;
pub mod settings;
#[cfg(test)]
mod tests;
mod work_dir;

use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::{Clock, Node, SpawnError};
use protocol::task::{ContainerNeeds, SandboxRelease};
use protocol::{ContainerId, ExecutorId, FrameworkId, TeamName};

use crate::host::actor::Address;
use actor::{GcActor, GcMessage, Goal};
use policy::Millionths;

pub use claim::SandboxClaim;
pub use output::is_silent;
pub use reclaim::Reclaimer;
pub use settings::SandboxGcSettings;
pub use work_dir::find_unfetched;

/// The agent's handle to the actor that removes sandboxes. Dropping it stops the actor.
#[derive(Debug)]
pub struct Collector {
    address: Address<GcMessage>,
    work_dir: PathBuf,
    clock: Clock,
    interval: Duration,
}

impl Collector {
    /// Spawns a collector that removes nothing until [`Collector::start`]. Must be called within the node's
    /// `LocalSet`.
    ///
    /// # Errors
    /// The name is in use, or the node is shutting down.
    pub fn spawn(
        node: &Node,
        name: &str,
        settings: SandboxGcSettings,
        work_dir: PathBuf,
    ) -> Result<Self, SpawnError> {
        Self::spawn_with_usage(node, name, settings, work_dir, work_dir::usage)
    }

    fn spawn_with_usage(
        node: &Node,
        name: &str,
        settings: SandboxGcSettings,
        work_dir: PathBuf,
        usage: fn(&Path) -> Millionths,
    ) -> Result<Self, SpawnError> {
        let address = Address::default();
        address.spawn(node, name, GcActor::new(address.clone(), node, settings, work_dir.clone(), usage))?;
        Ok(Self { address, work_dir, clock: node.clock().clone(), interval: settings.interval })
    }

    /// Starts the collection. `running` lists the recovered containers, which may still be running; all other
    /// sandboxes belong to completed runs. From now on, the `reclaimer` can remove them too. Must be called on a
    /// tokio runtime.
    pub fn start(&self, running: &[ContainerId], reclaimer: &Reclaimer) {
        self.address.tell(GcMessage::Recovered {
            running: running.to_vec(),
            parents: reclaimer.parents.clone(),
            ledger: reclaimer.ledger.clone(),
            caches: reclaimer.caches.clone(),
        });
        reclaimer.connect(self.address.clone(), self.work_dir.clone());
        libactor::task::spawn(collect_periodically(self.address.clone(), self.clock.clone(), self.interval));
    }

    /// Marks a run as running. Must be called before its sandbox is created. `sandbox` is relative to the work
    /// directory.
    pub fn run_started(&self, container_id: &ContainerId, team: &TeamName, sandbox: &Path) {
        self.address.tell(GcMessage::RunStarted {
            container_id: container_id.clone(),
            team: team.clone(),
            sandbox: sandbox.to_owned(),
        });
    }

    /// Protects the results and the output of a started run, if its container needs that.
    pub fn claim(&self, container_id: &ContainerId, needs: &ContainerNeeds) {
        let claim = SandboxClaim::of(needs);
        if !claim.is_empty() {
            self.address.tell(GcMessage::Claim { container_id: container_id.clone(), claim });
        }
    }

    /// Ends that protection for the runs of an executor. Both IDs must be valid.
    pub fn release(&self, framework_id: FrameworkId, executor_id: ExecutorId, release: SandboxRelease) {
        self.address.tell(GcMessage::Release { framework_id, executor_id, release });
    }

    /// Records that a task of a run has failed, so that no number of successful tasks displaces its sandbox.
    pub fn task_failed(&self, container_id: ContainerId) {
        self.address.tell(GcMessage::TaskFailed(container_id));
    }

    /// Marks a run as completed, because all of its processes have exited.
    pub fn run_ended(&self, container_id: &ContainerId) {
        self.address.tell(GcMessage::RunEnded { container_id: container_id.clone(), at: self.clock.now() });
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.address.stop();
    }
}

/// Requests the removal of old sandboxes now and at an interval, until the actor stops.
async fn collect_periodically(address: Address<GcMessage>, clock: Clock, interval: Duration) {
    while address.ask(|done| GcMessage::Collect { goal: Goal::MaxAge, done }).await.is_ok() {
        clock.sleep(interval).await;
    }
}
