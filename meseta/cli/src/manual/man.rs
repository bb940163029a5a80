//! `meseta man`: writes manual pages from the definitions of the commands.

use std::path::Path;
use std::process::ExitCode;

use super::help::{self, pages};
use super::leader::load_flags;
use super::{COMMANDS, Command, CommandError, find, print};
use crate::exit;
use crate::flags::{Flag, FlagGroup, FlagKind, help_and_default, name_and_value};

pub const COMMAND: Command = Command {
    name: "man",
    synopsis: "[COMMAND] [flags]",
    actions: &[],
    summary: "print or install the manual pages",
    flags: &[FlagGroup {
        title: "Output",
        flags: &[Flag::new("directory", FlagKind::Text("DIR"), "Write all pages to this directory")],
    }],
    hidden: false,
    run,
};

const ENVIRONMENT: &[(&str, &str)] = &[
    ("MESETA_CONTEXT", "Context to use in place of the current one"),
    ("MESETA_TOKEN", "Login, in place of that of the context"),
    ("MESOS_NAME", "Value of the flag --name, such as MESOS_MASTER"),
    ("NO_COLOR", "Turns colors off"),
];

const FILES: &[(&str, &str)] = &[
    ("~/.config/meseta/contexts.toml", "Clusters and their logins"),
    ("/etc/meseta/master.toml, /etc/meseta/agent.toml", "Flags of the daemons"),
];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    match (flags.text("directory").map(Path::new), &flags.arguments[..]) {
        (None, []) => print(&overview()),
        (None, words) => print(&page(help::topic(words)?)),
        (Some(directory), []) => {
            let commands = COMMANDS.iter().filter(|command| !command.hidden);
            let pages = commands.map(|command| (format!("meseta-{}.1", command.name), page(command)));
            for (name, text) in pages.chain([("meseta.1".to_owned(), overview())]) {
                let written = std::fs::create_dir_all(directory)
                    .and_then(|()| std::fs::write(directory.join(name), text));
                written.map_err(|error| format!("cannot write to {}: {error}", directory.display()))?;
            }
        }
        (Some(_), _) => return Err(exit::usage("--directory writes all pages, and takes no command")),
    }
    Ok(ExitCode::SUCCESS)
}

fn overview() -> String {
    let mut text = head("meseta", "a cluster manager", "meseta COMMAND [flags]");
    text += &format!(".SH DESCRIPTION\n{}\n.SH COMMANDS\n", escape(help::GRAMMAR));
    for (title, pages) in pages::SECTIONS {
        text += &format!(".SS {title}\n");
        let commands = pages.iter().filter_map(|(name, _)| find(name));
        text.extend(commands.map(|command| entry(&format!("meseta-{}(1)", command.name), command.summary)));
    }
    text + &section("EXIT STATUS", exit::MEANINGS)
        + &section("ENVIRONMENT", ENVIRONMENT)
        + &section("FILES", FILES)
}

fn page(command: &Command) -> String {
    let Command { name, summary, synopsis, actions, flags, .. } = command;
    let mut text = head(&format!("meseta-{name}"), summary, &format!("meseta {name} {synopsis}"));
    text.extend(help::manager_hint(command).map(|hint| format!(".PP\n{}\n", escape(&hint))));
    text += &section("ACTIONS", actions);
    text += if flags.is_empty() { "" } else { ".SH OPTIONS\n" };
    for group in *flags {
        text += &format!(".SS {}\n", escape(group.title));
        text.extend(group.flags.iter().map(|flag| match flag.kind {
            FlagKind::Mesos(_) => entry(&format!("--{}", flag.name), flag.help),
            _ => entry(&name_and_value(flag), &help_and_default(flag)),
        }));
    }
    text += &section("EXIT STATUS", help::exit_statuses(command));
    text + &format!(
        ".SH EXAMPLES\n.nf\n{}\n.fi\n.SH SEE ALSO\n.BR meseta (1)\n",
        escape(&pages::examples(name).join("\n"))
    )
}

fn head(name: &str, summary: &str, synopsis: &str) -> String {
    let title =
        format!(".TH {} 1 \"\" \"Meseta {}\"\n.nh\n.ad l", name.to_uppercase(), env!("CARGO_PKG_VERSION"));
    format!("{title}\n.SH NAME\n{name} \\- {summary}\n.SH SYNOPSIS\n{}\n", escape(synopsis))
}

fn section(title: &str, entries: &[(&str, &str)]) -> String {
    let entries: String = entries.iter().map(|(term, text)| entry(term, text)).collect();
    if entries.is_empty() { entries } else { format!(".SH {title}\n{entries}") }
}

fn entry(term: &str, text: &str) -> String {
    format!(".TP\n\\fB{}\\fR\n\\&{}\n", escape(term), escape(text))
}

/// Escapes the characters that roff would interpret, or replace by typographic ones.
fn escape(text: &str) -> String {
    text.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq").replace('~', "\\(ti")
}
