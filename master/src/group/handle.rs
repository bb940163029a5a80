//! The handle of a running master.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use access::keyring::KeyError;
use access::login::SealingKey;
use access::master_keys::MasterKeys;
use access::record_keys::RecordKeys;
use access::{AccessState, PolicyChange, SharedPolicy, Subject};
use api::cluster::{ClusterQuery, ClusterUpdate};
use libactor::{Node, Pid};
use tokio::sync::watch;

use crate::core;
use crate::edge::Api;
use crate::edge::NAME;
use crate::edge::admin::masters::ReplicaRequests;
use crate::edge::admin::secret_values::{SecretKeys, SecretValues};
use crate::edge::responses::unavailable_reason;
use crate::edge::sandboxes::found_tasks::container_id;
use crate::edge::snapshot::Snapshot;
use protocol::wire::v1::ContainerId;
use protocol::{FrameworkId, TaskId};
use registry::AccessChange;
use registry::replication::{self, Leadership, MembersRequest, ReplicaResponse};

/// Pause after a read of the registry that has failed.
const CATCH_UP_RETRY: Duration = Duration::from_millis(100);

/// Pause after an attempt to store the rules that has failed.
const STORE_RULES_RETRY: Duration = Duration::from_secs(1);

/// Why a master's process must end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TerminationReason {
    /// Reason for operators, with the remedy.
    pub message: String,
    /// Whether the process ends because of a failure.
    pub failed: bool,
}

/// The handle of a running master. Clones refer to the same master; dropping them does not stop it.
#[derive(Clone)]
pub struct GroupHandle {
    pub(super) node: Node,
    pub(super) standing: watch::Receiver<Leadership>,
    pub(super) ended: watch::Receiver<Option<TerminationReason>>,
    /// The API of the master machine, while it leads.
    pub(super) leading: watch::Receiver<Option<Arc<Api>>>,
    pub(super) requests: Arc<ReplicaRequests>,
    pub(super) access_state: watch::Receiver<Arc<AccessState>>,
    pub(super) policy: SharedPolicy,
    pub(super) secrets: SecretValues,
    pub(super) settings: Option<Arc<dyn super::settings::SettingsReader>>,
}

impl GroupHandle {
    /// Returns the pid of the actor `master`: the master machine while this master leads, otherwise a standby.
    pub fn pid(&self) -> Pid {
        self.node.pid(NAME)
    }

    /// Returns the pid of the replica, the actor `masters`.
    pub fn replica(&self) -> Pid {
        self.node.pid(replication::NAME)
    }

    /// Returns this master's view of the leadership. It becomes [`Leadership::Leading`] when the master machine accepts
    /// messages.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.standing.clone()
    }

    /// Waits until this master leads and its machine accepts messages. Returns `false` if the master stops before.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn leads(&self) -> bool {
        let mut standing = self.standing.clone();
        standing.wait_for(|standing| *standing == Leadership::Leading).await.is_ok()
    }

    /// Waits until the process must end, and returns the reason.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ended(&self) -> TerminationReason {
        let mut ended = self.ended.clone();
        // The master was stopped by its node, or has panicked.
        let message = "The master has stopped without giving a reason";
        let stopped = || TerminationReason { message: message.to_owned(), failed: true };
        match ended.wait_for(Option::is_some).await {
            Ok(ended) => ended.clone().unwrap_or_else(stopped),
            Err(_) => stopped(),
        }
    }

    /// Returns the current state of the master machine; `None` if this master does not lead, or too many snapshots are
    /// requested.
    pub async fn snapshot(&self) -> Option<Snapshot> {
        let leading = self.leading.borrow().clone();
        leading?.view.snapshot().await
    }

    /// Returns the container of an active task, while this master leads.
    pub async fn container_of(&self, framework_id: &FrameworkId, task_id: &TaskId) -> Option<ContainerId> {
        container_id(&self.snapshot().await?.frameworks.get(framework_id)?.tasks.get(task_id)?.task)
    }

    /// Returns the changes of the cluster since a cursor; `None` if this master does not lead, or is overloaded.
    pub async fn cluster_changes(&self, query: ClusterQuery) -> Option<ClusterUpdate> {
        let leading = self.leading.borrow().clone()?;
        let input = |request_id| core::Input::ReadFeed { request_id, subject: Subject::ADMIN, query };
        let core::Response::Cluster(changes) = leading.request(input).await else { return None };
        Some(*changes)
    }

    /// Returns the tokens and revoked nodes of the registry, as this master has applied it. Masters that do not lead have them
    /// too.
    pub fn access(&self) -> watch::Receiver<Arc<AccessState>> {
        self.access_state.clone()
    }

    /// Returns the policy of this master: its own rules, with the teams and users of the registry.
    pub fn policy(&self) -> SharedPolicy {
        self.policy.clone()
    }

    /// Stores the rules of this master in the registry whenever it leads, so that they hold on all agents too. Returns
    /// when the master stops.
    pub(super) async fn store_rules(self) {
        let mut standing = self.standing.clone();
        let mut access = self.access();
        let mut policy = self.policy.subscribe();
        loop {
            let own = policy.borrow_and_update().rules.clone();
            let is_stored = access.borrow_and_update().policy.rules == own;
            let leads = *standing.borrow_and_update() == Leadership::Leading;
            if leads && !is_stored {
                let change = AccessChange::Policy(Box::new(PolicyChange::SetRules((*own).clone())));
                if let ReplicaResponse::Rejected(reason) =
                    self.request(MembersRequest::ChangeAccess(change)).await
                {
                    tracing::warn!(reason, "cannot pass the ACLs on to the agents; trying again");
                }
            }
            tokio::select! {
                changed = standing.changed() => if changed.is_err() { return },
                changed = access.changed() => if changed.is_err() { return },
                changed = policy.changed() => if changed.is_err() { return },
                () = self.node.clock().sleep(STORE_RULES_RETRY), if leads && !is_stored => {}
            }
        }
    }

    /// Uses the keyring of the cluster: keeps it current, and completes its rotations while this master leads.
    pub fn use_keys(&self, keys: Arc<MasterKeys>) {
        self.secrets.set_keys(SecretKeys::Keyring(keys.clone()));
        libactor::task::spawn_local(super::rotation::follow(self.clone(), keys.clone()));
        libactor::task::spawn_local(super::rotation::adopt_records(self.clone(), keys.clone()));
        libactor::task::spawn_local(super::rotation::complete(self.clone(), keys));
    }

    /// Sets the key that encrypts the secrets of a master without a keyring. The first call counts.
    pub fn set_secrets_key(&self, key: SealingKey) {
        self.secrets.set_keys(SecretKeys::Fixed(Box::new(key)));
    }

    /// Returns the keys of the scheduler's private records, as far as this master has applied the registry.
    ///
    /// # Errors
    /// The registry has newer keys, which this master cannot write to its disk.
    pub fn record_keys(&self) -> Result<RecordKeys, KeyError> {
        let access = self.access_state.borrow().clone();
        self.secrets.record_keys(&access)
    }

    /// Connects a scheduler, which protects the secrets of its jobs from removal. Returns the encrypted secrets.
    pub fn share_secrets(
        &self,
        users: Box<dyn crate::SecretUsers>,
    ) -> tokio::sync::watch::Receiver<Arc<registry::Secrets>> {
        self.secrets.users.get_or_init(|| users);
        self.secrets.stored.clone()
    }

    /// Returns the value of a secret, if the tasks of this owner would get it.
    ///
    /// # Errors
    /// The owner has no such secret, or it cannot be decrypted.
    pub fn secret(
        &self,
        name: &str,
        owner: &protocol::Owner,
    ) -> Result<bytes::Bytes, impl std::error::Error + Send + Sync + use<>> {
        self.secrets.reveal(name, owner)
    }

    /// Returns the encrypted secrets, unless the cluster is open and can have none.
    pub fn sealed_secrets(&self) -> Option<Arc<registry::Secrets>> {
        self.secrets.sealed()
    }

    /// Stores a secret that the leader has created itself, or removes it.
    pub async fn write_secret(&self, id: &registry::SecretId, value: Option<&str>) -> ReplicaResponse {
        let name = id.key();
        let at = protocol::UnixTime(self.node.clock().now().time_of_day().as_nanos());
        let change = match value.map(|value| self.secrets.seal(&name, value.as_bytes())) {
            Some(Ok(value)) => AccessChange::SetSecret { name, value, principals: None, at },
            Some(Err(error)) => return ReplicaResponse::Rejected(error.to_string()),
            None => AccessChange::RemoveSecret { name },
        };
        self.request(MembersRequest::ChangeAccess(change)).await
    }

    /// Sends an operator's request to the replica.
    ///
    /// # Cancel safety
    /// The request may be carried out even if this method is cancelled.
    pub async fn request(&self, request: MembersRequest) -> ReplicaResponse {
        let response = self.requests.ask(request).await;
        response.unwrap_or_else(|error| ReplicaResponse::Rejected(unavailable_reason(error).to_owned()))
    }

    /// Waits until this master has applied everything that the cluster had committed before the call. Until then, its registry may
    /// lack tokens. Never returns if the master stops before.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn caught_up(self) {
        let mut standing = self.standing.clone();
        loop {
            if standing.wait_for(|standing| *standing != Leadership::Leaderless).await.is_err() {
                return std::future::pending().await;
            }
            if let ReplicaResponse::Registry(_) = self.request(MembersRequest::Registry).await {
                return;
            }
            self.node.clock().sleep(CATCH_UP_RETRY).await;
        }
    }

    /// Stops the replica and the master machine. Linked actors are notified.
    pub fn stop(&self) {
        // `false` means that it has already stopped.
        let _ = self.node.stop(replication::NAME);
    }
}

impl fmt::Debug for GroupHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupHandle({})", self.pid())
    }
}
