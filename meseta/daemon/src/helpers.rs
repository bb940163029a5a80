//! The processes that daemons start from their own program. The help does not list them.
//!
//! | command | started by | purpose |
//! |---|---|---|
//! | `launch` | agents | sets up a container and runs its executor |
//! | `fetch` | agents | downloads a URI into a sandbox |
//! | `network-process` | agents | runs the network `cluster` on the host |
//! | `inspect-journal` | masters and agents | checks a journal before the daemon opens it |
//! | `lb become-haproxy` | `meseta cluster lb` | drops its privileges and becomes HAProxy |

use std::ffi::OsString;
use std::path::Path;
use std::process::{ExitCode, ExitStatus};

use anyhow::{Result, anyhow};
use cli::output::print_error;
use containerizer::host::rootless;
use containerizer::launch::CommandExecutorArgs;
use executor::task::ProcessContext;

use crate::discovery::BECOME_HAPROXY;
use crate::process::journal;

/// Runs the helper that the arguments name, without the name of the program. Returns `None` if they name
/// none.
///
/// Every task starts some of these processes, so they are recognized without the tree of commands.
pub fn run_helper(arguments: &[OsString]) -> Option<ExitCode> {
    let (command, arguments) = arguments.split_first()?;
    let command = command.to_str()?;
    let result = match command {
        "launch" => launch(arguments),
        "fetch" => Ok(containerizer::fetcher::process::main()),
        protocol::steps::SERVER_COMMAND => Ok(steps::serve(arguments)),
        steps::SUPERVISOR_COMMAND => Ok(steps::supervise()),
        host_network::COMMAND => crate::agent::network::run_process(arguments),
        journal::COMMAND => inspect_journal(arguments),
        "lb" => match arguments {
            [mode, program] if mode == BECOME_HAPROXY => {
                Err(jobs::ingress::process::become_haproxy(&program.to_string_lossy()).into())
            }
            _ => return None,
        },
        _ => return None,
    };
    Some(result.unwrap_or_else(|error| {
        print_error(command, &error.to_string());
        ExitCode::FAILURE
    }))
}

fn launch(arguments: &[OsString]) -> Result<ExitCode> {
    if arguments == [rootless::LAUNCHER_MODE] {
        rootless::adopt()?;
    }
    Ok(match arguments {
        [mode] if mode == "docker" => containerizer::docker::proxy_main(),
        [mode] if mode == "oci" => containerizer::launch::oci::proxy_main(),
        _ => containerizer::launch::launch_main(run_executor),
    })
}

fn run_executor(arguments: CommandExecutorArgs) -> ExitStatus {
    let CommandExecutorArgs {
        runtime,
        user,
        home,
        environment,
        pipe,
        listener,
        agent_directory,
        spawner,
        logger,
        oom_score,
        file_limit,
        pod_link,
    } = arguments;
    match pod_link {
        Some(link) => {
            executor::container::main(link, runtime, environment, spawner, logger, oom_score, file_limit)
        }
        None => executor::task::main(ProcessContext {
            runtime,
            user,
            home,
            environment,
            pipe,
            listener,
            spawner,
            logger,
            oom_score,
            file_limit,
            agent_directory,
        }),
    }
}

fn inspect_journal(arguments: &[OsString]) -> Result<ExitCode> {
    match arguments {
        [component, directory] if component == "agent" => Ok(agent::checkpoint::verify(Path::new(directory))),
        [component, directory] if component == "master" => Ok(registry::disk::verify(Path::new(directory))),
        _ => Err(anyhow!("expected agent or master, and a directory")),
    }
}
