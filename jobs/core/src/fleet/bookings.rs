//! Bookings: the resources of each active task, with the time at which they become free at the latest.

use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobSpec};
use libactor::Time;
use protocol::{AgentId, Resources};

use super::claims::Claim;
use super::load::Load;
use super::standing::Standing;
use super::task_counts::CountedTask;
use crate::store::TaskKey;

/// The end of a task that does not end by itself.
pub(crate) const NEVER: Time = Time::from_nanos(u64::MAX);

/// The end of a batch task without a time limit, or of a task of another framework. It follows all known times.
pub(crate) const UNKNOWN: Time = Time::from_nanos(u64::MAX - 1);

/// The holder of a booking.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BookingKey {
    Task(TaskKey),
    /// An instance of a service that waits for its restart.
    Kept {
        job: JobId,
        position: u32,
    },
}

impl BookingKey {
    pub(crate) fn job(&self) -> &JobId {
        match self {
            Self::Task(key) => &key.job,
            Self::Kept { job, .. } => job,
        }
    }
}

/// The way in which a task shares its agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tenancy {
    Shared,
    /// The task serves its host, as a part of a service on every agent.
    Resident,
    /// Only residents may run beside the task.
    Exclusive,
}

impl Tenancy {
    pub(crate) fn of(spec: &JobSpec) -> Self {
        if spec.placement.queue.exclusive {
            Self::Exclusive
        } else if spec.is_on_every_agent() {
            Self::Resident
        } else {
            Self::Shared
        }
    }
}

/// Resources of an agent that no other task can get.
#[derive(Debug)]
pub(crate) struct Booking {
    pub(crate) key: BookingKey,
    pub(crate) agent_id: AgentId,
    /// The exact resources, with their reservations, ports and volumes.
    pub(crate) resources: Resources,
    /// The scalar resources that count for shares and limits.
    pub(crate) size: Resources,
    /// The array task or the instance for which the booking counts; absent for a lost task.
    pub(crate) element: Option<u32>,
    /// The rank within a gang, or else 0.
    pub(crate) rank: u32,
    pub(crate) load: Load,
    pub(crate) standing: Arc<Standing>,
    pub(crate) is_batch: bool,
    pub(crate) tenancy: Tenancy,
    pub(crate) start: Time,
    /// The latest end: [`UNKNOWN`] without a time limit, and [`NEVER`] for a service.
    pub(crate) end: Time,
    /// Time from a preemption until the end. Absent if no task runs that could be preempted.
    pub(crate) notice: Option<Duration>,
    /// Present for a task of a job whose constraints count its tasks.
    pub(crate) counted: Option<Box<CountedTask>>,
}

impl Booking {
    /// Returns the task's claim, which is empty if the task [gives way](Standing::gives_way).
    pub(crate) fn claim(&self) -> Claim {
        if self.standing.gives_way {
            return Claim::default();
        }
        Claim { load: self.load, is_cpu_task: self.is_batch && self.load.gpus == 0 }
    }

    /// Returns the earliest time at which a job can count on the resources, if need be by preemption.
    pub(crate) fn end_for(&self, waiting: &Standing, now: Time) -> Time {
        let notice = self.notice.filter(|_| waiting.preempts(&self.standing));
        notice.map_or(self.end, |notice| self.end.min(now + notice)).max(now)
    }
}
