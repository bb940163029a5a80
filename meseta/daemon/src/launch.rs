//! `meseta launch`: process with which an agent starts the containers of executors.

use std::path::PathBuf;
use std::process::ExitCode;

use executor::command::ProcessContext;

use super::{Command, CommandError};

pub const COMMAND: Command = Command {
    name: "launch",
    synopsis: "",
    actions: &[],
    summary: "set up a container and run its executor (started by agents)",
    flags: &[],
    hidden: true,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    match arguments {
        // `meseta bench` measures in this way how fast the kernel alone starts processes.
        [mode, count, cgroups @ ..] if mode == "baseline" => {
            let cgroups: Vec<PathBuf> = cgroups.iter().map(PathBuf::from).collect();
            agent::launch::baseline(count.parse()?, &cgroups)?;
            Ok(ExitCode::SUCCESS)
        }
        [mode] if mode == "docker" => Ok(agent::containerizer::docker::proxy_main()),
        _ => Ok(agent::launch::launch_main(
            |agent::launch::CommandExecutorArgs { environment, pipe, listener, agent_directory }| {
                let context = ProcessContext { environment, pipe, listener };
                match agent_directory {
                    Some(directory) => executor::pod::main(context, directory),
                    None => executor::command::main(context),
                }
            },
        )),
    }
}
