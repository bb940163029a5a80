//! The properties of a job that decide about its turn: its tier, its account, and the limits that apply to it.

use std::fmt;

use protocol::{JobClass, Owner, QosName, Role, TeamName};

use crate::store::ShareKey;

/// The first criterion of the queue's order. The highest tier is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tier {
    /// The priority that the master's `--priorities` give to the top role of the job's team.
    pub(crate) role_priority: i32,
    pub(crate) class: JobClass,
    pub(crate) qos_priority: i32,
}

/// The position of a job's owner in the queue.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Standing {
    pub(crate) tier: Tier,
    /// The priority of a role below the top one, which counts only within the team.
    pub(crate) inner_priority: i32,
    pub(crate) account: ShareAccount,
    pub(crate) role: Role,
    pub(crate) owner: Owner,
    /// The limits that apply. The first one is that of the charged team.
    pub(crate) scopes: Vec<LimitScope>,
    /// Whether jobs with a higher role priority may preempt the tasks, whatever their class is.
    pub(crate) has_preemptible_role: bool,
    /// The innermost role with a guarantee. It protects the tasks from preemption by jobs outside of that role.
    pub(crate) guarantor: Option<Role>,
    /// Whether these are scavengers that the other classes can preempt from any role with a guarantee. Such tasks may use
    /// the resources that are kept free for guarantees and for GPUs.
    pub(crate) gives_way: bool,
}

impl Standing {
    /// Reports whether a job may stop the tasks of another one. A victim is always in a lower tier, so that it cannot
    /// take its resources back.
    pub(crate) fn preempts(&self, victim: &Self) -> bool {
        if self.tier <= victim.tier {
            return false;
        }
        let is_protected = victim.tier.class != JobClass::Scavenger
            && victim.guarantor.as_ref().is_some_and(|guarantor| !self.role.is_in(guarantor));
        let by_role = victim.has_preemptible_role && self.tier.role_priority > victim.tier.role_priority;
        !is_protected && (by_role || self.tier.class.preempts(victim.tier.class))
    }
}

/// The jobs that count against one limit. The widest scope is first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LimitScope {
    /// All jobs. They must leave the unused guarantees of other roles free. Source: Mesos.
    Headroom,
    Role(Role),
    Team(TeamName),
    User(String),
    /// The jobs that one submitter charges to another team than their owner. None starts without the right to do so.
    Account(Owner),
    /// The jobs of one person in a QOS.
    Qos {
        name: QosName,
        person: String,
    },
}

/// The upper level of the tree of shares.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Branch {
    Team(TeamName),
    /// All personal teams together, or the jobs without a team in a role.
    Role(Role),
}

/// The team and the member to which a job is charged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareAccount {
    pub(crate) member: ShareKey,
    pub(crate) team: ShareKey,
    pub(crate) person: String,
    pub(crate) branch: Branch,
    /// The role with the weight of the member, in a personal team.
    pub(crate) personal_role: Option<Role>,
}

impl fmt::Display for LimitScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Headroom => f.write_str("the cluster"),
            Self::Role(role) => write!(f, "the role '{role}'"),
            Self::Team(team) => write!(f, "the team '{team}'"),
            Self::User(user) => write!(f, "the user '{user}'"),
            Self::Account(payer) => write!(f, "the account '{}'", payer.team),
            Self::Qos { name, .. } => write!(f, "each user in the QOS '{name}'"),
        }
    }
}
