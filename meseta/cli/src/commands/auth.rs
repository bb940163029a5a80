//! `meseta auth`: explains who may do what.

use std::process::ExitCode;

use serde::Deserialize;
use serde_json::json;

use super::leader::{CONNECTION_FLAGS, client};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::master_client::Request;
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "auth",
    synopsis: "can-i ACTION [OBJECT] [flags]",
    actions: &[(
        "can-i ACTION [OBJECT]",
        "Tell whether the leading master permits an action, such as 'run_tasks root', and why; exit status 1 if not",
    )],
    summary: "explain permissions",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    FlagGroup {
        title: "Subject",
        flags: &[
            Flag::new("as", FlagKind::Text("PRINCIPAL"), "Principal to ask about (default: your own login)"),
            Flag::new(
                "role",
                FlagKind::OneOf(&["admin", "operator", "framework", "viewer"]),
                "Role of the principal (default with --as: framework)",
            ),
        ],
    },
    CONNECTION_FLAGS,
    CLIENT_LOGGING,
];

/// Response of the master.
#[derive(Debug, Deserialize)]
struct Explanation {
    allowed: bool,
    explanation: String,
}

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("auth", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let arguments: Vec<&str> = flags.arguments.iter().map(String::as_str).collect();
    let (action, object) = match arguments[..] {
        ["can-i", action] => (action, None),
        ["can-i", action, object] => (action, Some(object)),
        _ => {
            return Err(usage("expected 'can-i ACTION [OBJECT]', such as 'can-i run_tasks root --as=alice'"));
        }
    };
    let (principal, role) = (flags.text("as"), flags.text("role"));
    let body =
        json!({ "action": action, "object": object, "principal": principal, "role": role }).to_string();
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "auth", "ERROR")?;
    let request = Request::Post { path: "/can-i", body };
    let response = runtime::block_on(client.ask_leader(&request))?;
    if response.status != 200 {
        return Err(response.body.into());
    }
    let answer: Explanation = serde_json::from_str(&response.body)
        .map_err(|error| format!("the response of the master can't be read: {error}"))?;
    print(&format!("{}: {}\n", if answer.allowed { "yes" } else { "no" }, answer.explanation));
    Ok(if answer.allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
