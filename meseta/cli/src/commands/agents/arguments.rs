//! Arguments of `meseta agents`.

use std::time::Duration;

use super::CommandError;
use crate::flags::{FlagError, Flags};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    List,
    Show(String),
    /// Changes agents, which are named as the user typed them.
    Change(AgentChange, Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentChange {
    /// Ends the agent's tasks and offers it no more.
    Drain {
        /// Upper limit for the grace periods of the tasks.
        max_grace_period: Option<Duration>,
        /// Marks the agent gone once it is drained.
        mark_gone: bool,
        /// Waits until the agent is drained.
        wait: bool,
    },
    /// Stops offering the agent's resources.
    Deactivate,
    /// Undoes a drain or deactivation.
    Reactivate,
    /// Marks the agent gone: its tasks are lost, and its ID is not admitted again.
    Gone,
}

/// Parses the positional arguments and the flags of `meseta agents drain`.
///
/// # Errors
/// Describes the expected arguments.
pub fn parse(flags: &Flags) -> Result<Action, CommandError> {
    let arguments: Vec<&str> = flags.arguments.iter().map(String::as_str).collect();
    let (action, names) = match arguments.split_first() {
        None => ("list", &[][..]),
        Some((action, names)) => (*action, names),
    };
    if action != "drain" {
        reject_drain_flags(flags)?;
    }
    let change = match action {
        "list" if names.is_empty() => return Ok(Action::List),
        "list" => return Err("'meseta agents list' takes flags only".into()),
        "show" if names.len() == 1 => return Ok(Action::Show(names[0].to_owned())),
        "show" => return Err("'meseta agents show' needs one agent".into()),
        "drain" => AgentChange::Drain {
            max_grace_period: flags.duration("max_grace_period"),
            mark_gone: flags.switch("mark_gone"),
            wait: flags.switch("wait"),
        },
        "deactivate" => AgentChange::Deactivate,
        "reactivate" => AgentChange::Reactivate,
        "gone" => AgentChange::Gone,
        _ => {
            let expected = "expected list, show, drain, deactivate, reactivate or gone";
            return Err(format!("unknown action 'meseta agents {action}': {expected}").into());
        }
    };
    if names.is_empty() {
        return Err(format!(
            "'meseta agents {action}' needs one or more agents: an ID, a part of one such as S3, or a host name"
        )
        .into());
    }
    Ok(Action::Change(change, names.iter().map(|name| (*name).to_owned()).collect()))
}

fn reject_drain_flags(flags: &Flags) -> Result<(), FlagError> {
    let drain_only = "only 'meseta agents drain' has this flag";
    for name in ["mark_gone", "wait"] {
        if flags.switch(name) {
            return Err(flags.invalid(name, drain_only));
        }
    }
    match flags.text("max_grace_period") {
        Some(_) => Err(flags.invalid("max_grace_period", drain_only)),
        None => Ok(()),
    }
}
