//! The systemd unit whose cgroup is delegated to the agents of a host, for their containers.
//!
//! The agent's own service cannot have the containers: systemd could not start the next agent process in a cgroup whose
//! children have controllers. The unit is a scope, which lasts as long as any process in it.
#![expect(clippy::disallowed_methods, reason = "the kernel and systemd control these paths")]

use std::io;
use std::path::Path;
use std::process::Command;

use crate::plan::{CGROUPS, DEFAULT_PATH};

/// Name of the unit, and of its cgroup at the top of the hierarchy.
pub const TASKS_SCOPE: &str = "meseta.scope";

/// Arguments of `systemd-run`.
const PROPERTIES: [&str; 8] = [
    "--scope",
    "--quiet",
    "--collect",
    "--description=Meseta's tasks",
    // All tasks together compete for the CPUs like one slice, and no slice stops them at a shutdown.
    "--slice=-.slice",
    "--property=Delegate=yes",
    "--property=TasksMax=infinity",
    // At a shutdown, `meseta-tasks.service` stops the tasks with their grace periods.
    "--property=DefaultDependencies=no",
];

/// Without a process, systemd would remove the cgroups of ended tasks before a restarted agent has read them.
const PLACEHOLDER: &str = "exec setsid --fork sleep infinity >/dev/null 2>&1";

/// Reports whether systemd manages the only cgroup hierarchy of this host.
pub fn is_needed() -> bool {
    Path::new("/run/systemd/system").is_dir() && Path::new(CGROUPS).join("cgroup.controllers").exists()
}

/// Starts the scope, unless it is active.
///
/// # Errors
/// systemd cannot be reached, or has refused.
pub fn start() -> io::Result<()> {
    if is_active()? {
        return Ok(());
    }
    let mut command = clean_command("systemd-run");
    command.arg(format!("--unit={TASKS_SCOPE}")).args(PROPERTIES).args(["sh", "-c", PLACEHOLDER]);
    let output = command.output()?;
    // The command also fails if another agent has been faster.
    if is_active()? {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("systemd-run has not created its cgroup: {}", message.trim())))
}

fn is_active() -> io::Result<bool> {
    let mut command = clean_command("systemctl");
    command.args(["is-active", TASKS_SCOPE]);
    Ok(Path::new(CGROUPS).join(TASKS_SCOPE).is_dir() && command.output()?.status.success())
}

/// The placeholder outlives the agent, so it must have neither its secrets nor its directory.
fn clean_command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", DEFAULT_PATH).current_dir("/");
    command
}
