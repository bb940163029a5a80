//! `meseta secret`: lists, stores and removes secrets for tasks.

use std::io::{self, IsTerminal, Read};
use std::process::ExitCode;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::leader::{CLUSTER_FLAGS, client, get, post};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print, print_progress};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::output::units::{cell, items};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "secret",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the secrets, without their values; this is the default"),
        ("set NAME", "Store the bytes of standard input unchanged"),
        ("rm SECRET...", "Remove secrets; running tasks keep their values"),
    ],
    summary: "list, set or remove the secrets of tasks",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    CLUSTER_FLAGS,
    FlagGroup {
        title: "Set",
        flags: &[Flag::new(
            "principals",
            FlagKind::Text("NAME,..."),
            "Principals of the frameworks that may use the secret (default: as before, or only administrators)",
        )],
    },
    LIST_FLAGS,
    CLIENT_LOGGING,
];

/// Maximum size of a value that is read, in bytes. The master accepts less, and its error names the limit.
const MAX_INPUT_BYTES: u64 = 80 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
enum SecretAction {
    List,
    Set {
        name: String,
        /// Absent: as before.
        principals: Option<Vec<String>>,
    },
    Remove {
        names: Vec<String>,
    },
}

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("secret", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let action = parse(&flags).map_err(usage)?;
    if action != SecretAction::List {
        output::reject_flags(&flags, LIST_FLAGS, "list")?;
    }
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "secret", "ERROR")?;
    runtime::block_on(async {
        match action {
            SecretAction::List => {
                return output::show(&flags, async || {
                    Ok(listing(&get(&mut client, "/secrets", "cannot list the secrets").await?))
                })
                .await;
            }
            SecretAction::Set { name, principals } => {
                let mut body = match String::from_utf8(read_value()?) {
                    Ok(text) => json!({ "name": name, "value": text }),
                    Err(binary) => {
                        json!({ "name": name, "value_base64": BASE64_STANDARD.encode(binary.as_bytes()) })
                    }
                };
                if let Some(principals) = principals {
                    body["principals"] = principals.into();
                }
                post(&mut client, "/secrets/set", &body, &format!("cannot set secret {name}")).await?;
                print(&format!("secret {name} is set\n"));
            }
            SecretAction::Remove { names } => {
                for name in names {
                    let failure = format!("cannot remove secret {name}");
                    post(&mut client, "/secrets/remove", &json!({ "name": name }), &failure).await?;
                    print(&format!("secret {name} is removed\n"));
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Reads the value from standard input: other users can see the arguments of a process.
fn read_value() -> Result<Vec<u8>, CommandError> {
    let input = io::stdin();
    if input.is_terminal() {
        print_progress(COMMAND.name, "type the value, then Enter and Ctrl-D");
    }
    let mut value = Vec::new();
    let read = input.lock().take(MAX_INPUT_BYTES).read_to_end(&mut value);
    read.map_err(|error| format!("cannot read the value from standard input: {error}"))?;
    let is_one_line = value.strip_suffix(b"\n").is_some_and(|line| !line.contains(&b'\n'));
    if is_one_line && input.is_terminal() {
        // Enter ends the typing, and is no part of the value.
        value.pop();
    } else if is_one_line {
        print_progress(
            COMMAND.name,
            "the value ends with a newline, which tasks get too; for a password, use printf %s instead of echo",
        );
    }
    if value.is_empty() {
        return Err("the value is empty: write it to standard input".into());
    }
    Ok(value)
}

fn parse(flags: &Flags) -> Result<SecretAction, CommandError> {
    let arguments: Vec<&str> = flags.arguments.iter().map(String::as_str).collect();
    let (action, names) = arguments.split_first().map_or(("list", &[][..]), |(action, rest)| (*action, rest));
    if action != "set" && flags.text("principals").is_some() {
        return Err(flags.invalid("principals", "only 'meseta secret set' has this flag").into());
    }
    match (action, names) {
        ("list", []) => Ok(SecretAction::List),
        ("list", _) => Err("'meseta secret list' takes flags only".into()),
        ("set", [name]) => {
            let split =
                |names: &str| names.split(',').filter(|name| !name.is_empty()).map(Into::into).collect();
            Ok(SecretAction::Set {
                name: (*name).to_owned(),
                principals: flags.text("principals").map(split),
            })
        }
        ("set", _) => Err("expected 'meseta secret set NAME', with the value on standard input".into()),
        ("rm", []) => {
            Err("'meseta secret rm' needs one or more names; 'meseta secret list' shows them".into())
        }
        ("rm", names) => Ok(SecretAction::Remove { names: names.iter().map(ToString::to_string).collect() }),
        _ => Err(format!("unknown action 'meseta secret {action}': expected list, set or rm").into()),
    }
}

/// Formats the secrets of a master's response.
fn listing(response: &Value) -> Listing {
    let mut listing =
        Listing::new(&["NAME", "VERSION", "PRINCIPALS"], &[]).within(response.clone(), "secrets");
    for secret in items(&response["secrets"]) {
        listing.push(["name", "version", "principals"].map(|name| cell(&secret[name])), secret.clone());
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_parsed() {
        let parse = |arguments: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
            let flags =
                Flags::load("secret", FLAGS, Positional::Anywhere, &arguments, &FlagSources::default());
            parse(&flags.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
        };
        assert_eq!(parse(&[]), Ok(SecretAction::List));
        let set = |principals: Option<&[&str]>| {
            let principals = principals.map(|names| names.iter().map(ToString::to_string).collect());
            Ok(SecretAction::Set { name: "db".to_owned(), principals })
        };
        assert_eq!(parse(&["set", "db"]), set(None));
        assert_eq!(parse(&["set", "db", "--principals=a,b"]), set(Some(&["a", "b"])));
        assert_eq!(parse(&["rm", "db"]), Ok(SecretAction::Remove { names: vec!["db".to_owned()] }));
        for (arguments, expected) in [
            (&["set"][..], "expected 'meseta secret set NAME'"),
            (&["set", "db", "value"], "with the value on standard input"),
            (&["rm"], "one or more names"),
            (&["rm", "db", "--principals=a"], "only 'meseta secret set' has this flag"),
            (&["show"], "expected list, set or rm"),
        ] {
            let error = parse(arguments).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
        }
    }
}
