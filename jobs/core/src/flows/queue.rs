//! Passes demands, tasks and agents to the queue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{AgentCapacity, ClusterUpdate};
use api::job_file::JobId;
use api::scaling::AgentDemand;
use libactor::Time;
use protocol::AgentId;

use crate::Jobs;
use crate::fleet::ip_of;
use crate::focus::PanicSite;
use crate::limits::{AGENTS_INTERVAL, WAITING_AGENTS_INTERVAL};
use crate::placement::{Placement, Roster};
use crate::queue::{BookingTerms, PassHost, Preemptor, QueueEditor, QueueView, RoleChange, ShareSettings};
use crate::store::{JobVersion, TaskKey, VersionKey, Wanted};

impl PassHost for Jobs {
    fn view(&self) -> QueueView<'_> {
        self.queue_view()
    }

    fn editor(&mut self) -> QueueEditor<'_> {
        self.queue_editor()
    }

    fn start_tasks(&mut self, version: &JobVersion, placements: Vec<Placement>, is_loan: bool) -> u64 {
        self.tables.launch_bytes(version) * placements.len() as u64
            + self.launch(version, placements, is_loan)
    }

    fn preempt_task(&mut self, victim: &TaskKey, by: Preemptor<'_>) {
        self.preempt(victim, by);
    }
}

impl Jobs {
    /// Returns an agent that is registered.
    pub fn agent(&self, id: &AgentId) -> Option<&AgentCapacity> {
        self.fleet.agent(id)
    }

    /// Completes the size of a batch job that was submitted before its first suitable agent.
    pub(super) fn settle_size(&mut self, name: &JobId) {
        let current = self.current(name);
        if !self.tables.jobs[name].released || self.tables.tasks.has_any(name) {
            return;
        }
        // A new leader reviews its first jobs before it has any agent.
        if self.fleet.all().len() == 0 {
            return self.queue.await_size(name);
        }
        let version = self.sites().with_fair_size(JobVersion::clone(current));
        if version.is_size_open {
            self.queue.await_size(name);
        } else {
            self.set_demand(name, None);
            self.tables.versions.insert(VersionKey::new(name, version.number), Arc::new(version));
        }
    }

    /// Returns the time after which the machine needs the next update of the cluster.
    pub fn cluster_interval(&self) -> Duration {
        if self.queue.is_waiting() { WAITING_AGENTS_INTERVAL } else { AGENTS_INTERVAL }
    }

    /// Discards the findings that jobs fit nowhere, after a network disk has stopped excluding agents.
    pub(crate) fn reconsider_agents(&mut self) {
        self.fleet.advance_epoch();
        self.queue.request_pass();
    }

    /// Keeps new tasks from an agent, or admits them again. The agent need not be registered.
    pub fn exclude_agent(&mut self, id: &AgentId, is_excluded: bool) {
        self.fleet.exclude(id, is_excluded);
        for (name, roster) in &mut self.rosters {
            roster.note_change(id);
            self.stale.insert(name.clone());
        }
        self.queue.request_pass();
    }

    /// Returns the number of agents and jobs that decisions have visited so far. It measures their cost without a clock.
    pub fn decision_steps(&self) -> u64 {
        self.fleet.steps()
    }

    /// Sets the way in which use is counted from now on.
    pub fn set_share_settings(&mut self, settings: ShareSettings) {
        if self.queue.replace_settings(settings) {
            self.rebuild_queue();
        }
    }

    pub(super) fn update_cluster(&mut self, mut update: ClusterUpdate) {
        self.fleet.update_inventory(&mut self.tables.hosts, &mut update, self.clock.now());
        if update.is_complete {
            for host in self.fleet.all() {
                update.agents.entry(host.id.clone()).or_default();
            }
        }
        let mut returned = BTreeSet::new();
        for (id, capacity) in update.agents {
            if capacity.is_none() {
                self.routing.network.give_up_host(&mut self.tables, &id);
            }
            let was_connected = self.fleet.is_connected(&id);
            self.update_agent(&id, capacity);
            if !was_connected && self.fleet.is_connected(&id) {
                returned.insert(id);
            }
        }
        self.reconcile_returned(&returned);
        if !returned.is_empty() {
            self.reclaim_volumes();
        }
        self.queue.note_other_frameworks(update.used_by_others, update.has_rivals);
        match update.roles.and_then(|roles| self.queue_editor().replace_roles(roles)) {
            Some(RoleChange::All) => {
                self.subscription.reconsider_roles();
                self.rebuild_queue();
            }
            Some(RoleChange::Jobs(names)) => self.reclassify(names),
            None => {}
        }
        if self.recovery().hold().is_none() {
            let retention = self.clock.is_trusted().then_some(self.settings.history);
            self.edit_volumes(|volumes| volumes.destroy_released_volumes(retention));
        }
        self.edit_volumes(|volumes| volumes.send_volume_orders());
        self.edit_volumes(|volumes| volumes.advance_replacements());
    }

    /// Books the tasks of a job again, after its class or its time limit may have changed.
    pub(super) fn rebook_job(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of(name) {
            self.book_task(&key);
        }
    }

    /// Replaces the tasks for which a job waits.
    pub(super) fn set_demand(&mut self, name: &JobId, wanted: Option<Wanted>) {
        if let Some(role) = self.queue_editor().replace_demand(name, wanted) {
            self.subscription.expect_role(&role);
        }
    }

    /// Books an active task, in place of its previous booking.
    pub(super) fn book_task(&mut self, key: &TaskKey) {
        let _focus = self.focus.on(&key.job);
        Roster::note_post(&mut self.rosters, &key.job, &self.tables.tasks[key].agent_id.clone());
        if self.tables.is_marked(&key.job) {
            // Other jobs find the task through its booking, so it needs one even if the rest of this step panics.
            self.queue_editor().book_plainly(key);
        }
        self.panic_if_planted(&key.job, PanicSite::Book);
        let task = &self.tables.tasks[key];
        let terms = BookingTerms {
            is_lost: task.unreachable_since.is_some() && self.job(&key.job).is_lost(task),
            is_protected: self.tables.is_frozen(&key.job) || self.recovery().blocker(&key.job).is_some(),
        };
        self.queue_editor().book_with(key, terms);
    }

    /// Lets a task that was booked as lost count against limits and shares again, once it is reachable.
    pub(super) fn book_if_returned(&mut self, key: &TaskKey) {
        if self.tables.tasks[key].unreachable_since.is_none() && self.queue.is_booked_as_lost(key) {
            self.book_task(key);
        }
    }

    /// Derives the bookings and demands of some jobs again.
    fn reclassify(&mut self, names: BTreeSet<JobId>) {
        self.fleet.count_steps(names.len());
        for name in names {
            for key in self.tables.tasks.keys_of(&name) {
                self.work_on(&name, |jobs| jobs.book_task(&key));
            }
            self.review_at_once(name);
        }
    }

    /// Derives all bookings and demands again, after a failover or a change of the rules by which they are classified.
    pub(crate) fn rebuild_queue(&mut self) {
        // Only a review books the kept places again, and no pass may run before that.
        self.stale.extend(self.pacing.end_pauses());
        let affected = self.queue_editor().clear_bookings();
        self.fleet.count_steps(affected.len());
        for name in affected {
            self.review_in_portion(name);
        }
        for key in self.tables.tasks.keys_where(|_| true) {
            self.work_on(&key.job, |jobs| jobs.book_task(&key));
        }
    }

    pub(super) fn update_agent(&mut self, id: &AgentId, capacity: Option<AgentCapacity>) {
        let change = self.queue_editor().replace_agent(id, capacity);
        for name in change.affected {
            Roster::note_post(&mut self.rosters, &name, id);
            self.stale.insert(name);
        }
        if change.has_new_state {
            self.routing.network.note_agent(&self.tables, &self.fleet, id);
            self.follow_address(id);
        }
    }

    /// Gives the tasks of an agent its current address, at which clients and the ingress reach them.
    fn follow_address(&mut self, id: &AgentId) {
        let Some(address) = self.agent(id).map(|agent| agent.address.clone()) else { return };
        let is_outdated =
            |key: &&TaskKey| self.tables.tasks.get(*key).is_some_and(|task| task.agent_address != address);
        let outdated: Vec<TaskKey> = self.fleet.tasks_on(id).filter(is_outdated).cloned().collect();
        for key in outdated {
            let task = self.tables.tasks.edit(&key);
            task.ip = ip_of(&address);
            task.agent_address.clone_from(&address);
            self.work_on(&key.job, |jobs| jobs.touch_task(&key));
        }
    }

    /// Returns the needs of the queue, and the idle agents. Jobs that are held or wait for other jobs have no demand.
    pub fn agent_demand(&self) -> AgentDemand {
        let data_ties = self.tables.data_ties(self.settings.output_time, self.clock.now());
        let demand = if self.queue.awaits_agents(self.clock.now())
            || self.pacing.is_queue_incomplete(&self.tables)
            || self.recovery().hold().is_some()
        {
            AgentDemand { settling: true, ..AgentDemand::default() }
        } else {
            self.queue_view().demand_for_agents(&data_ties)
        };
        let with_data = std::collections::BTreeSet::from_iter(
            data_ties.into_keys().chain(self.tables.agents_with_coming_data()),
        );
        AgentDemand { with_unfetched_data: with_data.into_iter().cloned().collect(), ..demand }
    }

    /// Returns the next time at which a job may start without any input. A simulation can skip the other timers.
    pub fn next_pass(&self) -> Option<Time> {
        let times = self.queue.pass_due().into_iter().chain(self.pacing.next_review());
        times.filter(|time| *time > self.clock.now()).min()
    }

    /// Sets the partition of the batch jobs that name none. Call it before the first input.
    pub fn set_default_partition(&mut self, name: Option<String>) {
        self.queue.set_default_partition(name);
    }
}
