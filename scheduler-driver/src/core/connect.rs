//! Follows the leading master and keeps the framework subscribed.

use std::time::Duration;

use libactor::detect::Leader;
use libactor::{Pid, Time};
use protocol::messages::{Call, SchedulerCall};

use super::{Callback, Output, Phase, Session};
use crate::AbortReason;
use crate::limits::{
    DISPLACED_DELAY, MAX_BACKOFF, MAX_SUBSCRIBE_TIMEOUT, MIN_BACKOFF, MIN_SUBSCRIBE_TIMEOUT,
    NO_LEADER_WARNING_DELAY,
};

impl Session {
    pub(super) fn start(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.phase == Phase::NotStarted {
            self.follow_leader(now, out);
        }
    }

    /// Switches to another leader. Everything that the former one said is void.
    pub(super) fn leader_changed(&mut self, now: Time, leader: Option<Leader>, out: &mut Vec<Output>) {
        if self.leader == leader {
            return;
        }
        self.unlink(out);
        self.leader = leader;
        if matches!(self.phase, Phase::NotStarted | Phase::Failing | Phase::Terminated { .. }) {
            return;
        }
        let was_subscribed = self.phase == Phase::Subscribed;
        self.follow_leader(now, out);
        if was_subscribed {
            self.disconnected(out);
        }
    }

    fn follow_leader(&mut self, now: Time, out: &mut Vec<Output>) {
        self.failed_attempts = 0;
        if self.leader.is_some() {
            self.subscribe(now, out);
        } else {
            self.phase = Phase::Detecting { warn_at: Some(now + NO_LEADER_WARNING_DELAY) };
        }
    }

    fn disconnected(&mut self, out: &mut Vec<Output>) {
        self.callbacks.remove_offers();
        self.push(Callback::Disconnected, out);
    }

    /// Subscribes with the leader.
    pub(super) fn subscribe(&mut self, now: Time, out: &mut Vec<Output>) {
        let Some(Leader { pid: to, .. }) = self.leader.clone() else { return };
        if !std::mem::replace(&mut self.linked, true) {
            out.push(Output::Link { pid: to.clone() });
        }
        let call = Call::Subscribe {
            framework: self.framework.clone(),
            suppressed_roles: self.suppressed_roles.clone(),
            offer_constraints: self.offer_constraints.clone(),
        };
        let call = SchedulerCall { framework_id: self.framework.id.clone(), call };
        out.push(Output::Send { to, call });
        let timeout = doubled(MIN_SUBSCRIBE_TIMEOUT, self.failed_attempts, MAX_SUBSCRIBE_TIMEOUT);
        self.phase = Phase::Subscribing { until: now + timeout };
    }

    /// Schedules a retry after the leader did not reply. If it no longer leads, the detector reports that meanwhile.
    pub(super) fn subscription_failed(&mut self, now: Time) {
        self.failed_attempts = self.failed_attempts.saturating_add(1);
        if self.failed_attempts == 1 {
            self.warn_not_subscribed();
        }
        self.back_off(now, self.failed_attempts - 1);
    }

    /// Handles an error of the master, which ends all but an elected scheduler.
    pub(super) fn refused(&mut self, now: Time, reason: AbortReason, out: &mut Vec<Output>) {
        match reason {
            // A repeated subscription with the removed ID gets a second error, which the new one must survive.
            AbortReason::Removed if self.is_elected && !self.registered => {
                if let Some(removed) = self.framework.id.take() {
                    tracing::warn!(%removed, "the framework was removed, with its tasks; continuing with a new ID");
                    self.subscribe(now, out);
                }
            }
            // A predecessor may have reconnected. Whoever has lost the election finds that out within the delay.
            AbortReason::Replaced if self.is_elected => {
                let was_subscribed = self.phase == Phase::Subscribed;
                self.phase = Phase::BackingOff { until: now + DISPLACED_DELAY };
                if was_subscribed {
                    self.disconnected(out);
                }
            }
            reason => self.fail(reason),
        }
    }

    pub(super) fn no_leader_detected(&mut self) {
        self.warn_not_subscribed();
        self.phase = Phase::Detecting { warn_at: None };
    }

    /// Logs that the driver cannot subscribe, once until the next subscription.
    fn warn_not_subscribed(&mut self) {
        if std::mem::replace(&mut self.warned, true) {
            return;
        }
        match self.leader.as_ref() {
            Some(leader) => {
                tracing::warn!(leader = %leader.pid, "leading master does not reply; retrying (if you use a token, it needs the role framework)")
            }
            None => tracing::warn!(
                "no leading master detected; still waiting. Check the addresses of the masters, and that a majority of them runs"
            ),
        }
    }

    pub(super) fn exited(&mut self, now: Time, pid: &Pid, out: &mut Vec<Output>) {
        if self.leader.as_ref().is_none_or(|leader| leader.pid != *pid) {
            return;
        }
        self.linked = false;
        match self.phase {
            Phase::Subscribed => {
                tracing::info!(master = %pid, "master disconnected");
                self.failed_attempts = 0;
                self.back_off(now, 0);
                self.disconnected(out);
            }
            Phase::Subscribing { .. } => self.subscription_failed(now),
            Phase::NotStarted
            | Phase::Detecting { .. }
            | Phase::BackingOff { .. }
            | Phase::Failing
            | Phase::Terminated { .. } => {}
        }
    }

    pub(super) fn unlink(&mut self, out: &mut Vec<Output>) {
        if let Some(leader) = &self.leader
            && std::mem::take(&mut self.linked)
        {
            out.push(Output::Unlink { pid: leader.pid.clone() });
        }
    }

    /// Delays the next subscription by a random time between half of the backoff and all of it.
    fn back_off(&mut self, now: Time, doublings: u32) {
        let backoff = doubled(MIN_BACKOFF, doublings, MAX_BACKOFF);
        let half =
            u64::try_from(backoff.as_nanos() / 2).expect("MAX_BACKOFF fits into 64 bits of nanoseconds");
        let delay = Duration::from_nanos(half + self.random.below(half + 1));
        self.phase = Phase::BackingOff { until: now + delay };
    }
}

/// Doubles a duration `times` times, up to `max`.
fn doubled(duration: Duration, times: u32, max: Duration) -> Duration {
    duration.saturating_mul(1 << times.min(20)).min(max)
}
