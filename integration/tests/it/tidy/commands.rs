//! Messages, comments and documents must name commands that exist.

use std::collections::BTreeSet;

use super::{Source, assert_no_problems, files_with, root};

/// Files that show wrong or former commands on purpose.
const EXEMPT: [&str; 2] = ["meseta/cli/src/arguments/", "integration/tests/it/tidy/"];
/// Commands that the reference omits: those of Slurm, and those with which the program starts itself.
const UNLISTED: [&str; 7] = ["slurm", "sbatch", "sinfo", "launch", "fetch", "resolve", "network-process"];

/// Returns the commands in the headings of the generated reference, such as `host drain`.
fn known_commands(reference: &str) -> BTreeSet<&str> {
    reference.lines().filter_map(|line| Some(line.split_once("# meseta ")?.1)).collect()
}

/// Returns the first words of a command line if they name no command.
fn unknown_start(line: &str, known: &BTreeSet<&str>) -> Option<String> {
    let is_word = |word: &&str| {
        word.starts_with(char::is_lowercase)
            && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-')
    };
    // `meseta/tests/it/manual.rs` checks these against the program, because they can also name pages of the manual.
    if line.starts_with("help ") {
        return None;
    }
    let mut path = String::new();
    for word in line.split(' ').take_while(is_word) {
        path.push_str(word);
        if UNLISTED.contains(&path.as_str()) {
            return None;
        }
        if !known.contains(path.as_str()) {
            return Some(path);
        }
        path.push(' ');
        if !known.iter().any(|longer| longer.starts_with(&path)) {
            break;
        }
    }
    None
}

fn unknown_commands(sources: &[Source], known: &BTreeSet<&str>) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in
        sources.iter().filter(|source| !EXEMPT.iter().any(|start| source.path.starts_with(start)))
    {
        // Tests expect this answer to a wrong command.
        let text = text.replace("unknown action 'meseta", "");
        for start in ["'meseta ", "`meseta ", "$ meseta ", "\nmeseta ", "sudo meseta "] {
            for rest in text.split(start).skip(1) {
                let line = rest.split(['\'', '`', '\n']).next().unwrap_or_default();
                problems.extend(
                    unknown_start(line, known)
                        .map(|command| format!("{path}: there is no 'meseta {command}'")),
                );
            }
        }
    }
    problems
}

#[test]
fn named_commands_exist() {
    let reference = std::fs::read_to_string(root().join("docs/reference/commands.md")).unwrap();
    let sources = files_with(&[".rs", ".md", ".js", ".py", ".sh", ".toml"]);
    assert_no_problems(&unknown_commands(&sources, &known_commands(&reference)));
}

#[test]
fn unknown_commands_are_found() {
    let known = known_commands("## meseta host\n### meseta host drain\n");
    let sources = [Source::new("a.md", "Use `meseta host drain seven`, not 'meseta host empty'.")];
    assert_eq!(unknown_commands(&sources, &known), ["a.md: there is no 'meseta host empty'"]);
}
