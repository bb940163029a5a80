//! `meseta secret`: lists, stores and removes secrets for tasks.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Read as _};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use api::secrets::{SecretEffect, SecretName, SecretReceipt, SetSecret};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Subcommand;
use client::Client;

use super::common::ViewArgs;
use crate::connection::ConnectionArgs;
use crate::output::{Listing, print, print_progress};

/// Maximum size of a value that is read, in bytes. The master accepts less, and its error names the limit.
pub(crate) const MAX_INPUT_BYTES: u64 = 80 << 10;

/// The verbs of `meseta secret`.
#[derive(Debug, Subcommand)]
pub enum SecretVerb {
    /// List the secrets, without their values; this is the default
    List(ViewArgs),
    /// Store standard input as a secret, unchanged, and update the services that use it
    #[command(override_usage = "meseta secret set [OPTIONS] <NAME> < FILE")]
    Set {
        /// The name by which tasks refer to the secret
        name: String,
        /// Team that owns the secret, unless its name is NAME@TEAM [default: your personal team]
        #[arg(long, env = "MESETA_TEAM")]
        team: Option<String>,
        /// Administrators only: users to share the secret with, if no team owns it [default: unchanged]
        #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
        principals: Option<Vec<String>>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Remove secrets that no job uses
    Rm {
        /// The names of the secrets
        #[arg(required = true, value_name = "SECRET")]
        names: Vec<String>,
        /// Remove a secret even if jobs use it; their running tasks keep its value, but new tasks fail
        #[arg(long)]
        force: bool,
        /// Team that owns the secret, unless its name is NAME@TEAM [default: your personal team]
        #[arg(long, env = "MESETA_TEAM")]
        team: Option<String>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

impl SecretVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => return view.show(listing),
            Self::Set { name, team, principals, connection } => {
                let client = connection.connect()?;
                let request = request(qualified(&name, team), read_value()?, principals);
                let receipt =
                    client.set_secret(&request).with_context(|| format!("cannot set secret {name}"))?;
                print(&receipt_text(&name, &receipt));
            }
            Self::Rm { names, force, team, connection } => {
                let client = connection.connect()?;
                for name in names {
                    let secret = qualified(&name, team.clone());
                    client
                        .remove_secret(&secret, force)
                        .with_context(|| format!("cannot remove secret {name}"))?;
                    print(&format!("secret {name} is removed\n"));
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn receipt_text(name: &str, receipt: &SecretReceipt) -> String {
    let remark = if receipt.unchanged { "; its value is the same as before" } else { "" };
    let mut text = format!("secret {name} is set{remark}\n");
    for one in &receipt.jobs {
        let effect = match one.effect {
            SecretEffect::Update => "is being updated",
            SecretEffect::Rewrite => "gets new files without a restart",
            SecretEffect::NextUse => "is not restarted, and gets the new value when it next reads the secret",
        };
        text += &format!("  {} {effect}\n", one.job);
    }
    text
}

/// Splits `NAME@TEAM`. A name without a team belongs to that of the flag.
fn qualified(argument: &str, flag: Option<String>) -> SecretName {
    match argument.split_once('@') {
        Some((name, team)) => SecretName { name: name.to_owned(), team: Some(team.to_owned()) },
        None => SecretName { name: argument.to_owned(), team: flag },
    }
}

/// Returns the request that stores a text or binary data.
pub(crate) fn request(
    SecretName { name, team }: SecretName,
    value: Vec<u8>,
    principals: Option<Vec<String>>,
) -> SetSecret {
    // `--principals=` leaves the secret to the administrators.
    let principals = principals.map(|names| names.into_iter().filter(|name| !name.is_empty()));
    let mut request =
        SetSecret { name, team, principals: principals.map(BTreeSet::from_iter), ..SetSecret::default() };
    match String::from_utf8(value) {
        Ok(text) => request.value = Some(text),
        Err(binary) => request.value_base64 = Some(BASE64_STANDARD.encode(binary.as_bytes())),
    }
    request
}

/// Reads the value from standard input: other users can see the arguments of a process.
fn read_value() -> anyhow::Result<Vec<u8>> {
    let input = io::stdin();
    if input.is_terminal() {
        print_progress("secret", "type the value, then Enter and Ctrl-D");
    }
    let mut value = Vec::new();
    let read = input.lock().take(MAX_INPUT_BYTES).read_to_end(&mut value);
    read.context("cannot read the value from standard input")?;
    let is_one_line = value.strip_suffix(b"\n").is_some_and(|line| !line.contains(&b'\n'));
    if is_one_line && input.is_terminal() {
        // Enter ends the typing, and is no part of the value.
        value.pop();
    } else if is_one_line {
        print_progress(
            "secret",
            "the value ends with a newline, which tasks get too; for a password, use printf %s instead of echo",
        );
    }
    ensure!(!value.is_empty(), "the value is empty: write it to standard input");
    Ok(value)
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let list = client.secrets().context("cannot list the secrets")?;
    let mut listing = Listing::new(&["NAME", "VERSION", "PRINCIPALS"], &[]).within(&list, "secrets");
    for secret in &list.secrets {
        let principals: Vec<&str> = secret.principals.iter().map(String::as_str).collect();
        let name = match secret.team.as_str() {
            "default" => secret.name.clone(),
            team => format!("{}@{team}", secret.name),
        };
        listing.push([name, secret.version.to_string(), principals.join(",")], secret);
    }
    Ok(listing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserCommand;
    use crate::arguments::tests::{parse, rejection};

    #[test]
    fn arguments_are_parsed() {
        let principals = |line| match parse(line).unwrap() {
            UserCommand::Secret(SecretVerb::Set { name, principals, .. }) => {
                request(qualified(&name, None), Vec::new(), principals).principals.map(Vec::from_iter)
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(principals("secret set db"), None);
        assert_eq!(principals("secret set db --principals="), Some(Vec::new()));
        assert_eq!(principals("secret set db --principals=a,b"), Some(vec!["a".into(), "b".into()]));
        for (line, expected) in [
            ("secret set", "<NAME> is missing"),
            (
                "secret set db value",
                "too many arguments; expected 'meseta secret set [OPTIONS] <NAME> < FILE'",
            ),
            ("secret rm", "<SECRET>... is missing"),
            ("secret rm db --principals=a", "unknown flag '--principals'"),
            ("secret show", "expected list, set, rm"),
        ] {
            let message = rejection(line);
            assert!(message.contains(expected), "{line}: {message}");
        }
    }
}
