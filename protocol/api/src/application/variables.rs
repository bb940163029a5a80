//! The variables of an application file. `${var.NAME}` is invalid in a shell, so `$PORT` and `${HOME}` need no escape.

use std::collections::BTreeMap;

use protocol::private_text::marked;
use serde::Deserialize;
use serde_json::Value;

use crate::job_file::limits::MAX_SPEC_BYTES;

/// The start of a reference. A further `$` before it makes it ordinary text.
pub(super) const OPENING: &str = "${var.";

/// A reference or a declaration that cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum VariableProblem {
    #[error("the variable '{0}' is not declared: add it to the table [variables]")]
    Undeclared(String),
    #[error("the variable '{0}' is required: set it with --var {0}=VALUE, or in a --var_file")]
    Missing(String),
    #[error("the variable '{0}' is invalid: write its default, or {{ required = true }}")]
    Declaration(String),
    #[error("a variable lacks its closing brace: write ${{var.NAME}}")]
    Unclosed,
    #[error("the variables add more than {MAX_SPEC_BYTES} bytes to a job: download large files with 'fetch'")]
    TooLarge,
}

/// The long form of a declaration.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct VariableTable {
    default: Option<Value>,
    required: bool,
}

/// Returns a string, a number or a boolean as text.
pub(super) fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Returns the default in a declaration, unless the variable is required.
pub(super) fn default_of(name: &str, declaration: &Value) -> Result<Option<String>, VariableProblem> {
    let invalid = || VariableProblem::Declaration(name.to_owned());
    if !declaration.is_object() {
        return scalar_text(declaration).map(Some).ok_or_else(invalid);
    }
    match VariableTable::deserialize(declaration) {
        Ok(VariableTable { default: None, required: true }) => Ok(None),
        Ok(VariableTable { default: Some(value), required: false }) => {
            scalar_text(&value).map(Some).ok_or_else(invalid)
        }
        Ok(_) | Err(_) => Err(invalid()),
    }
}

/// A text with the values of its variables.
pub(super) struct ExpandedText {
    pub(super) text: String,
    /// Whether one of the values had the mark of a private text.
    pub(super) is_private: bool,
}

/// Replaces the references in the texts of one job.
pub(super) struct VariableExpander<'a> {
    /// A required variable may have no value.
    values: &'a BTreeMap<String, Option<String>>,
    added_bytes: usize,
}

impl<'a> VariableExpander<'a> {
    pub(super) fn new(values: &'a BTreeMap<String, Option<String>>) -> Self {
        Self { values, added_bytes: 0 }
    }

    /// Returns a text with the values of its variables. These are not expanded again.
    pub(super) fn expand(&mut self, mut rest: &str) -> Result<ExpandedText, VariableProblem> {
        let mut text = String::new();
        let mut is_private = false;
        while let Some((before, after)) = rest.split_once(OPENING) {
            if let Some(before) = before.strip_suffix('$') {
                text.extend([before, OPENING]);
                rest = after;
                continue;
            }
            let (name, after) = after.split_once('}').ok_or(VariableProblem::Unclosed)?;
            let declared =
                self.values.get(name).ok_or_else(|| VariableProblem::Undeclared(name.to_owned()))?;
            let value = declared.as_deref().ok_or_else(|| VariableProblem::Missing(name.to_owned()))?;
            is_private |= marked(value).is_some();
            let value = marked(value).unwrap_or(value);
            self.added_bytes += value.len();
            if self.added_bytes > MAX_SPEC_BYTES {
                return Err(VariableProblem::TooLarge);
            }
            text.extend([before, value]);
            rest = after;
        }
        Ok(ExpandedText { text: text + rest, is_private })
    }
}
