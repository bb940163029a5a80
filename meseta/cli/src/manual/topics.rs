//! The pages of the manual, which are a part of the program: `meseta help TOPIC`.

use std::io::{IsTerminal as _, Write as _};
use std::process::{Command, Stdio};

use crate::exit::{not_found, usage};
use crate::output::print;

/// Maximum number of lines that a search shows of one page.
const MAX_MATCHES: usize = 3;

/// A page of the manual.
#[derive(Clone, Copy, Debug)]
pub struct ManualTopic {
    /// The path in the manual without `.md`, such as `jobs/storage`.
    pub name: &'static str,
    /// The page in Markdown, with commands in place of its links.
    pub text: &'static str,
}

/// Returns the page with a name, with this last part of its name, or with this file in the repository.
///
/// # Errors
/// Several pages have such a last part.
pub(super) fn find<'a>(topics: &'a [ManualTopic], typed: &str) -> anyhow::Result<Option<&'a ManualTopic>> {
    let name = typed.trim_start_matches("docs/").trim_end_matches(".md").to_lowercase();
    if let Some(topic) = topics.iter().find(|topic| topic.name == name) {
        return Ok(Some(topic));
    }
    let with_end = Vec::from_iter(topics.iter().filter(|topic| topic.name.rsplit('/').next() == Some(&name)));
    if with_end.len() > 1 {
        let commands = Vec::from_iter(with_end.iter().map(|topic| format!("'meseta help {}'", topic.name)));
        return Err(usage(format!("the manual has several such pages: use {}", commands.join(" or "))));
    }
    Ok(with_end.first().copied())
}

/// Lists the pages that contain a text, each with its first matching lines. Pages with more matches come first.
///
/// # Errors
/// No page contains the text.
pub(super) fn search(topics: &[ManualTopic], wanted: &str) -> anyhow::Result<String> {
    let folded = wanted.to_lowercase();
    let matches =
        |topic: &ManualTopic| topic.text.lines().filter(|line| line.to_lowercase().contains(&folded));
    let mut found = Vec::from_iter(topics.iter().filter(|topic| matches(topic).next().is_some()));
    found.sort_by_cached_key(|topic| std::cmp::Reverse(matches(topic).count()));
    if found.is_empty() {
        return Err(not_found(format!("no page contains '{wanted}'; 'meseta help manual' lists all pages")));
    }
    let mut text = String::new();
    for topic in found {
        text += &format!("meseta help {}\n", topic.name);
        for line in matches(topic).take(MAX_MATCHES) {
            text += &format!("    {}\n", line.trim());
        }
    }
    Ok(text)
}

/// Prints a long text. In a terminal, it uses the user's pager if that is installed.
pub(super) fn show(text: &str) {
    if !std::io::stdout().is_terminal() || show_in_pager(text).is_none() {
        print(text);
    }
}

fn show_in_pager(text: &str) -> Option<()> {
    let line = std::env::var("PAGER").unwrap_or_else(|_| "less -FKX".to_owned());
    let mut words = line.split_whitespace();
    let mut pager = Command::new(words.next()?).args(words).stdin(Stdio::piped()).spawn().ok()?;
    if let Some(mut input) = pager.stdin.take() {
        // The reader may quit before the end of the text.
        let _ = input.write_all(text.as_bytes());
    }
    pager.wait().ok().map(drop)
}
