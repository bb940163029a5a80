//! The user of the operating system as whom a command runs.

/// User that stands for the agent's own one, which runs tasks without a user.
pub const AGENT_USER: &str = "root";

/// Returns the user that runs a task or executor, as ACLs name it. An empty name in a command is not replaced by that of the
/// framework: agents run such commands as their own user.
pub fn user_of<'a>(command: Option<&'a str>, framework: &'a str) -> &'a str {
    let user = command.unwrap_or(framework);
    if user.is_empty() { AGENT_USER } else { user }
}
