//! Configuration files in TOML, whose keys are the names of flags.

use std::io::ErrorKind;
use std::path::PathBuf;

use toml::{Spanned, Value};

use super::load::given_value;
use super::sources::read_value;
use super::{Flag, FlagError, FlagKind, FlagSources, Flags};

impl Flags {
    pub(super) fn read_config_file(
        &mut self,
        command: &'static str,
        sources: &FlagSources,
    ) -> Result<(), FlagError> {
        let Some(default) = &sources.config_file else { return Ok(()) };
        let path = self.text("config").map_or_else(|| default.clone(), PathBuf::from);
        let text = match read_value(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound && !self.is_set("config") => return Ok(()),
            Err(error) => {
                return Err(FlagError::File { path, purpose: format!("flags of 'meseta {command}'"), error });
            }
        };
        let origin = |offset: usize| {
            let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            format!("file {}:{line}", path.display())
        };
        // The full message of the parser quotes the line, which may contain a secret.
        let table: std::collections::BTreeMap<Spanned<String>, Value> =
            toml::from_str(&text).map_err(|error| FlagError::Syntax {
                origin: origin(error.span().map_or(0, |span| span.start)),
                problem: error.message().to_owned(),
            })?;
        for (key, value) in table {
            let (origin, name) = (origin(key.span().start), key.into_inner());
            let Some((flag, negated)) = self.find(&name) else {
                return Err(self.unknown(name, origin, command));
            };
            if flag.name == "config" {
                return Err(FlagError::Syntax {
                    origin,
                    problem: "a file cannot include another one".to_owned(),
                });
            }
            let value = given_value(flag, negated, &name, Some(notation(flag, &value)), &origin)?;
            self.set(flag, value, origin)?;
        }
        Ok(())
    }
}

/// Returns a value as the command line has it. Tables become pairs for the flags that take some, and JSON for all others.
fn notation(flag: &Flag, value: &Value) -> String {
    let separators = match flag.kind {
        FlagKind::Resources | FlagKind::Attributes => Some((":", ";")),
        FlagKind::Weights => Some(("=", ",")),
        _ if flag.name == "peers" => Some(("=", ",")),
        _ => None,
    };
    match (value, separators) {
        (Value::String(text), _) => text.clone(),
        (Value::Array(items), _) if !items.iter().any(Value::is_table) => {
            let items: Vec<String> = items.iter().map(|item| notation(flag, item)).collect();
            items.join(separators.map_or(",", |(_, between)| between))
        }
        (Value::Table(table), Some((within, between))) => {
            let pairs = table.iter().map(|(name, value)| format!("{name}{within}{}", notation(flag, value)));
            pairs.collect::<Vec<_>>().join(between)
        }
        (Value::Table(_) | Value::Array(_), _) => serde_json::json!(value).to_string(),
        (scalar, _) => scalar.to_string(),
    }
}
