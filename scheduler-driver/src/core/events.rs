//! The master's events, and the callbacks that they cause.

use driver::Status;
use libactor::{Pid, Time};
use protocol::messages::{Call, Event, MasterInfo, SchedulerCall};
use protocol::{AgentId, Filters, FrameworkId, TaskStatus};

use super::queue::Admission;
use super::{Callback, Output, Phase, Session};
use crate::AbortReason;
use crate::limits::MAX_CALLBACKS_HARD;

impl Session {
    pub(super) fn event(&mut self, now: Time, from: Pid, event: Event, out: &mut Vec<Output>) {
        if self.phase == Phase::Failing {
            return;
        }
        if let Event::Subscribed { framework_id, master, resubscribed: _ } = event {
            return self.subscribed(now, from, framework_id, master, out);
        }
        // A master may reject the subscription with an error.
        if let Event::Error(message) = event {
            if self.has_called(&from) {
                self.refused(now, AbortReason::of_master(message), out);
            }
            return;
        }
        if self.master() != Some(&from) {
            tracing::debug!(%from, "ignoring an event from a master that does not lead");
            return;
        }
        let callback = match event {
            Event::Offers(offers) => Callback::Offers(offers),
            Event::Rescind(offer_id) => Callback::Rescinded(offer_id),
            Event::Update(status) => return self.update(now, status, out),
            Event::Message { agent_id, executor_id, data } => {
                Callback::Message { executor_id, agent_id, data }
            }
            Event::Failure { agent_id, executor_id: None, .. } => {
                self.doubt_tasks(now, Some(&agent_id));
                Callback::AgentLost(agent_id)
            }
            Event::Failure { agent_id, executor_id: Some(executor_id), status } => {
                Callback::ExecutorLost { executor_id, agent_id, status: status.unwrap_or(-1) }
            }
            Event::OperationUpdate(status) => Callback::OperationUpdate(status),
            Event::InverseOffers(offers) => Callback::InverseOffers(offers),
            Event::RescindInverseOffer(offer_id) => Callback::InverseOfferRescinded(offer_id),
            Event::Subscribed { .. } | Event::Error(_) | Event::Heartbeat => return,
        };
        self.push(callback, out);
    }

    /// Queues an update, unless it only answers a question of the session and has no news.
    pub(super) fn update(&mut self, now: Time, status: TaskStatus, out: &mut Vec<Output>) {
        // A task whose end is shed must stay tracked, because its agent may fail before it repeats that end.
        if !self.callbacks.would_shed(&status)
            && let Some(reconciler) = &mut self.reconciler
            && !reconciler.note_update(now, &status)
        {
            return;
        }
        self.push(Callback::Update(status), out);
    }

    fn doubt_tasks(&mut self, now: Time, agent_id: Option<&AgentId>) {
        if let Some(reconciler) = &mut self.reconciler {
            reconciler.doubt(now, agent_id);
        }
    }

    /// Whether a master leads and was sent a subscription.
    fn has_called(&self, master: &Pid) -> bool {
        let called =
            matches!(self.phase, Phase::Subscribing { .. } | Phase::BackingOff { .. } | Phase::Subscribed);
        called && self.linked && self.leader.as_ref().is_some_and(|leader| leader.pid == *master)
    }

    /// Handles the reply to a subscription, also one that comes after the timeout. Replies to repeated subscriptions
    /// have no effect.
    fn subscribed(
        &mut self,
        now: Time,
        from: Pid,
        framework_id: FrameworkId,
        master: MasterInfo,
        out: &mut Vec<Output>,
    ) {
        if !self.has_called(&from) || self.phase == Phase::Subscribed {
            return;
        }
        if self.framework.id.as_ref().is_some_and(|own| *own != framework_id) {
            return self.fail(AbortReason::Refused(format!(
                "the master replied for another framework: {framework_id}"
            )));
        }
        tracing::info!(master = %from, %framework_id, "framework subscribed");
        self.framework.id = Some(framework_id.clone());
        // Also an old ID: the write fails if another scheduler has been elected, whose updates this one must not acknowledge.
        self.unsaved_id = self.is_elected.then(|| framework_id.clone());
        self.failed_attempts = 0;
        self.warned = false;
        self.phase = Phase::Subscribed;
        self.doubt_tasks(now, None);
        let callback = if std::mem::replace(&mut self.registered, true) {
            Callback::Reregistered { master }
        } else {
            Callback::Registered { framework_id, master }
        };
        self.push(callback, out);
    }

    /// Queues a callback, or sheds it by the policy in the documentation of [`crate::core`].
    pub(super) fn push(&mut self, callback: Callback, out: &mut Vec<Output>) {
        if self.phase == Phase::Failing {
            return;
        }
        let mut declined = Vec::new();
        let admission = self.callbacks.push(callback, &mut declined);
        if !declined.is_empty() {
            tracing::warn!(offers = declined.len(), "declining offers: callbacks are too slow");
            self.send(Call::Decline { offer_ids: declined, filters: Filters::default() }, out);
        }
        match admission {
            Admission::Queued => {}
            Admission::Shed => tracing::warn!("dropping a callback: callbacks are too slow"),
            Admission::Overflow => {
                self.fail(AbortReason::Overloaded(format!(
                    "more than {MAX_CALLBACKS_HARD} callbacks are queued: the scheduler is too slow"
                )));
            }
        }
    }

    pub(super) fn callback_returned(&mut self, out: &mut Vec<Output>) {
        let Some(callback) = self.running.take() else { return };
        if let Some(call) = callback.acknowledgement {
            self.send(call, out);
        } else if callback.is_error {
            self.terminate(Status::Aborted, out);
        }
    }

    /// Sends a call to the master. Returns false if the framework is not subscribed.
    pub(super) fn send(&mut self, call: Call, out: &mut Vec<Output>) -> bool {
        let Some(master) = self.master().cloned() else { return false };
        let framework_id = self.framework.id.clone();
        out.push(Output::Send { to: master, call: SchedulerCall { framework_id, call } });
        true
    }
}
