//! Messages about a job for the user, on standard error. Standard output has the output of the tasks.

use std::io::{self, Write as _};

use protocol::{TaskState, TaskStatus};

use crate::commands::printable;

/// Prints a message about the job as a whole. The job continues if nobody reads it.
pub fn print_note(message: &str) {
    print(&format!("meseta: {message}\n"));
}

fn print(line: &str) {
    let _ = io::stderr().lock().write_all(printable(line).as_bytes());
}

/// Prints the states of tasks.
#[derive(Clone, Copy, Debug)]
pub struct Reporter {
    /// Whether to print all states, or only those that a user must know of.
    pub all_states: bool,
}

impl Reporter {
    /// Prints one line for the new state of a task.
    pub fn state_changed(self, status: &TaskStatus) {
        let failed = status.state.is_terminal() && status.state != TaskState::Finished;
        if self.all_states || failed || status.state == TaskState::Unreachable {
            print(&describe(status));
        }
    }
}

fn describe(status: &TaskStatus) -> String {
    let mut line = format!("{} {}", status.task_id, status.state);
    if let Some(agent_id) = &status.agent_id {
        line.push_str(&format!(" on {agent_id}"));
    }
    if let Some(reason) = status.reason {
        line.push_str(&format!(" ({})", reason.name()));
    }
    match (status.state, &status.message) {
        (TaskState::Unreachable, _) => line.push_str(
            ": the agent does not answer, but the task may still be running; waiting for the agent, interrupt to give up",
        ),
        (_, Some(message)) => line.push_str(&format!(": {message}")),
        (_, None) => {}
    }
    line.push('\n');
    line
}
