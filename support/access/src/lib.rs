//! Who may do what.
//!
//! A [`Subject`] is the authenticated sender of a request. Its [`Level`] limits the kinds of requests that it can make at all.
//! Its rights in a [`Team`] limit the objects. [`Acls`], which operators write in Mesos's JSON format, restrict it further.
//! [`decide`] combines the three, and nothing else decides.
//!
//! | module | content |
//! |---|---|
//! | [`level`] | levels and subjects |
//! | [`action`] | actions, with the level that each of them needs |
//! | [`acls`], `parse` | ACLs, and their JSON |
//! | [`team`], `directory`, `shared_teams`, `users` | teams and users |
//! | `shared_map` | the map with cheap copies that holds them, and other large tables of the master |
//! | `policy`, [`policy_change`] | all of these together, as the registry stores and changes them |
//! | [`decision`] | the decision, with its reason |
//! | [`endpoint`] | requirements of HTTP endpoints |
//! | [`launch`] | the admission of tasks |
//! | `task_rights`, `container_rights` | the rights that each field of a task requests |
//! | `queue_bypass` | the frameworks of teams with limits in the queue |
//! | `view` | the objects that a subject may see |
//! | [`change`] | changes of reservations and volumes |
//! | [`login`] | accounts, passwords, tokens of executors, and the encryption of secrets |
//! | [`messages`] | roles that may send the messages between nodes |
//! | `tokens`, `token_table`, [`follow`] | tokens and revoked nodes, and their effect on a running node |
//! | `edits` | the changes of tokens and of the policy, as agents receive them |
//! | [`join_tokens`] | tokens with which nodes of other hosts join |
//! | [`keyring`], [`master_keys`] | the keys that all masters share, and their use by one master |
//! | [`credentials`] | password files of Mesos |
//! | [`realm`] | the parts of the HTTP API that have their own login |
//! | `provider_login` | users and tokens that result from logins at an identity provider |
//! | [`shares`] | the owners to which requests are charged, and their limits |
//! | `slots` | the division of one endpoint between principals and administrators |
//! | `time_shares` | the division of a machine's time between principals |
//! | [`audit`] | the log of changes and rejected requests |
//!
//! # One policy and one decision
//! The registry stores an `AccessPolicy`. It has a `Directory` with the teams and users, and the `Rules` from the
//! flags of the leading master: the model (`--permissions=teams` or `mesos`), the ACLs, and whether root may run
//! tasks. Agents receive the policy together with the tokens. Edges read the current one from a `SharedPolicy`;
//! machines get it as an input.
//!
//! An agent receives the whole policy and all tokens when it starts, and afterwards normally only the changed entries
//! (`libactor/src/publish/`). The leader labels each version with a hash of its content, and each update names the
//! versions before and after it. The agent computes no hash. It repeats the label of its last update after a gap, to
//! each new leader, and once a minute. The leader responds with the missing changes, so a failover sends almost
//! nothing.
//!
//! The leader sends everything again if that version is not among its recent ones: after a restore, if the agent is
//! more than 1,024 changes behind, or if the missing changes exceed 1 MiB. So a single change above 1 MiB sends
//! everything to all agents.
//!
//! A restarted master applies the committed entries of its own log before it accepts any token. It may still lack the
//! changes that it missed while it was down, so it responds to agents only after it has led. Each master syncs the
//! commit of a revocation at once, but the response does not wait for that sync. A master that crashes in between
//! accepts the token until a leader reaches it.
//!
//! `access::decide` answers every question. An `Action` has a kind, an object, and the team that owns the object. The
//! table in `action.rs` says what each kind needs. An action without a team concerns the team `default`, which has no
//! members, so a caller that forgets the team denies too much and never too little.
//!
//! | subject | reaches |
//! |---|---|
//! | role `viewer` | reads what its teams own |
//! | role `framework`, which people have | what its right in each team permits: charge, view, deploy or manage |
//! | role `operator` | also sees and stops all teams' work, but cannot read their files or run commands as them |
//! | role `admin` | everything; no limit of a team applies |
//!
//! # Owners
//! An `Owner` is a team and a submitter. Every principal has a personal team of its own name, also without a record.
//! What administrators create without naming a team belongs to the team `default`, so one person's cluster never
//! shows a team.
//!
//! | object | its team |
//! |---|---|
//! | framework | the label `meseta.team`, or else the personal team of its principal |
//! | task, executor | the labels `meseta.team` and `meseta.submitter`, or else those of the framework |
//! | sandbox, log, container | that of the executor |
//! | reservation, volume | the team that has the role: `ml` and below for a shared team, `users/alice` for a personal one |
//! | job, secret, key of the store | a part of its name |
//! | DNS name, route, port of a load balancer | that of the task or job |
//!
//! A framework needs the privilege `act_for_others` to name another owner than its own. The master then checks the
//! task with the rights of that owner, at every launch. The built-in scheduler is such a framework. It checks a job
//! at the submission too, but only to reject it early.
//!
//! A task may run as its submitter's account while the submitter is a member, and as an account of the team at any
//! time. Whoever can run a command in a task has its account, so `exec`, input and private files need the right to
//! that account too: being teammates does not let one person act as another.
//!
//! The weight of a team and the limits of its resources are the weight and the quota of its role.
//!
//! # Limits
//! A limit that all clients share lets one team lock the others out. For the requests that an endpoint has in
//! progress, use `access::RequestSlots`. For work that waits for a thread or a disk, use `libactor::turns::Turns`,
//! which serves the waiting parties in turn. For a list that drops its oldest entry, use
//! `access::shares::position_to_evict`.
//!
//! `integration/comparison/src/tests/costs.rs` fills each field of the job file to its bound, and measures the
//! scheduler's memory. It takes the fields from the schema, as does the hostile team of the simulation. Whatever a
//! team stores on an agent's disk must appear in `agent/base/src/disk_ledger/`.
//!
//! # With `--permissions=mesos`
//! Only levels and ACLs decide, and no team can be created. All jobs are in the team `default`, so that their names,
//! roles and DNS names are those of Marathon. A job can be changed by its submitter and by operators.

pub mod acls;
pub mod action;
pub mod audit;
pub mod change;
mod container_rights;
pub mod credentials;
pub mod decision;
mod directory;
mod edits;
pub mod endpoint;
pub mod follow;
mod idle_limits;
mod job_limits;
pub mod join_tokens;
pub mod keyring;
pub mod launch;
pub mod level;
pub mod login;
pub mod master_keys;
mod parse;
mod policy;
pub mod policy_change;
mod provider_identity;
mod provider_login;
mod queue_bypass;
pub mod realm;
pub mod record_keys;
mod shared_map;
mod shared_teams;
pub mod shares;
mod slots;
mod task_rights;
pub mod team;
#[cfg(test)]
mod team_tests;
#[cfg(test)]
mod tests;
mod time_shares;
mod token_table;
mod tokens;
mod users;
mod view;

pub use acls::Acls;
pub use action::{Action, ActionKind};
pub use decision::{Decision, Reason, decide};
pub use directory::Directory;
pub use edits::AccessEdit;
pub use endpoint::Requirement;
pub use idle_limits::IdleLimits;
pub use job_limits::{JobLimits, LimitBarrier, Qos};
pub use level::{Level, Subject, TEAM_PREFIX};
pub use policy::{AccessPolicy, PermissionModel, Rules, SharedPolicy};
pub use policy_change::{PolicyChange, PolicyRejection};
pub use protocol::roles as messages;
pub use provider_identity::{IssuedLogin, ProviderIdentity};
pub use provider_login::{CHOSEN_NAME_SUFFIX, ProviderLogin};
pub use queue_bypass::check_queue_bypass;
pub use shared_map::SharedMap;
pub use shared_teams::SharedTeams;
pub use slots::{PRINCIPAL_PARTS, RequestSlot, RequestSlots};
pub use team::{Privilege, QueueLimits, Right, Team, TeamLimits, User};
pub use time_shares::TimeShares;
pub use token_table::TokenTable;
pub use tokens::{ACCESS, AccessState, AccessToken, NODE_ROLES, TokenHash};
pub use users::Users;
pub use view::Visibility;
