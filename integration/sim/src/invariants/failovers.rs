//! The leader changes only after a fault or a change of the membership. A framework is removed only if it asks for
//! that, if an operator does, or if its scheduler stays away for the failover timeout.

use std::collections::BTreeSet;
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use master::core::OperatorRequest;
use protocol::FrameworkId;
use protocol::messages::Call;
use registry::Operation;

use super::Invariant;
use crate::Message;
use crate::history::SharedHistory;
use crate::message::GroupMessage;

/// Time after a fault in which the leader may still change.
const SETTLING_TIME: Duration = Duration::from_secs(40);

/// Checks that every change of the leader and every removed framework has a cause.
#[derive(Debug, Default)]
pub struct Failovers {
    history: SharedHistory,
    reregister_timeout: Duration,
    /// Time of the operator's newest request to change the membership.
    membership_request: Time,
    replicas: BTreeSet<Pid>,
    has_led: bool,
    /// Frameworks that asked for their removal, or that an operator removes, during the current term.
    torn_down: BTreeSet<FrameworkId>,
}

impl Failovers {
    pub fn new(history: SharedHistory, reregister_timeout: Duration) -> Self {
        Self { history, reregister_timeout, ..Self::default() }
    }

    fn leader_elected(&mut self, now: Time, term: u64) {
        let since = now - SETTLING_TIME;
        let replicas: Vec<_> = self.replicas.iter().map(Pid::address).collect();
        let disturbed = self.history.borrow().faults.any_since(&replicas, since, now);
        assert!(
            !std::mem::replace(&mut self.has_led, true) || disturbed || self.membership_request >= since,
            "the leader changes in term {term} without a cause"
        );
    }

    fn framework_removed(&self, now: Time, master: &Pid, id: &FrameworkId) {
        let history = self.history.borrow();
        if !history.leads(master) {
            return;
        }
        // Without a contact, the scheduler has not learned the ID yet.
        let Some(contact) = history.contact(id).filter(|_| !self.torn_down.contains(id)) else { return };
        let Some(lost) = contact.lost else { panic!("framework {id} is removed, though it is subscribed") };
        let away = now.since(lost);
        // A new master does not know how long the scheduler has been away if the clocks of masters differ. It gives
        // the scheduler some time from its own start.
        let minimum = contact.failover_timeout.min(self.reregister_timeout);
        let waited = history.term_start(master).filter(|start| *start >= lost).map(|start| now.since(start));
        assert!(
            away >= contact.failover_timeout || waited.is_some_and(|waited| waited >= minimum),
            "framework {id} is removed after {away:?}; its failover timeout is {:?}",
            contact.failover_timeout
        );
    }
}

impl Invariant for Failovers {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent {
                from,
                message: Message::Group(GroupMessage::Propose { operations, .. }),
                ..
            } => {
                for operation in operations {
                    if let Operation::RemoveFramework { framework_id, .. } = operation {
                        self.framework_removed(now, from, framework_id);
                    }
                }
            }
            SimEvent::Sent { message: Message::Group(GroupMessage::Lead { term, .. }), .. } => {
                self.leader_elected(now, *term);
                // A request that the previous leader has not committed is lost.
                self.torn_down.clear();
            }
            SimEvent::Sent { message: Message::MembershipRequest { .. }, .. } => {
                self.membership_request = now;
            }
            SimEvent::Sent {
                message: Message::OperatorRequested(OperatorRequest::Teardown { framework_id }),
                ..
            } => {
                self.torn_down.insert(framework_id.clone());
            }
            SimEvent::Delivered { from, to, message } => {
                let history = self.history.borrow();
                if let Some(Call::Teardown) = history.valid_call(from, to, message) {
                    let id = history.session(to, from).map(|session| session.framework_id.clone());
                    self.torn_down.extend(id);
                }
            }
            SimEvent::Started { pid } if pid.name() == registry::replication::NAME => {
                self.replicas.insert((*pid).clone());
            }
            _ => {}
        }
    }
}
