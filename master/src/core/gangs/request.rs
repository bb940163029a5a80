//! The call REQUEST, and the order of the queue.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::Request;
use protocol::validate::{Invalid, resources_size};
use protocol::{FrameworkId, Owner, Resources, Role};

use super::ranking::Ranking;
use super::{Gang, GangId, GangMembers, GangStatus, Gangs};
use crate::core::frameworks::Framework;
use crate::core::limits::{
    MAX_GANG_BYTES, MAX_GANG_MEMBER_BYTES, MAX_GANG_SHAPES, MAX_GANGS, MAX_GANGS_PER_TEAM,
};
use crate::core::turn::Turn;
use crate::core::{Master, RejectionKind, Response};
use allocator::PlacementPolicy;

impl Gangs {
    /// Starts the next turn of a gang, behind all others of its priority.
    fn enqueue(&mut self, ranking: &Ranking<'_>, id: &GangId) {
        self.queue.retain(|other| other != id);
        let is_lower = |other: &GangId| ranking.gang_outranks(id, &other.framework_id, &other.role);
        let at = self.queue.iter().position(is_lower).unwrap_or(self.queue.len());
        self.queue.insert(at, id.clone());
        let limit = ranking.config.hold_limit();
        let arrival = self.next_arrival();
        if let Some(gang) = self.waiting.get_mut(id) {
            gang.hold_until = gang.yield_until + limit;
            gang.arrival = arrival;
        }
    }

    /// Ends the turns that have lasted too long. A gang that has claimed resources leaves them to others for the same time.
    pub(super) fn rotate(&mut self, ranking: &Ranking<'_>, now: Time) {
        for id in self.queue.clone() {
            let Some(gang) = self.waiting.get_mut(&id) else { continue };
            if gang.status == GangStatus::Queued {
                gang.hold_until = now + ranking.config.hold_limit();
            } else if gang.hold_until <= now {
                gang.yield_until =
                    if gang.claims.is_empty() { now } else { now + ranking.config.gang_hold_timeout };
                self.enqueue(ranking, &id);
            }
        }
    }
}

impl Master {
    /// Replaces the gang or the holds of a framework; a call without requests cancels them. The calls of frameworks that
    /// have asked for neither are ignored, as by Mesos's allocator.
    pub(in crate::core) fn request_resources(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        requests: Vec<Request>,
    ) -> Response {
        self.counters.count("messages_resource_request");
        let Some(framework) = self.frameworks.get_mut(id) else { return Response::Accepted };
        framework.gang_error = None;
        let replaced = if framework.info.planning {
            self.request_holds(turn, id, requests)
        } else if framework.scheduling.gangs {
            self.replace_gang(turn, id, &requests)
        } else {
            Ok(())
        };
        let Err(Invalid(reason)) = replaced else { return Response::Accepted };
        if let Some(framework) = self.frameworks.get_mut(id) {
            framework.gang_error = Some(reason.clone());
        }
        Response::Rejected(RejectionKind::Invalid, reason)
    }

    fn replace_gang(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        requests: &[Request],
    ) -> Result<(), Invalid> {
        self.cancel_gangs(turn, framework_id);
        if requests.is_empty() {
            return Ok(());
        }
        let id = &GangId::new(framework_id, &role_of(&self.frameworks()[framework_id], requests, "a gang")?);
        if self.gangs.waiting.len() >= MAX_GANGS {
            return Err(Invalid(format!("{MAX_GANGS} gangs are waiting already: try again later")));
        }
        if self.is_out_of_gangs(&id.framework_id) {
            return Err(Invalid(format!(
                "A team can have {MAX_GANGS_PER_TEAM} waiting gangs: try again later"
            )));
        }
        let members = members(requests)?;
        // The framework's own offers would otherwise block its gang.
        for offer_id in self.frameworks()[&id.framework_id].offers.clone() {
            if self.offers()[&offer_id].role == id.role {
                self.rescind(turn, &offer_id);
            }
        }
        let gang = Gang {
            arrival: 0,
            members,
            claims: BTreeMap::new(),
            held: BTreeMap::new(),
            hold_until: turn.now,
            yield_until: turn.now,
            status: GangStatus::Queued,
        };
        self.gangs.waiting.insert(id.clone(), gang);
        self.gangs.enqueue(&Ranking::new(&self.config, &self.frameworks, &self.registry), id);
        self.gangs.plan_again();
        self.pace.allocate_on_demand(&mut self.timers, turn.now, &id.framework_id);
        Ok(())
    }

    /// Reports whether the team of a framework has as many waiting gangs as it may. With many frameworks, a single team
    /// could otherwise fill the queue.
    fn is_out_of_gangs(&self, id: &FrameworkId) -> bool {
        let team_of = |id| Owner::of_framework(&self.frameworks()[id].info).team;
        let team = team_of(id);
        let own = self.gangs.queue.iter().filter(|gang| team_of(&gang.framework_id) == team);
        self.permissions.policy().separates_teams() && !team.is_default() && own.count() >= MAX_GANGS_PER_TEAM
    }

    /// Cancels the gang and the holds of a framework whose new description lacks their role or their label.
    pub(in crate::core) fn review_gangs(&mut self, turn: &mut Turn<'_>, framework_id: &FrameworkId) {
        let framework = &self.frameworks()[framework_id];
        let roles = if framework.info.planning { framework.info.roles.clone() } else { BTreeSet::new() };
        self.retain_holds(turn, framework_id, &roles);
        for id in self.gangs.of_framework(framework_id) {
            let framework = &self.frameworks()[framework_id];
            if !framework.scheduling.gangs || !framework.info.roles.contains(&id.role) {
                self.cancel_gang(turn, &id);
            }
        }
        self.gangs.plan_again();
    }
}

/// Returns the role that some requests name. `subject` describes them in the error.
pub(super) fn role_of(framework: &Framework, requests: &[Request], subject: &str) -> Result<Role, Invalid> {
    let roles = &framework.info.roles;
    let mut named = requests.iter().filter_map(|request| request.role.as_ref());
    let role = named.next().or(roles.first().filter(|_| roles.len() == 1));
    match role.filter(|role| roles.contains(role) && named.all(|other| other == *role)) {
        Some(role) => Ok(role.clone()),
        None => {
            Err(Invalid(format!("The 'allocation_info' of {subject} must name one of the framework's roles")))
        }
    }
}

/// Validates the members of a gang, and groups equal ones.
fn members(requests: &[Request]) -> Result<Vec<GangMembers>, Invalid> {
    if requests.len() > MAX_TASKS_IN_CALL {
        return Err(Invalid(format!(
            "A gang can have at most {MAX_TASKS_IN_CALL} members, not {}",
            requests.len()
        )));
    }
    let mut counts = BTreeMap::new();
    for equal in requests.chunk_by(Request::eq) {
        let Request { agent_id, resources, .. } = equal[0].clone();
        check_plain(&resources, "member of a gang")?;
        *counts.entry((agent_id, resources)).or_insert(0) += equal.len() as u64;
    }
    let sizes = counts.keys().map(|(agent_id, resources)| {
        resources_size(resources) + agent_id.as_ref().map_or(0, |id| id.as_str().len())
    });
    if sizes.clone().any(|bytes| bytes > MAX_GANG_MEMBER_BYTES) || sizes.sum::<usize>() > MAX_GANG_BYTES {
        return Err(Invalid(format!(
            "The resources of a gang can take at most {MAX_GANG_MEMBER_BYTES} bytes for a member, and \
             {MAX_GANG_BYTES} for all different members; name fewer resources"
        )));
    }
    if counts.keys().filter(|(agent_id, _)| agent_id.is_none()).count() > MAX_GANG_SHAPES {
        return Err(Invalid(format!(
            "The members of a gang can have at most {MAX_GANG_SHAPES} different sizes"
        )));
    }
    let group = |((agent_id, resources), count)| GangMembers { agent_id, resources, count };
    let mut members: Vec<GangMembers> = counts.into_iter().map(group).collect();
    members.sort_by_cached_key(|one| (one.agent_id.is_none(), PlacementPolicy::Spread.key(&one.resources)));
    Ok(members)
}

/// Checks the resources of a request. `subject` describes it in the error.
pub(super) fn check_plain(resources: &Resources, subject: &str) -> Result<(), Invalid> {
    if resources.is_empty() || resources.iter().any(|one| one.revocable || one.disk.is_some()) {
        let problem = "valid resources, without revocable ones, volumes and disk sources";
        return Err(Invalid(format!("Each {subject} needs {problem}")));
    }
    Ok(())
}
