//! `meseta job plan` and `meseta submit` with an application are forms of `meseta up`, and have the flags of that command.

use std::path::Path;

use clap::Command;

use super::grammar::Selection;
use super::scan::{ItemKind, scan};
use crate::tasks::application::{default_files, is_application_file};

/// Selects `up` if the arguments of `plan` or `submit` are valid for it, and describe an application.
pub(super) fn redirect(root: &Command, selection: Selection) -> Selection {
    let verb = selection.path.last().map(String::as_str);
    let is_plan = verb == Some("plan");
    let Some(up) = root.find_subcommand("up").filter(|_| is_plan || verb == Some("submit")) else {
        return selection;
    };
    let mut further_flag = Some(if is_plan { "--dry_run" } else { "--no-wait" });
    let mut words = Vec::new();
    let mut files = Vec::new();
    for item in scan(up, &selection.arguments) {
        match item.kind {
            ItemKind::Positional => words.push(selection.arguments[item.position].clone()),
            ItemKind::Flag(used) if used.flag.get_id() == "file" => files.extend(used.value),
            ItemKind::Flag(used) if used.flag.get_id() == "wait" && !is_plan => further_flag = None,
            ItemKind::Flag(_) => {}
            ItemKind::UnknownFlag | ItemKind::Rest => return selection,
        }
    }
    // The first word decides, because a single job may have a file in YAML as an argument, or in `--file`.
    let is_application = match words.first().or(files.first()) {
        Some(path) => is_application_file(Path::new(path)),
        None => is_plan && !default_files().is_empty(),
    };
    if !is_application {
        return selection;
    }
    let arguments = further_flag.map(str::to_owned).into_iter().chain(selection.arguments).collect();
    Selection { path: vec!["up".to_owned()], arguments }
}
