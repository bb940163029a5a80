//! Calls of hostile frameworks, which must have no effect: foreign and used offers, unknown updates, repeated
//! acknowledgements, IDs of other frameworks, and calls without a subscription.

use std::collections::BTreeSet;

use libactor::Time;
use libactor::sim::Context;
use protocol::messages::{Call, SchedulerCall};
use protocol::{AgentId, Filters, FrameworkId, Offer, OfferId, Operation, TaskId, Uuid};

use super::Message;
use super::framework::FrameworkHost;

/// Number of offers that hostile frameworks can choose from.
const MAX_SEEN_OFFERS: usize = 30;

impl FrameworkHost {
    /// Makes an offer known to the hostile frameworks of the cluster.
    pub(super) fn remember_offer(&self, offer: &Offer) {
        let store = self.setup.store.borrow();
        let mut seen = store.seen_offers.borrow_mut();
        seen.push_back(offer.clone());
        if seen.len() > MAX_SEEN_OFFERS {
            seen.pop_front();
        }
    }

    /// Removes most used offers from those that hostile frameworks can choose from.
    pub(super) fn forget_offers(&mut self, used: &[OfferId]) {
        if self.random.chance(900) {
            let store = self.setup.store.borrow();
            store.seen_offers.borrow_mut().retain(|offer| !used.contains(&offer.id));
        }
    }

    /// Returns a recent offer, which may belong to another framework or be used already.
    fn steal_offer(&mut self) -> Option<Offer> {
        let seen: Vec<Offer> = self.setup.store.borrow().seen_offers.borrow().iter().cloned().collect();
        self.random.pick(&seen)
    }

    pub(super) fn misbehave(&mut self, now: Time, cx: &mut Context<Message>) {
        let active_tasks = self.active_tasks();
        let own_id = self.session.framework().id.clone();
        match self.random.below(7) {
            0 if own_id.is_some() => {
                let Some(offer) = self.steal_offer() else { return };
                let tasks = self.make_tasks(std::slice::from_ref(&offer));
                let offer_ids = vec![offer.id];
                let operations = vec![Operation::Launch { tasks }];
                self.call(now, Call::Accept { offer_ids, operations, filters: Filters::default() }, cx);
            }
            1 => {
                let offer_ids = self.steal_offer().into_iter().map(|offer| offer.id).collect();
                self.call(now, Call::Decline { offer_ids, filters: Filters::default() }, cx);
            }
            2 => {
                if let Some((agent_id, task_id, uuid)) = self.last_acknowledged.clone() {
                    self.send_raw(own_id, Call::Acknowledge { agent_id, task_id, uuid }, cx);
                }
            }
            3 => {
                if let Some((task_id, agent_id)) = self.random.pick(&active_tasks) {
                    let uuid = Uuid::from_random(self.random.next_u128());
                    self.send_raw(own_id, Call::Acknowledge { agent_id, task_id, uuid }, cx);
                }
            }
            4 => {
                if let Some((task_id, _)) = self.random.pick(&active_tasks) {
                    let agent_id = Some(AgentId::from("another-agent"));
                    self.call(now, Call::Kill { task_id, agent_id, kill_policy: None }, cx);
                }
            }
            _ => {
                let other = self.steal_offer().map(|offer| offer.framework_id);
                let Some(other) = other.filter(|other| Some(other) != own_id.as_ref()) else { return };
                let call = self.foreign_call();
                self.send_raw(Some(other), call, cx);
            }
        }
    }

    /// Returns a call that would harm the framework in whose name it is made.
    fn foreign_call(&mut self) -> Call {
        // Tasks are named after their framework.
        let name = format!("f{}-{}", 1 + self.random.below(3), self.random.below(20));
        match self.random.below(3) {
            0 => Call::Teardown,
            1 => Call::Suppress { roles: BTreeSet::new() },
            _ => Call::Kill { task_id: TaskId::from(name), agent_id: None, kill_policy: None },
        }
    }

    /// Sends a call that the driver would not send, even without a subscription.
    fn send_raw(&mut self, framework_id: Option<FrameworkId>, call: Call, cx: &mut Context<Message>) {
        let Some(leader) = self.session.leader().map(|leader| leader.pid.clone()) else { return };
        if framework_id.is_none() {
            return;
        }
        let call = SchedulerCall { framework_id, call };
        let message = if self.setup.http {
            self.stream.send(call, self.random.next_u64())
        } else {
            Message::Scheduler(call)
        };
        cx.send(&leader, message);
    }
}
