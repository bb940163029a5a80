//! Chooses the number of instances of the services with the table `autoscale`. Source of the algorithm: Kubernetes.
//!
//! ```text
//!   samples of agents, traffic of the ingress ──► estimate ──► stabilization ──► limits ──► JobRecord::scaled_to
//! ```
//!
//! The number is part of the job's record instead of a version, so submissions and rollbacks retain it. Nothing else
//! is stored: a new leader measures for a whole `scale_down_after` before it removes an instance.

mod estimate;
mod stabilizer;
mod status;

use std::collections::BTreeMap;

use api::job_file::{AutoscaleSpec, JobId};
use api::scaling::ServiceTraffic;
use libactor::Time;
use protocol::idle::LoadSample;
use protocol::{AgentId, ExecutorId, TaskId};

use crate::core::Jobs;
use crate::core::alarms::Alarm;
use crate::core::store::JobVersion;
use crate::limits::{
    MAX_TRAFFIC_SOURCES, MIN_SCALING_STEP, ROOM_DELAY, SCALE_UP_PAUSE, SCALING_INTERVAL,
    TRAFFIC_SOURCE_MEMORY, WARM_UP,
};
use stabilizer::Stabilizer;

/// A measurement with the time of its arrival.
#[derive(Debug)]
struct DatedLoad<T> {
    load: T,
    at: Time,
}

/// The measurements of one service. All times are monotonic readings, so setting the clock does not affect them.
#[derive(Debug, Default)]
pub(in crate::core) struct Autoscaler {
    samples: BTreeMap<TaskId, DatedLoad<LoadSample>>,
    /// The last report of each copy of the ingress.
    traffic: BTreeMap<String, DatedLoad<ServiceTraffic>>,
    stabilizer: Stabilizer,
    raised_at: Option<Time>,
}

fn is_used(traffic: &ServiceTraffic) -> bool {
    traffic.waiting > 0 || traffic.open_millis > 0 || traffic.requests_per_minute > 0
}

impl Jobs {
    /// Returns the number of instances that the autoscaler has chosen, unless the job is no active service with one.
    pub fn scaled_size(&self, name: &JobId) -> Option<u32> {
        self.tables.jobs.get(name).filter(|job| job.is_active())?.scaled_to
    }

    /// Reports whether a service has scaled to zero, so that the next request starts an instance.
    pub fn is_asleep(&self, name: &JobId) -> bool {
        self.scaled_size(name) == Some(0)
    }

    /// Reports whether a service can scale to zero at present.
    pub(in crate::core) fn may_sleep(&self, name: &JobId) -> bool {
        let job = &self.tables.jobs[name];
        let rules = self.current(name).spec.autoscale.as_deref();
        job.is_active() && job.rollout.is_none() && rules.is_some_and(|rules| rules.min == 0)
    }

    /// Returns the number of instances with which a new version starts, if it scales by its load.
    pub(in crate::core) fn inherited_size(&self, version: &JobVersion) -> Option<u32> {
        let rules = version.spec.autoscale.as_deref()?;
        let name = &version.spec.name;
        if !self.is_active(name) {
            return Some(rules.min.max(1));
        }
        let mut size = self.size(name);
        let lacks_room = self.waiting_since(name).is_some_and(|since| since + ROOM_DELAY <= self.now);
        if lacks_room && self.tables.jobs[name].rollout.is_none() && !self.is_current(version) {
            // The update could never finish if it waited for instances that the autoscaler has requested in vain.
            size = size.min(self.staying_instances(name).max(1));
        }
        // New tasks must prove themselves now, while a rollback is possible, and not at the next request.
        let has_new_tasks = self.current(name).template != version.template;
        Some(size.max(has_new_tasks.into()).max(rules.min).min(rules.max))
    }

    fn staying_instances(&self, name: &JobId) -> u32 {
        self.tasks(name).filter(|task| !task.is_stopping() && !self.is_lost(name, task)).count() as u32
    }

    /// Retains the instances that a service has gained since the backup from which it was restored.
    pub(in crate::core) fn adopt_size(&mut self, name: &JobId) {
        let Some(size) = self.scaled_size(name) else { return };
        let running = self.staying_instances(name).min(self.current(name).spec.size());
        if running > size {
            self.resize(name, running, "these instances were running before the recovery");
            self.start_autoscaler(name);
        }
    }

    /// Begins to observe a service, after a failover or with a new version.
    pub(in crate::core) fn start_autoscaler(&mut self, name: &JobId) {
        let Some(size) = self.scaled_size(name) else { return };
        self.autoscalers.entry(name.clone()).or_default().stabilizer = Stabilizer::new(size, self.reading);
        self.timers.set(Alarm::Autoscale(name.clone()), self.now + SCALING_INTERVAL);
    }

    /// Handles the measurement of an agent. One that covers the start of an instance says nothing about its load.
    pub(in crate::core) fn load_reported(
        &mut self,
        agent_id: &AgentId,
        executor_id: &ExecutorId,
        load: LoadSample,
    ) {
        let Some(key) = self.tables.task_keys().get(&TaskId::from(executor_id.as_str())) else { return };
        let task = &self.tables.tasks[key];
        if task.agent_id == *agent_id
            && task.ready_since.is_some_and(|since| since + WARM_UP <= self.now)
            && let Some(scaler) = self.autoscalers.get_mut(&key.job)
        {
            scaler.samples.insert(task.id.clone(), DatedLoad { load, at: self.reading });
        }
    }

    /// Handles the measurements of one copy of the ingress, and wakes the sleeping services that have requests.
    pub fn traffic_reported(&mut self, copy: &str, services: &[ServiceTraffic]) {
        for traffic in services {
            let name = &traffic.job;
            let Some(scaler) = self.autoscalers.get_mut(name) else { continue };
            if scaler.traffic.len() < MAX_TRAFFIC_SOURCES || scaler.traffic.contains_key(copy) {
                scaler.traffic.insert(copy.to_owned(), DatedLoad { load: traffic.clone(), at: self.reading });
            }
            if is_used(traffic) && self.is_asleep(name) && self.may_scale(name) {
                self.resize(name, 1, "a request has arrived");
                self.start_autoscaler(name);
            }
        }
    }

    fn may_scale(&self, name: &JobId) -> bool {
        !self.tables.is_frozen(name) && self.require_recovered(name).is_ok()
    }

    /// Reports whether an update is replacing instances. A moving goal could make a good version miss its deadline.
    fn is_rolling(&self, name: &JobId) -> bool {
        let job = &self.tables.jobs[name];
        job.rollout.is_some() && job.released && !job.is_overdue() && !self.is_paused(name)
    }

    /// Compares the load of a service with its targets, and schedules the next comparison.
    pub(in crate::core) fn autoscale(&mut self, name: &JobId) {
        let _focus = self.focus.on(name);
        let Some(mut scaler) = self.autoscalers.remove(name) else { return };
        let Some(size) = self.scaled_size(name) else { return };
        let version = self.current(name).clone();
        let Some(rules) = version.spec.autoscale.as_deref() else { return };
        scaler.samples.retain(|id, _| self.tables.task_keys().contains_key(id));
        scaler.traffic.retain(|_, report| self.reading.since(report.at) <= TRAFFIC_SOURCE_MEMORY);
        let estimate = self.estimate_load(name, &scaler, rules, size);
        let recommended = self.permitted_size(name, rules, size, estimate.needed);
        let mut next = scaler.stabilizer.advance(recommended, size, rules, self.reading);
        if scaler.raised_at.is_some_and(|at| self.reading.since(at) < SCALE_UP_PAUSE) {
            next = next.min(size);
        }
        if next > size {
            next = next.min(size + size.max(MIN_SCALING_STEP));
            scaler.raised_at = Some(self.reading);
        }
        if next != size {
            self.resize(name, next, &estimate.reason_for(next, rules));
        }
        self.autoscalers.insert(name.clone(), scaler);
        self.timers.set(Alarm::Autoscale(name.clone()), self.now + SCALING_INTERVAL);
    }

    /// Returns the number next to the needed one that the bounds, an update and the limits of the team allow.
    fn permitted_size(&self, name: &JobId, rules: &AutoscaleSpec, size: u32, needed: u32) -> u32 {
        let bounded = needed.max(rules.min).min(rules.max);
        if self.is_rolling(name) || !self.may_scale(name) {
            size
        } else if bounded > size {
            let affordable =
                self.staying_instances(name).saturating_add(self.queue_view().starts_within_limits(name));
            bounded.min(affordable).max(size)
        } else if self.tables.jobs[name].rollout.is_some() {
            // With fewer instances, a paused or failed update could count as complete.
            size
        } else {
            bounded
        }
    }

    fn resize(&mut self, name: &JobId, size: u32, reason: &str) {
        let job = self.tables.jobs.edit(name);
        let previous = job.scaled_to.replace(size).unwrap_or_default();
        if let Some(rollout) = &mut job.rollout {
            rollout.progress_at = self.now;
        }
        self.record_event(name, format!("scaled from {previous} to {size}: {reason}"));
        self.stale.insert(name.clone());
    }

    pub(in crate::core) fn check_autoscalers(&self) {
        for (name, job) in
            self.tables.jobs.iter().filter(|(name, job)| job.is_active() && !self.is_unreadable(name))
        {
            let Some(rules) = self.current(name).spec.autoscale.as_deref() else { continue };
            let is_bounded = job.scaled_to.is_some_and(|size| (rules.min..=rules.max).contains(&size));
            assert!(is_bounded, "{name} must stay within its bounds");
            assert!(self.autoscalers.contains_key(name), "{name} must be observed");
        }
    }
}
