//! The decision whether a subject may perform an action.

use std::fmt;

use super::acls::Acls;
use super::action::{Action, ActionKind};
use super::{Level, Subject};

/// Whether an action is permitted, with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Whether the action is permitted.
    pub allowed: bool,
    /// The kind of the action.
    pub kind: ActionKind,
    /// The fact that decides.
    pub reason: Reason,
}

/// The fact that decides whether an action is permitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// ACLs do not restrict administrators.
    Administrator,
    /// The subject needs this level.
    Level(Level),
    /// The first ACL that applies. Entries are numbered from 1.
    Acl(usize),
    /// No ACL applies, so that `permissive` decides.
    Permissive,
}

/// Decides whether a subject may perform an action.
///
/// First the subject's level must be high enough. Administrators may do everything. For all others the first ACL that applies
/// decides, and without one `permissive`.
pub fn decide(acls: &Acls, subject: &Subject, action: &Action<'_>) -> Decision {
    let kind = action.kind;
    if subject.level == Some(Level::Admin) {
        return Decision { allowed: true, kind, reason: Reason::Administrator };
    }
    if let Some(level) = needed_level(subject, action)
        && subject.level < Some(level)
    {
        return Decision { allowed: false, kind, reason: Reason::Level(level) };
    }
    let verdict = acls.find(subject.principal.as_deref(), action);
    Decision { allowed: verdict.allowed, kind, reason: verdict.entry.map_or(Reason::Permissive, Reason::Acl) }
}

/// Returns the level that an action needs. A framework may remove frameworks of its own principal.
fn needed_level(subject: &Subject, action: &Action<'_>) -> Option<Level> {
    let is_own = action.object.is_some() && action.object == subject.principal.as_deref();
    match action.kind {
        ActionKind::TeardownFramework if is_own => Some(Level::Framework),
        kind => kind.level(),
    }
}

impl Decision {
    /// Returns the sentence for a client that is denied the action. ACLs are not shown to it. Source of the beginning: Mesos.
    pub fn rejection(&self, subject: &Subject) -> String {
        let kind = self.kind;
        let subject = subject.to_string();
        let (first, rest) = subject.split_at(1);
        format!(
            "403 Forbidden. {}{rest} has no permission for '{kind}'; 'meseta auth can-i {kind}' explains why",
            first.to_uppercase()
        )
    }
}

/// Explains the decision to an operator.
impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { allowed, kind, reason } = self;
        let verb = if *allowed { "permits" } else { "prohibits" };
        match reason {
            Reason::Administrator => f.write_str("ACLs do not restrict the role admin"),
            Reason::Level(Level::Admin) => write!(f, "'{kind}' needs the role admin"),
            Reason::Level(level) => write!(f, "'{kind}' needs at least the role {level}"),
            Reason::Acl(entry) => write!(f, "entry {entry} of '{kind}' in --acls {verb} it"),
            Reason::Permissive => {
                write!(f, "no entry of '{kind}' in --acls applies, and 'permissive' is {allowed}")
            }
        }
    }
}
