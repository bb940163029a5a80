//! The reasons why an agent cannot run tasks, for the endpoint `/ready` and for `meseta cluster keys trust`.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use agent_base::host::disk_space::{self, Shortage};
use libactor::sync::lock;
use libactor::{Clock, Node, Time};
use tokio::sync::watch;

use crate::checkpoint::StoreStatus;
use crate::core::RegistrationPhase;

/// Time without a completed write after which the disk counts as stalled.
const MAX_WRITE_TIME: Duration = Duration::from_secs(5);
/// Interval at which the free space is measured.
const SPACE_INTERVAL: Duration = Duration::from_secs(2);
/// File in the work directory that exists while no master has accepted the agent. `meseta cluster keys trust` waits for its removal.
const UNREGISTERED_FILE: &str = "security/unregistered";

/// Collects what the readiness of an agent depends on. Clones share their state.
#[derive(Clone)]
pub(super) struct AgentReadiness {
    facts: Arc<Mutex<ReadinessFacts>>,
    checkpoint: watch::Receiver<StoreStatus>,
    clock: Clock,
    is_registered: watch::Sender<bool>,
}

#[derive(Default)]
struct ReadinessFacts {
    phase: RegistrationPhase,
    /// Number of the last batch that was passed to the checkpoint.
    requested: u64,
    /// Number of the last durable batch at `waiting_since`.
    durable: u64,
    /// Start of the wait for the next durable batch.
    waiting_since: Time,
    shortage: Option<Shortage>,
}

/// Measures the free space until the checks are dropped. The checks themselves must not wait for a disk.
async fn watch_space(facts: Weak<Mutex<ReadinessFacts>>, work_dir: PathBuf, clock: Clock) {
    loop {
        let work_dir = work_dir.clone();
        let measured = tokio::task::spawn_blocking(move || disk_space::shortage(&work_dir)).await;
        match (facts.upgrade(), measured) {
            // A disk that returns errors fails the writes of the checkpoint, which ends the agent.
            (Some(facts), Ok(shortage)) => lock(&facts).shortage = shortage.unwrap_or_default(),
            _ => return,
        }
        clock.sleep(SPACE_INTERVAL).await;
    }
}

/// Creates and removes [`UNREGISTERED_FILE`] until the checks are dropped.
#[expect(clippy::disallowed_methods, reason = "no task can write to this directory")]
async fn publish_registration(mut changes: watch::Receiver<bool>, path: PathBuf) {
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let is_registered = *changes.borrow_and_update();
        let path = path.clone();
        let update =
            move || if is_registered { std::fs::remove_file(path) } else { std::fs::write(path, "") };
        // An agent with --insecure has no such directory.
        if let Ok(Err(error)) = tokio::task::spawn_blocking(update).await
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot update {UNREGISTERED_FILE}");
        }
    }
}

impl AgentReadiness {
    /// Adds the checks of an agent to its node.
    pub(super) fn install(node: &Node, checkpoint: watch::Receiver<StoreStatus>, work_dir: PathBuf) -> Self {
        let (is_registered, changes) = watch::channel(false);
        libactor::task::spawn(publish_registration(changes, work_dir.join(UNREGISTERED_FILE)));
        let readiness =
            Self { facts: Arc::default(), checkpoint, is_registered, clock: node.clock().clone() };
        libactor::task::spawn(watch_space(Arc::downgrade(&readiness.facts), work_dir, node.clock().clone()));
        let agent = readiness.clone();
        node.readiness().check("agent", move || agent.registration_problem().map(str::to_owned));
        let agent = readiness.clone();
        node.readiness().check("disk", move || agent.disk_problem().map(str::to_owned));
        readiness
    }

    pub(super) fn set_phase(&self, phase: RegistrationPhase) {
        if std::mem::replace(&mut lock(&self.facts).phase, phase) != phase {
            self.is_registered.send_replace(phase == RegistrationPhase::Running);
        }
    }

    pub(super) fn record_write(&self, number: u64) {
        let durable = self.checkpoint.borrow().number;
        let mut facts = lock(&self.facts);
        if durable != facts.durable || durable >= facts.requested {
            facts.durable = durable;
            facts.waiting_since = self.clock.now();
        }
        facts.requested = number;
    }

    fn registration_problem(&self) -> Option<&'static str> {
        match lock(&self.facts).phase {
            RegistrationPhase::Recovering => Some("recovering the containers of the previous agent process"),
            RegistrationPhase::Disconnected => Some(
                "no leading master is known: none leads, or this agent cannot reach it or log in; see the log",
            ),
            RegistrationPhase::Registering => {
                Some("the leading master has not accepted the registration yet")
            }
            RegistrationPhase::Running => None,
        }
    }

    fn disk_problem(&self) -> Option<&'static str> {
        let now = self.clock.now();
        let durable = self.checkpoint.borrow().number;
        let facts = lock(&self.facts);
        if facts.shortage == Some(Shortage::Bytes) {
            Some("the disk of the work directory is full")
        } else if facts.shortage == Some(Shortage::Inodes) {
            Some("the disk of the work directory has no free inodes")
        } else if durable < facts.requested && now.since(facts.waiting_since) >= MAX_WRITE_TIME {
            Some("the disk of the work directory does not complete the agent's writes: it is full or hangs")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_is_ready_while_it_is_registered_and_its_disk_works() {
        let (store, checkpoint) = watch::channel(StoreStatus::default());
        let clock = Clock::manual(Time::default());
        let agent = AgentReadiness {
            facts: Arc::default(),
            checkpoint,
            clock: clock.clone(),
            is_registered: watch::Sender::default(),
        };
        assert!(agent.registration_problem().unwrap().starts_with("recovering"));
        agent.set_phase(RegistrationPhase::Running);
        assert_eq!(agent.registration_problem(), None);

        // A busy disk always has a pending write.
        for number in 1..20 {
            store.send_modify(|status| status.number = number - 1);
            agent.record_write(number);
            clock.advance(MAX_WRITE_TIME / 2);
            assert_eq!(agent.disk_problem(), None);
        }
        agent.record_write(20);
        clock.advance(MAX_WRITE_TIME / 2);
        assert!(agent.disk_problem().unwrap().ends_with("full or hangs"));
        store.send_modify(|status| status.number = 20);
        assert_eq!(agent.disk_problem(), None);

        lock(&agent.facts).shortage = Some(Shortage::Bytes);
        assert!(agent.disk_problem().unwrap().ends_with("is full"));
    }
}
