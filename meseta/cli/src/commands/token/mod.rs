//! `meseta token`: lists, creates, revokes and rotates tokens.

mod table;

use std::process::ExitCode;
use std::time::Duration;

use libactor::login::Token;
use protocol::UnixTime;
use serde_json::{Value, json};

use super::leader::{CLUSTER_FLAGS, client, get, post};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print, print_progress};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::output::{self, LIST_FLAGS};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "token",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the tokens, without their secrets; this is the default"),
        ("create", "Create a token and print it, once"),
        ("revoke TOKEN...", "Reject tokens from now on"),
        (
            "rotate",
            "Replace the join tokens in the work directories of the masters, for example after the theft of a host",
        ),
    ],
    summary: "list, create or revoke the tokens of people, frameworks and nodes",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    CLUSTER_FLAGS,
    FlagGroup {
        title: "Create",
        flags: &[
            Flag::new("principal", FlagKind::Text("NAME"), "Person or framework that uses the token"),
            Flag::new(
                "role",
                FlagKind::OneOf(&["admin", "operator", "framework", "viewer", "agent", "master"]),
                "Rights of the token; with agent or master, it admits nodes to the cluster",
            ),
            Flag::new("expires", FlagKind::Duration, "Time until the token expires (default: never)"),
            Flag::new(
                "uses",
                FlagKind::Number,
                "Number of nodes that can join with the token (default: any)",
            ),
        ],
    },
    LIST_FLAGS,
    CLIENT_LOGGING,
];

/// Flags of `meseta token create`.
const CREATE_FLAGS: [&str; 4] = ["principal", "role", "expires", "uses"];

#[derive(Clone, Debug, PartialEq, Eq)]
enum TokenAction {
    List,
    Create {
        /// Body of the request.
        body: Value,
    },
    Revoke {
        /// IDs of tokens.
        ids: Vec<String>,
    },
    Rotate,
}

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("token", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let action = parse(&flags).map_err(usage)?;
    if matches!(action, TokenAction::Revoke { .. } | TokenAction::Rotate) {
        output::reject_flags(&flags, LIST_FLAGS, "list")?;
    }
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "token", "ERROR")?;
    runtime::block_on(async {
        match action {
            TokenAction::List => {
                let fetch = async || {
                    let tokens = get(&mut client, "/tokens", "cannot list the tokens").await?;
                    Ok(table::listing(&tokens, UnixTime(client.clock.now().as_nanos())))
                };
                return output::show(&flags, fetch).await;
            }
            TokenAction::Create { body } => {
                let token = post(&mut client, "/tokens/create", &body, "cannot create the token").await?;
                if let Some(text) = output::structured(&flags, &token) {
                    print(&text);
                } else {
                    let text = |name: &str| token[name].as_str().unwrap_or_default();
                    let (id, principal, role) = (text("id"), text("principal"), text("role"));
                    let hint = format!("token {id} of {principal} ({role}); it cannot be shown again:");
                    print_progress(COMMAND.name, &hint);
                    print(&format!("{}\n", text("token")));
                }
            }
            TokenAction::Revoke { ids } => {
                for id in ids {
                    let failure = format!("cannot revoke token {id}");
                    post(&mut client, "/tokens/revoke", &json!({ "id": id }), &failure).await?;
                    print(&format!("token {id} is revoked\n"));
                }
            }
            TokenAction::Rotate => {
                post(&mut client, "/tokens/rotate", &json!({}), "cannot replace the join tokens").await?;
                print("the join tokens are replaced; nodes that have joined need no new one\n");
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn parse(flags: &Flags) -> Result<TokenAction, CommandError> {
    let arguments: Vec<&str> = flags.arguments.iter().map(String::as_str).collect();
    let (action, names) = arguments.split_first().map_or(("list", &[][..]), |(action, rest)| (*action, rest));
    if action != "create"
        && let Some(name) = CREATE_FLAGS.into_iter().find(|name| flags.text(name).is_some())
    {
        return Err(flags.invalid(name, "only 'meseta token create' has this flag").into());
    }
    match action {
        "list" | "create" | "rotate" if !names.is_empty() => {
            Err(format!("'meseta token {action}' takes flags only").into())
        }
        "list" => Ok(TokenAction::List),
        "create" => Ok(TokenAction::Create { body: token_body(flags)? }),
        "rotate" => Ok(TokenAction::Rotate),
        "revoke" if names.is_empty() => {
            Err("'meseta token revoke' needs one or more IDs; 'meseta token list' shows them".into())
        }
        "revoke" => Ok(TokenAction::Revoke { ids: names.iter().map(|name| token_id(name)).collect() }),
        _ => {
            Err(format!("unknown action 'meseta token {action}': expected list, create, revoke or rotate")
                .into())
        }
    }
}

/// Returns the request for a new token. The master checks the rest.
fn token_body(flags: &Flags) -> Result<Value, CommandError> {
    let mut body = json!({ "role": flags.required("role")? });
    if let Some(principal) = flags.text("principal") {
        body["principal"] = principal.into();
    }
    if let Some(expires) = flags.duration("expires") {
        if expires < Duration::from_secs(1) {
            return Err(flags.invalid("expires", "expected at least one second").into());
        }
        body["lifetime_secs"] = expires.as_secs().into();
    }
    if let Some(uses) = flags.parsed::<u32>("uses") {
        body["uses"] = uses.into();
    }
    Ok(body)
}

/// Returns the ID in an argument, which may also be a whole token. Its secret must not appear in messages.
fn token_id(argument: &str) -> String {
    argument.parse::<Token>().map_or_else(|_| argument.to_owned(), |token| token.id().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_arguments(arguments: &[&str]) -> Result<TokenAction, String> {
        let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let flags = Flags::load("token", FLAGS, Positional::Anywhere, &arguments, &FlagSources::default());
        parse(&flags.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
    }

    #[test]
    fn arguments_are_parsed() {
        assert_eq!(parse_arguments(&[]), Ok(TokenAction::List));
        let create = ["create", "--role=agent", "--expires=2mins", "--uses=3"];
        let body = json!({ "role": "agent", "lifetime_secs": 120, "uses": 3 });
        assert_eq!(parse_arguments(&create), Ok(TokenAction::Create { body }));
        let token = Token::generate().unwrap();
        let ids = vec!["abcdefgh".to_owned(), token.id().to_owned()];
        assert_eq!(
            parse_arguments(&["revoke", "abcdefgh", &token.to_string()]),
            Ok(TokenAction::Revoke { ids })
        );
        for (arguments, expected) in [
            (&["create"][..], "role"),
            (&["create", "--role=root"], "role"),
            (&["create", "--role=admin", "--expires=10ms"], "at least one second"),
            (&["list", "--uses=3"], "only 'meseta token create' has this flag"),
            (&["list", "x"], "takes flags only"),
            (&["revoke"], "needs one or more IDs"),
            (&["delete"], "expected list, create, revoke or rotate"),
        ] {
            let error = parse_arguments(arguments).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
        }
    }
}
