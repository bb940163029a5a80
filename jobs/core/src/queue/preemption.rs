//! Preemption is a part of a reservation: a task that the job may preempt counts as ending after its notice. The task
//! gets its signal only when the reserved start is that close, and only if the job cannot start without its resources.
//!
//! A job may preempt a task of a lower tier if their classes or the priorities of their roles allow it, and no
//! guarantee protects the task.
//!
//! A job that gets no reservation can still preempt tasks if that lets it start at once. The job then *borrows* the
//! agents until these tasks have ended.

use std::cmp::Reverse;
use std::sync::Arc;

use libactor::Time;
use protocol::AgentId;

use super::agent_reservations::AgentReservation;
use super::search::HostSearch;
use crate::fleet::{Booking, BookingKey, Host, HostOrder, Load, Standing, UNKNOWN};
use crate::limits::MAX_PREEMPTED_AGENTS;
use crate::store::TaskKey;

/// A task that must end for a reservation.
pub(super) struct Victim {
    pub(super) task: TaskKey,
    /// The last time for its signal.
    pub(super) due: Time,
}

/// The party for which a task is preempted.
#[derive(Clone, Copy)]
pub(crate) enum Preemptor<'a> {
    Job(&'a Standing),
    /// Another framework, whose guarantee the task has borrowed.
    Lender,
}

/// The place of a job that has no reservation, but can start as soon as its victims have ended.
pub(super) struct BorrowedAgents {
    pub(super) agents: Vec<AgentId>,
    pub(super) start: Time,
    pub(super) victims: Vec<Victim>,
}

impl HostSearch<'_> {
    /// Returns the tasks that must be preempted, so that an agent has room for `copies` of the task at a time.
    fn victims_on(self, host: &Host, start: Time, copies: u64) -> Vec<Victim> {
        let now = self.view.now;
        let can_end = |booking: &&Arc<Booking>| booking.end_for(self.demand.standing(), now) <= start;
        let ending = host.bookings.iter().filter(can_end);
        let mut candidates: Vec<_> = ending.clone().filter(|booking| booking.end > start).collect();
        if candidates.is_empty() {
            return Vec::new();
        }
        let mut unclaimed =
            ending.clone().fold(host.unclaimed, |sum, booking| sum.after_release(booking.claim()));
        let mut free: protocol::Resources =
            ending.map(|booking| &booking.resources).chain([&host.free]).sum();
        // High tiers and old tasks, which would lose the most work, are spared first.
        candidates.sort_by_key(|booking| (Reverse(booking.standing.tier), booking.start));
        let mut victims = Vec::new();
        for booking in candidates {
            let rest = free.clone() - booking.resources.clone();
            let has_room = self.copies_in(host, Load::of(&rest), || rest.clone()) >= copies
                && self.copies_beside_reserve(host, unclaimed.beside(booking.claim())) >= copies;
            if has_room && self.can_use(host, || rest.clone()) {
                free = rest;
                unclaimed = unclaimed.beside(booking.claim());
            } else if let BookingKey::Task(task) = &booking.key {
                victims.push(Victim { task: task.clone(), due: start - booking.notice.unwrap_or_default() });
            }
        }
        victims
    }

    pub(super) fn victims(self, reservation: &AgentReservation) -> Vec<Victim> {
        let agents = reservation.agents.iter().filter(|_| reservation.start < UNKNOWN);
        agents
            .flat_map(|(id, copies)| self.victims_on(self.fleet().visit(id), reservation.start, *copies))
            .collect()
    }

    /// Reports whether the reserved agents have tasks that were preempted, or that must be now.
    pub(super) fn is_preempting(self, reservation: &AgentReservation) -> bool {
        let mut bookings = reservation.agents.keys().flat_map(|id| self.fleet().bookings_on(id));
        bookings.any(|booking| {
            booking.notice.is_none()
                && booking.end.max(self.view.now) == reservation.start
                && self.demand.standing().preempts(&booking.standing)
        }) || self.victims(reservation).iter().any(|victim| victim.due <= self.view.now)
    }

    /// Extends a preempting reservation to as many as `tasks` of its group. They would otherwise wait for one notice
    /// after the other. Returns the tasks to preempt.
    pub(super) fn widen(
        self,
        reservation: &mut AgentReservation,
        previous: Option<&AgentReservation>,
        tasks: u64,
    ) -> Vec<Victim> {
        let shape = self.demand.shape();
        let has_custom_resources = shape.size.iter().any(|one| shape.load.named(&one.name).is_none());
        if has_custom_resources
            || shape.members > 1
            || shape.is_whole_agent
            || shape.job.is_some()
            || shape.ports.iter().any(Option::is_some)
        {
            return self.victims(reservation);
        }
        let now = self.view.now;
        let standing = self.demand.standing();
        let known = reservation.agents.keys().chain(previous.iter().flat_map(|one| one.agents.keys()));
        let mut hosts: Vec<&Host> = known.filter_map(|id| self.fleet().get(id)).collect();
        hosts.extend(
            self.hosts(HostOrder::Below(standing.tier)).take(MAX_PREEMPTED_AGENTS.min(tasks as usize)),
        );
        hosts.retain(|host| self.admits(host) && self.view.queue.plan.is_unreserved(&host.id));
        // The first round counts on the tasks that are leaving already, and the second one on further victims.
        let mut victims = self.victims(reservation);
        let mut missing = tasks.saturating_sub(1);
        for counts_victims in [false, true] {
            for host in &hosts {
                let is_leaving = |booking: &&Arc<Booking>| {
                    let is_victim =
                        standing.preempts(&booking.standing) && (counts_victims || booking.notice.is_none());
                    booking.end_for(standing, now) < UNKNOWN && (is_victim || booking.end <= now)
                };
                let leaving = host.bookings.iter().filter(is_leaving);
                let load = leaving.clone().fold(host.free_load, |load, booking| load.plus(booking.load));
                let end = leaving.clone().map(|booking| booking.end_for(standing, now)).max().unwrap_or(now);
                let reserved = reservation.agents.get(&host.id).copied().unwrap_or(0);
                let free = || leaving.clone().map(|booking| &booking.resources).chain([&host.free]).sum();
                let unclaimed =
                    leaving.clone().fold(host.unclaimed, |sum, one| sum.after_release(one.claim()));
                let copies =
                    self.copies_in(host, load, free).min(self.copies_beside_reserve(host, unclaimed));
                let further = copies.saturating_sub(reserved).min(missing);
                if further > 0 && self.after_maintenance(host, end) == end && self.can_use(host, free) {
                    missing -= further;
                    reservation.agents.insert(host.id.clone(), reserved + further);
                    let needed = self.victims_on(host, end, reserved + further);
                    victims.extend(needed.into_iter().map(|victim| Victim { due: now, ..victim }));
                }
            }
        }
        victims
    }

    /// Reports whether the job's guarantee lets it start before a time, on agents that an earlier job has reserved.
    pub(super) fn reclaims_before(self, time: Time) -> bool {
        self.view.queue.plan.reservations.iter().any(|reservation| self.overrides(reservation))
            && self.borrow_agents().is_some_and(|borrowed| borrowed.start < time)
    }

    /// Finds agents on which only victims are in the way, and on which the job ends before any reservation begins.
    pub(super) fn borrow_agents(self) -> Option<BorrowedAgents> {
        let now = self.view.now;
        let plan = &self.view.queue.plan;
        let standing = self.demand.standing();
        let breadth = MAX_PREEMPTED_AGENTS + self.demand.shape().members;
        let mut hosts: Vec<&Host> = self.hosts(HostOrder::Below(standing.tier)).take(breadth).collect();
        hosts.retain(|host| {
            let mut victims =
                host.bookings.iter().filter(|booking| standing.preempts(&booking.standing)).peekable();
            victims.peek().is_some() && !self.has_room(host) && {
                let start = self.room_at(host);
                start < UNKNOWN && victims.any(|booking| booking.end_for(standing, now) == start)
            }
        });
        if hosts.is_empty() && self.not_before <= now {
            return None;
        }
        hosts.extend(self.open_hosts().take(breadth));
        hosts.retain(|host| !plan.borrowed.contains_key(&host.id));
        hosts.sort_by_cached_key(|host| self.room_at(host));
        loop {
            let chosen = self.placer.choose_members(hosts.iter().copied())?;
            let start = chosen.iter().map(|host| self.room_at(host)).fold(self.not_before, Time::max);
            let is_in_time = |host: &&Host| {
                plan.on(&host.id).is_none_or(|reservation| {
                    self.demand.tenure.end(start) < reservation.start || self.overrides(reservation)
                }) && self.after_maintenance(host, start) == start
            };
            if chosen.iter().all(is_in_time) {
                return Some(BorrowedAgents {
                    agents: chosen.iter().map(|host| host.id.clone()).collect(),
                    start,
                    victims: chosen.iter().flat_map(|host| self.victims_on(host, start, 1)).collect(),
                });
            }
            hosts.retain(is_in_time);
        }
    }
}
