//! The parts of the containerizer that the tasks and threads of all containers share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use libactor::turns::Turns;
use protocol::TeamName;
use tokio::sync::mpsc;

use super::config::ProcessConfig;
use super::family::table::Family;
use super::ledger::UsageLedger;
use super::message::ContainerMessage;
use super::preparations::Preparations;
use super::records::ContainerRecords;
use super::steps::PendingSteps;
use crate::event::ContainerEvent;
use crate::fetcher::actor::Fetcher;
use crate::host::actor::Address;
use crate::host::owner::Owner;
use crate::host::process_tree::ProcessTree;
use crate::isolation::isolators::Isolators;
use crate::launch::zygote::Zygote;
use crate::provisioner::state::Provisioner;
use crate::sandbox_gc::reclaim::Reclaimer;

/// The parts that the tasks of all containers share.
pub(crate) struct ContainerParts {
    pub(super) config: ProcessConfig,
    pub(super) owner: Owner,
    pub(super) tree: ProcessTree,
    pub(super) isolators: Isolators,
    pub(super) records: ContainerRecords,
    pub(super) provisioner: Arc<Provisioner>,
    pub(super) reclaimer: Reclaimer,
    /// Teams whose excess has made the disk tight. Their containers cannot start.
    pub(super) overdrawn_teams: Mutex<BTreeSet<TeamName>>,
    pub(super) family: Family,
    pub(super) ledger: UsageLedger,
    pub(super) steps: PendingSteps,
    pub(super) zygote: Arc<Zygote>,
    pub(super) fetcher: Fetcher,
    pub(super) preparing: Preparations,
    /// The launches that wait for space on the disk. They must not wait behind plugins that hang.
    pub(super) making_room: Preparations,
    /// Limits the number of concurrent starts.
    pub(super) starting: Turns<TeamName>,
    /// For containers within others, so that pods and sessions need not wait for a burst of new executors.
    pub(super) starting_nested: Turns<TeamName>,
    /// Limits the number of concurrent teardowns.
    pub(super) stopping: Turns<TeamName>,
    /// The actor through which all requests reach the containers.
    pub(super) actor: Address<ContainerMessage>,
    pub(super) events: mpsc::Sender<ContainerEvent>,
}

impl Drop for ContainerParts {
    fn drop(&mut self) {
        self.tree.close();
    }
}

impl ContainerParts {
    pub(super) async fn report(&self, event: ContainerEvent) {
        // Fails only if the agent has stopped receiving events.
        let _ = self.events.send(event).await;
    }
}

/// Runs blocking work on a thread of its own.
pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("blocking containerizer work must not panic")
}
