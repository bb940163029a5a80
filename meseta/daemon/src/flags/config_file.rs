//! Configuration files in TOML, whose keys are the names of flags.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use cli::arguments::read_value;
use toml::{Spanned, Value};

use super::declaration::FlagKind;
use super::error::FlagError;
use super::origin::Origin;
use super::values::FlagValues;

impl FlagValues {
    pub(super) fn read_config_file(&mut self, path: &Path, is_required: bool) -> Result<(), FlagError> {
        let text = match read_value(path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound && !is_required => return Ok(()),
            Err(error) => return Err(self.unreadable(path, error)),
        };
        let origin_at = |offset: usize| {
            let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            Origin::TomlLine { path: path.to_owned(), line }
        };
        // The full message of the parser quotes the line, which may contain a secret.
        let table: BTreeMap<Spanned<String>, Value> =
            toml::from_str(&text).map_err(|error| FlagError::Syntax {
                origin: origin_at(error.span().map_or(0, |span| span.start)).to_string(),
                problem: error.message().to_owned(),
            })?;
        for (key, value) in table {
            let origin = origin_at(key.span().start);
            let syntax_error = |problem: String| FlagError::Syntax { origin: origin.to_string(), problem };
            let Some(named) = self.find(key.get_ref()) else {
                return Err(self.unknown(key.into_inner(), &origin));
            };
            if named.flag.name == "config" {
                return Err(syntax_error("a file cannot include another one".to_owned()));
            }
            let text = notation(named.flag.kind, &value).map_err(|error| syntax_error(error.to_string()))?;
            self.set(named, Some(text), origin)?;
        }
        Ok(())
    }
}

/// Returns a value as the command line has it. Tables become pairs for the flags that take some, and JSON for
/// all others.
fn notation(kind: FlagKind, value: &Value) -> serde_json::Result<String> {
    let has_colons = matches!(kind, FlagKind::Resources | FlagKind::Attributes);
    let within_pair = if has_colons { ":" } else { "=" };
    let between_items = if has_colons { ";" } else { "," };
    let mut parts = Vec::new();
    match value {
        Value::String(text) => return Ok(text.clone()),
        Value::Array(items) if !items.iter().any(Value::is_table) => {
            for item in items {
                parts.push(notation(kind, item)?);
            }
        }
        Value::Table(table) if has_colons || kind == FlagKind::Pairs => {
            for (name, item) in table {
                parts.push(format!("{name}{within_pair}{}", notation(kind, item)?));
            }
        }
        Value::Table(_) | Value::Array(_) => return serde_json::to_string(value),
        scalar => return Ok(scalar.to_string()),
    }
    Ok(parts.join(between_items))
}
