//! `meseta man --markdown`: writes the reference of all commands for the manual.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clap::{Arg, Command};

use super::help::{description, summary};
use super::pages::{self, ENVIRONMENT, FILES, GRAMMAR, SECTIONS};
use crate::arguments::grammar::{descend, paths};
use crate::arguments::spelling::for_display;
use crate::exit;

/// Flags that most commands share. The reference describes them once.
const CLUSTER_FLAGS: [&str; 3] = ["master", "context", "master_timeout"];

/// A flag that is the same in this many commands is described only under one of them.
const SHARED_FROM: usize = 3;

/// For each shared flag, by its item in a list of flags, the path of the command that describes it.
type Homes<'a> = BTreeMap<String, &'a [String]>;

/// Returns the reference of all commands in the tree `root`.
pub(super) fn reference(root: &Command) -> String {
    let mut text = format!("# Commands\n\n{}\n\n## Overview\n", escape(GRAMMAR));
    for section in SECTIONS {
        text += &format!("\n| {} | |\n|---|---|\n", section.title);
        text.extend(section.commands(root).map(|command| link_row("meseta", command)));
    }
    let client = displayed(root, &["status".to_owned()]);
    let is_shared = |flag: &&Arg| flag.get_long().is_some_and(|name| CLUSTER_FLAGS.contains(&name));
    let shared: Vec<String> = client.get_arguments().filter(is_shared).map(flag_item).collect();
    text += &format!("\n## Flags that select the cluster\n\n{}", shared.concat());
    for (title, entries) in [("Exit status", exit::MEANINGS), ("Environment", ENVIRONMENT), ("Files", FILES)]
    {
        text += &format!("\n## {title}\n\n");
        text.extend(entries.iter().map(|(term, meaning)| format!("- `{term}`: {}\n", escape(meaning))));
    }
    let mut paths = paths(root);
    paths.sort();
    let homes = homes(root, &paths);
    text.extend(paths.iter().map(|path| chapter(root, path, &shared, &homes)));
    text
}

/// Places each shared flag where readers look first: under the daily command with the most flags, such as `submit`.
fn homes<'a>(root: &Command, paths: &'a [Vec<String>]) -> Homes<'a> {
    let mut commands: Vec<(&[String], Command)> =
        paths.iter().map(|path| (path.as_slice(), displayed(root, path))).collect();
    commands.sort_by_key(|(path, command)| (path.len(), Reverse(visible_flags(command).count())));
    let mut users: BTreeMap<String, Vec<&[String]>> = BTreeMap::new();
    for (path, command) in &commands {
        for flag in visible_flags(command).filter(|flag| flag.get_long().is_some()) {
            users.entry(flag_item(flag)).or_default().push(path);
        }
    }
    users.retain(|_, paths| paths.len() >= SHARED_FROM);
    users.into_iter().map(|(item, paths)| (item, paths[0])).collect()
}

fn visible_flags(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|flag| !flag.is_hide_set())
}

fn displayed(root: &Command, path: &[String]) -> Command {
    let mut command = for_display(descend(root, path).clone()).bin_name(format!("meseta {}", path.join(" ")));
    command = command.subcommand_value_name("VERB");
    command.build();
    command
}

/// Describes one command or verb, without the `shared` items of its list of flags.
fn chapter(root: &Command, path: &[String], shared: &[String], homes: &Homes<'_>) -> String {
    let mut command = displayed(root, path);
    let name = format!("meseta {}", path.join(" "));
    let mut text = format!("\n#{} {name}\n\n{}\n", "#".repeat(path.len()), escape(&description(root, path)));
    text += &format!("\n```text\n{}\n```\n", command.render_usage());
    let examples = pages::examples(path);
    if !examples.is_empty() {
        text += &format!("\n```sh\n{}\n```\n", examples.join("\n"));
    }
    if command.has_subcommands() {
        text += "\n| Verbs | |\n|---|---|\n";
        let verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set());
        text.extend(verbs.map(|verb| link_row(&name, verb)));
    }
    let mut flags: Vec<&Arg> = visible_flags(&command).collect();
    let is_client = shared.iter().all(|item| flags.iter().any(|flag| flag_item(flag) == *item));
    flags.retain(|flag| !is_client || !shared.contains(&flag_item(flag)));
    let links = take_shared_flags(&mut flags, path, homes);
    while let Some(&first) = flags.first() {
        let heading = first.get_help_heading();
        text += &format!("\n**{}**\n\n", heading.unwrap_or("Arguments and flags"));
        text.extend(flags.extract_if(.., |flag| flag.get_help_heading() == heading).map(flag_item));
    }
    text += &links;
    if is_client {
        text += "\nThe [flags that select the cluster](#flags-that-select-the-cluster) apply.\n";
    }
    if let Some(notes) = command.get_after_help() {
        text += &format!("\n```text\n{notes}\n```\n");
    }
    text
}

/// Removes the flags that other commands describe, and returns paragraphs that name them and link there.
fn take_shared_flags(flags: &mut Vec<&Arg>, path: &[String], homes: &Homes<'_>) -> String {
    let mut names: BTreeMap<&[String], Vec<String>> = BTreeMap::new();
    flags.retain(|flag| match (homes.get(&flag_item(flag)), flag.get_long()) {
        (Some(&home), Some(name)) if home != path => {
            let short = flag.get_short().map(|letter| format!(" (`-{letter}`)")).unwrap_or_default();
            names.entry(home).or_default().push(format!("`--{name}`{short}"));
            false
        }
        _ => true,
    });
    let mut text = String::new();
    for (home, names) in names {
        let link = format!("[`{}`](#meseta-{})", home.join(" "), home.join("-"));
        text += &format!("\nFlags as for {link}: {}.\n", names.join(", "));
    }
    text
}

fn link_row(parent: &str, command: &Command) -> String {
    let name = command.get_name();
    format!("| [`{name}`](#{}-{name}) | {} |\n", parent.replace(' ', "-"), escape(&summary(command)))
}

fn flag_item(flag: &Arg) -> String {
    let short = flag.get_long().and(flag.get_short()).map(|letter| format!("`-{letter}`, "));
    let mut help = flag.get_long_help().or(flag.get_help()).map(ToString::to_string).unwrap_or_default();
    if flag.get_action().takes_values() {
        let values = flag.get_possible_values();
        let names: Vec<&str> =
            values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
        if !names.is_empty() && !flag.is_hide_possible_values_set() {
            help += &format!(" (values: {})", names.join(", "));
        }
        let defaults: Vec<_> =
            flag.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        if !defaults.is_empty() && !flag.is_hide_default_value_set() {
            help += &format!(" (default: {})", defaults.join(","));
        }
    }
    format!("- {}`{flag}`: {}\n", short.unwrap_or_default(), escape(&help).replace('\n', " "))
}

/// Protects the characters of plain text that have a meaning in Markdown.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if "\\<*|~".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}
