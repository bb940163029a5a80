//! `meseta job ssh`: a shell in a task, or an SSH server for it on the standard streams.
//!
//! The server runs on the user's host, as the `ProxyCommand` of `ssh`. It turns each channel into a session of the agent,
//! so a job needs neither an SSH daemon nor keys, and the user has exactly the rights of `meseta exec`.

mod channel;
mod server;

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::process::ExitCode;

use clap::Args;
use protocol::interactive::SessionTool;

use super::container::ContainerFlags;
use super::exec::{LocalStreams, run_in};
use crate::exit::usage;

/// The end of the host names that the printed configuration matches.
const HOST_SUFFIX: &str = ".meseta";

/// The arguments of `meseta job ssh`.
#[derive(Debug, Args)]
pub struct SshArgs {
    /// A job's name or number, or a task ID
    #[arg(value_name = "TASK")]
    name: Option<String>,
    /// Command for the task's shell (default: an interactive shell)
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    program: Vec<String>,
    /// Print the lines for ~/.ssh/config with which ssh, rsync, scp and editors reach JOB.meseta
    #[arg(long)]
    print_config: bool,
    /// Serve SSH on the standard streams (default: only if the input comes from an SSH client)
    #[arg(long)]
    stdio: bool,
    #[command(flatten)]
    target: ContainerFlags,
}

impl SshArgs {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let host = match &self.name {
            None if self.print_config => return print_config(),
            None => return Err(usage("expected a job, such as 'meseta job ssh train', or --print_config")),
            Some(_) if self.print_config => {
                return Err(usage("--print_config covers all jobs; remove the name"));
            }
            Some(host) => JobHost::parse(host),
        };
        let has_command = !self.program.is_empty();
        if self.stdio && has_command {
            return Err(usage("with --stdio, the SSH client chooses the command; remove it here"));
        }
        self.target.rank = host.rank.or(self.target.rank);
        let container = self.target.reach(host.name)?;
        if self.stdio || (!has_command && is_proxy_command()?) {
            return crate::block_on(server::serve(container)).map(|()| ExitCode::SUCCESS);
        }
        let arguments = if has_command { vec!["-c".to_owned(), self.program.join(" ")] } else { Vec::new() };
        let streams =
            LocalStreams { has_input: true, has_terminal: !has_command && io::stdin().is_terminal() };
        run_in(&container, SessionTool::Shell(arguments).to_command(), streams).map(ExitCode::from)
    }
}

/// The parts of a host name such as `train.rank1.meseta`.
struct JobHost<'a> {
    name: &'a str,
    rank: Option<u32>,
}

impl<'a> JobHost<'a> {
    fn parse(host: &'a str) -> Self {
        let Some(name) = host.strip_suffix(HOST_SUFFIX) else { return Self { name: host, rank: None } };
        match name.rsplit_once(".rank").map(|(job, rank)| (job, rank.parse())) {
            Some((name, Ok(rank))) => Self { name, rank: Some(rank) },
            _ => Self { name, rank: None },
        }
    }
}

/// Reports whether the input starts with the greeting of an SSH client. The input remains unread.
fn is_proxy_command() -> io::Result<bool> {
    Ok(!io::stdin().is_terminal() && io::stdin().lock().fill_buf()?.starts_with(b"SSH-"))
}

/// Prints a section of `~/.ssh/config` that repeats the other flags of this command.
fn print_config() -> anyhow::Result<ExitCode> {
    // Editors often have another PATH than the user's shell.
    let mut words = vec![quoted(&std::env::current_exe()?.to_string_lossy())];
    let others =
        std::env::args().skip(1).filter(|word| !word.replace('-', "_").starts_with("__print_config"));
    words.extend(others.map(|word| quoted(&word)));
    let mut output = io::stdout().lock();
    writeln!(output, "Host *{HOST_SUFFIX}")?;
    writeln!(output, "    ProxyCommand {} --stdio '%n'", words.join(" "))?;
    for option in ["StrictHostKeyChecking no", "UserKnownHostsFile /dev/null", "LogLevel ERROR"] {
        writeln!(output, "    {option}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Protects a word from the expansions of `ssh`, and then from those of a shell.
fn quoted(word: &str) -> String {
    if word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/-_=:.,".contains(letter)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('%', "%%").replace('\'', r"'\''"))
}
