//! The call REQUEST, and the order of the queue.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::Request;
use protocol::validate::Invalid;
use protocol::{FrameworkId, Role};

use super::{Gang, GangMembers, GangStatus};
use crate::core::frameworks::Framework;
use crate::core::limits::{MAX_GANG_SHAPES, MAX_GANGS};
use crate::core::turn::Turn;
use crate::core::{Master, RejectionKind, Response};
use allocator::PlacementPolicy;

impl Master {
    /// Replaces the gang of a framework; a call without requests cancels it. The calls of frameworks that have not asked for
    /// gangs are ignored, as by Mesos's allocator.
    pub(in crate::core) fn request_resources(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        requests: Vec<Request>,
    ) -> Response {
        self.counters.count("messages_resource_request");
        self.cancel_gang(turn, id);
        let Some(framework) = self.frameworks.get_mut(id) else { return Response::Accepted };
        framework.gang_error = None;
        if !framework.scheduling.gangs || requests.is_empty() {
            return Response::Accepted;
        }
        let valid = match self.gangs.waiting.len() {
            MAX_GANGS.. => Err(Invalid(format!("{MAX_GANGS} gangs are waiting already: try again later"))),
            _ => role_of(framework, &requests).and_then(|role| Ok((role, members(&requests)?))),
        };
        let (role, members) = match valid {
            Ok(valid) => valid,
            Err(Invalid(reason)) => {
                framework.gang_error = Some(reason.clone());
                return Response::Rejected(RejectionKind::Invalid, reason);
            }
        };
        // The framework's own offers would otherwise block its gang.
        for offer_id in framework.offers.clone() {
            if self.offers()[&offer_id].role == role {
                self.rescind(turn, &offer_id);
            }
        }
        let gang = Gang {
            role,
            members,
            claims: BTreeMap::new(),
            held: BTreeMap::new(),
            hold_until: turn.now,
            yield_until: turn.now,
            status: GangStatus::Queued,
        };
        self.gangs.waiting.insert(id.clone(), gang);
        self.enqueue_gang(id);
        self.gangs.plan_again();
        self.allocate_on_demand(turn.now, id);
        Response::Accepted
    }

    /// Starts the next turn of a gang, behind all others of its priority.
    fn enqueue_gang(&mut self, id: &FrameworkId) {
        self.gangs.queue.retain(|other| other != id);
        let is_lower = |other: &FrameworkId| self.gang_outranks(id, other, &self.gangs.waiting[other].role);
        let at = self.gangs.queue.iter().position(is_lower).unwrap_or(self.gangs.queue.len());
        self.gangs.queue.insert(at, id.clone());
        let limit = self.config.hold_limit();
        if let Some(gang) = self.gangs.waiting.get_mut(id) {
            gang.hold_until = gang.yield_until + limit;
        }
    }

    /// Ends the turns that have lasted too long. A gang that has claimed resources leaves them to others for the same time.
    pub(super) fn rotate_gangs(&mut self, now: Time) {
        for id in self.gangs.queue.clone() {
            let Some(gang) = self.gangs.waiting.get_mut(&id) else { continue };
            if gang.status == GangStatus::Queued {
                gang.hold_until = now + self.config.hold_limit();
            } else if gang.hold_until <= now {
                gang.yield_until =
                    if gang.claims.is_empty() { now } else { now + self.config.gang_hold_timeout };
                self.enqueue_gang(&id);
            }
        }
    }

    /// Applies a new description of a framework to its gang. The gang is cancelled if the framework has left its role.
    pub(in crate::core) fn review_gang(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        let (Some(gang), Some(framework)) = (self.gangs.waiting.get(id), self.frameworks.get(id)) else {
            return;
        };
        if !framework.scheduling.gangs || !framework.info.roles.contains(&gang.role) {
            self.cancel_gang(turn, id);
        }
        self.gangs.plan_again();
    }
}

/// Returns the role for which a gang is requested.
fn role_of(framework: &Framework, requests: &[Request]) -> Result<Role, Invalid> {
    let roles = &framework.info.roles;
    let mut named = requests.iter().filter_map(|request| request.role.as_ref());
    let role = named.next().or(roles.first().filter(|_| roles.len() == 1));
    match role.filter(|role| roles.contains(role) && named.all(|other| other == *role)) {
        Some(role) => Ok(role.clone()),
        None => {
            Err(Invalid("The 'allocation_info' of a gang must name one of the framework's roles".to_owned()))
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
        if resources.is_empty() || resources.iter().any(|one| one.revocable || one.disk.is_some()) {
            let problem = "valid resources, without revocable ones, volumes and disk sources";
            return Err(Invalid(format!("Each member of a gang needs {problem}")));
        }
        *counts.entry((agent_id, resources)).or_insert(0) += equal.len() as u64;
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
