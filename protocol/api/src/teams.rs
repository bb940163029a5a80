//! Teams and users.

use std::collections::{BTreeMap, BTreeSet};

use protocol::JobClass;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET` returns a [`TeamList`].
pub const LIST: &str = "/meseta/v1/teams";
/// `POST` of a [`ChangeTeam`] creates a shared team, and returns its [`TeamDescription`].
pub const CREATE: &str = "/meseta/v1/teams/create";
/// `POST` of a [`ChangeTeam`] returns the new [`TeamDescription`].
pub const UPDATE: &str = "/meseta/v1/teams/update";
/// `POST` of a [`TeamOrUser`] removes this team, and returns the same body.
pub const REMOVE: &str = "/meseta/v1/teams/remove";
/// `GET` returns a [`UserList`].
pub const USERS: &str = "/meseta/v1/users";
/// `POST` of an [`AddUser`] returns a [`UserDescription`].
pub const ADD_USER: &str = "/meseta/v1/users/add";
/// `POST` of a [`TeamOrUser`] returns a [`RemovedUser`].
pub const REMOVE_USER: &str = "/meseta/v1/users/remove";
/// `GET` returns the whole policy, for a scheduler that runs apart. The format may change in any version.
pub const POLICY: &str = "/meseta/v1/policy";

/// The teams that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TeamList {
    /// The teams, sorted by name.
    pub teams: Vec<TeamDescription>,
}

/// A team with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TeamDescription {
    /// The name. `users` stands for all personal teams that have no settings of their own.
    pub name: String,
    /// Whether the team belongs to the one user of the same name.
    pub is_personal: bool,
    /// The members, and what they may use.
    pub settings: TeamSettings,
    /// The limits, all of which are present.
    pub limits: ObjectLimits,
    /// The classes that the team's jobs may have.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub classes: BTreeSet<JobClass>,
    /// The limits in the queue that are set.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, u64>)]
    pub queue: BTreeMap<QueueLimitName, u64>,
}

/// The limits of a team or a user in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueLimitName {
    /// GPUs that the jobs use at once.
    Gpus,
    /// Batch jobs that have tasks at once.
    RunningJobs,
    /// Batch jobs that wait for their first task.
    WaitingJobs,
    /// The time limit of batch jobs that have none, in seconds.
    DefaultTimeSecs,
    /// The longest time limit of batch jobs, in seconds.
    MaxTimeSecs,
}

/// The members of a team, and what they may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TeamSettings {
    /// The right of each user: `view`, `deploy` or `manage`.
    pub members: BTreeMap<String, String>,
    /// The right of each group of the identity provider.
    pub groups: BTreeMap<String, String>,
    /// Roles, each with everything below it. The first one is the default of the team's jobs.
    pub roles: Vec<String>,
    /// Unix accounts as which tasks may run, besides that of their submitter.
    pub accounts: Vec<String>,
    /// Any of `root`, `devices`, `raised_limits`, `privileged_containers`, `act_for_others` and `view_all`.
    pub privileges: Vec<String>,
    /// Linux capabilities, such as `NET_ADMIN`.
    pub capabilities: Vec<String>,
    /// Absolute paths of the agents' hosts, each with everything below it.
    pub host_paths: Vec<String>,
    /// Names of images, in which a final `*` stands for any rest. A team without any may use all images.
    pub images: Vec<String>,
    /// Host names at load balancers, such as `shop.example` or `*.ml.example`.
    pub host_names: Vec<String>,
    /// Ports at load balancers, such as `5432` or `9000-9100`.
    pub ports: Vec<String>,
}

/// Limits of a team's objects. In a change, an absent limit stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ObjectLimits {
    /// Number of jobs that have not ended.
    pub jobs: Option<u64>,
    /// Size of the records of its jobs, in bytes.
    pub stored_bytes: Option<u64>,
    /// Number of frameworks.
    pub frameworks: Option<u64>,
    /// Number of dynamic reservations and volumes.
    pub reservations: Option<u64>,
    /// Number of secrets.
    pub secrets: Option<u64>,
}

/// Creates or changes a team. Its managers may change the members; everything else needs an administrator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeTeam {
    /// The name of a shared team or of a user, or `users`.
    pub name: String,
    /// Entries to add. A member or group that the team has already gets the new right.
    #[serde(default)]
    pub add: TeamSettings,
    /// Entries to remove, all of which the team must have. Members and groups leave whatever their right is.
    #[serde(default)]
    pub remove: TeamSettings,
    /// The new limits.
    #[serde(default)]
    pub limits: ObjectLimits,
    /// All classes that the team's jobs may have from now on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub classes: Option<BTreeSet<JobClass>>,
    /// New values of `gpus`, `running_jobs`, `waiting_jobs`, `default_time_secs` or `max_time_secs`. The value `null`
    /// removes a limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Option<u64>>)]
    pub queue: BTreeMap<QueueLimitName, Option<u64>>,
}

/// Names a team or a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TeamOrUser {
    /// The whole name.
    pub name: String,
}

/// The users that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserList {
    /// The users, sorted by name.
    pub users: Vec<UserDescription>,
}

/// A person or a program that logs in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserDescription {
    /// The principal of the user's logins.
    pub name: String,
    /// The user's own Unix account, if there is one.
    pub account: Option<String>,
    /// The user's right in each shared team.
    pub teams: BTreeMap<String, String>,
    /// Whether the user has left, and cannot log in.
    pub is_removed: bool,
    /// The limits that are set for the user's jobs in all teams together.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, u64>)]
    pub queue: BTreeMap<QueueLimitName, u64>,
}

/// Creates a user, changes one, or brings a removed one back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddUser {
    /// The principal of the user's logins.
    pub name: String,
    /// The user's own Unix account. Absent: as before, and for a new user the account of the same name.
    pub account: Option<String>,
    /// Shared teams that the user joins, with the right in each.
    #[serde(default)]
    pub teams: BTreeMap<String, String>,
    /// New values of `gpus`, `running_jobs`, `waiting_jobs`, `default_time_secs` or `max_time_secs`. The value `null`
    /// removes a limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Option<u64>>)]
    pub queue: BTreeMap<QueueLimitName, Option<u64>>,
}

/// The result of the removal of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemovedUser {
    /// The principal of the user's logins.
    pub name: String,
    /// Jobs and tasks of shared teams that still run as the user's own account. They cannot start again until
    /// another member submits them.
    pub still_running: BTreeSet<String>,
}
