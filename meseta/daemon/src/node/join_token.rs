//! The token with which a daemon joins a cluster. It must not stay in the command line, which every user of
//! the host can read in the process list.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use clap::Args;
use libactor::login::{ParseTokenError, Token};

use crate::flags::parsers::SecretText;
use crate::flags::{InvalidFlag, invalid};

/// Variable that sets `--join_token`. Only the user of the process and root can read its environment.
const VARIABLE: &str = "MESOS_JOIN_TOKEN";

/// The flag with the join token.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Security")]
pub struct JoinFlags {
    /// Token for joining a cluster, or a file that contains it; run 'meseta auth token' on a master's host to see it.
    #[arg(long, value_name = "TOKEN")]
    join_token: Option<SecretText>,
}

impl JoinFlags {
    /// Returns the token, which the flag contains or whose file it names.
    ///
    /// # Errors
    /// The text is not a token, or the file cannot be read.
    pub fn token(&self) -> Result<Option<Token>, InvalidFlag> {
        let given = self.join_token.as_ref().map_or("", |secret| secret.0.as_str());
        if given.is_empty() {
            return Ok(None);
        }
        let text = if given.contains('/') {
            match std::fs::read_to_string(given.trim_start_matches("file://")) {
                Ok(text) => text,
                // The token is only needed once, and may have been removed since.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(invalid("join_token", error)),
            }
        } else {
            given.to_owned()
        };
        text.parse().map(Some).map_err(|error: ParseTokenError| invalid("join_token", error))
    }
}

/// Moves the token of `--join_token` to the environment: replaces this process by one with other arguments.
/// Does nothing if the value is a file.
///
/// # Errors
/// The program cannot be started again.
pub fn hide(command: &str, arguments: &[String]) -> io::Result<()> {
    let Some((token, others)) = split(arguments) else { return Ok(()) };
    let name = std::env::args_os().next().unwrap_or_else(|| "meseta".into());
    let mut program = Command::new(std::env::current_exe()?);
    Err(program.arg0(name).arg(command).args(others).env(VARIABLE, token).exec())
}

/// Returns the token and all other arguments, if there is a token.
fn split(arguments: &[String]) -> Option<(String, Vec<String>)> {
    let mut token = None;
    let mut others = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let (name, value) =
            argument.split_once('=').map_or((&**argument, None), |(name, value)| (name, Some(value)));
        if name.replace('-', "_") == "__join_token" {
            token = value.map(str::to_owned).or_else(|| arguments.next().cloned());
        } else {
            others.push(argument.clone());
        }
    }
    Some((token.filter(|token| token.parse::<Token>().is_ok())?, others))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tokens_are_removed_from_the_arguments() {
        let arguments = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let token = Token::generate().unwrap().to_string();
        let others = arguments("--port=1 --work_dir /a=b");
        for given in [
            format!("--port=1 --join_token={token} --work_dir /a=b"),
            format!("--port=1 --work_dir /a=b --join-token {token}"),
            format!("--join_token=/file --port=1 --work_dir /a=b --join_token={token}"),
        ] {
            assert_eq!(split(&arguments(&given)), Some((token.clone(), others.clone())), "{given}");
        }
        for given in ["--port=1", "--join_token=/run/secrets/token", "--join_token=", "--join_token", ""] {
            assert_eq!(split(&arguments(given)), None, "{given}");
        }
    }
}
