//! Books the resources of tasks on their agents, and charges them to shares and limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;
use protocol::gpus::GpuPlan;
use protocol::{AgentId, Resources};

use super::handles::{QueueEditor, QueueView};
use crate::fleet::{Booking, BookingKey, CountedTask, Load, NEVER, Standing, Tenancy, UNKNOWN, plan_entries};
use crate::launch::{port_resources, size_of_task};
use crate::limits::MAX_PREEMPTION_GRACE;
use crate::placement::{Placer, counts_recorded_tasks};
use crate::store::{JobVersion, TaskKey};

/// The facts about a task that its record lacks.
#[derive(Clone, Copy)]
pub(crate) struct BookingTerms {
    /// Whether the task is unreachable, and may be replaced.
    pub(crate) is_lost: bool,
    /// Whether its job could not carry out a preemption.
    pub(crate) is_protected: bool,
}

/// The longest time for which a task occupies its resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tenure {
    /// The time limit and the grace after it.
    Limited(Duration),
    /// A task of a pool or of a batch job that has no time limit.
    Unknown,
    /// An instance of a service.
    Endless,
}

impl Tenure {
    pub(super) fn of(spec: &JobSpec, is_pool: bool) -> Self {
        match spec.time_limit() {
            _ if spec.kind() == JobKind::Service && !is_pool => Self::Endless,
            Some(limit) => Self::Limited(limit + spec.kill_grace()),
            None => Self::Unknown,
        }
    }

    pub(super) fn end(self, start: Time) -> Time {
        match self {
            Self::Limited(length) => (start + length).min(UNKNOWN),
            Self::Unknown => UNKNOWN,
            Self::Endless => NEVER,
        }
    }
}

fn with_gpu_entries(resources: Resources, plan: Option<&GpuPlan>, job: &JobId) -> Resources {
    let Some(plan) = plan else { return resources };
    plan_entries(plan, resources.gpus(), &job.team()) + resources
}

impl<'v> QueueView<'v> {
    /// Returns the time between the signal and the kill of a preempted task.
    pub(super) fn preemption_notice(&self, spec: &JobSpec, standing: &Standing) -> Duration {
        let of_role = self.queue.roles.preemption_notice.filter(|_| standing.has_preemptible_role);
        spec.kill_grace().min(MAX_PREEMPTION_GRACE).max(of_role.unwrap_or_default())
    }

    /// Returns the grace for the kill of a task, if a preemption gives it another one than its own.
    pub(crate) fn grace_of_victim(&self, key: &TaskKey) -> Option<Duration> {
        let task = self.tables.tasks.get(key).filter(|task| task.is_preempted())?;
        let spec = &self.tables.version(&key.job, task.version).spec;
        let booking = self.queue.bookings.get(&BookingKey::Task(key.clone()))?;
        Some(self.preemption_notice(spec, &booking.standing)).filter(|notice| *notice != spec.kill_grace())
    }

    /// Returns the exact resources of an active task, with the entries for its GPUs.
    pub(super) fn resources_of(&self, key: &TaskKey) -> Resources {
        let task = &self.tables.tasks[key];
        let plain =
            || size_of_task(&self.tables.version(&key.job, task.version).spec) + port_resources(&task.ports);
        with_gpu_entries(task.special_resources.clone().unwrap_or_else(plain), task.gpus.as_deref(), &key.job)
    }

    fn new_booking(
        &self,
        key: BookingKey,
        version: &JobVersion,
        position: u32,
        agent_id: &AgentId,
        resources: Resources,
    ) -> Booking {
        let current = self.tables.current(key.job());
        let mut class = current.spec.class();
        let mut qos = current.spec.qos();
        if current.template != version.template {
            // An update must not protect the old tasks, which may have started only because they can be preempted.
            class = class.min(version.spec.class());
            qos = version.spec.qos();
        }
        Booking {
            standing: self.standing(version, class, qos),
            key,
            agent_id: agent_id.clone(),
            size: size_of_task(&version.spec),
            element: Some(version.spec.element(position)),
            rank: version.spec.rank(position),
            load: Load::of(&resources),
            resources,
            is_batch: version.spec.kind() != JobKind::Service || version.is_pool(),
            tenancy: Tenancy::of(&version.spec),
            start: self.now,
            end: NEVER,
            notice: None,
            counted: None,
        }
    }

    pub(super) fn bookings_of(&self, name: &JobId) -> impl Iterator<Item = &'v Arc<Booking>> + use<'v> {
        let queue = self.queue;
        self.tables
            .tasks
            .of(name)
            .filter_map(move |(key, _)| queue.bookings.get(&BookingKey::Task(key.clone())))
    }
}

impl QueueEditor<'_> {
    /// Books the resources of an active task, without an end.
    pub(crate) fn book_plainly(&mut self, key: &TaskKey) {
        self.book(self.plain_booking(key));
    }

    fn plain_booking(&self, key: &TaskKey) -> Booking {
        let task = &self.tables.tasks[key];
        let version = self.tables.version(&key.job, task.version);
        let holder = BookingKey::Task(key.clone());
        self.view().new_booking(holder, version, task.position, &task.agent_id, self.view().resources_of(key))
    }

    /// Books an active task, in place of its previous booking.
    pub(crate) fn book_with(&mut self, key: &TaskKey, terms: BookingTerms) {
        let task = &self.tables.tasks[key];
        let version = self.tables.version(&key.job, task.version);
        let mut booking = self.plain_booking(key);
        let notice = self.view().preemption_notice(&version.spec, &booking.standing);
        if version.spec.placement.queue.exclusive {
            booking.size = crate::usage::size_of_instance(&version.spec, task);
        }
        if terms.is_lost {
            // The replacement needs the task's part of the limits.
            booking.size = Resources::new();
            booking.element = None;
        }
        booking.start = task.launched_at;
        let current = self.tables.current(&key.job);
        booking.end = Tenure::of(&current.spec, current.is_pool()).end(task.launched_at);
        match task.stop.map(|stop| stop.kill_at) {
            Some(at) if task.is_preempted() => booking.end = booking.end.min(at + notice),
            Some(at) => booking.end = booking.end.min(at + version.spec.kill_grace()),
            None if terms.is_protected => {}
            None => booking.notice = Some(notice),
        }
        let mut launching = vec![current.clone()];
        launching.extend(self.tables.fallback(&key.job).cloned());
        launching.retain(|version| counts_recorded_tasks(&version.spec));
        if !launching.is_empty() {
            let staying = (!task.is_stopping()).then_some(task.template);
            booking.counted = Some(Box::new(CountedTask { launching, staying }));
        }
        self.book(booking);
    }

    /// Frees the resources of a task that has ended. A service has the first claim to them.
    pub(crate) fn unbook_task(&mut self, key: &TaskKey) {
        let Some(booking) = self.unbook(&BookingKey::Task(key.clone())) else { return };
        self.queue.promotions.end(&booking.standing.account.member, key, self.inputs.now);
        if !booking.is_batch && self.tables.jobs[&key.job].is_active() {
            self.queue.returning.entry(key.job.clone()).or_default().push(booking.agent_id.clone());
        }
    }

    fn book(&mut self, booking: Booking) {
        self.unbook(&booking.key);
        let booking = Arc::new(booking);
        let cost = self.queue.settings.cost(&booking.size);
        self.change_rate(&booking.standing.account, |rate| rate.saturating_add(cost));
        self.queue.standings.insert(booking.standing.clone());
        self.fleet.book(&booking);
        self.queue.consumption.add(&booking);
        self.queue.bookings.insert(booking.key.clone(), booking);
    }

    pub(crate) fn unbook(&mut self, key: &BookingKey) -> Option<Arc<Booking>> {
        let booking = self.queue.bookings.remove(key)?;
        let cost = self.queue.settings.cost(&booking.size);
        self.change_rate(&booking.standing.account, |rate| rate.saturating_sub(cost));
        self.fleet.unbook(&booking);
        self.note_agent_use(&booking);
        self.queue.consumption.remove(&booking);
        self.queue.needs_pass = true;
        Some(booking)
    }

    /// Books the places of the instances that wait for their restart, and frees those whose wait is over.
    pub(crate) fn keep_places(&mut self, name: &JobId, mut wanted: BTreeMap<u32, AgentId>) {
        let key_of = |position| BookingKey::Kept { job: name.clone(), position };

        let booked = self.queue.bookings.range(key_of(0)..=key_of(u32::MAX)).map(|(key, _)| key);
        let is_over = |key: &&BookingKey| matches!(key, BookingKey::Kept { position, .. } if !wanted.contains_key(position));
        for key in booked.filter(is_over).cloned().collect::<Vec<_>>() {
            let vacated = self.unbook(&key).map(|booking| booking.agent_id.clone());
            self.queue.returning.entry(name.clone()).or_default().extend(vacated);
        }
        wanted.retain(|position, _| !self.queue.bookings.contains_key(&key_of(*position)));
        if wanted.is_empty() {
            return;
        }
        let version = self.tables.current(name).clone();
        // No job can preempt a kept place, so a scavenger could hold a lent guarantee for its whole restart delay.
        if self.view().standing(&version, version.spec.class(), version.spec.qos()).gives_way {
            return;
        }
        let placer = Placer::new(&self.view().sites, &version, []);
        for (position, agent_id) in wanted {
            let Some(host) = self.fleet.get(&agent_id) else {
                self.queue.unkept.insert(name.clone());
                continue;
            };
            if let Ok(fit) = placer.carve(&self.view().sites, host, &host.free, position) {
                let resources = with_gpu_entries(fit.parts.iter().sum(), fit.gpus.as_deref(), name);
                self.book(self.view().new_booking(
                    key_of(position),
                    &version,
                    position,
                    &agent_id,
                    resources,
                ));
            }
        }
    }
}
