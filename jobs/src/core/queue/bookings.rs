//! Bookings: the resources of each active task, with the time at which they become free at the latest.

use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;
use protocol::gpus::GpuPlan;
use protocol::{AgentId, Resources};

use super::gpus::plan_entries;
use super::load::Load;
use super::placement::Placer;
use super::standing::Standing;
use super::{NEVER, UNKNOWN};
use crate::core::{JobVersion, Jobs, PanicSite, TaskKey};
use crate::launch::{port_resources, sizes};
use crate::limits::MAX_PREEMPTION_GRACE;

/// The holder of a booking.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BookingKey {
    Task(TaskKey),
    /// An instance of a service that waits for its restart.
    Kept {
        job: JobId,
        position: u32,
    },
}

impl BookingKey {
    pub(super) fn job(&self) -> &JobId {
        match self {
            Self::Task(key) => &key.job,
            Self::Kept { job, .. } => job,
        }
    }
}

/// Resources of an agent that no other task can get.
#[derive(Debug)]
pub(super) struct Booking {
    pub(super) key: BookingKey,
    pub(super) agent_id: AgentId,
    /// The exact resources, with their reservations, ports and volumes.
    pub(super) resources: Resources,
    /// The scalar resources that count for shares and limits.
    pub(super) size: Resources,
    pub(super) load: Load,
    pub(super) standing: Arc<Standing>,
    pub(super) is_batch: bool,
    pub(super) start: Time,
    /// The latest end: [`UNKNOWN`] without a time limit, and [`NEVER`] for a service.
    pub(super) end: Time,
    /// Time from a preemption until the end. Absent if no task runs that could be preempted.
    pub(super) notice: Option<Duration>,
}

impl Booking {
    /// Returns the earliest time at which a job can count on the resources, if need be by preemption.
    pub(super) fn end_for(&self, waiting: &Standing, now: Time) -> Time {
        let notice = self.notice.filter(|_| waiting.preempts(&self.standing));
        notice.map_or(self.end, |notice| self.end.min(now + notice)).max(now)
    }
}

/// An instance of a service that keeps its resources until it restarts.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::core) struct KeptPlace {
    pub(in crate::core) position: u32,
    pub(in crate::core) agent_id: AgentId,
}

/// The longest time for which a task occupies its resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tenure {
    /// The time limit and the grace after it.
    Limited(Duration),
    /// A batch task without a time limit.
    Unknown,
    /// An instance of a service.
    Endless,
}

impl Tenure {
    pub(super) fn of(spec: &JobSpec) -> Self {
        match &spec.time_limit {
            _ if spec.kind() == JobKind::Service => Self::Endless,
            Some(limit) => Self::Limited(limit.0 + spec.kill_grace()),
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

/// Returns the scalar resources of one instance.
pub(super) fn size_of_task(spec: &JobSpec) -> Resources {
    sizes(spec).iter().sum()
}

fn with_gpu_entries(resources: Resources, plan: Option<&GpuPlan>, job: &JobId) -> Resources {
    let Some(plan) = plan else { return resources };
    plan_entries(plan, resources.gpus(), &job.team()) + resources
}

impl Jobs {
    /// Returns the time between the signal and the kill of a preempted task.
    pub(super) fn preemption_notice(&self, spec: &JobSpec, standing: &Standing) -> Duration {
        let of_role = self.queue.roles.preemption_notice.filter(|_| standing.has_preemptible_role);
        spec.kill_grace().min(MAX_PREEMPTION_GRACE).max(of_role.unwrap_or_default())
    }

    /// Returns the grace for the kill of a task, if a preemption gives it another one than its own.
    pub(in crate::core) fn grace_of_victim(&self, key: &TaskKey) -> Option<Duration> {
        let task = &self.tables.tasks[key];
        task.preempted_at?;
        let spec = &self.version(&key.job, task.version).spec;
        let booking = self.queue.bookings.get(&BookingKey::Task(key.clone()))?;
        Some(self.preemption_notice(spec, &booking.standing)).filter(|notice| *notice != spec.kill_grace())
    }

    /// Returns the exact resources of an active task, with the entries for its GPUs.
    pub(super) fn resources_of(&self, key: &TaskKey) -> Resources {
        let task = &self.tables.tasks[key];
        let plain = || size_of_task(&self.version(&key.job, task.version).spec) + port_resources(&task.ports);
        with_gpu_entries(task.special_resources.clone().unwrap_or_else(plain), task.gpus.as_deref(), &key.job)
    }

    fn new_booking(
        &self,
        key: BookingKey,
        version: &JobVersion,
        agent_id: &AgentId,
        resources: Resources,
    ) -> Booking {
        let current = self.current(key.job());
        let mut class = current.spec.class();
        if current.template != version.template {
            // An update must not protect the old tasks, which may have started only because they can be preempted.
            class = class.min(version.spec.class());
        }
        Booking {
            standing: self.standing(version, class),
            key,
            agent_id: agent_id.clone(),
            size: size_of_task(&version.spec),
            load: Load::of(&resources),
            resources,
            is_batch: version.spec.kind() != JobKind::Service,
            start: self.now,
            end: NEVER,
            notice: None,
        }
    }

    /// Books an active task, in place of its previous booking.
    pub(in crate::core) fn book_task(&mut self, key: &TaskKey) {
        let _focus = self.focus_on(&key.job);
        if self.is_marked(&key.job) {
            // Other jobs find the task through its booking, so it needs one even if the rest of this step panics.
            let task = &self.tables.tasks[key];
            let version = self.version(&key.job, task.version);
            let holder = BookingKey::Task(key.clone());
            let plain = self.new_booking(holder, version, &task.agent_id, self.resources_of(key));
            self.book(plain);
        }
        self.panic_if_planted(&key.job, PanicSite::Book);
        let task = &self.tables.tasks[key];
        let version = self.version(&key.job, task.version);
        let holder = BookingKey::Task(key.clone());
        let mut booking = self.new_booking(holder, version, &task.agent_id, self.resources_of(key));
        let notice = self.preemption_notice(&version.spec, &booking.standing);
        if version.spec.queue.exclusive {
            booking.size = crate::usage::size_of_instance(&version.spec, task);
        }
        if self.is_lost(&key.job, task) {
            // The replacement needs the task's part of the limits.
            booking.size = Resources::new();
        }
        booking.start = task.launched_at;
        booking.end = Tenure::of(&self.current(&key.job).spec).end(task.launched_at);
        match task.kill_at {
            Some(at) if task.preempted_at.is_some() => booking.end = booking.end.min(at + notice),
            Some(at) => booking.end = booking.end.min(at + version.spec.kill_grace()),
            None if self.is_frozen(&key.job) || self.recovery_blocker(&key.job).is_some() => {}
            None => booking.notice = Some(notice),
        }
        self.book(booking);
    }

    /// Books the tasks of a job again, after its class or its time limit may have changed.
    pub(in crate::core) fn rebook_job(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of(name) {
            self.book_task(&key);
        }
    }

    /// Frees the resources of a task that has ended. A service has the first claim to them.
    pub(in crate::core) fn unbook_task(&mut self, key: &TaskKey) {
        let Some(booking) = self.unbook(&BookingKey::Task(key.clone())) else { return };
        self.end_promotion(&booking.standing, key);
        if !booking.is_batch && self.tables.jobs[&key.job].is_active() {
            *self.queue.returning.entry(key.job.clone()).or_default() += 1;
        }
    }

    fn book(&mut self, booking: Booking) {
        self.unbook(&booking.key);
        let booking = Arc::new(booking);
        let cost = self.queue.settings.cost(&booking.size);
        self.change_rate(&booking.standing.account, |rate| rate.saturating_add(cost));
        self.queue.standings.insert(booking.standing.clone());
        self.queue.fleet.book(&booking);
        self.queue.consumption.add(&booking);
        self.queue.bookings.insert(booking.key.clone(), booking);
    }

    pub(super) fn unbook(&mut self, key: &BookingKey) -> Option<Arc<Booking>> {
        let booking = self.queue.bookings.remove(key)?;
        let cost = self.queue.settings.cost(&booking.size);
        self.change_rate(&booking.standing.account, |rate| rate.saturating_sub(cost));
        self.queue.fleet.unbook(&booking);
        self.note_agent_use(&booking);
        self.queue.consumption.remove(&booking);
        self.queue.needs_pass = true;
        Some(booking)
    }

    /// Books the places of the instances that wait for their restart, and frees those whose wait is over.
    pub(in crate::core) fn keep_places(&mut self, name: &JobId) {
        let key_of = |position| BookingKey::Kept { job: name.clone(), position };
        let mut wanted = self.kept_places(name);
        wanted.sort_by_key(|place| place.position);
        let booked = self.queue.bookings.range(key_of(0)..=key_of(u32::MAX)).map(|(key, _)| key);
        let is_over =
            |key: &&BookingKey| wanted.binary_search_by_key(*key, |place| key_of(place.position)).is_err();
        for key in booked.filter(is_over).cloned().collect::<Vec<_>>() {
            self.unbook(&key);
            *self.queue.returning.entry(name.clone()).or_default() += 1;
        }
        self.queue.unkept.remove(name);
        wanted.retain(|place| !self.queue.bookings.contains_key(&key_of(place.position)));
        if wanted.is_empty() {
            return;
        }
        let version = self.current(name).clone();
        let placer = Placer::new(self, &version, []);
        for KeptPlace { position, agent_id } in wanted {
            let Some(host) = self.queue.fleet.get(&agent_id) else {
                self.queue.unkept.insert(name.clone());
                continue;
            };
            if let Ok(fit) = placer.carve(self, host, &host.free, position) {
                let resources = with_gpu_entries(fit.parts.iter().sum(), fit.gpus.as_deref(), name);
                self.book(self.new_booking(key_of(position), &version, &agent_id, resources));
            }
        }
    }

    pub(super) fn bookings_of(&self, name: &JobId) -> impl Iterator<Item = &Arc<Booking>> + use<'_> {
        self.tables
            .tasks
            .of(name)
            .filter_map(|(key, _)| self.queue.bookings.get(&BookingKey::Task(key.clone())))
    }

    /// Returns the active tasks on an agent, which need not be registered.
    pub fn tasks_on(&self, id: &AgentId) -> impl Iterator<Item = &TaskKey> + use<'_> {
        self.queue.fleet.bookings_on(id).iter().filter_map(|booking| match &booking.key {
            BookingKey::Task(key) => Some(key),
            BookingKey::Kept { .. } => None,
        })
    }
}
