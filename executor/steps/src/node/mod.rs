//! The processes that serve steps inside a container.
//!
//! | module | content |
//! |---|---|
//! | `server`, `connections` | the container's first process: runs the script, admits clients, and starts supervisors |
//! | `supervisor`, `tasks` | the parent of the tasks of one step |
//! | `memory`, `recorder` | the measurement and the limit of memory; the file with the records of all steps |
//! | `pmi`, `pmix`, `shared_host` | the supervisor's interfaces for MPI libraries |
//! | `admission`, `process` | unauthenticated connections; child processes |

mod admission;
mod connections;
mod credentials;
mod memory;
mod pmi;
mod pmix;
mod process;
mod recorder;
mod server;
mod shared_host;
mod supervisor;
mod tasks;

use std::ffi::OsString;
use std::process::ExitCode;

use crate::StepError;
use crate::error::print_notice;

/// The hidden command of the program that calls [`supervise`].
pub const SUPERVISOR_COMMAND: &str = "step-supervisor";
/// The start of the messages in the job's output.
const CALLER: &str = "meseta";

/// Runs the step server of a container. On the first node, it runs the job's command, and returns its status.
pub fn serve(command: &[OsString]) -> ExitCode {
    conclude(crate::block_on(server::run(command)))
}

/// Runs the tasks of one step in a container. Standard input must be a socket to the step server.
pub fn supervise() -> ExitCode {
    conclude(crate::block_on(supervisor::run()).map(|()| 0))
}

fn conclude(result: Result<u8, StepError>) -> ExitCode {
    ExitCode::from(result.unwrap_or_else(|error| {
        print_notice(CALLER, &error);
        error.exit_status()
    }))
}
