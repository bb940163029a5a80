//! Substitutes `$NAME` and `${NAME:-default}`. Source: the Compose specification, "Interpolation".

use std::collections::BTreeMap;
use std::path::Path;

use crate::ComposeRemark;
use crate::limits::{MAX_DEPTH, MAX_TEXT_BYTES};
use crate::remarks::RemarkLog;

const HOW_TO_SET: &str = "set it in .env, in the environment or with --var";

/// Substitutes the variables in one value of a file.
pub(super) struct Interpolation<'a> {
    /// The variables. The first table that has a name wins.
    pub scopes: &'a [&'a BTreeMap<String, String>],
    pub file: &'a Path,
    pub line: usize,
    pub log: &'a RemarkLog,
}

/// Splits a text after the name of a variable, which is empty if the text starts with none.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|letter: char| letter.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns the position of the brace that ends an expression.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 0_usize;
    for (position, letter) in text.char_indices() {
        match letter {
            '{' => open += 1,
            '}' if open == 0 => return Some(position),
            '}' => open -= 1,
            _ => {}
        }
    }
    None
}

impl Interpolation<'_> {
    /// Returns the text with the values of its variables; an empty text after a problem.
    pub(super) fn apply(&self, text: &str) -> String {
        self.expand(text, 0).unwrap_or_default()
    }

    pub(super) fn fail<T>(&self, message: &str) -> Option<T> {
        self.log.refuse(self.remark(message.to_owned()));
        None
    }

    pub(super) fn lookup(&self, name: &str) -> Option<&String> {
        self.log.note_variable(name);
        self.scopes.iter().find_map(|scope| scope.get(name))
    }

    fn remark(&self, message: String) -> ComposeRemark {
        ComposeRemark { file: self.file.to_owned(), line: self.line, message }
    }

    fn expand(&self, mut rest: &str, depth: usize) -> Option<String> {
        let mut result = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            if depth > MAX_DEPTH || result.len() > MAX_TEXT_BYTES {
                return self.fail("the variables are too large, or nested too deeply: simplify the value");
            }
            result += before;
            let (name, after_name) = split_name(after);
            if let Some(inner) = after.strip_prefix('{') {
                let Some(end) = closing_brace(inner) else {
                    return self.fail("'${' lacks its '}': add it, or write '$$' for a dollar sign");
                };
                result += &self.expression(&inner[..end], depth)?;
                rest = &inner[end + 1..];
            } else if name.is_empty() {
                result.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            } else {
                result += &self.value(name)?;
                rest = after_name;
            }
        }
        Some(result + rest)
    }

    fn value(&self, name: &str) -> Option<String> {
        let Some(value) = self.lookup(name) else {
            self.log
                .warn(self.remark(format!("the variable {name} is not set, so it is empty: {HOW_TO_SET}")));
            return Some(String::new());
        };
        self.log.charge(self.file, value.len())?;
        self.log.substitutions.update(|count| count + usize::from(!value.is_empty()));
        Some(value.clone())
    }

    fn expression(&self, text: &str, depth: usize) -> Option<String> {
        let (name, modifier) = split_name(text);
        if modifier.is_empty() && !name.is_empty() {
            return self.value(name);
        }
        let is_set = self.lookup(name).is_some_and(|value| !value.is_empty() || !modifier.starts_with(':'));
        let mut letters = modifier.strip_prefix(':').unwrap_or(modifier).chars();
        let operator = letters.next().filter(|_| !name.is_empty());
        let argument = letters.as_str();
        match operator {
            Some('-' | '?') if is_set => self.value(name),
            Some('+') if !is_set => Some(String::new()),
            Some('-' | '+') => self.expand(argument, depth + 1),
            Some('?') if argument.is_empty() => {
                self.fail(&format!("the variable {name} is required: {HOW_TO_SET}"))
            }
            Some('?') => self.fail(&format!("the variable {name} is required ({argument}): {HOW_TO_SET}")),
            _ => self.fail(&format!(
                "'${{{text}}}' is invalid: write ${{NAME}}, ${{NAME:-default}}, or '$$' for a dollar sign"
            )),
        }
    }
}
