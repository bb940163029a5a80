//! Everything that decides who may do what.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::QosName;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::acls::Acls;
use crate::action::ActionKind;
use crate::directory::Directory;
use crate::job_limits::{JobLimits, Qos};

/// The model of permissions (`--permissions`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PermissionModel {
    /// A principal reaches only what its teams own.
    #[default]
    Teams,
    /// As in Mesos, everything is permitted that no ACL prohibits.
    Mesos,
}

/// The part of the policy that comes from the flags of the masters. The leader stores it in the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rules {
    /// Whether teams are separated.
    pub model: PermissionModel,
    /// Further restrictions, in both models.
    pub acls: Acls,
    /// Whether not even administrators may run tasks as root (`--no-root_submissions`).
    pub forbids_root: bool,
    /// Whether tokens, passwords and sessions may cross the network unencrypted (`--allow_plain_http_tokens`).
    pub allows_plain_tokens: bool,
    /// Node names of the agents that may vouch for the users of their hosts (`--login_hosts`).
    pub login_hosts: BTreeSet<String>,
    /// The time limit of batch jobs that have none, in seconds (`--jobs_default_time`).
    pub default_time_secs: Option<u64>,
    /// The longest time limit of batch jobs, in seconds (`--jobs_max_time`).
    pub max_time_secs: Option<u64>,
    /// The limits of partitions, by their names (`--partitions`).
    pub partitions: BTreeMap<String, JobLimits>,
    /// The site's names for classes, with their limits (`--qos`).
    pub qos: BTreeMap<QosName, Qos>,
}

/// The policy of a cluster at one moment. The default has only personal teams. Copies are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AccessPolicy {
    /// The model and the ACLs.
    pub rules: Arc<Rules>,
    /// Teams and users.
    pub directory: Arc<Directory>,
    /// ACLs of this node alone, which restrict further.
    #[serde(skip)]
    pub local_acls: Arc<Acls>,
}

impl AccessPolicy {
    /// Returns a policy in which only levels and ACLs decide, as in Mesos.
    pub fn mesos(acls: Acls) -> Self {
        let rules = Rules { model: PermissionModel::Mesos, acls, ..Rules::default() };
        Self { rules: Arc::new(rules), ..Self::default() }
    }

    /// Reports whether principals reach only what their teams own.
    pub fn separates_teams(&self) -> bool {
        self.rules.model == PermissionModel::Teams
    }

    /// Reports whether a subject whose level suffices can be denied an action of this kind. If not, objects need not
    /// be checked one by one.
    pub fn restrict(&self, kind: ActionKind) -> bool {
        (self.separates_teams() && kind.depends_on_teams()) || self.has_acls_for(kind)
    }

    /// Reports whether an ACL can prohibit an action of this kind.
    pub fn has_acls_for(&self, kind: ActionKind) -> bool {
        self.rules.acls.restrict(kind) || self.local_acls.restrict(kind)
    }
}

/// The current policy of a node, for its edges. All copies see a change at once.
#[derive(Clone, Debug, Default)]
pub struct SharedPolicy(watch::Sender<AccessPolicy>);

impl SharedPolicy {
    /// Starts with a policy.
    pub fn new(policy: AccessPolicy) -> Self {
        Self(watch::Sender::new(policy))
    }

    /// Returns the policy of this moment. A stream must not continue to use it after a change.
    pub fn current(&self) -> AccessPolicy {
        self.0.borrow().clone()
    }

    /// Replaces the policy, and notifies the subscribers if it differs.
    pub fn set(&self, policy: AccessPolicy) {
        self.0.send_if_modified(|current| std::mem::replace(current, policy) != *current);
    }

    /// Returns a receiver of the changes.
    pub fn subscribe(&self) -> watch::Receiver<AccessPolicy> {
        self.0.subscribe()
    }
}
