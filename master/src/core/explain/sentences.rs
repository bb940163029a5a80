//! Names and sentences of the obstacles. `docs/operations/resources.md` lists the names with their remedies.

use access::{Action, ActionKind, Visibility, decide};
use protocol::{FrameworkId, Role};

use super::OfferExplainer;
use super::obstacle::Obstacle;
use crate::core::gangs::GangStatus;

impl Obstacle {
    /// Returns the name for programs.
    pub(super) fn kind(&self) -> &'static str {
        self.texts().0
    }

    /// Returns the name and the sentence. `{}` stands for the details.
    #[rustfmt::skip]
    fn texts(&self) -> (&'static str, &'static str) {
        match self {
            Self::Disconnected => ("DISCONNECTED",
                "The scheduler of the framework is not connected."),
            Self::NotSubscribed => ("NOT_SUBSCRIBED",
                "The framework is not subscribed to the role '{}'."),
            Self::Recovering(_) => ("MASTER_RECOVERING",
                "The new master waits for {} more agents, to learn the use of the quotas."),
            Self::GangRejected(_) => ("GANG_REJECTED",
                "The last REQUEST was rejected: {}."),
            Self::Suppressed => ("SUPPRESSED",
                "The framework suppresses offers for the role '{}' until it sends REVIVE."),
            Self::NoAgents => ("NO_AGENTS",
                "No agent is registered."),
            Self::AgentDisconnected => ("AGENT_DISCONNECTED",
                "The agent is not connected."),
            Self::AgentDraining => ("AGENT_DRAINING",
                "An operator drains the agent."),
            Self::AgentDeactivated => ("AGENT_DEACTIVATED",
                "An operator has deactivated the agent. 'meseta host reactivate' allows offers again."),
            Self::AgentUnhealthy => ("AGENT_UNHEALTHY",
                "The agent reports a problem, or is shutting down. 'meseta host list' shows the reason."),
            Self::ExecutorLimit => ("EXECUTOR_LIMIT",
                "The agent runs as many executors as --max_executors_per_agent allows."),
            Self::NotListed => ("NOT_LISTED",
                "The whitelist of the master does not contain the host."),
            Self::TooSmall(_) => ("AGENT_TOO_SMALL",
                "The agent never has enough {} for this role."),
            Self::Reserved(_) => ("RESERVED",
                "The resources are reserved for the role '{}'."),
            Self::GpuCapability => ("GPU_CAPABILITY",
                "The agent has GPUs, and the framework lacks the capability GPU_RESOURCES."),
            Self::OtherRegion => ("OTHER_REGION",
                "The agent is in another region, and the framework lacks the capability REGION_AWARE."),
            Self::Constraints => ("OFFER_CONSTRAINTS",
                "The offer constraints of the framework exclude the agent."),
            Self::RoleLimit(_) => ("ROLE_LIMIT",
                "The role '{}' would exceed the limit of its quota."),
            Self::Guarantees(_) => ("GUARANTEES",
                "The resources are kept free for the guarantees of {}."),
            Self::Filtered => ("FILTERED",
                "The framework has declined these resources. They are offered again when its filter \
                 expires, or after REVIVE."),
            Self::InUse(..) => ("IN_USE",
                "Tasks and executors do not leave enough {}."),
            Self::Capability => ("CAPABILITY",
                "The framework lacks the capability for revocable, shared or refined resources."),
            Self::Offered => ("OFFERED",
                "The framework has an offer of these resources. It can accept or decline it."),
            Self::OfferedTo(_) => ("OFFERED_TO_ANOTHER",
                "An offer to {} holds the resources until it is answered."),
            Self::HeldFor(_) => ("HELD_FOR_GANG",
                "The resources are held for a gang of {}."),
            Self::HeldForPlan(_) => ("HELD_FOR_PLAN",
                "The resources are reserved for work that waits in the queue of {}."),
            Self::NextAllocation => ("NEXT_ALLOCATION",
                "The resources are free. Higher priorities and lower shares are offered them first."),
            Self::Gang(status) => gang_texts(status),
        }
    }
}

fn gang_texts(status: &GangStatus) -> (&'static str, &'static str) {
    match status {
        GangStatus::Denied(denial) => Obstacle::from(denial.clone()).texts(),
        GangStatus::Queued => ("GANG_QUEUED", "The gang waits behind other gangs."),
        GangStatus::TooLarge => {
            ("GANG_TOO_LARGE", "The gang does not fit on the agents that it may use, even if they are empty.")
        }
        GangStatus::Yielding => (
            "GANG_YIELDING",
            "The gang has exceeded --gang_hold_timeout, and holds nothing for the same time.",
        ),
        GangStatus::AwaitingOffers => (
            "GANG_AWAITING_OFFERS",
            "The gang waits for its turn. Higher priorities and lower shares are offered its resources first.",
        ),
        GangStatus::Preempting => {
            ("GANG_PREEMPTING", "The gang waits for tasks that are being preempted or killed.")
        }
        GangStatus::AwaitingTasks => {
            ("GANG_AWAITING_TASKS", "The gang waits for the end of tasks that it may not preempt.")
        }
    }
}

impl OfferExplainer<'_> {
    /// Returns the sentence for an obstacle in a role. It names only roles and frameworks that the subject may see.
    pub(super) fn sentence(&self, visibility: &Visibility, role: &Role, obstacle: &Obstacle) -> String {
        let role_name = |role: &Role| {
            let is_visible =
                decide(self.policy, visibility.subject(), &Action::on(ActionKind::ViewRole, role.as_str()))
                    .allowed;
            if is_visible { role.to_string() } else { "(hidden)".to_owned() }
        };
        let framework_name = |id: Option<&FrameworkId>| match id
            .and_then(|id| self.frameworks.get(id))
            .filter(|framework| visibility.framework(&framework.info))
        {
            Some(framework) => format!("the framework {} ({})", framework.id, framework.info.name),
            None => "another framework".to_owned(),
        };
        let details = match obstacle {
            Obstacle::Gang(GangStatus::Denied(denial)) => {
                return self.sentence(visibility, role, &denial.clone().into());
            }
            Obstacle::InUse(names, Some(user)) => {
                let shortage = self.sentence(visibility, role, &Obstacle::InUse(names.clone(), None));
                return format!("{shortage} The largest user is {}.", framework_name(Some(user)));
            }
            Obstacle::Recovering(agents) => agents.to_string(),
            Obstacle::GangRejected(reason) => reason.clone(),
            Obstacle::TooSmall(names) | Obstacle::InUse(names, _) if names.is_empty() => {
                "resources for the smallest offer".to_owned()
            }
            Obstacle::TooSmall(names) | Obstacle::InUse(names, _) => names.join(", "),
            Obstacle::Reserved(role) | Obstacle::RoleLimit(role) => role_name(role),
            Obstacle::Guarantees(roles) => roles.iter().map(role_name).collect::<Vec<_>>().join(", "),
            Obstacle::OfferedTo(holder) => framework_name(holder.as_ref()),
            Obstacle::HeldFor(holder) | Obstacle::HeldForPlan(holder) => framework_name(Some(holder)),
            _ => role.to_string(),
        };
        obstacle.texts().1.replace("{}", &details)
    }
}
