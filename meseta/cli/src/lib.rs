//! The commands that people and scripts run against a cluster. They reach it only through the crate `client`.
//!
//! | module | subject |
//! |---|---|
//! | [`arguments`] | turns the words of a command line into a typed command |
//! | [`client_only`] | the whole program on systems that cannot run the daemons |
//! | [`commands`] | the root of the tree, and the commands for operators |
//! | [`connection`] | the flags that select a cluster |
//! | [`doctor`] | checks of a cluster or a host, bug reports, and the logs of daemons |
//! | [`exit`] | exit statuses, and the errors that cause them |
//! | `manual` | help, manual pages and completion, all derived from the tree of commands |
//! | [`output`] | lists in all formats, progress, and the escaping of texts from others |
//! | [`tasks`] | the commands that run and inspect jobs and tasks |
//! | `tui` | the parts that the full-screen views share |
//!
//! The program joins [`UserCommand`] and the commands of the daemons in one tree. It reads its arguments with
//! [`CommandLine`], and passes the whole tree back in an [`Installation`], so that the help covers all commands.

#![allow(unreachable_pub, reason = "in a program, `pub` marks what a module offers to the others")]

pub mod arguments;
pub mod client_only;
pub mod commands;
pub mod connection;
pub mod doctor;
pub mod exit;
mod manual;
pub mod output;
pub mod tasks;
mod tui;

pub use arguments::CommandLine;
pub use commands::{Installation, UserCommand};
pub use manual::ManualTopic;

/// Runs a future on the current thread. The future may spawn local tasks.
///
/// # Errors
/// The future fails, or the runtime cannot be created.
pub(crate) fn block_on<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, future);
    // A lookup of a host name cannot be cancelled, and must not delay the end of the command.
    runtime.shutdown_background();
    result
}

/// Returns the path by which this program can start itself.
pub(crate) fn own_program() -> std::io::Result<std::path::PathBuf> {
    // Unlike the path of the file, this link also works after an upgrade has replaced the program.
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}
