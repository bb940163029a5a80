//! Subscriptions and descriptions that wait for the registry. A scheduler that has received SUBSCRIBED is
//! known to the next master, too.
//!
//! | while a subscription waits | result |
//! |---|---|
//! | its scheduler disconnects | the framework is known and disconnected: its failover timeout runs |
//! | another scheduler subscribes as the same framework | the earlier one receives an error: the framework failed over |
//! | the same scheduler repeats its call | one answer |
//! | the framework is torn down | the scheduler receives an error: the framework was removed |
//! | its scheduler disconnects, and none has received the new ID | the framework is removed again |

use std::collections::VecDeque;
use std::sync::Arc;

use access::Subject;
use libactor::{Pid, Time};
use protocol::messages::{Call, FRAMEWORK_FAILED_OVER, FRAMEWORK_REMOVED};
use protocol::{FrameworkId, FrameworkInfo, UnixTime};

use super::options::FrameworkOptions;
use super::{Framework, Recorded};
use crate::core::limits::{MAX_DEFERRED_ITEMS, MAX_PENDING_SUBSCRIPTIONS};
use crate::core::requests::{RequestKind, too_many};
use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, RequestId, Response, Ticket, Timer};
use registry::Operation;

/// The changes of one framework that the registry has not committed yet.
#[derive(Clone, Debug)]
pub(in crate::core) struct PendingSubscription {
    /// The framework's description after the last change.
    pub(super) info: Arc<FrameworkInfo>,
    /// The framework has a new ID that no scheduler has received.
    unannounced: bool,
    /// The changes in the order of their operations. Never empty.
    changes: VecDeque<PendingChange>,
}

/// A change that takes effect when the registry has committed its operation.
#[derive(Clone, Debug)]
enum PendingChange {
    Subscribe {
        /// Absent if the scheduler has disconnected, or another one has taken its place.
        pid: Option<Pid>,
        options: FrameworkOptions,
        /// The scheduler has named the framework's ID.
        resubscribed: bool,
    },
    /// A new description without a subscription.
    Update { ticket: Ticket, options: FrameworkOptions, deferred: DeferredCalls },
}

/// Calls that have followed an update, and depend on its roles.
#[derive(Clone, Debug, Default)]
struct DeferredCalls {
    /// Each call with its sender.
    calls: Vec<(Subject, Call)>,
    /// Number of the calls, and of their roles, requests, offers and tasks.
    items: usize,
}

impl PendingSubscription {
    fn new(info: Arc<FrameworkInfo>, unannounced: bool) -> Self {
        Self { info, unannounced, changes: VecDeque::new() }
    }

    /// Returns the scheduler that will be subscribed. Only the newest one is.
    pub(super) fn pid(&self) -> Option<&Pid> {
        self.changes.iter().find_map(|change| match change {
            PendingChange::Subscribe { pid, .. } => pid.as_ref(),
            PendingChange::Update { .. } => None,
        })
    }

    pub(super) fn take_pid(&mut self) -> Option<Pid> {
        self.changes.iter_mut().find_map(|change| match change {
            PendingChange::Subscribe { pid, .. } => pid.take(),
            PendingChange::Update { .. } => None,
        })
    }

    pub(super) fn check(&self, id: &FrameworkId, max: usize) {
        assert_eq!(self.info.id.as_ref(), Some(id), "framework {id}: has another ID in the registry");
        let count = self.changes.len();
        assert!((1..=max).contains(&count), "framework {id}: {count} changes are pending");
    }
}

impl Master {
    /// Sends a subscription to the registry. The scheduler is subscribed when it is committed.
    pub(super) fn start_subscription(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        from: Pid,
        info: FrameworkInfo,
        options: FrameworkOptions,
        resubscribed: bool,
    ) {
        let linked = self.frameworks.of_scheduler(&from).is_some();
        let framework = self.frameworks.get(id);
        let recorded = framework.is_none_or(|framework| framework.recorded == Recorded::Connected);
        let unannounced = !resubscribed && framework.is_none();
        let info = Arc::new(info);
        let pending = self.frameworks.pending.entry(id.clone());
        let pending = pending.or_insert_with(|| PendingSubscription::new(info.clone(), unannounced));
        pending.unannounced &= !resubscribed;
        // The registry is about to commit the same: only the scheduler matters.
        let newest = matches!(pending.changes.back(), Some(PendingChange::Subscribe { .. }));
        let repeated = newest && recorded && pending.info == info;
        if !repeated && pending.changes.len() >= MAX_PENDING_SUBSCRIPTIONS {
            tracing::warn!(framework_id = %id, pid = %from, "ignoring a subscription: too many are pending");
            self.counters.count("dropped_messages");
            if !linked {
                // This closes a stream. An actor repeats its call.
                turn.unlink(from);
            }
            return;
        }
        let previous = pending.take_pid().filter(|previous| *previous != from);
        if repeated {
            pending.changes.pop_back();
        }
        pending.info = info.clone();
        let subscribe = PendingChange::Subscribe { pid: Some(from.clone()), options, resubscribed };
        pending.changes.push_back(subscribe);
        if let Some(previous) = previous {
            self.dismiss_scheduler(turn, id, &previous, FRAMEWORK_FAILED_OVER);
        }
        if self.frameworks.expect_scheduler(id, from.clone()) {
            turn.link(from);
        }
        self.timers.cancel(&Timer::Failover(id.clone()));
        if !repeated {
            self.record_description(turn, id, info);
        }
    }

    /// Sends a new description to the registry. The request is answered when it is committed.
    pub(super) fn start_update(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: Option<RequestId>,
        id: &FrameworkId,
        info: FrameworkInfo,
        options: FrameworkOptions,
    ) -> Option<Response> {
        let pending = self.frameworks.pending.get(id).map_or(0, |pending| pending.changes.len());
        if pending >= MAX_PENDING_SUBSCRIPTIONS {
            return Some(too_many());
        }
        let info = Arc::new(info);
        let ticket = self.record_description(turn, id, info.clone());
        if let Some(request_id) = request_id {
            self.requests.insert(ticket, RequestKind::UpdateFramework, request_id);
        }
        let pending = self.frameworks.pending.entry(id.clone());
        let pending = pending.or_insert_with(|| PendingSubscription::new(info.clone(), false));
        pending.info = info;
        pending.changes.push_back(PendingChange::Update {
            ticket,
            options,
            deferred: DeferredCalls::default(),
        });
        None
    }

    /// Lets a call about roles wait for a pending update of its framework, or else returns the call. A driver receives no
    /// response to an update, so it cannot wait itself. Direct launches name roles, too, and the calls about their tasks
    /// and offers must not overtake them.
    pub(in crate::core) fn defer_behind_update(
        &mut self,
        subject: &Subject,
        id: &FrameworkId,
        call: Call,
    ) -> Option<Call> {
        let is_planning = || self.frameworks.get(id).is_some_and(|framework| framework.info.planning);
        let items = match &call {
            Call::Revive { roles } | Call::Suppress { roles } => 1 + roles.len(),
            Call::Request { requests } => 1 + requests.len(),
            Call::Accept { operations, .. } if is_planning() => {
                1 + operations.iter().map(|one| one.tasks().len().max(1)).sum::<usize>()
            }
            Call::Decline { offer_ids, .. } if is_planning() => 1 + offer_ids.len(),
            Call::Reconcile { tasks } if is_planning() => 1 + tasks.len(),
            Call::Kill { .. } if is_planning() => 1,
            _ => return Some(call),
        };
        match self.frameworks.pending.get_mut(id).and_then(|pending| pending.changes.back_mut()) {
            Some(PendingChange::Update { deferred, .. }) if deferred.items + items <= MAX_DEFERRED_ITEMS => {
                deferred.items += items;
                deferred.calls.push((subject.clone(), call));
                None
            }
            _ => Some(call),
        }
    }

    fn record_description(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        framework: Arc<FrameworkInfo>,
    ) -> Ticket {
        if let Some(framework) = self.frameworks.get_mut(id) {
            framework.recorded = Recorded::Connected;
        }
        let at = turn.unix_time();
        turn.propose(Operation::SubscribeFramework { framework, at })
    }

    /// Tells a scheduler that it will not be subscribed, unless it is subscribed already.
    fn dismiss_scheduler(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, pid: &Pid, reason: &str) {
        if self.frameworks.dismiss(id, pid) {
            self.reject_scheduler(turn, id, pid, reason);
            turn.unlink(pid.clone());
        }
    }

    /// Cancels what is pending for a framework that is removed. Returns whether there was anything.
    pub(super) fn cancel_pending(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) -> bool {
        let Some(pending) = self.frameworks.pending.remove(id) else { return false };
        for change in pending.changes {
            match change {
                PendingChange::Subscribe { pid: Some(pid), .. } => {
                    self.dismiss_scheduler(turn, id, &pid, FRAMEWORK_REMOVED);
                }
                PendingChange::Subscribe { pid: None, .. } => {}
                PendingChange::Update { ticket, .. } => {
                    if let Some(request_id) = self.requests.take(ticket) {
                        let reason = "Framework cannot be found".to_owned();
                        turn.respond(request_id, Response::Rejected(RejectionKind::Invalid, reason));
                    }
                }
            }
        }
        true
    }

    /// The registry has committed a subscription or a new description.
    pub(in crate::core) fn framework_stored(&mut self, turn: &mut Turn<'_>, info: &FrameworkInfo) {
        let Some(id) = info.id.clone() else { return };
        // If nothing is pending, the framework was removed in the meantime: that operation follows.
        let Some(pending) = self.frameworks.pending.get_mut(&id) else { return };
        let Some(change) = pending.changes.pop_front() else { return };
        let last = pending.changes.is_empty();
        let unannounced = pending.unannounced;
        if matches!(&change, PendingChange::Subscribe { pid: Some(_), .. }) {
            pending.unannounced = false;
        }
        if last {
            self.frameworks.pending.remove(&id);
        }
        let known = self.frameworks.get(&id).is_some();
        let info = info.clone();
        match change {
            PendingChange::Subscribe { pid: Some(pid), options, resubscribed } => {
                if known {
                    self.resubscribe(turn, &id, pid, info, options, resubscribed);
                } else {
                    self.add_subscribed_framework(turn, &id, pid, info, options);
                }
            }
            PendingChange::Subscribe { pid: None, .. } if known => self.describe(turn, &id, info, None),
            PendingChange::Subscribe { pid: None, .. } if last && unannounced => {
                tracing::info!(framework_id = %id, "scheduler disconnected before it was subscribed");
                self.record_removal(turn, &id);
            }
            PendingChange::Subscribe { pid: None, .. } if last => {
                self.add_disconnected_framework(turn, &id, info);
            }
            // The scheduler that has taken its place follows.
            PendingChange::Subscribe { pid: None, .. } => {}
            PendingChange::Update { options, deferred, .. } => {
                self.describe(turn, &id, info, Some(options));
                if self.frameworks.get(&id).is_some_and(|framework| framework.pid.is_some()) {
                    for (subject, call) in deferred.calls {
                        let previous = std::mem::replace(&mut turn.subject, subject);
                        self.call_without_response(turn, &id, call);
                        turn.subject = previous;
                    }
                }
            }
        }
        if last {
            self.correct_connection(turn, &id);
        }
    }

    /// Adds a framework whose scheduler named its ID and disconnected before it was subscribed.
    fn add_disconnected_framework(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, info: FrameworkInfo) {
        let timeout = info.failover_timeout;
        let mut framework = Framework::new(id.clone(), info, &self.config);
        framework.recorded = Recorded::Connected;
        framework.registered_at = Some(turn.now);
        framework.disconnected_at = Some(turn.now);
        framework.remove_at = Some(turn.now + timeout);
        self.add_framework(framework);
        turn.changed(Change::FrameworkAdded(id.clone()));
        self.start_failover_timer(id);
    }

    /// Records that a framework is disconnected if the last operation says otherwise.
    fn correct_connection(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        if framework.pid.is_none() && framework.recorded == Recorded::Connected {
            let since = framework.disconnected_at.unwrap_or(turn.now);
            let remove_at = turn.now + framework.info.failover_timeout;
            framework.remove_at.get_or_insert(remove_at);
            self.record_disconnection(turn, id, since);
            self.start_failover_timer(id);
        }
    }

    pub(super) fn record_disconnection(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, since: Time) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        framework.recorded = Recorded::Disconnected;
        let since = UnixTime(since.as_nanos());
        turn.propose(Operation::DisconnectFramework { framework_id: id.clone(), since });
    }

    /// Has the registry record that a framework is removed. Its ID is rejected from now on.
    pub(super) fn record_removal(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) -> Ticket {
        self.frameworks.start_removal(id);
        let at = turn.unix_time();
        turn.propose(Operation::RemoveFramework { framework_id: id.clone(), at })
    }

    /// Adds a framework that the registry holds, when this master starts. If its scheduler was disconnected
    /// under the previous master, it has the rest of its failover timeout to return. Otherwise it has the
    /// whole, and at least as long as agents have.
    ///
    /// The clocks of masters may differ by any amount, and a removal cannot be undone. So the rest is at least
    /// as long as agents have, or the whole timeout if that is shorter.
    ///
    /// Not in Mesos, where the timeout is known to the leader alone: a framework that does not return to a
    /// new leader is known from its agents only, and never removed.
    pub(in crate::core) fn recover_framework(
        &mut self,
        now: Time,
        id: &FrameworkId,
        stored: &registry::Subscribed,
    ) {
        let timeout = stored.info.failover_timeout;
        let mut framework = Framework::new(id.clone(), (*stored.info).clone(), &self.config);
        framework.recovered = true;
        framework.registered_at = Some(Time::from_nanos(stored.since.0));
        let remaining = match stored.disconnected {
            Some(since) => {
                let since = now.locate(Time::from_nanos(since.0));
                framework.recorded = Recorded::Disconnected;
                framework.disconnected_at = Some(since);
                // A time in the future counts as now.
                let rest = timeout.saturating_sub(now.since(since));
                rest.max(timeout.min(self.config.agent_reregister_timeout))
            }
            None => {
                framework.recorded = Recorded::Connected;
                timeout.max(self.config.agent_reregister_timeout)
            }
        };
        framework.remove_at = Some(now + remaining);
        self.add_framework(framework);
        self.start_failover_timer(id);
    }

    /// Adds a framework that has no tasks yet.
    pub(super) fn add_framework(&mut self, framework: Framework) {
        self.allocator.add_framework(&framework.id, framework.demand(), &Default::default());
        self.frameworks.insert(framework);
    }
}
