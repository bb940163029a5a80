//! Quotas of roles. Unlike in Mesos, roles below the top level can have some, too.

use std::collections::BTreeMap;

use protocol::resources::Value;
use protocol::validate::Invalid;
use protocol::{Resources, Role, Scalar};

use super::limits::MAX_QUOTAS;
use super::requests::RequestKind;
use super::turn::Turn;
use super::{Change, Master, RejectionKind, RequestId, Response};
use registry::{Amounts, Operation, Quota};

impl Master {
    /// Sets quotas of roles: all of them or none. `force` skips the checks against the cluster.
    pub(super) fn update_quotas(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        quotas: BTreeMap<Role, Quota>,
        force: bool,
    ) {
        let valid = quotas.iter().try_for_each(|(role, quota)| self.validate_quota(role, quota));
        let allowed = valid
            .map_err(|invalid| (RejectionKind::Invalid, invalid.0))
            .and_then(|()| self.check_quotas(&quotas, force))
            .map_err(|(kind, reason)| Response::Rejected(kind, format!("Invalid QuotaConfig: {reason}")))
            .and_then(|()| self.requests.check_limit(RequestKind::Quotas));
        match allowed {
            Ok(()) => {
                let ticket = turn.propose(Operation::UpdateQuotas { quotas });
                self.requests.insert(ticket, RequestKind::Quotas, request_id);
            }
            Err(response) => turn.respond(request_id, response),
        }
    }

    /// The registry has new quotas for some roles. Rescinds their offers above the limits, and as many offers of other roles as
    /// their guarantees need. Source: Mesos.
    pub(super) fn quotas_updated(&mut self, turn: &mut Turn<'_>, changed: &BTreeMap<Role, Quota>) {
        self.allocator.set_quotas(&self.registry.quotas);
        self.allocate_released(turn.now);
        turn.changed(Change::Roles);
        let mut uses = self.quota_uses();
        // The offers that fit within the limits, with their roles and amounts.
        let mut kept = Vec::new();
        for (id, offer) in self.offers().clone() {
            let mut amounts = Amounts::new();
            add(&mut amounts, &offer.resources, |resource| resource.reservations.is_empty());
            let exceeds = |role: Role| {
                let mut limits = changed.get(&role).into_iter().flat_map(|quota| &quota.limits);
                limits.any(|(name, limit)| {
                    amounts.get(name).is_some_and(|more| amount(&uses, &role, name) + *more > *limit)
                })
            };
            if offer.role.with_ancestors().any(exceeds) {
                self.rescind(turn, &id);
            } else {
                add_use(&mut uses, &offer.role, &offer.resources, false);
                kept.push((id, offer.role, amounts));
            }
        }
        // Most frameworks cannot use agents with GPUs, which would then be kept free in vain.
        kept.sort_by_key(|(_, _, amounts)| amounts.contains_key("gpus"));
        for (role, quota) in changed {
            for (name, guarantee) in &quota.guarantees {
                let mut has = amount(&uses, role, name);
                for (id, holder, amounts) in &mut kept {
                    if has >= *guarantee {
                        break;
                    }
                    if !holder.is_in(role)
                        && let Some(released) = amounts.remove(name)
                    {
                        has = has + released;
                        self.rescind(turn, id);
                    }
                }
            }
        }
    }

    fn validate_quota(&self, role: &Role, quota: &Quota) -> Result<(), Invalid> {
        protocol::validate::role(role).map_err(|reason| format!("invalid role '{role}': {reason}"))?;
        if role.is_default() {
            return Err(Invalid("the default role '*' cannot have a quota".to_owned()));
        }
        for name in quota.guarantees.keys().chain(quota.limits.keys()) {
            if !self.allocator.supports_quota_of(name) {
                return Err(Invalid(format!(
                    "the allocator supports no quotas of '{name}', because it has too many resources"
                )));
            }
        }
        let exceeds = |(name, guarantee): (&String, &Scalar)| {
            quota.limits.get(name).is_some_and(|limit| guarantee > limit)
        };
        if quota.guarantees.iter().any(exceeds) {
            return Err(Invalid(format!(
                "'QuotaConfig.guarantees' {} is not contained within the 'QuotaConfig.limits' {}",
                text(&quota.guarantees),
                text(&quota.limits)
            )));
        }
        Ok(())
    }

    /// Checks that no role uses more than its new limit, and that the cluster has what is guaranteed.
    fn check_quotas(
        &self,
        quotas: &BTreeMap<Role, Quota>,
        force: bool,
    ) -> Result<(), (RejectionKind, String)> {
        let mut all = self.registry.quotas.clone();
        all.extend(quotas.iter().map(|(role, quota)| (role.clone(), quota.clone())));
        all.retain(|_, quota| *quota != Quota::default());
        if all.len() > MAX_QUOTAS {
            return Err((RejectionKind::Invalid, format!("at most {MAX_QUOTAS} roles can have quotas")));
        }
        if force {
            return Ok(());
        }
        let mut uses = self.quota_uses();
        for (role, quota) in quotas {
            let used = uses.remove(role).unwrap_or_default();
            let exceeds = |(name, limit): (&String, &Scalar)| used.get(name).is_some_and(|used| used > limit);
            if quota.limits.iter().any(exceeds) {
                let reason = format!(
                    "role '{role}' uses {}, which is more than the limits {}. With 'force', it keeps that and gets nothing more",
                    text(&used),
                    text(&quota.limits)
                );
                return Err((RejectionKind::Invalid, reason));
            }
        }
        let guaranteed = total_guarantees(&all);
        let total = self.total_for_guarantees();
        let missing =
            |(name, amount): (&String, &Scalar)| total.get(name).copied().unwrap_or_default() < *amount;
        let raises = quotas.values().any(|quota| !quota.guarantees.is_empty());
        if raises && guaranteed.iter().any(missing) {
            let reason = format!(
                "the guarantees of all roles are {}, but the cluster has only {}. Use 'force' if more agents will join",
                text(&guaranteed),
                text(&total)
            );
            return Err((RejectionKind::Conflict, reason));
        }
        Ok(())
    }

    /// Returns the use of each role's quota: reservations, and the unreserved resources of tasks and executors.
    fn quota_uses(&self) -> BTreeMap<Role, Amounts> {
        let mut uses = BTreeMap::new();
        for agent in self.agents().values() {
            for reserved in agent.info.resources.iter().filter(|resource| !resource.reservations.is_empty()) {
                add_use(&mut uses, &reserved.role(), &reserved.clone().into(), true);
            }
            for executor in agent.executors.values() {
                add_use(&mut uses, &executor.role, &executor.info.resources, false);
            }
        }
        let tasks = self.frameworks().values().flat_map(|framework| framework.tasks.values());
        for record in tasks.filter(|record| record.uses_resources()) {
            add_use(&mut uses, &record.role, &record.task.resources, false);
        }
        uses
    }

    /// Returns the resources that can be guaranteed. Reservations count, because they meet the guarantees of their roles.
    fn total_for_guarantees(&self) -> Amounts {
        let mut total = Amounts::new();
        for agent in self.agents().values() {
            add(&mut total, &agent.info.resources, |_| true);
        }
        total
    }
}

/// Sums the guarantees. Those of a role include those of its descendants, unless these are more.
fn total_guarantees(quotas: &BTreeMap<Role, Quota>) -> Amounts {
    let mut below: BTreeMap<Option<Role>, Amounts> = BTreeMap::new();
    // Descendants come after their ancestors.
    for (role, quota) in quotas.iter().rev() {
        let mut needed = below.remove(&Some(role.clone())).unwrap_or_default();
        for (name, amount) in &quota.guarantees {
            let sum = needed.entry(name.clone()).or_default();
            *sum = (*sum).max(*amount);
        }
        let ancestor = role.with_ancestors().skip(1).find(|other| quotas.contains_key(other));
        let sums = below.entry(ancestor).or_default();
        needed.into_iter().for_each(|(name, amount)| {
            let sum = sums.entry(name).or_default();
            *sum = *sum + amount;
        });
    }
    below.remove(&None).unwrap_or_default()
}

/// Adds the reserved or the unreserved resources to the use of a role and its ancestors.
fn add_use(uses: &mut BTreeMap<Role, Amounts>, role: &Role, resources: &Resources, reserved: bool) {
    for role in role.with_ancestors() {
        add(uses.entry(role).or_default(), resources, |resource| {
            resource.reservations.is_empty() != reserved
        });
    }
}

fn amount(uses: &BTreeMap<Role, Amounts>, role: &Role, name: &str) -> Scalar {
    uses.get(role).and_then(|used| used.get(name)).copied().unwrap_or_default()
}

/// Adds the amounts of some resources. Revocable ones do not count.
fn add(sums: &mut Amounts, resources: &Resources, counts: impl Fn(&protocol::Resource) -> bool) {
    for resource in resources.iter().filter(|resource| !resource.revocable && counts(resource)) {
        if let Value::Scalar(amount) = resource.value {
            let sum = sums.entry(resource.name.to_string()).or_default();
            *sum = *sum + amount;
        }
    }
}

/// Formats amounts as Mesos does.
fn text(amounts: &Amounts) -> String {
    let all: Vec<_> = amounts.iter().map(|(name, amount)| format!("{name}: {amount}")).collect();
    format!("{{ {} }}", all.join("; "))
}
