//! Decides which nodes get a certificate of the cluster.
//!
//! After a rotation, masters do not believe old certificates. Such a certificate only opens the join protocol, and
//! only proves that the client has the private key in it.
//!
//! The role decides what gets the client a new certificate:
//!
//! - Agent: The registry has its key together with its name. Without the name, a revoked agent with the old key could
//!   choose another one.
//! - Master: The rotation is unfinished, and a connection to the address of a member reaches the same key. This needs
//!   no leader.
//! - Framework, person: Its login is checked again.
//!
//! Clients follow the endorsements of authorities, and never return to an earlier one. Only the file that
//! `meseta cluster keys trust` writes overrules that.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::audit::AuditLog;
use access::login::host::host_login;
use access::master_keys::MasterKeys;
use access::messages::{AGENT, CLIENT, MASTER};
use access::{AccessToken, Action, ActionKind, Level, Subject, decide};
use libactor::Node;
use libactor::login::{LoginError, Password, SecretHash, Token};
use libactor::security::join::{
    Admission, Admitted, JoinRequest, NameCheck, NameRequest, PasswordAttempt, ReturningNode, key_of,
};
use libactor::security::{CertifiedIdentity, RemoteClient};
use master::GroupHandle;
use protocol::UnixTime;
use registry::replication::{MembersRequest, ReplicaResponse};
use registry::{AccessChange, AgentNode, HostChange, HostKey};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::membership::Membership;
use super::missed_rotation::{catch_up, resolve};
use super::names::{self, MasterHosts};
use crate::node::policy::DaemonPolicy;

/// Time to read the registry and to resolve the names of masters. The node waits for longer.
const NAMES_TIMEOUT: Duration = Duration::from_secs(4);

/// Admits nodes with a token or a password, processes of the same user on the same host, and people whom a kernel has identified.
#[derive(Clone)]
pub struct TokenAdmission {
    keys: Arc<MasterKeys>,
    /// The master, once it runs. Before that, only join tokens are valid.
    master: Arc<OnceLock<GroupHandle>>,
    /// Whether the registry of the master has caught up with the cluster.
    knows_tokens: Arc<AtomicBool>,
    audit: Arc<AuditLog>,
    policy: Arc<DaemonPolicy>,
}

impl TokenAdmission {
    pub fn new(keys: Arc<MasterKeys>, audit: Arc<AuditLog>, policy: Arc<DaemonPolicy>) -> Self {
        Self { keys, master: Arc::default(), knows_tokens: Arc::default(), audit, policy }
    }

    /// Also admits nodes with the tokens in the registry of this master, and follows the rotations of the keys.
    pub fn use_registry(
        &self,
        node: &Node,
        master: &GroupHandle,
        membership: &Membership,
        token: Option<Token>,
    ) {
        let others = membership.other_masters();
        libactor::task::spawn_local(catch_up(node.clone(), master.clone(), self.keys.clone(), others, token));
        master.use_keys(self.keys.clone());
        // An error means that this was called before.
        let _ = self.master.set(master.clone());
        let master = master.clone();
        let knows_tokens = self.knows_tokens.clone();
        libactor::task::spawn_local(async move {
            master.caught_up().await;
            knows_tokens.store(true, Ordering::Release);
        });
    }

    /// Admits a user of this host, or one with a voucher.
    async fn admit_person(&self, request: &JoinRequest, client: &RemoteClient) -> Option<Admitted> {
        let stored = self.master.get()?.access().borrow().policy.clone();
        let now = libactor::Clock::real().now();
        let user = match &request.token {
            Some(token) => self.policy.vouchers.user_of(&token.parse().ok()?, now)?,
            None if client.is_trusted() => return None,
            None => {
                let account = self.policy.callers.account_of(client).await?;
                stored.directory.user_with_account(&account)?.to_owned()
            }
        };
        Some(admit(Level::Framework.name(), Some(&user), Some(&host_login(&stored.rules, now.time_of_day()))))
    }

    async fn decide(&self, request: &JoinRequest, client: &RemoteClient) -> Admitted {
        if request.role == CLIENT
            && let Some(admitted) = self.admit_person(request, client).await
        {
            return admitted;
        }
        let Some(token) = &request.token else { return without_token(&request.role, client) };
        let Ok(token) = token.parse::<Token>() else {
            return Admitted::No("the token is not valid".to_owned());
        };
        // Read first, so that it is not newer than the tokens.
        let knows_tokens = self.knows_tokens.load(Ordering::Acquire);
        let access = self.master.get().map(|master| master.access().borrow().clone()).unwrap_or_default();
        let tokens = self.keys.join_tokens(access.join_generation);
        let matches = |own: &Token| own.secret_hash() == token.secret_hash();
        match request.role.as_str() {
            AGENT if matches(&tokens.agent) => return admit(AGENT, None, None),
            MASTER if matches(&tokens.master) => return admit(MASTER, None, None),
            _ => {}
        }
        if !knows_tokens
            && !access.tokens.contains_key(token.id())
            && !matches(&tokens.agent)
            && !matches(&tokens.master)
        {
            return Admitted::Later(
                "the master cannot check this token before it has caught up with a leading master".to_owned(),
            );
        }
        let now = UnixTime(libactor::Clock::real().now().as_nanos());
        let known = access.tokens.get(token.id());
        match known.filter(|known| SecretHash::from_bytes(known.hash.0) == token.secret_hash()) {
            Some(known) if known.has_expired(now) => Admitted::No(
                "the token is not valid: it has expired, according to the clock of the master; 'meseta auth token create' on \
                 the host of a master creates a new one"
                    .to_owned(),
            ),
            Some(known) if known.admits_nodes() && known.role == request.role => {
                self.use_token(token.id(), known, request.key().into(), now).await
            }
            Some(known) if !known.admits_nodes() && request.role == CLIENT => {
                admit(&known.role, Some(&known.principal), Some(token.id()))
            }
            Some(known) => Admitted::No(format!(
                "this token has the role '{}', which does not allow a node to join as {}",
                known.role, request.role
            )),
            None => Admitted::No(
                "the token is not valid, or has expired or been revoked; 'meseta auth token list' on the host of a master shows \
                 the valid ones"
                    .to_owned(),
            ),
        }
    }

    /// Decides about an agent or a framework with a password of `--credentials`, by the rules for those of Apache Mesos.
    fn decide_by_password(&self, role: &str, client: &RemoteClient, attempt: &PasswordAttempt) -> Admitted {
        // Before that, the users that were removed and the ACLs are unknown.
        let Some(master) = self.master.get().filter(|_| self.knows_tokens.load(Ordering::Acquire)) else {
            return Admitted::Later("the master has not caught up with a leading master yet".to_owned());
        };
        let now = libactor::Clock::real().now();
        let identity = match self.policy.accounts.log_in_node(attempt, client.address.ip(), now) {
            Ok(identity) => identity,
            // The password may be right, so the node must not give it up.
            Err(error @ LoginError::TooManyFailures { .. }) => return Admitted::Later(error.to_string()),
            Err(error) => {
                return Admitted::No(format!(
                    "cannot log in: {error}; compare the password with the masters' --credentials"
                ));
            }
        };
        let principal = attempt.principal.as_str();
        if role == CLIENT {
            let login = self.policy.accounts.password_login(principal, &self.keys.keyring().authority);
            return admit(identity.role(), Some(principal), login.as_deref());
        }
        if role != AGENT {
            return Admitted::No(format!(
                "a password does not allow a node to join as {role}; use a join token"
            ));
        }
        // An agent receives the tasks of all teams.
        if Subject::new(identity.role(), None).level < Some(Level::Operator) {
            return Admitted::No(format!(
                "'{principal}' cannot add an agent: give it \"role\": \"operator\" in --credentials"
            ));
        }
        let agent = Subject::new(AGENT, Some(principal));
        if !decide(&master.policy().current(), &agent, &Action::all(ActionKind::RegisterAgent)).allowed {
            return Admitted::No(format!(
                "the ACL 'register_agents' does not permit '{principal}' to register"
            ));
        }
        admit(AGENT, Some(principal), None)
    }

    fn record(&self, role: &str, client: &RemoteClient, decision: &Admitted) {
        self.audit.record_join(client.address, decision, libactor::Clock::real().now());
        if let Admitted::No(reason) = decision {
            tracing::warn!(client = %client.address, role, reason, "node rejected");
        }
    }

    /// Decides by the records of the cluster alone, because the certificate of the node may be forged.
    async fn decide_about_return(&self, node: &ReturningNode) -> Admitted {
        match node.identity.role.as_str() {
            AGENT => self.readmit_agent(&node.identity).await,
            MASTER if node.is_of_last_authority && self.is_awaited_master(&node.identity).await => {
                admit(MASTER, None, None)
            }
            _ => Admitted::No(
                "the authority of this node is retired, so it needs a current --join_token".to_owned(),
            ),
        }
    }

    async fn readmit_agent(&self, claimed: &CertifiedIdentity) -> Admitted {
        let Some(master) = self.master.get() else {
            return Admitted::Later("the master is starting; try again".to_owned());
        };
        let ReplicaResponse::Registry(registry) = master.request(MembersRequest::Registry).await else {
            return Admitted::Later("no master leads; try again".to_owned());
        };
        let name = AgentNode::number_of(&claimed.node);
        let admitted = registry.admitted.values().filter_map(|agent| agent.node);
        let mut known = admitted.chain(registry.unreachable.values().filter_map(|agent| agent.node));
        let is_known = name.is_some() && known.any(|node| node.key == claimed.key && node.name == name);
        if is_known && !registry.access.revoked_nodes.contains_key(&claimed.node) {
            return admit(AGENT, None, None);
        }
        Admitted::No(
            "the authority of this agent is retired, and the masters have no record of the agent; run 'meseta cluster keys trust' \
             on its host"
                .to_owned(),
        )
    }

    /// Reports whether a node listens at the address of a master for which a rotation waits. This needs no leader, because
    /// the election may depend on that master.
    async fn is_awaited_master(&self, claimed: &CertifiedIdentity) -> bool {
        let mut keys = JoinSet::new();
        for master in self.keys.keyring().history.rotation.into_iter().flat_map(|rotation| rotation.masters) {
            keys.spawn(timeout(NAMES_TIMEOUT, async move { key_of(resolve(&master).await?).await.ok() }));
        }
        while let Some(key) = keys.join_next().await {
            if matches!(key, Ok(Ok(Some(key))) if key == claimed.key) {
                return true;
            }
        }
        false
    }

    async fn refused_names(&self, request: &NameRequest) -> NameCheck {
        let Some(master) = self.master.get() else {
            return Err("the master is starting; try again".to_owned());
        };
        match master.request(MembersRequest::Registry).await {
            ReplicaResponse::Registry(registry) => {
                let masters = MasterHosts::resolve(&registry).await;
                Ok(names::refused(request, &masters, &registry))
            }
            ReplicaResponse::Rejected(reason) => Err(format!("cannot check the names of the node: {reason}")),
            other => Err(format!("unexpected response: {other:?}")),
        }
    }

    /// Counts a use of a token, and gives its attributes to the joining host. Only the leading master can do that.
    async fn use_token(&self, id: &str, token: &AccessToken, host: HostKey, at: UnixTime) -> Admitted {
        let Some(master) = self.master.get() else {
            return Admitted::Later("the master is starting; try again".to_owned());
        };
        let change = AccessChange::UseToken { id: id.to_owned(), at };
        let mut response = master.request(MembersRequest::ChangeAccess(change)).await;
        if matches!(response, ReplicaResponse::Done) {
            response = assign_attributes(master, id, host).await;
        }
        match response {
            ReplicaResponse::Done => admit(&token.role, None, None),
            ReplicaResponse::NotLeading { leader: Some(leader) } => {
                Admitted::Elsewhere(leader.address().to_string())
            }
            ReplicaResponse::NotLeading { leader: None } => {
                Admitted::Later("no master leads; try again".to_owned())
            }
            ReplicaResponse::Rejected(reason) => Admitted::No(reason),
            other => Admitted::No(format!("unexpected response: {other:?}")),
        }
    }
}

async fn assign_attributes(master: &GroupHandle, token: &str, host: HostKey) -> ReplicaResponse {
    match master.request(MembersRequest::Registry).await {
        ReplicaResponse::Registry(registry) if registry.hosts.assigned.tokens.contains_key(token) => {}
        ReplicaResponse::Registry(_) => return ReplicaResponse::Done,
        other => return other,
    }
    let change = AccessChange::Hosts(HostChange::Join { host, token: token.to_owned() });
    master.request(MembersRequest::ChangeAccess(change)).await
}

fn admit(role: &str, principal: Option<&str>, login: Option<&str>) -> Admitted {
    Admitted::Yes {
        role: role.to_owned(),
        principal: principal.map(Into::into),
        login: login.map(Into::into),
        is_authority: role == MASTER,
    }
}

fn without_token(role: &str, client: &RemoteClient) -> Admitted {
    match role {
        _ if !client.is_trusted() => Admitted::No(
            "a process of another host or user needs a token; 'meseta auth token create' on the host of a master creates one"
                .to_owned(),
        ),
        CLIENT => admit(Level::Admin.name(), None, None),
        AGENT | MASTER => admit(role, None, None),
        role => Admitted::No(format!("there is no role '{role}'")),
    }
}

impl Admission for TokenAdmission {
    fn admit(
        &self,
        request: JoinRequest,
        client: RemoteClient,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let admission = self.clone();
        Box::pin(async move {
            let decision = admission.decide(&request, &client).await;
            admission.record(&request.role, &client, &decision);
            decision
        })
    }

    fn password_of(&self, principal: &str) -> Option<Password> {
        self.policy.accounts.password_of(principal)
    }

    fn admit_with_password(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        attempt: PasswordAttempt,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let decision = self.decide_by_password(&request.role, &client, &attempt);
        self.record(&request.role, &client, &decision);
        Box::pin(std::future::ready(decision))
    }

    fn readmit(&self, node: ReturningNode) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let admission = self.clone();
        Box::pin(async move {
            let decision = admission.decide_about_return(&node).await;
            admission.audit.record_join(node.source, &decision, libactor::Clock::real().now());
            if let Admitted::No(reason) = &decision {
                tracing::warn!(client = %node.source, role = node.identity.role, reason, "node rejected");
            }
            decision
        })
    }

    fn check_names(&self, request: NameRequest) -> Pin<Box<dyn Future<Output = NameCheck> + Send>> {
        let admission = self.clone();
        Box::pin(async move {
            let checked = timeout(NAMES_TIMEOUT, admission.refused_names(&request)).await;
            let checked = checked.unwrap_or_else(|_| Err("the masters do not respond; try again".to_owned()));
            if let Err(reason) = &checked {
                tracing::warn!(source = %request.source, role = request.role, reason, "cannot check the names of a node");
            }
            checked
        })
    }
}
