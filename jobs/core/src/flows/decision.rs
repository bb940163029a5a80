//! The story of a scheduling decision, from a changed record to a launch. Read this file first.
//!
//! Requests and status updates change records, but start no task. The scheduler decides in the next *tick*, so a burst of changes
//! shares one round of decisions and one write. Suppose that a user has just submitted a batch job with one task.
//!
//! 1. **The review decides what should run** (`review.rs`). The new record has marked the job for review. The review finds
//!    that the job lacks a task, and gives the queue a *demand* for it. A review chooses no agent, because it sees only one
//!    job, and another job may have a better claim to that agent.
//! 2. **The pass decides when and where** (`queue/pass.rs`). It visits the demands of all teams in the order of their *tiers*,
//!    which are levels of priority, and then by fair share.
//!    If our task fits on an agent, the scheduler records it and books its resources (`launches.rs`).
//! 3. **A second review handles the jobs that the pass has changed.** It sends the kills for preempted tasks, for example.
//! 4. **The write makes the decisions durable** (`store/gate.rs`). Only then does the launch leave the scheduler. In the
//!    opposite order, a new leader could lack the record of a running task, and would start that task again.
//!    Until the write has completed, the launch waits in `held`.
//!
//! # Why a pass has its order
//! 1. Services replace the instances that have just ended. Otherwise a waiting job would take the released resources
//!    in the middle of a rolling update. Services that run on every agent are next, because they cannot use another agent.
//! 2. The first job of the queue starts if it is within its limits and fits on an agent. The limits are tested first, because
//!    that needs no search for agents. The start is booked at once: it leaves less room, and it can change which job is next.
//! 3. If that job does not fit, it reserves the agents that will have room first. It must do so before any later job is tried,
//!    or small jobs would take each CPU that becomes free, and a large job would never start.
//! 4. The job preempts tasks, if it may. This follows the reservation, because only the reserved agents and the reserved
//!    time show which tasks are in the way.
//! 5. The later jobs repeat steps 2 to 4, but must not delay an earlier reservation. Only a few of them reserve agents too.
//!    Starting ahead of a waiting job in this way is called *backfill*.
//!
//! `queue/mod.rs` has an example, and explains how a pass avoids trying every job.

use crate::alarms::Alarm;
use crate::queue::run_pass;
use crate::{Jobs, Output};

impl Jobs {
    /// Makes the decisions of one tick, after the alarms have marked the work that is due.
    pub(crate) fn make_decisions(&mut self, out: &mut Vec<Output>) {
        // The reviews are first, because a pass on outdated demands would start tasks that no job wants any more.
        if self.tables.have_all_jobs() {
            self.stale.extend(self.pacing.take_portion());
        }
        self.review_stale();
        self.queue.set_incomplete(self.pacing.is_queue_incomplete(&self.tables));

        // A launch needs a subscribed framework, and a task in the network `cluster` needs an agent with a subnet.
        self.ensure_framework();
        self.advance_network();

        // The master accepts launches only in the framework's roles. Only the pass shows which roles are needed, so
        // we remember this position, and insert the call that adds them here after the pass.
        let first_launch = self.held.outputs().len();
        let has_passed = self.run_queue();
        self.update_roles(first_launch, has_passed);
        // An offer withholds resources from other frameworks, so it is declined only after the launches that use them.
        self.held.extend(self.queue.decline_offers().map(Output::Call));

        // The pass has started and preempted tasks. Their kills, addresses and disks can share the write of this tick.
        self.review_stale();
        self.advance_network();
        self.advance_disks();
        // Only the roles that still wait after the pass compete with other frameworks.
        let requests = self.subscription.request_offers(self.queue.contested_roles());
        self.held.extend(requests.into_iter().map(Output::Call));

        // These steps read the results of all earlier ones: the states of services, the sizes of records, and the events.
        self.finish_deployments();
        self.trim_grown_teams();
        let notifications = self.event_writer().start_deliveries();
        self.held.extend(notifications.into_iter().map(Output::Deliver));
        self.queue.expire_forecast(self.clock.now());

        // The write is last, so that it has every record that justifies a held output.
        let write = self.held.flush(&mut self.tables, out);
        out.extend(write.map(Output::Persist));
    }

    /// Runs a pass if anything has changed that could start a job. While a write is pending, launches could not leave
    /// anyway, so the changes of that time share one pass. Returns whether it has run one.
    fn run_queue(&mut self) -> bool {
        if !self.subscription.is_connected() || self.held.is_writing() || !self.queue.needs_pass() {
            return false;
        }
        // Only a service may start ahead of the jobs that a new leader has not reviewed yet.
        if self.pacing.is_queue_incomplete(&self.tables) && !self.queue.has_waiting_services() {
            return false;
        }
        // The review of a large job can be postponed. Its demand is then outdated, so the pass waits for a short time.
        if self.clock.now() < self.pacing.pass_waits_until()
            && !self.snapshot().outdated_for_pass(&self.pacing).is_empty()
        {
            self.timers.set(Alarm::Pass, self.pacing.pass_waits_until());
            return false;
        }
        let is_due = !self.queue.postpone_pass(self.clock.now());
        if is_due {
            self.review_before_pass();
            self.queue.set_salt(self.random.next_u64());
            run_pass(self);
            for role in self.queue.required_roles() {
                self.subscription.expect_role(role);
            }
            let request = self.queue_editor().publish_reservations();
            self.held.extend(request.map(Output::Call));
        }
        if let Some(time) = self.queue.pass_due() {
            self.timers.set(Alarm::Pass, time);
        } else {
            self.timers.cancel(&Alarm::Pass);
        }
        is_due
    }
}
