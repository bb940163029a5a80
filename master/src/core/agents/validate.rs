//! Checks of messages from agents.

use protocol::limits::{MAX_FRAMEWORK_BYTES, MAX_ROLES};
use protocol::messages::AgentCall;
use protocol::validate::Invalid;
use protocol::{AgentInfo, FrameworkInfo, TaskState};

/// Checks an agent's description of itself.
///
/// # Errors
/// The reason for the agent's operator.
pub(super) fn agent(info: &AgentInfo) -> Result<(), Invalid> {
    protocol::validate::agent(info).map_err(|invalid| Invalid(invalid.0))
}

/// Reports whether an agent's description of a framework has valid roles and is within the limits. Another one is
/// ignored, because a rejection would shut the agent down.
pub(super) fn is_usable_framework(info: &FrameworkInfo) -> bool {
    info.roles.len() <= MAX_ROLES
        && info.roles.iter().all(|role| protocol::validate::role(role).is_ok())
        && protocol::validate::framework_size(info) <= MAX_FRAMEWORK_BYTES
}

/// Checks the states in a status update: the one that it reports, and the task's latest one. An agent knows
/// only states of tasks that it runs, and nothing follows a terminal state. Otherwise resources would be
/// released twice.
///
/// # Errors
/// The reason, for the log and the agent's operator.
pub(in crate::core) fn reported_state(reported: TaskState, latest: TaskState) -> Result<(), Invalid> {
    let known_to_agents = |state| !matches!(state, TaskState::Unreachable | TaskState::Unknown);
    if !known_to_agents(reported) || !known_to_agents(latest) {
        return Err(Invalid(format!(
            "{reported} with {latest} as the newest state: an agent can't know that"
        )));
    }
    if reported.is_terminal() && reported != latest {
        return Err(Invalid(format!("{latest} can't follow {reported}")));
    }
    Ok(())
}

/// Returns the name of a call, for logs.
pub(super) fn name_of(call: &AgentCall) -> &'static str {
    match call {
        AgentCall::Register { .. } => "Register",
        AgentCall::Reregister { .. } => "Reregister",
        AgentCall::Pong => "Pong",
        AgentCall::Update(_) => "Update",
        AgentCall::Message { .. } => "Message",
        AgentCall::ExecutorExited { .. } => "ExecutorExited",
        AgentCall::Unregister => "Unregister",
        AgentCall::UpdateResources { .. } => "UpdateResources",
        AgentCall::OperationStatus { .. } => "OperationStatus",
        AgentCall::Ledger(_) => "Ledger",
        AgentCall::Conditions(_) => "Conditions",
        AgentCall::History { .. } => "History",
    }
}
