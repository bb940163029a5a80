//! The policy that this agent applies, and the permissions on which a running request depends.

use std::io;
use std::sync::Arc;

use access::login::JwtKey;
use access::{AccessPolicy, Acls, Action, ActionKind, Subject, decide};
use libactor::http::{HttpBody, HttpResponse, StatusCode};
use protocol::TeamName;
use tokio::sync::{mpsc, watch};

use super::error_response::ErrorResponse;
use crate::core::AgentConfig;

/// The policy of the cluster, with the settings of this agent.
#[derive(Clone, Debug)]
pub(crate) struct AgentPolicy {
    cluster: watch::Receiver<Option<AccessPolicy>>,
    local_acls: Arc<Acls>,
    /// Signs and verifies tickets. Absent if the agent issues none.
    pub(super) ticket_key: Option<JwtKey>,
}

impl AgentPolicy {
    pub(crate) fn new(cluster: watch::Receiver<Option<AccessPolicy>>, config: &AgentConfig) -> Self {
        Self { cluster, local_acls: config.acls.clone(), ticket_key: config.executor_key.clone() }
    }

    /// Returns the policy for the requests of a subject.
    ///
    /// # Errors
    /// 503 until the policy is known, except for administrators, whom no policy restricts.
    pub(super) fn current(&self, subject: &Subject) -> Result<AccessPolicy, ErrorResponse> {
        let known = self.cluster.borrow().clone().or_else(|| subject.is_admin().then(AccessPolicy::default));
        let reason = "the agent has not received the permissions of the cluster from a master yet";
        let cluster = known.ok_or_else(|| ErrorResponse::retry_soon(reason))?;
        Ok(AccessPolicy { local_acls: self.local_acls.clone(), ..cluster })
    }

    /// Returns the policy of the cluster. Until that is known, teams are separated and have no grants.
    pub(crate) fn latest(&self) -> AccessPolicy {
        self.cluster.borrow().clone().unwrap_or_default()
    }

    /// Returns a receiver that reports each change of the cluster's policy.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<AccessPolicy>> {
        self.cluster.clone()
    }

    /// Returns the team as which a container of this team is isolated. In Mesos's model, all share one.
    pub(crate) fn isolated_as(&self, team: TeamName) -> TeamName {
        if self.latest().separates_teams() { team } else { TeamName::default() }
    }

    /// Starts to collect the permissions of a request on objects of a team.
    pub(super) fn permit(&self, subject: &Subject, team: TeamName) -> RequestPermit {
        RequestPermit { policy: self.clone(), subject: subject.clone(), team, actions: Vec::new() }
    }
}

/// The permissions that a request has needed. A request that lasts ends when one of them is withdrawn.
#[derive(Clone, Debug)]
pub(super) struct RequestPermit {
    policy: AgentPolicy,
    subject: Subject,
    team: TeamName,
    /// The kinds of the actions, with their objects.
    actions: Vec<(ActionKind, Option<String>)>,
}

impl RequestPermit {
    /// Checks an action, and adds it to those on which the request depends.
    pub(super) fn require(&mut self, kind: ActionKind, object: Option<&str>) -> Result<(), ErrorResponse> {
        self.check(kind, object)?;
        self.actions.push((kind, object.map(str::to_owned)));
        Ok(())
    }

    /// Checks an action with the policy of this moment.
    pub(super) fn check(&self, kind: ActionKind, object: Option<&str>) -> Result<(), ErrorResponse> {
        let action = Action { kind, object, team: Some(&self.team) };
        let decision = decide(&self.policy.current(&self.subject)?, &self.subject, &action);
        if decision.allowed {
            return Ok(());
        }
        Err(ErrorResponse::new(StatusCode::FORBIDDEN, decision.rejection(&self.subject)))
    }

    pub(super) fn is_admin(&self) -> bool {
        self.subject.is_admin()
    }

    /// Waits until one of the permissions is withdrawn, and returns the rejection.
    pub(super) async fn withdrawn(&self) -> ErrorResponse {
        let mut changes = self.policy.cluster.clone();
        loop {
            let mut actions = self.actions.iter();
            if let Err(rejection) =
                actions.try_for_each(|(kind, object)| self.check(*kind, object.as_deref()))
            {
                return rejection;
            }
            if changes.changed().await.is_err() {
                // The policy is fixed.
                return std::future::pending().await;
            }
        }
    }

    /// Aborts a streamed response when one of the permissions is withdrawn.
    pub(super) fn guard(self, mut response: HttpResponse) -> HttpResponse {
        if self.subject.is_admin() {
            return response;
        }
        let abort = || Some(Err(io::Error::other("the permission of the client was withdrawn")));
        response.body = match response.body {
            // A download has announced its length, so the client detects the early end.
            HttpBody::Stream(chunks) => HttpBody::Stream(self.forward(chunks, None)),
            HttpBody::Abortable(chunks) => HttpBody::Abortable(self.forward(chunks, abort())),
            HttpBody::Interactive(chunks) => HttpBody::Interactive(self.forward(chunks, abort())),
            whole => whole,
        };
        response
    }

    fn forward<T: Send + 'static>(
        self,
        mut chunks: mpsc::Receiver<T>,
        abort: Option<T>,
    ) -> mpsc::Receiver<T> {
        let (client, forwarded) = mpsc::channel(1);
        libactor::task::spawn(async move {
            let copy = async {
                while let Ok(room) = client.reserve().await
                    && let Some(chunk) = chunks.recv().await
                {
                    room.send(chunk);
                }
            };
            tokio::select! {
                biased;
                _ = self.withdrawn() => {}
                () = client.closed() => return,
                () = copy => return,
            }
            tracing::info!(principal = self.subject.principal, "stream ended: its permission was withdrawn");
            // First, because this kills a session, even if its client reads nothing.
            drop(chunks);
            if let Some(abort) = abort {
                // An error means that the client has disconnected.
                let _ = client.send(abort).await;
            }
        });
        forwarded
    }
}
