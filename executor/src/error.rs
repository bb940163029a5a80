//! The errors of the built-in executor.

use std::io;

use protocol::MissingSecret;
use protocol::task::StatusCause;

use crate::environment::EnvironmentError;

/// The reason why a task, or the command of its check, was not started. The framework receives the text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LaunchFailure {
    #[error("the task has no command")]
    NoCommand,
    /// Neither the task nor its image names a program.
    #[error("{0}")]
    NoProgram(String),
    #[error("{0}")]
    InvalidCheck(String),
    #[error("a check in an image runs as the user of its task; leave its 'user' out")]
    UserOfCheck,
    #[error("the image has no HEALTHCHECK; set 'readiness.command', or 'healthcheck.test' in a Compose file")]
    NoImageCheck,
    #[error(transparent)]
    Secret(#[from] MissingSecret),
    #[error(transparent)]
    Setup(#[from] crate::container::setup::SetupError),
    #[error(transparent)]
    Files(#[from] crate::container::config_files::TaskFilesError),
    #[error("invalid environment variable '{}'", .0.escape_debug())]
    Variable(String),
    #[error("user '{0}' does not exist")]
    UnknownUser(String),
    #[error("cannot look up user '{user}': {source}")]
    UserLookup { user: String, source: nix::Error },
    #[error("cannot look up the groups of user '{user}': {source}")]
    GroupLookup { user: String, source: nix::Error },
    #[error("only root can run commands as another user, '{0}'")]
    NotRoot(String),
    #[error("cannot pass the output files to the task: {0}")]
    Output(io::Error),
    #[error("cannot copy standard error for the check: {0}")]
    CheckOutput(io::Error),
    #[error("cannot execute '{}': {source}", program.escape_debug())]
    Execute { program: String, source: io::Error },
    #[error("a job with steps needs /bin/sh in its image; use an image with a shell")]
    NoShell,
    #[error(
        "a job with steps cannot run under Docker or an OCI runtime; remove 'steps', or use other agents"
    )]
    NoStepServer,
    #[error("cannot create a pipe to the step server: {0}")]
    OrderPipe(io::Error),
    #[error("the process has exited before its ID was read")]
    NoProcessId,
    #[error("cannot link the sandbox of the task: {0}")]
    LinkSandbox(io::Error),
    /// The agent has rejected a call on a container of a pod, with this explanation.
    #[error("{message}")]
    Rejected { message: String, cause: Option<StatusCause> },
    #[error("cannot create a socket: {0}")]
    Socket(io::Error),
    #[error("the agent has named no proxy for Docker")]
    NoProxy,
    #[error(transparent)]
    ProxyRequest(serde_json::Error),
    /// The proxy could not start the Docker container, with this explanation.
    #[error("{0}")]
    ProxyFailed(String),
    #[error("the proxy of the Docker container has exited; see stderr in the sandbox")]
    ProxyExited,
    #[error("cannot join the network of the Docker container: {0}")]
    JoinNetwork(io::Error),
}

/// The reason why the process of an executor exits with an error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecutorFailure {
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    #[error("cannot become a child subreaper: {0}")]
    Subreaper(nix::Error),
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
    #[error("cannot reap orphans: {0}")]
    Orphans(io::Error),
    #[error(transparent)]
    Runtime(#[from] io::Error),
    /// The session with the agent has ended with this error.
    #[error("{0}")]
    Session(String),
}
