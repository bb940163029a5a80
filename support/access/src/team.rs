//! Teams and users, as the registry stores them.
//!
//! Agents receive these types in an encoding without field names, so no field may be left out when it is empty.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use protocol::validate::Invalid;
use protocol::{JobClass, Ranges, Role};
use serde::{Deserialize, Serialize};

use crate::provider_identity::{IssuedLogin, ProviderIdentity};

/// The right of a member in a team. Each right includes those before it, except that a viewer cannot charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    /// Charges own jobs to the team, and has no access to anything that the team owns.
    Charge,
    /// Sees the team's jobs, tasks and logs.
    View,
    /// Also runs, changes and stops the team's jobs, and sets its secrets.
    Deploy,
    /// Also adds and removes members.
    Manage,
}

/// A permission that reaches beyond a team, so that only an administrator grants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Privilege {
    /// Tasks may run as root.
    Root,
    /// Tasks may request devices of the host. GPUs are resources, and need no privilege.
    Devices,
    /// Tasks may raise their resource limits (`setrlimit`).
    RaisedLimits,
    /// Containers may be privileged, share namespaces with the host, and use volumes of plugins.
    PrivilegedContainers,
    /// Frameworks may launch tasks in the name of other teams and people.
    ActForOthers,
    /// Members see the jobs and tasks of all teams, but not their files. For monitoring, DNS and load balancers.
    ViewAll,
    /// Members may run frameworks although the team has limits in the queue, which their tasks do not pass.
    Frameworks,
    /// Frameworks may reserve resources, which no other team can use until they are released.
    Reservations,
}

/// A shared or personal team.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Team {
    /// Rights by principal. Empty for a personal team, which its person manages.
    pub members: BTreeMap<String, Right>,
    /// Rights by group of the identity provider.
    pub groups: BTreeMap<String, Right>,
    /// Roles of a shared team, each with everything below it. The first one is the default of its jobs.
    pub roles: Vec<Role>,
    /// Unix accounts as which tasks may run, besides that of their submitter.
    pub accounts: BTreeSet<String>,
    /// Permissions beyond the team.
    pub privileges: BTreeSet<Privilege>,
    /// Linux capabilities that tasks may request, such as `NET_ADMIN`.
    pub capabilities: BTreeSet<String>,
    /// Absolute paths that tasks may mount, each with everything below it.
    pub host_paths: BTreeSet<String>,
    /// Images that tasks may use. A final `*` stands for any rest. Empty: all.
    pub images: BTreeSet<String>,
    /// Networks of CNI plugins and of Docker that containers may join.
    pub networks: BTreeSet<String>,
    /// Host names at load balancers that belong to the team. A leading `*.` stands for all names below a domain.
    /// Empty: the team may claim those that belong to no team.
    pub host_names: BTreeSet<String>,
    /// Ports at load balancers that belong to the team. Empty: it may claim those above 1023 that belong to no team.
    pub ports: Ranges,
    /// Limits of the team's objects.
    pub limits: TeamLimits,
    /// Limits of the team's jobs in the queue.
    pub queue: QueueLimits,
    /// The classes that the team's jobs may have. Absent: all except `urgent`.
    pub classes: Option<BTreeSet<JobClass>>,
}

impl Team {
    /// Reports whether the team has host names or ports of its own at load balancers.
    pub(crate) fn has_routes(&self) -> bool {
        !self.host_names.is_empty() || !self.ports.is_empty()
    }

    /// Returns the classes that the team's jobs may have.
    pub fn allowed_classes(&self) -> BTreeSet<JobClass> {
        self.classes
            .clone()
            .unwrap_or_else(|| [JobClass::Scavenger, JobClass::Normal, JobClass::Service].into())
    }
}

/// Limits of the jobs of a team, or of one user in all teams. An absent value means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueueLimits {
    /// GPUs that the jobs use at once.
    pub gpus: Option<u64>,
    /// Batch jobs that have tasks at once. Further ones wait.
    pub running_jobs: Option<u64>,
    /// Batch jobs that wait for their first task. Further ones are refused.
    pub waiting_jobs: Option<u64>,
    /// The time limit of batch jobs that have none, in seconds.
    pub default_time_secs: Option<u64>,
    /// The longest time limit of batch jobs, in seconds.
    pub max_time_secs: Option<u64>,
    /// The time after which an idle interactive session is stopped, in seconds.
    pub idle_session_secs: Option<u64>,
    /// The time after which a batch job with idle GPUs is stopped, in seconds.
    pub idle_gpu_secs: Option<u64>,
}

impl QueueLimits {
    /// Reports whether no limit is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Limits of what a team can make the masters store and serve. The quota of its role limits its resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TeamLimits {
    /// Jobs that have not ended, and groups of Marathon.
    pub jobs: u64,
    /// Size of the records of its jobs, in bytes.
    pub stored_bytes: u64,
    /// Frameworks that are subscribed or may return.
    pub frameworks: u64,
    /// Dynamic reservations and volumes.
    pub reservations: u64,
    /// Number of secrets.
    pub secrets: u64,
}

impl Default for TeamLimits {
    fn default() -> Self {
        Self { jobs: 10_000, stored_bytes: 16 << 20, frameworks: 32, reservations: 1000, secrets: 100 }
    }
}

/// A person or a program. A principal without such a record has the Unix account of its own name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct User {
    /// The user's own Unix account. Absent: tasks can only run as the accounts of teams.
    pub account: Option<String>,
    /// Groups that the identity provider has reported at the last login.
    pub groups: BTreeSet<String>,
    /// The only person at the identity provider who can log in as this user. Set by the first login.
    pub identity: Option<ProviderIdentity>,
    /// The latest tokens from `meseta auth login`, the oldest first.
    pub logins: Vec<IssuedLogin>,
    /// Settings of the personal team. Absent: those of `users`.
    pub personal_team: Option<Box<Team>>,
    /// Limits of the jobs that the user submits, in all teams together.
    pub queue: QueueLimits,
    /// Whether the user has left. The record stays, so that no password or identity provider brings the user back.
    pub is_removed: bool,
}

impl Right {
    /// All rights, from the lowest.
    pub const ALL: [Self; 4] = [Self::Charge, Self::View, Self::Deploy, Self::Manage];
}

impl Privilege {
    /// All privileges that an administrator can grant.
    pub const ALL: [Self; 8] = [
        Self::Root,
        Self::Devices,
        Self::RaisedLimits,
        Self::PrivilegedContainers,
        Self::ActForOthers,
        Self::ViewAll,
        Self::Frameworks,
        Self::Reservations,
    ];
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl fmt::Display for Privilege {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Right {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        find_named("right", &Self::ALL, name)
    }
}

impl FromStr for Privilege {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        find_named("privilege", &Self::ALL, name)
    }
}

fn find_named<T: Copy + fmt::Display>(kind: &str, all: &[T], name: &str) -> Result<T, Invalid> {
    all.iter().copied().find(|one| one.to_string() == name).ok_or_else(|| {
        let names: Vec<String> = all.iter().map(T::to_string).collect();
        Invalid(format!("unknown {kind} '{name}': expected one of {}", names.join(", ")))
    })
}
