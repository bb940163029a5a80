//! The commands of this crate in the tree of the command line.

use std::process::ExitCode;

use clap::{Args, Command};
use cli::CommandLine;
use cli::doctor::DoctorArgs;
use cli::exit::{self, FAILED, usage};
use cli::output::print_error;

use crate::agent::{self, AgentFlags};
use crate::backups::{BackupKeyFlags, BackupStatusFlags, CreateBackupFlags, InspectBackupFlags};
use crate::config::ConfigArgs;
use crate::discovery::{BalancerFlags, NameServerFlags};
use crate::doctor::examine_host;
use crate::flags::{self, FlagError, InvalidFlag};
use crate::local::{self, LocalFlags, LocalStatusFlags, LocalStopFlags};
use crate::master::log_entries::LogEntriesFlags;
use crate::master::recover::RecoverFlags;
use crate::master::repair::RepairFlags;
use crate::master::settings_commands::{ApplySettingsFlags, ShowSettingsFlags};
use crate::master::{self, MasterFlags};
use crate::migrate::MigrateArgs;
use crate::node::join_token;
use crate::process::log_store::STORE;
use crate::process::logging::LogFileError;
use crate::process::signals;
use crate::program::Program;
use crate::setup::{InitFlags, JoinHostFlags, LeaveFlags};
use crate::simulate::SimulateFlags;

/// Adds the commands of the daemons to the tree of the commands for users.
pub fn add_commands(root: Command) -> Command {
    let commands = [
        flags::command::<MasterFlags>(),
        flags::command::<AgentFlags>(),
        flags::command::<LocalFlags>().subcommands([
            local::start_command(),
            command::<LocalStatusFlags>("status"),
            command::<LocalStopFlags>("stop"),
        ]),
        command::<DoctorArgs>("doctor"),
    ];
    let of_host =
        [command::<JoinHostFlags>("join"), command::<LeaveFlags>("leave"), command::<ConfigArgs>("config")];
    root.subcommands(commands)
        .mut_subcommand("host", |host| host.subcommands(of_host))
        .mut_subcommand("cluster", add_cluster_verbs)
}

fn add_cluster_verbs(cluster: Command) -> Command {
    let of_master = [
        command::<RepairFlags>("repair"),
        command::<RecoverFlags>("recover"),
        command::<LogEntriesFlags>("log"),
    ];
    cluster.mut_subcommand("master", |master| master.subcommands(of_master)).subcommands([
        command::<InitFlags>("init"),
        command::<ShowSettingsFlags>("settings").subcommand(command::<ApplySettingsFlags>("apply")),
        command::<CreateBackupFlags>("backup").subcommands([
            command::<BackupKeyFlags>("key"),
            command::<BackupStatusFlags>("status"),
            command::<InspectBackupFlags>("inspect"),
        ]),
        command::<SimulateFlags>("simulate"),
        command::<MigrateArgs>("migrate"),
        command::<BalancerFlags>("lb"),
        command::<NameServerFlags>("dns"),
    ])
}

fn command<T: Args>(name: &'static str) -> Command {
    T::augment_args(Command::new(name))
}

/// Runs a command that [`add_commands`] has added, and prints its error. Returns `None` for any other
/// command.
pub fn run(line: &CommandLine, program: &Program) -> Option<ExitCode> {
    let path: Vec<&str> = line.path().iter().map(String::as_str).collect();
    let arguments = line.arguments();
    logins::ADVICE.install();
    cli::connection::use_configured_masters(agent::configured_masters);
    if matches!(path[..], ["master" | "agent"])
        && let Err(error) = join_token::hide(line.name(), arguments)
    {
        print_error(line.name(), &format!("other users can read --join_token in the process list: {error}"));
    }
    let result = match path[..] {
        ["master"] => with_stored_log(|| master::run(arguments, program)),
        ["agent"] => with_stored_log(|| agent::run(arguments, program)),
        ["local"] => local::run(arguments, program).map_err(failed_start),
        ["local", "start"] => local::start(arguments).map_err(failed_start),
        ["local", "status"] => line.parse_arguments().and_then(LocalStatusFlags::run),
        ["local", "stop"] => line.parse_arguments().and_then(LocalStopFlags::run),
        ["cluster", "simulate"] => line.parse_arguments().and_then(SimulateFlags::run),
        ["cluster", "dns"] => line.parse_arguments().and_then(NameServerFlags::run),
        ["cluster", "lb"] => line.parse_arguments().and_then(BalancerFlags::run),
        ["cluster", "master", "repair"] => line.parse_arguments().and_then(RepairFlags::run),
        ["cluster", "master", "recover"] => line.parse_arguments().and_then(RecoverFlags::run),
        ["cluster", "master", "log"] => line.parse_arguments().and_then(LogEntriesFlags::run),
        ["cluster", "settings"] => line.parse_arguments().and_then(ShowSettingsFlags::run),
        ["cluster", "settings", "apply"] => line.parse_arguments().and_then(ApplySettingsFlags::run),
        ["cluster", "backup"] => line.parse_arguments().and_then(CreateBackupFlags::run),
        ["cluster", "backup", "key"] => line.parse_arguments().and_then(BackupKeyFlags::run),
        ["cluster", "backup", "status"] => line.parse_arguments().and_then(BackupStatusFlags::run),
        ["cluster", "backup", "inspect"] => line.parse_arguments().and_then(InspectBackupFlags::run),
        ["doctor"] => line
            .parse_arguments()
            .and_then(|doctor: DoctorArgs| doctor.run(|work_dir| examine_host(work_dir, program))),
        ["cluster", "init"] => line.parse_arguments().and_then(|flags: InitFlags| flags.run(program)),
        ["host", "join"] => line.parse_arguments().and_then(|flags: JoinHostFlags| flags.run(program)),
        ["host", "leave"] => line.parse_arguments().and_then(|flags: LeaveFlags| flags.run(program)),
        ["host", "config"] => ConfigArgs::read(arguments).and_then(|command| command.run(program)),
        ["cluster", "migrate"] => MigrateArgs::read(arguments).run(),
        _ => return None,
    };
    Some(result.unwrap_or_else(|error| exit::report(line.typed_name(), &with_status(error))))
}

/// Runs a master or an agent, and completes its stored log with the error that ends it.
fn with_stored_log(daemon: impl FnOnce() -> anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
    signals::report_core_signals();
    let result = daemon();
    if let Err(error) = &result {
        // The caller prints the error, so the other destinations of the log must not get it.
        STORE.append(format!("{:.6} ERROR exit: {error}\n", jiff::Timestamp::now()).as_bytes());
    }
    STORE.wait_for_write();
    result.map_err(failed_start)
}

/// Source: Mesos, whose daemons exit with 1 whatever prevents their start.
fn failed_start(error: anyhow::Error) -> anyhow::Error {
    exit::ExitError::new(FAILED, error).into()
}

/// Gives the errors in flags the exit status that they have in the commands for users.
fn with_status(error: anyhow::Error) -> anyhow::Error {
    if error.is::<FlagError>() || error.is::<InvalidFlag>() || error.is::<LogFileError>() {
        return usage(error);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::{DaemonFlags, from_arguments};

    #[test]
    fn flags_have_unique_names_and_descriptions() {
        let cluster = Command::new("cluster").subcommand(Command::new("master"));
        let root = add_commands(Command::new("meseta").subcommands([cluster, Command::new("host")]));
        let verbs = root.get_subcommands().flat_map(Command::get_subcommands);
        for command in root.get_subcommands().chain(verbs) {
            for flag in command.get_arguments() {
                let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.starts_with(char::is_uppercase) && !help.ends_with('.'), "{flag:?}");
            }
        }
        root.debug_assert();
    }

    /// The sources know a flag by the name of its field, so that must be its name on the command line too.
    #[test]
    fn defaults_fill_the_struct_of_each_daemon() {
        fn check<T: DaemonFlags>() {
            for flag in flags::command::<T>().get_arguments() {
                assert_eq!(flag.get_long(), Some(flag.get_id().as_str()));
            }
            from_arguments::<T>(&["--work_dir=/w"]).unwrap().parse::<T>().unwrap();
        }
        check::<MasterFlags>();
        check::<AgentFlags>();
        check::<LocalFlags>();
    }
}
