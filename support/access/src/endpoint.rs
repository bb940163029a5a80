//! Requirements of HTTP endpoints.

use super::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use protocol::validate::Invalid;

/// What an endpoint requires from everyone who uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing, not even a login.
    Nothing,
    /// A login of at least this level. The endpoint itself decides about the objects, or filters them.
    Level(Level),
    /// Permission for an action.
    Action(Action<'static>),
}

impl Requirement {
    /// Requires permission for an action on all objects.
    pub fn all(kind: ActionKind) -> Self {
        Self::Action(Action::all(kind))
    }

    /// Requires permission for an endpoint that the ACL `get_endpoints` restricts.
    pub fn endpoint(path: &'static str) -> Self {
        Self::Action(Action::on(ActionKind::GetEndpoint, path))
    }

    /// Returns the requirement of an endpoint that masters and agents have in common. `changes` means that the request has
    /// parameters. Source: Mesos, where most of these endpoints need no login.
    pub fn of_node(path: &str, changes: bool) -> Self {
        match path {
            "/metrics" | "/metrics/snapshot" => Self::endpoint("/metrics/snapshot"),
            "/logging/toggle" if changes => Self::all(ActionKind::SetLogLevel),
            "/logging/toggle" => Self::endpoint("/logging/toggle"),
            "/" | "/help" | "/version" | "/health" | "/ready" | "/__processes__" | "/system/stats.json" => {
                Self::Nothing
            }
            path if path.starts_with("/help/") => Self::Nothing,
            _ => Self::Level(Level::Admin),
        }
    }

    /// Checks that a subject may use the endpoint.
    ///
    /// # Errors
    /// The text of the response, whose status is 403.
    pub fn check(&self, policy: &AccessPolicy, subject: &Subject) -> Result<(), Invalid> {
        match self {
            Self::Nothing => Ok(()),
            Self::Level(level) if subject.level >= Some(*level) => Ok(()),
            Self::Level(level) => Err(Invalid(format!(
                "403 Forbidden. This request needs a login with at least the role {level}"
            ))),
            Self::Action(action) => {
                let decision = decide(policy, subject, action);
                if decision.allowed { Ok(()) } else { Err(Invalid(decision.rejection(subject))) }
            }
        }
    }
}
