//! Arguments of `meseta masters`.

use std::fmt;

use registry::MemberId;
use serde_json::json;

use super::super::master::membership;
use crate::master_client::Request;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Prints a table of the masters.
    Status,
    /// Asks the leader for a change.
    Change(Change),
    /// Replaces a damaged work directory.
    Repair,
}

/// Change of the cluster's members or its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Add {
        id: MemberId,
        /// Address as `host:port`.
        address: String,
    },
    Remove {
        id: MemberId,
    },
    /// Adds `new` and removes `old` in one step. The same ID with an empty work directory is allowed.
    Replace {
        old: MemberId,
        new: MemberId,
        /// Address of the new master as `host:port`.
        address: String,
    },
    Transfer {
        /// Master that shall lead; `None` lets the leader choose.
        to: Option<MemberId>,
    },
}

impl Change {
    /// Returns the HTTP request for this change. `disk` is the one that is replaced.
    pub fn request(&self, disk: Option<&str>) -> Request {
        let (path, body) = match self {
            Self::Add { id, address } => ("/masters/add", json!({ "id": id, "address": address })),
            Self::Remove { id } => ("/masters/remove", json!({ "id": id })),
            Self::Replace { old, new, address } => {
                let mut body = json!({ "old": old, "new": new, "address": address });
                if let Some(disk) = disk.filter(|_| old == new) {
                    body["disk"] = disk.into();
                }
                ("/masters/replace", body)
            }
            Self::Transfer { to } => ("/masters/transfer", json!({ "to": to })),
        };
        Request::Post { path, body: body.to_string() }
    }
}

/// Describes the completed change.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { id, address } => write!(f, "added master {id} at {address}"),
            Self::Remove { id } => write!(f, "removed master {id}"),
            Self::Replace { old, new, address } => {
                write!(f, "replaced master {old} by master {new} at {address}")
            }
            Self::Transfer { to: Some(id) } => write!(f, "transferred leadership to master {id}"),
            Self::Transfer { to: None } => write!(f, "transferred leadership"),
        }
    }
}

/// Parses the positional arguments.
///
/// # Errors
/// Describes the expected arguments.
pub fn parse(arguments: &[String]) -> Result<Action, String> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let change = match arguments.as_slice() {
        [] | ["list" | "status"] => return Ok(Action::Status),
        ["repair"] => return Ok(Action::Repair),
        ["add", master] => {
            let (id, address) = parse_master(master, "add")?;
            Change::Add { id, address }
        }
        ["remove", id] => Change::Remove { id: parse_id(id, "remove")? },
        ["replace", old, new] => {
            let (old, (new, address)) = (parse_id(old, "replace")?, parse_master(new, "replace")?);
            Change::Replace { old, new, address }
        }
        ["transfer"] => Change::Transfer { to: None },
        ["transfer", id] => Change::Transfer { to: Some(parse_id(id, "transfer")?) },
        [action, ..] => return Err(expected(action)),
    };
    Ok(Action::Change(change))
}

fn expected(action: &str) -> String {
    let expected = match action {
        "add" => "'meseta masters add' takes one master, as ID=HOST:PORT",
        "remove" => "'meseta masters remove' takes the ID of one master",
        "replace" => {
            "'meseta masters replace' takes the ID of the old master and the new master, as OLD NEW=HOST:PORT"
        }
        "transfer" => "'meseta masters transfer' takes the ID of one master, or no argument",
        "list" | "status" | "repair" => return format!("'meseta masters {action}' takes flags only"),
        _ => {
            return format!(
                "unknown action 'meseta masters {action}': expected list, add, remove, replace, transfer or repair"
            );
        }
    };
    expected.to_owned()
}

fn parse_id(text: &str, action: &str) -> Result<MemberId, String> {
    text.parse().map_err(|_| format!("'{text}' is not the ID of a master: {}", expected(action)))
}

fn parse_master(text: &str, action: &str) -> Result<(MemberId, String), String> {
    membership::parse_member(text)
        .ok_or_else(|| format!("'{text}' is not ID=HOST:PORT: {}", expected(action)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_words(words: &str) -> Result<Action, String> {
        parse(&words.split(' ').filter(|word| !word.is_empty()).map(Into::into).collect::<Vec<_>>())
    }

    #[test]
    fn actions_are_parsed() {
        let (one, four, address) = (MemberId(1), MemberId(4), "host:5050".to_owned());
        for (words, expected) in [
            ("add 4=HOST:5050", Change::Add { id: four, address: address.clone() }),
            ("remove 1", Change::Remove { id: one }),
            ("replace 1 4=host:5050", Change::Replace { old: one, new: four, address: address.clone() }),
            ("replace 4 4=host:5050", Change::Replace { old: four, new: four, address }),
            ("transfer", Change::Transfer { to: None }),
            ("transfer 4", Change::Transfer { to: Some(four) }),
        ] {
            assert_eq!(parse_words(words), Ok(Action::Change(expected)), "{words}");
        }
        assert_eq!((parse_words(""), parse_words("status")), (Ok(Action::Status), Ok(Action::Status)));
        assert_eq!(parse_words("repair"), Ok(Action::Repair));
    }

    #[test]
    fn invalid_arguments_are_rejected_with_the_expected_ones() {
        for (words, expected) in [
            ("count", "unknown action 'meseta masters count': expected list, add, remove"),
            ("add", "takes one master, as ID=HOST:PORT"),
            ("add 4", "'4' is not ID=HOST:PORT"),
            ("add 4=host", "'4=host' is not ID=HOST:PORT"),
            ("add 0=host:5050", "'0=host:5050' is not ID=HOST:PORT"),
            ("add 4=host:5050 5=host:5051", "takes one master"),
            ("remove", "takes the ID of one master"),
            ("remove one", "'one' is not the ID of a master"),
            ("replace 1", "as OLD NEW=HOST:PORT"),
            ("replace 4=host:5050 1", "'4=host:5050' is not the ID of a master"),
            ("transfer 0", "'0' is not the ID of a master"),
            ("repair 1", "'meseta masters repair' takes flags only"),
        ] {
            let error = parse_words(words).unwrap_err();
            assert!(error.contains(expected), "{words}: {error}");
        }
    }

    #[test]
    fn changes_are_requested_as_the_masters_expect_them() {
        let (one, four, address) = (MemberId(1), MemberId(4), "host:5050".to_owned());
        for (change, path, body) in [
            (
                Change::Add { id: four, address: address.clone() },
                "/masters/add",
                r#"{"address":"host:5050","id":4}"#,
            ),
            (Change::Remove { id: one }, "/masters/remove", r#"{"id":1}"#),
            (
                Change::Replace { old: one, new: four, address },
                "/masters/replace",
                r#"{"address":"host:5050","new":4,"old":1}"#,
            ),
            (Change::Transfer { to: None }, "/masters/transfer", r#"{"to":null}"#),
        ] {
            assert_eq!(change.request(None), Request::Post { path, body: body.into() });
        }
    }
}
