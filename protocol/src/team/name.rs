//! The name of a team.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Role;
use crate::invalid::Invalid;

/// Maximum length of the name of a shared team, in bytes. It is a part of DNS names.
const MAX_SHARED_BYTES: usize = 40;
/// Maximum length of any name, in bytes: that of the longest principal, with each byte escaped.
const MAX_BYTES: usize = 3 * 256;
/// The team of whatever administrators create without naming a team.
const DEFAULT: &str = "default";
/// The role below which the personal teams are, and the name of their default settings.
const USERS: &str = "users";

/// The name of a team. It has only letters, digits and `.-_@=`, and starts with neither `.` nor `-`.
///
/// An administrator names shared teams. A personal team is named after its principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct TeamName(Arc<str>);

impl TeamName {
    /// Returns the name of a principal's personal team. Different principals get different names: a byte that a
    /// name cannot have is written as `=` and two hexadecimal digits, and so is the start of a reserved name.
    pub fn personal(principal: &str) -> Self {
        let is_reserved = principal == DEFAULT || principal == USERS;
        let mut name = String::with_capacity(principal.len());
        for (index, byte) in principal.bytes().enumerate() {
            let is_plain = if index == 0 {
                !is_reserved && (byte.is_ascii_alphanumeric() || byte == b'_')
            } else {
                byte.is_ascii_alphanumeric() || b".-_@".contains(&byte)
            };
            if is_plain {
                name.push(char::from(byte));
            } else {
                name.push_str(&format!("={byte:02x}"));
            }
        }
        if name.is_empty() {
            name.push('=');
        }
        Self(name.into())
    }

    /// Returns the name `users`, under which the default settings of personal teams are stored. It owns nothing.
    pub fn users() -> Self {
        Self(USERS.into())
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Reports whether this is the team `default`, which belongs to the administrators.
    pub fn is_default(&self) -> bool {
        self.as_str() == DEFAULT
    }

    /// Reports whether this is `default` or `users`, which always exist and have no members.
    pub fn is_reserved(&self) -> bool {
        self.is_default() || self.as_str() == USERS
    }

    /// Returns the role that a personal team of this name has: `users/NAME`.
    pub fn personal_role(&self) -> Role {
        Role::new(format!("{USERS}/{self}"))
    }

    /// Returns the personal team that has a role, if the role is below `users`.
    pub fn of_personal_role(role: &str) -> Option<Self> {
        let rest = role.strip_prefix(USERS)?.strip_prefix('/')?;
        rest.split('/').next()?.parse().ok()
    }

    /// Reports whether a shared team can have this name. The accounts of research sites often contain `_` or `.`.
    pub fn suits_shared_team(&self) -> bool {
        Self(self.0.replace(['_', '.'], "-").into()).is_plain()
    }

    /// Reports whether the name is a short label of DNS without `--`.
    pub fn is_plain(&self) -> bool {
        let name = self.as_str();
        name.len() <= MAX_SHARED_BYTES
            && name.split('-').all(|word| {
                !word.is_empty()
                    && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
            })
    }
}

/// The team of whatever administrators create without naming a team.
impl Default for TeamName {
    fn default() -> Self {
        Self(DEFAULT.into())
    }
}

impl FromStr for TeamName {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let is_valid = (1..=MAX_BYTES).contains(&name.len())
            && !name.starts_with(['.', '-'])
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_@=".contains(&byte));
        if is_valid {
            return Ok(Self(name.into()));
        }
        let shown: String = name.chars().take(MAX_SHARED_BYTES).collect();
        Err(Invalid(format!(
            "{shown:?} is not the name of a team; use lowercase letters, digits, '-', '_' and '.'"
        )))
    }
}

impl TryFrom<String> for TeamName {
    type Error = Invalid;

    fn try_from(name: String) -> Result<Self, Invalid> {
        name.parse()
    }
}

impl fmt::Display for TeamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn no_principal_gets_a_reserved_team() {
        assert_eq!(TeamName::personal("ann.lee@example.org").as_str(), "ann.lee@example.org");
        assert_eq!(TeamName::personal("default").as_str(), "=64efault");
        assert_eq!(TeamName::personal("users").as_str(), "=75sers");
    }

    proptest! {
        #[test]
        fn principals_get_distinct_valid_teams(one in "[.=2e/* -]{0,4}", other in "[.=2e/* -]{0,4}") {
            let name = TeamName::personal(&one);
            prop_assert_eq!(name == TeamName::personal(&other), one == other);
            prop_assert!(crate::validate::role(&name.personal_role()).is_ok());
            prop_assert_eq!(TeamName::of_personal_role(name.personal_role().as_str()), Some(name));
        }
    }
}
