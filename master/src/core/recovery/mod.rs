//! The hold of a cluster whose state was restored.
//!
//! ```text
//!   a restore sets the marker ──────────┐
//!   an agent returns a newer stamp ─────┴──► hold ── ConfirmRecovery ──► the next epoch
//! ```
//! During the hold, no failover timeout expires, no agent drains, and no agent is shut down for maintenance.
//!
//! `protocol/src/recovery/mod.rs` has the design.

mod inventory;
mod marker;
mod stamps;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use api::recovery::Confirmation;
use libactor::{Pid, Time};
use protocol::messages::AgentEvent;
use protocol::recovery::{Ledger, RecoveryHold, StateStamp, TaskOrigin};
use protocol::{AgentId, AgentInfo, FrameworkId, Task};
use registry::{MachineId, Operation, State};

use super::requests::RequestKind;
use super::turn::Turn;
use super::{Master, RejectionKind, RequestId, Response, Timer};
use inventory::Comparison;
use marker::HoldMarker;
use stamps::Stamper;

/// Maximum number of pages of all ledgers together: about 500 MB if all are full.
const MAX_PAGES: usize = 750_000;

/// The master's state of recoveries.
#[derive(Debug, Default)]
pub(super) struct RecoveryState {
    marker: HoldMarker,
    stamps: Stamper,
    /// The reports of the agents, with the tasks that have ended since.
    ledgers: BTreeMap<AgentId, Arc<Ledger>>,
}

impl RecoveryState {
    pub(super) fn load(&mut self, registry: &State) {
        self.marker = HoldMarker::load(registry);
        self.stamps.first_revision = registry.scheduler_revision();
        if self.marker.hold().is_some() {
            tracing::warn!("cluster on hold: its state was restored; see 'meseta cluster recovery status'");
        }
    }

    /// Reports whether the registry has yet to commit a new hold.
    pub(super) fn is_marking(&self) -> bool {
        self.marker.is_marking
    }
}

impl Master {
    pub(super) fn comparison(&self) -> Comparison<'_> {
        let Self { recovery: RecoveryState { marker, ledgers, .. }, registry, agents, frameworks, .. } = self;
        Comparison { marker, ledgers, registry, agents, frameworks }
    }

    /// Reports whether a recovery waits for its confirmation.
    pub fn is_on_hold(&self) -> bool {
        self.recovery.marker.hold().is_some()
    }

    /// Applies a committed change of the marker or of the record.
    pub(super) fn recovery_stored(&mut self, turn: &mut Turn<'_>) {
        if self.recovery.marker.update(&self.registry) {
            tracing::info!("recovery confirmed");
            self.feed.invalidate();
            for id in self.frameworks().keys().cloned().collect::<Vec<_>>() {
                self.restart_failover_timeout(turn, &id);
            }
            for id in self.agents().keys().cloned().collect::<Vec<_>>() {
                self.check_drain_later(&id);
            }
        }
        self.recovery.stamps.schedule(&mut self.timers, turn.now);
    }

    /// Gives a disconnected framework its whole failover timeout again, and at least as long as agents have.
    pub(super) fn restart_failover_timeout(&mut self, turn: &Turn<'_>, id: &FrameworkId) {
        let is_expected = self.frameworks.expects_scheduler(id);
        let Some(framework) = self.frameworks.get_mut(id).filter(|one| one.remove_at.is_some()) else {
            return;
        };
        let timeout = framework.info.failover_timeout.max(self.config.agent_reregister_timeout);
        let remove_at = turn.now + timeout.max(super::limits::UNRESPONSIVE_SCHEDULER_TIMEOUT);
        framework.remove_at = Some(remove_at);
        if !is_expected {
            self.timers.set(Timer::Failover(id.clone()), remove_at);
        }
    }

    /// Ends the stored maintenance of a machine whose agent returns during the hold: the agent was shut down for that
    /// maintenance, so it must have been admitted again. Returns whether the agent has to repeat its call.
    pub(super) fn end_outdated_maintenance(&self, turn: &mut Turn<'_>, info: &AgentInfo, pid: &Pid) -> bool {
        let is_outdated = self.is_on_hold() && self.is_down(info, pid);
        if is_outdated {
            tracing::warn!(
                hostname = info.hostname,
                "restored maintenance ended: the machine is in use again"
            );
            let machines = MachineId::matching(&info.hostname, pid.address().ip()).into();
            turn.propose(Operation::StopMaintenance { machines });
        }
        is_outdated
    }

    pub(super) fn confirm_recovery(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        choice: Confirmation,
    ) {
        if !self.is_on_hold() {
            return turn.respond(request_id, Response::Done);
        }
        if let Some(reason) = choice.objection(self.comparison().silent_agents().count()) {
            return turn.respond(request_id, Response::Rejected(RejectionKind::Conflict, reason));
        }
        if let Err(too_many) = self.requests.check_limit(RequestKind::Recovery) {
            return turn.respond(request_id, too_many);
        }
        for id in self.comparison().doubtful_drains().filter(|_| !choice.revert) {
            turn.propose(Operation::ReactivateAgent { agent_id: id.clone() });
            turn.propose(Operation::DeactivateAgent { agent_id: id.clone() });
        }
        let record = self.recovery.stamps.confirming_record(&self.recovery.marker);
        turn.propose(Operation::set_recovery_record(&record));
        let ticket = turn.propose(Operation::set_recovery_hold(None));
        self.requests.insert(ticket, RequestKind::Recovery, request_id);
    }

    /// Requests the ledger of an agent if that is needed, and releases it otherwise. Each ping repeats this.
    pub(super) fn request_ledger(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        if !self.recovery.marker.needs_ledgers(turn.now) {
            self.discard_ledger(id);
        } else if !self.recovery.ledgers.contains_key(id) {
            self.send_to_agent(turn, id, AgentEvent::ReportLedger { epoch: self.recovery.marker.epoch() });
        }
    }

    pub(super) fn discard_ledger(&mut self, id: &AgentId) {
        if self.recovery.ledgers.remove(id).is_some() {
            self.feed.note_agent(id);
        }
    }

    pub(super) fn ledger_reported(&mut self, turn: &Turn<'_>, id: &AgentId, mut ledger: Ledger) {
        if !self.recovery.marker.needs_ledgers(turn.now) || self.recovery.ledgers.contains_key(id) {
            return;
        }
        if !ledger.is_valid() {
            tracing::warn!(agent_id = %id, "ignoring a ledger: it exceeds the limits");
            return self.counters.count("invalid_agent_calls");
        }
        // Keep the newest pages, as many as each agent of the cluster can have.
        while ledger.pages.len() > MAX_PAGES / self.registry.admitted.len().max(1)
            && let Some((_, page)) = ledger.pages.pop_first()
        {
            ledger.dropped_until = ledger.dropped_until.max(page.entries.iter().map(|entry| entry.at).max());
        }
        self.recovery.ledgers.insert(id.clone(), Arc::new(ledger));
        self.feed.note_agent(id);
    }

    /// Updates the inventory of an agent, if a changed task belongs into it.
    pub(super) fn update_inventory(&mut self, task: &Task) {
        let is_older = self.recovery.marker.last().is_some()
            && self.frameworks.get(&task.framework_id).is_some_and(|framework| framework.info.is_built_in())
            && match TaskOrigin::of(task) {
                Some(origin) => origin.work.epoch != self.recovery.marker.epoch(),
                None => self.recovery.marker.hold().is_some(),
            };
        if is_older {
            if task.state.is_terminal()
                && let Some(ledger) = self.recovery.ledgers.get_mut(&task.agent_id)
            {
                Arc::make_mut(ledger).record(task);
            }
            self.feed.note_agent(&task.agent_id);
        }
    }

    /// Provides secret random bits for the key of the stamps. Without them, a new cluster issues no stamps.
    pub fn propose_stamp_key(&mut self, random: u128) {
        self.recovery.stamps.new_key = Some(random.to_le_bytes());
    }

    pub(super) fn scheduler_wrote(&mut self, now: Time, revision: u64) {
        self.recovery.stamps.revision = revision;
        self.recovery.stamps.schedule(&mut self.timers, now);
    }

    pub(super) fn stamps_due(&mut self, turn: &mut Turn<'_>) {
        if self.agents().is_empty() {
            return;
        }
        let Some(stamp) = self.recovery.stamps.issue(&self.recovery.marker, &self.info.id, turn) else {
            return;
        };
        for id in self.agents().keys() {
            self.send_to_agent(turn, id, AgentEvent::Stamp(stamp.clone()));
        }
        self.recovery.stamps.record_round(turn.now, self.agents().len());
    }

    /// Sends a stamp to an agent that has just registered.
    pub(super) fn send_stamp(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        if let Some(stamp) = self.recovery.stamps.issue(&self.recovery.marker, &self.info.id, turn) {
            self.send_to_agent(turn, id, AgentEvent::Stamp(stamp));
        }
    }

    /// Starts a hold if a returning agent has seen a newer state than this term has started with.
    pub(super) fn examine_stamp(&mut self, turn: &mut Turn<'_>, id: &AgentId, stamp: &StateStamp) {
        let is_known = self.registry.settings(id).is_some();
        let cause = self.recovery.stamps.contradiction(&self.recovery.marker, &self.info.id, stamp, is_known);
        let Some(cause) = cause.filter(|_| !self.is_on_hold()) else { return };
        tracing::warn!(agent_id = %id, ?cause, "cluster on hold: an agent has seen a newer state; see 'meseta cluster recovery status'");
        let hold = RecoveryHold { cause, restored_at: turn.unix_time(), state_at: None };
        turn.propose(Operation::set_recovery_hold(Some(&hold)));
        self.recovery.marker.start(hold);
        self.recovery.ledgers.clear();
        self.feed.invalidate();
        for other in self.agents().keys().cloned().collect::<Vec<_>>() {
            self.request_ledger(turn, &other);
        }
    }
}
