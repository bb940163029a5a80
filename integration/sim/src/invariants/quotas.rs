//! Acknowledged quotas survive their leader, and no offer makes a role exceed its limit.

use std::collections::BTreeMap;

use libactor::Time;
use libactor::sim::SimEvent;
use master::core::{Master, OperatorRequest, Output, Response};
use protocol::messages::Event;
use protocol::{Resources, Role, Scalar};
use registry::{Operation, Quota};

use super::Invariant;
use crate::{GroupMessage, Message};

/// Checks the quotas with which each leader starts.
#[derive(Debug, Default)]
pub struct QuotaDurability {
    /// The acknowledged quota of each role, and those that were proposed after it.
    possible: BTreeMap<Role, Vec<Quota>>,
    acknowledged: u64,
}

impl Invariant for QuotaDurability {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { message, .. } = event else { return };
        match message {
            Message::Group(GroupMessage::Propose { operations, .. }) => {
                for operation in operations {
                    let Operation::UpdateQuotas { quotas } = operation else { continue };
                    for (role, quota) in quotas {
                        self.possible
                            .entry(role.clone())
                            .or_insert_with(|| vec![Quota::default()])
                            .push(quota.clone());
                    }
                }
            }
            Message::OperatorResponse {
                request: OperatorRequest::UpdateQuotas { quotas, .. },
                response: Response::Done,
            } => {
                self.acknowledged += 1;
                for (role, possible) in &mut self.possible {
                    let at = possible.iter().position(|quota| quotas.get(role) == Some(quota));
                    possible.drain(..at.unwrap_or_default());
                }
            }
            Message::Group(GroupMessage::Lead { state, .. }) => {
                for (role, possible) in &self.possible {
                    let stored = state.quotas.get(role).cloned().unwrap_or_default();
                    assert!(
                        possible.contains(&stored),
                        "the quota of {role} is {stored:?}, not one of {possible:?}"
                    );
                }
            }
            _ => {}
        }
    }

    fn counters(&self) -> Vec<(&'static str, u64)> {
        (self.acknowledged > 0).then_some(("changed quotas", self.acknowledged)).into_iter().collect()
    }
}

/// Checks the offers of a master's turn: tasks, offers and reservations of their roles must be within the limits of CPUs.
pub fn check_quota_limits(master: &Master, outputs: &[Output]) {
    let cpus = |resources: &Resources, role: &str| resources.filtered(|one| one.role_name() == role).cpus();
    for output in outputs {
        let Output::ToScheduler { event: Event::Offers(offers), .. } = output else { continue };
        for offer in offers.iter().filter(|offer| cpus(&offer.resources, Role::DEFAULT) > Scalar::ZERO) {
            let role = &offer.role;
            let Some(limit) = master.quotas().get(role).and_then(|quota| quota.limits.get("cpus")) else {
                continue;
            };
            let tasks = master.frameworks().values().flat_map(|framework| framework.tasks.values());
            let used =
                tasks.filter(|one| one.role == *role && one.uses_resources()).map(|one| &one.task.resources);
            let offered = master.offers().values().filter(|one| one.role == *role).map(|one| &one.resources);
            let reserved = master.agents().values().map(|agent| cpus(&agent.info.resources, role.as_str()));
            let sum: Scalar = used.chain(offered).map(|one| cpus(one, Role::DEFAULT)).chain(reserved).sum();
            assert!(
                sum <= *limit,
                "with offer {}, {role} has {sum} CPUs, but its limit is {limit}",
                offer.id
            );
        }
    }
}
