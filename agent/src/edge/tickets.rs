//! Issues tickets for the clients of a master, and limits each ticket to its scope.

use ::api::sandboxes::{ARCHIVE_AT_AGENT, LIST_AT_AGENT};
use ::api::tickets::{IssuedTicket, TicketScope};
use ::api::volumes::{self, VolumeAddress};
use access::Subject;
use access::login::ticket::{self, AgentTicket};
use libactor::VerifiedIdentity;
use libactor::http::HttpRequest;
use protocol::ContainerId;
use protocol::wire::v1::agent::call::Type;

use super::api::Api;
use super::error_response::ErrorResponse;
use super::file_rights::{is_in_sandbox, parts};
use super::policy::AgentPolicy;

/// The routes for the files of a volume.
pub(super) const VOLUME_ROUTES: [&str; 3] = [volumes::USAGE, volumes::EXPORT, volumes::IMPORT];

/// The routes that a ticket for a sandbox allows.
const SANDBOX_ROUTES: [&str; 6] =
    ["/files/output", "/files/read", "/files/download", "/files/browse", LIST_AT_AGENT, ARCHIVE_AT_AGENT];

/// Returns a new ticket, or `None` if this agent has no key.
pub(super) fn issue(api: &Api, holder: VerifiedIdentity, scope: TicketScope) -> Option<IssuedTicket> {
    let ticket = AgentTicket::issue(api.policy.ticket_key.as_ref()?, holder, scope, api.node.clock().now());
    Some(IssuedTicket { ticket, lifetime_secs: ticket::LIFETIME.as_secs() })
}

/// The authenticated sender of a request.
pub(super) struct RequestSender {
    pub(super) subject: Subject,
    /// Present if the sender has logged in with a ticket.
    scope: Option<TicketScope>,
}

impl RequestSender {
    pub(super) fn of(policy: &AgentPolicy, request: &HttpRequest) -> Self {
        let identity = &request.identity;
        let key = policy.ticket_key.as_ref().filter(|_| identity.role() == ticket::ROLE);
        match key.and_then(|key| AgentTicket::verify(key, request.header("authorization")?)) {
            Some(AgentTicket { holder, scope, .. }) => {
                Self { subject: Subject::new(&holder.role, holder.principal.as_deref()), scope: Some(scope) }
            }
            None => Self { subject: Subject::new(identity.role(), identity.principal()), scope: None },
        }
    }

    /// Checks that the sender's ticket is valid for a route. `path` is the parameter of this name.
    pub(super) fn check_route(&self, route: &str, path: &str) -> Result<(), ErrorResponse> {
        self.check(|scope| match scope {
            TicketScope::Sandbox(sandbox) => {
                SANDBOX_ROUTES.contains(&route)
                    && is_in_sandbox(sandbox)
                    && parts(path).starts_with(&parts(sandbox))
            }
            TicketScope::Container(_) => route == "/api/v1",
            TicketScope::Images => matches!(route, "/api/v1" | ::api::images::LIST),
            TicketScope::Volume(_) => route == "/api/v1" || VOLUME_ROUTES.contains(&route),
        })
    }

    /// Checks that the sender's ticket is valid for a call of the operator API, which may name a container.
    pub(super) fn check_call(
        &self,
        kind: Type,
        container: Option<&ContainerId>,
    ) -> Result<(), ErrorResponse> {
        const OF_SESSIONS: [Type; 5] = [
            Type::LaunchNestedContainerSession,
            Type::AttachContainerInput,
            Type::AttachContainerOutput,
            Type::WaitContainer,
            Type::KillContainer,
        ];
        self.check(|scope| match scope {
            _ if kind == Type::GetHealth => true,
            TicketScope::Sandbox(_) | TicketScope::Volume(_) => false,
            TicketScope::Container(own) => {
                let mut enclosing = std::iter::successors(container.cloned(), ContainerId::parent);
                OF_SESSIONS.contains(&kind) && enclosing.any(|id| id == *own)
            }
            TicketScope::Images => kind == Type::PruneImages,
        })
    }

    /// Checks that the sender's ticket is valid for a volume.
    pub(super) fn check_volume(&self, volume: &VolumeAddress) -> Result<(), ErrorResponse> {
        self.check(|scope| matches!(scope, TicketScope::Volume(own) if own == volume))
    }

    fn check(&self, covers: impl FnOnce(&TicketScope) -> bool) -> Result<(), ErrorResponse> {
        if self.scope.as_ref().is_none_or(covers) {
            return Ok(());
        }
        Err(ErrorResponse::forbidden(
            "The ticket is for another task or purpose; request one from the master",
        ))
    }
}
