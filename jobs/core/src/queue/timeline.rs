//! The bookings and reservations of the agents, as users see them. No decision depends on this module.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::jobs::{AgentPeriod, AgentTimeline, PeriodKind, TimelinePage};
use libactor::Time;

use super::handles::QueueView;
use crate::fleet::{Booking, Host, Load, UNKNOWN};
use crate::time::seconds;

fn known(time: Time) -> Option<Time> {
    (time < UNKNOWN).then_some(time)
}

fn period_without_job(kind: PeriodKind, percent: u64) -> AgentPeriod {
    AgentPeriod { kind, job: None, team: None, tasks: 0, percent, start: None, end: None }
}

impl Host {
    /// Returns the largest part of the CPUs, the memory or the GPUs that some copies of a load occupy.
    fn percent_for(&self, load: Load, copies: u64) -> u64 {
        let total = self.total_load;
        let percent =
            |part: u64, whole: u64| part.saturating_mul(copies).saturating_mul(100).checked_div(whole);
        let parts =
            [percent(load.cpus, total.cpus), percent(load.mem, total.mem), percent(load.gpus, total.gpus)];
        parts.into_iter().flatten().max().unwrap_or(0).min(100)
    }

    /// Returns one period for all tasks of each job.
    fn running_periods(&self) -> Vec<AgentPeriod> {
        let mut by_job: BTreeMap<&JobId, Vec<&Booking>> = BTreeMap::new();
        for booking in &self.bookings {
            by_job.entry(booking.key.job()).or_default().push(booking);
        }
        let mut periods = Vec::new();
        for (job, bookings) in by_job {
            let load = bookings.iter().fold(Load::default(), |sum, booking| sum.plus(booking.load));
            periods.push(AgentPeriod {
                kind: if bookings[0].is_batch { PeriodKind::Batch } else { PeriodKind::Service },
                job: Some(job.clone()),
                team: Some(job.team()),
                tasks: bookings.len() as u64,
                percent: self.percent_for(load, 1),
                start: bookings.iter().map(|booking| booking.start).min().map(seconds),
                end: bookings.iter().map(|booking| booking.end).max().and_then(known).map(seconds),
            });
        }
        if !self.capacity.used_by_others.is_empty() {
            let percent = self.percent_for(Load::of(&self.capacity.used_by_others), 1);
            periods.push(period_without_job(PeriodKind::Frameworks, percent));
        }
        periods
    }

    fn maintenance_period(&self) -> Option<AgentPeriod> {
        let window = self.capacity.unavailability?;
        let start = Time::from_nanos(window.start.0);
        Some(AgentPeriod {
            start: Some(seconds(start)),
            end: window.duration.map(|length| seconds(start + length)),
            ..period_without_job(PeriodKind::Maintenance, 100)
        })
    }
}

impl QueueView<'_> {
    fn reserved_period(&self, host: &Host) -> Option<AgentPeriod> {
        let reservation = self.queue.plan.on(&host.id)?;
        let demand = self.queue.demands.get(&reservation.job)?;
        let tasks = *reservation.agents.get(&host.id)?;
        let start = known(reservation.start.max(self.now));
        Some(AgentPeriod {
            kind: PeriodKind::Reservation,
            job: Some(reservation.job.clone()),
            team: Some(reservation.job.team()),
            tasks,
            percent: host.percent_for(demand.shape().load, tasks),
            start: start.map(seconds),
            end: start.and_then(|start| known(demand.tenure.end(start))).map(seconds),
        })
    }

    /// Returns the present and planned work of at most `count` agents, after the first `skip` agents.
    pub fn timeline(&self, skip: usize, count: usize) -> TimelinePage {
        let mut hosts: Vec<&Host> = self.fleet.all().collect();
        hosts.sort_by_cached_key(|&host| {
            let name = &host.info().hostname;
            // The length puts node9 before node10.
            let stem = name.split(|letter: char| letter.is_ascii_digit()).next();
            (self.queue.plan.on(&host.id).is_none(), stem, name.len(), name)
        });
        let agents = hosts.iter().skip(skip).take(count).map(|host| {
            let mut periods = host.running_periods();
            periods.extend(self.reserved_period(host));
            periods.extend(host.maintenance_period());
            AgentTimeline {
                agent_id: host.id.clone(),
                host: host.info().hostname.clone(),
                usable: host.is_usable,
                periods,
            }
        });
        TimelinePage { agents: agents.collect(), total: hosts.len() }
    }
}
