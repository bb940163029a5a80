//! Reads files of variables. Source: the Compose specification, "Env_file format".

use std::collections::BTreeMap;
use std::path::Path;

use super::variables::Interpolation;
use crate::remarks::RemarkLog;

/// A file with lines of the form `NAME=VALUE`.
pub(crate) struct EnvFile<'a> {
    pub path: &'a Path,
    pub text: &'a str,
    /// Whether quotes, comments after a value, and `$` have no meaning.
    pub is_raw: bool,
}

impl EnvFile<'_> {
    /// Adds the file's variables to `values`. They can refer to `outer` ones, and to earlier ones.
    pub(crate) fn read_into(
        &self,
        values: &mut BTreeMap<String, String>,
        outer: &BTreeMap<String, String>,
        log: &RemarkLog,
    ) {
        let mut lines = self.text.lines().enumerate();
        while let Some((index, line)) = lines.next() {
            let line = line.trim_start();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let line = line.strip_prefix("export ").unwrap_or(line);
            let mut parts = line.splitn(2, ['=', ':']);
            let name = parts.next().unwrap_or_default().trim();
            let scopes = [outer, &*values];
            let context = Interpolation { scopes: &scopes, file: self.path, line: index + 1, log };
            let value = match parts.next() {
                _ if name.is_empty() || name.contains(char::is_whitespace) => {
                    context.fail("the line sets no variable: write NAME=VALUE, or start a comment with '#'")
                }
                None => context.lookup(name).cloned(),
                Some(text) if self.is_raw => Some(text.to_owned()),
                Some(text) => read_value(text, lines.by_ref().map(|(_, line)| line), &context),
            };
            if let Some(value) = value {
                values.insert(name.to_owned(), value);
            }
        }
    }
}

/// Reads a value, which continues on further lines until its quote is closed.
fn read_value<'a>(
    text: &str,
    further: impl Iterator<Item = &'a str>,
    context: &Interpolation<'_>,
) -> Option<String> {
    let mut first = text.trim_start().chars();
    let Some(quote @ ('"' | '\'')) = first.next() else {
        return Some(context.apply(text.split(" #").next().unwrap_or_default().trim()));
    };
    let mut letters = first.chain(further.flat_map(|line| std::iter::once('\n').chain(line.chars())));
    let mut value = String::new();
    while let Some(letter) = letters.next() {
        if letter == quote {
            return Some(if quote == '"' { context.apply(&value) } else { value });
        }
        if letter != '\\' {
            value.push(letter);
            continue;
        }
        match letters.next() {
            Some(escaped) if escaped == quote => value.push(quote),
            Some(escaped) if quote == '\'' => value.extend(['\\', escaped]),
            Some('n') => value.push('\n'),
            Some('r') => value.push('\r'),
            Some('t') => value.push('\t'),
            Some('$') => value += "$$",
            Some('\\') | None => value.push('\\'),
            Some(other) => value.extend(['\\', other]),
        }
    }
    context.fail(&format!("the value does not end: add the closing {quote}"))
}
