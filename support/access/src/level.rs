//! Access levels of tokens and logins.

use protocol::TeamName;
use protocol::validate::Invalid;

use std::fmt;

pub use protocol::roles::Level;

/// Start of the principal of [`Subject::of_team`]. No user, token or password can have such a name.
pub const TEAM_PREFIX: &str = "team:";

/// Authenticated sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// Absent for anonymous clients, and for roles that belong to nodes, such as `agent`.
    pub level: Option<Level>,
    /// Name of the person or framework. Absent for operators on the host of the daemon, who need no login.
    pub principal: Option<String>,
}

impl Subject {
    /// Operator without restrictions, such as root on the host of a master.
    pub const ADMIN: Self = Self { level: Some(Level::Admin), principal: None };

    /// Returns the subject as which the masters do the scheduled work of a shared team. It has the rights of a member
    /// who may deploy, and no account of its own.
    pub fn of_team(team: &TeamName) -> Self {
        Self { level: Some(Level::Framework), principal: Some(format!("{TEAM_PREFIX}{team}")) }
    }

    /// Converts a role and principal that the transport has verified.
    pub fn new(role: &str, principal: Option<&str>) -> Self {
        let level = Level::ALL.into_iter().find(|level| level.name() == role);
        Self { level, principal: principal.map(Into::into) }
    }

    /// Returns the team of what the subject creates without naming one: its personal team, or `default` for an
    /// administrator.
    pub fn own_team(&self) -> TeamName {
        self.principal.as_deref().filter(|_| !self.is_admin()).map(TeamName::personal).unwrap_or_default()
    }

    /// Reports whether the subject is an administrator, whom neither teams nor ACLs restrict.
    pub fn is_admin(&self) -> bool {
        self.level == Some(Level::Admin)
    }

    /// Header in which a master names the client whose request it relays to an agent.
    pub const RELAY_HEADER: &str = "meseta-on-behalf-of";

    /// Encodes the subject for [`Self::RELAY_HEADER`].
    pub fn to_header(&self) -> String {
        serde_json::json!([self.level.map_or("", Level::name), self.principal]).to_string()
    }

    /// Decodes the result of [`Self::to_header`].
    pub fn from_header(value: &[u8]) -> Option<Self> {
        let (role, principal): (String, Option<String>) = serde_json::from_slice(value).ok()?;
        Some(Self::new(&role, principal.as_deref()))
    }

    /// Checks that a framework does not claim the principal of somebody else.
    ///
    /// # Errors
    /// The sentence for the framework. Source: Mesos.
    pub fn check_principal(&self, claimed: Option<&str>) -> Result<(), Invalid> {
        match (&self.principal, claimed) {
            (Some(own), Some(claimed)) if own != claimed && self.level != Some(Level::Admin) => {
                Err(Invalid(format!(
                    "Authenticated principal '{own}' does not match principal '{claimed}' set in `FrameworkInfo`"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Names the sender in a rejection.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.principal {
            Some(principal) => write!(f, "principal '{principal}'"),
            None => f.write_str("this client"),
        }
    }
}
