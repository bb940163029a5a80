//! The parts of the containerizer that the tasks and threads of all containers share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::turns::Turns;
use protocol::TeamName;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::config::ProcessConfig;
use super::control::Control;
use super::family::table::Family;
use super::idle::{self, IdleContainers};
use super::ledger::UsageLedger;
use super::lookups::{HostLookups, LookupTurns};
use super::message::ContainerMessage;
use super::preparations::Preparations;
use super::records::ContainerRecords;
use super::steps::PendingSteps;
use crate::fetcher::actor::Fetcher;
use crate::host::actor::Address;
use crate::host::owner::Owner;
use crate::host::process_tree::ProcessTree;
use crate::interface::ContainerEvent;
use crate::isolation::isolators::Isolators;
use crate::launch::zygote::Zygote;
use crate::plan::ContainerSpec;
use crate::provisioner::state::Provisioner;
use crate::sandbox_gc::reclaim::Reclaimer;

/// Time after which a start or a teardown loses its turn: it evidently waits, and uses no CPU. Not in Mesos.
const MAX_TURN_TIME: Duration = Duration::from_secs(3);
/// Maximum number of threads that continue without a turn. The whole agent shares 512 threads for blocking work.
const MAX_SLOW_THREADS: usize = 128;

static SLOW_THREADS: Semaphore = Semaphore::const_new(MAX_SLOW_THREADS);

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
    pub(super) idle: IdleContainers,
    pub(super) ledger: UsageLedger,
    pub(super) steps: PendingSteps,
    pub(super) lookup_turns: LookupTurns,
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
        idle::destroy_all(self);
        self.tree.close();
    }
}

impl ContainerParts {
    pub(super) fn lookups<'a>(&'a self, spec: &'a ContainerSpec, control: &'a Control) -> HostLookups<'a> {
        HostLookups { turns: &self.lookup_turns, steps: &self.steps, spec, control }
    }

    pub(super) async fn report(&self, event: ContainerEvent) {
        // Fails only if the agent has stopped receiving events.
        let _ = self.events.send(event).await;
    }
}

/// Runs blocking work on a thread of its own.
pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("blocking containerizer work must not panic")
}

/// Ends the turn of blocking work when it is dropped.
pub(super) struct LentTurn {
    _end: oneshot::Sender<()>,
}

/// Runs blocking work that has a turn. Work that hangs continues without the turn, so that it blocks no other container.
pub(super) async fn run_in_turn<T: Send + 'static>(
    turn: impl Send,
    work: impl FnOnce(LentTurn) -> T + Send + 'static,
) -> T {
    let (end, ended) = oneshot::channel();
    let release = async {
        let slow_place = async {
            tokio::time::sleep(MAX_TURN_TIME).await;
            SLOW_THREADS.acquire().await
        };
        let place = tokio::select! {
            _ = ended => None,
            place = slow_place => Some(place),
        };
        drop(turn);
        // The result of `join!` holds the place until the work has ended.
        place
    };
    tokio::join!(run_blocking(move || work(LentTurn { _end: end })), release).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hanging_work_loses_its_turn() {
        let turns = Turns::new(1, 1);
        let (resume, resumed) = oneshot::channel();
        let hanging = run_in_turn(turns.acquire(()).await, move |_turn| resumed.blocking_recv());
        let next = async {
            tokio::time::timeout(10 * MAX_TURN_TIME, turns.acquire(())).await.unwrap();
            resume.send(()).unwrap();
        };
        tokio::join!(hanging, next).0.unwrap();
    }
}
