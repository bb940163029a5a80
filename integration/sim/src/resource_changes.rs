//! Random changes of reservations, volumes and quotas, by frameworks and operators.

use std::sync::Arc;

use libactor::Random;
use master::core::{Master, OperatorRequest};
use protocol::{Offer, Operation, Resource, ResourceChange, Resources, Role, Scalar};
use registry::Quota;

use super::framework::FrameworkHost;

fn parse(text: &str) -> Resources {
    text.parse().expect("resources must be valid")
}

/// Returns a change that applies to these resources, and its result. IDs of volumes are never used twice.
fn random_change(
    random: &mut Random,
    resources: &Resources,
    role: &Role,
) -> Option<(ResourceChange, Resources)> {
    let reserved = parse(&format!("mem({role}, DYNAMIC):32;disk({role}, DYNAMIC):100"));
    let shared = if random.chance(400) { "<SHARED>" } else { "" };
    let volumes = parse(&format!("disk({role}, DYNAMIC)[v{:x}:data]{shared}:50", random.next_u64()));
    let mut changes = vec![
        ResourceChange::Reserve { resources: reserved.clone() },
        ResourceChange::Unreserve { resources: reserved },
        ResourceChange::Create { volumes },
    ];
    if let Some(volume) = random_volume(random, resources) {
        let amount = Scalar::from_units(10);
        let addition =
            Resource { reservations: volume.reservations.clone(), ..Resource::scalar("disk", amount) };
        changes.push(ResourceChange::Destroy { volumes: volume.clone().into() });
        changes.push(ResourceChange::Grow { volume: volume.clone(), addition });
        changes.push(ResourceChange::Shrink { volume, subtract: amount });
    }
    random.shuffle(&mut changes);
    changes.into_iter().find_map(|change| change.apply(resources).ok().map(|result| (change, result)))
}

fn random_volume(random: &mut Random, resources: &Resources) -> Option<Resource> {
    random.pick(&resources.iter().filter(|one| one.volume().is_some()).cloned().collect::<Vec<_>>())
}

/// Returns the sum of offers, with one copy of each shared volume.
pub(super) fn combine(offers: &[Offer]) -> Resources {
    let sum: Resources = offers.iter().map(|offer| &offer.resources).sum();
    sum.filtered(|one| !one.is_shared()) + sum.shared()
}

/// Returns an operator's request to change a quota, or the resources of an agent.
pub(super) fn random_request(random: &mut Random, master: &Master) -> Option<OperatorRequest> {
    let role = Role::from(random.pick(&["a", "b", "c"])?);
    if random.chance(500) {
        let cpus = |units| [("cpus".to_owned(), Scalar::from_units(units))].into();
        let guarantee = random.below(3);
        let quota = if random.chance(200) {
            Quota::default()
        } else {
            Quota { guarantees: cpus(guarantee), limits: cpus(guarantee + 1) }
        };
        return Some(OperatorRequest::UpdateQuotas {
            quotas: [(role, quota)].into(),
            force: random.chance(700),
        });
    }
    let agents: Vec<_> =
        master.agents().iter().map(|(id, agent)| (id.clone(), Arc::clone(&agent.info))).collect();
    let (agent_id, info) = random.pick(&agents)?;
    let (change, _) = random_change(random, &info.resources, &role)?;
    Some(OperatorRequest::ChangeResources { agent_id, change })
}

impl FrameworkHost {
    /// Returns a chain of changes for the offers of one agent, and sometimes a task that uses a volume.
    pub(super) fn change_resources(&mut self, offers: &[Offer]) -> Vec<Operation> {
        let mut resources = combine(offers);
        let mut operations = Vec::new();
        for _ in 0..self.random.below(4) {
            let Some((change, result)) = random_change(&mut self.random, &resources, &offers[0].role) else {
                break;
            };
            resources = result;
            let operation_id =
                self.random.chance(700).then(|| format!("o{:x}", self.random.next_u64()).into());
            operations.push(Operation::Change { change, allocated_to: None, operation_id });
        }
        if let Some(volume) = random_volume(&mut self.random, &resources)
            && let Some(others) = resources.find(&parse("cpus:0.1;mem:32"), &offers[0].role)
            && self.random.chance(600)
        {
            let task = self.make_task(&offers[0].agent_id, others + volume.into(), false);
            operations.push(Operation::Launch { tasks: vec![task] });
        }
        operations
    }
}
