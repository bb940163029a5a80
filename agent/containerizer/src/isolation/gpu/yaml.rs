//! Reads the YAML of CDI specifications. JSON is a subset of it.

use std::collections::HashMap;

use granit_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};

/// Maximum nesting of lists, mappings and aliases. A specification has seven levels.
const MAX_DEPTH: usize = 32;
/// Maximum memory for the values of a file, in bytes. Aliases can multiply the size of a small file.
const MAX_BYTES: usize = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum YamlError {
    #[error(transparent)]
    Syntax(#[from] granit_parser::ScanError),
    #[error("a value is missing")]
    MissingValue,
    #[error("a key is not a string")]
    InvalidKey,
    #[error("the key '{0}' appears twice")]
    RepeatedKey(String),
    #[error("the values are too large, or nested too deeply")]
    TooLarge,
}

/// Returns the documents of a file. All scalars except null become strings.
pub(super) fn documents(text: &str) -> Result<Vec<Value>, YamlError> {
    let mut events = Vec::new();
    for parsed in Parser::new_from_str(text) {
        let (event, _span) = parsed?;
        events.push(event);
    }
    let mut reader = ValueReader { events: &events, position: 0, anchors: HashMap::new(), bytes: 0 };
    let mut documents = Vec::new();
    while let Some(event) = reader.next_event() {
        if matches!(event, Event::DocumentStart { .. }) {
            documents.extend(reader.value(0)?);
        }
    }
    Ok(documents)
}

struct ValueReader<'a> {
    events: &'a [Event<'a>],
    /// Index of the next event.
    position: usize,
    /// For each anchor, the index of the first event of its value.
    anchors: HashMap<usize, usize>,
    /// Memory of the values so far.
    bytes: usize,
}

impl<'a> ValueReader<'a> {
    fn next_event(&mut self) -> Option<&'a Event<'a>> {
        let event = self.events.get(self.position)?;
        if let Event::Scalar { anchor_id, .. }
        | Event::SequenceStart { anchor_id, .. }
        | Event::MappingStart { anchor_id, .. } = event
        {
            self.anchors.insert(*anchor_id, self.position);
        }
        self.position += 1;
        Some(event)
    }

    /// Returns the next value, or `None` at the end of the enclosing list or mapping.
    fn value(&mut self, depth: usize) -> Result<Option<Value>, YamlError> {
        self.bytes += size_of::<Value>();
        if depth > MAX_DEPTH || self.bytes > MAX_BYTES {
            return Err(YamlError::TooLarge);
        }
        let value = match self.next_event().ok_or(YamlError::MissingValue)? {
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => return Ok(None),
            Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if is_null(value) => Value::Null,
            Event::Scalar { value, .. } => {
                self.bytes += value.len();
                Value::String(value.to_string())
            }
            Event::SequenceStart { .. } => self.list(depth + 1)?,
            Event::MappingStart { .. } => self.mapping(depth + 1)?,
            Event::Alias { anchor_id, .. } => self.alias(*anchor_id, depth + 1)?,
            _ => return Err(YamlError::MissingValue),
        };
        Ok(Some(value))
    }

    fn list(&mut self, depth: usize) -> Result<Value, YamlError> {
        let mut items = Vec::new();
        while let Some(item) = self.value(depth)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn mapping(&mut self, depth: usize) -> Result<Value, YamlError> {
        let mut entries = Map::new();
        while let Some(key) = self.value(depth)? {
            let Value::String(key) = key else { return Err(YamlError::InvalidKey) };
            if entries.contains_key(&key) {
                return Err(YamlError::RepeatedKey(key));
            }
            entries.insert(key, self.value(depth)?.ok_or(YamlError::MissingValue)?);
        }
        Ok(Value::Object(entries))
    }

    /// Reads the value of an anchor again, so that the copy counts towards both limits.
    fn alias(&mut self, anchor: usize, depth: usize) -> Result<Value, YamlError> {
        let after_alias = self.position;
        self.position = *self.anchors.get(&anchor).ok_or(YamlError::MissingValue)?;
        let value = self.value(depth)?.ok_or(YamlError::MissingValue)?;
        self.position = after_alias;
        Ok(value)
    }
}

fn is_null(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_and_json_give_the_same_values() {
        let expected = json!({ "devices": [{ "name": "0", "env": ["A=1"] }], "env": ["A=1"], "hooks": null });
        let yaml = "# generated\n---\ndevices:\n- name: \"0\" # first\n  env: &shared\n  - A=1\nenv: *shared\nhooks:\n";
        let both = documents(&format!("{yaml}---\n{expected}")).unwrap();
        assert_eq!(both, [expected.clone(), expected]);
    }

    #[test]
    fn invalid_and_excessive_files_are_refused() {
        assert!(matches!(documents("a: [1"), Err(YamlError::Syntax(_))));
        assert!(matches!(documents("a: 1\na: 2"), Err(YamlError::RepeatedKey(_))));
        assert!(matches!(documents("&self [*self]"), Err(YamlError::TooLarge)));
        let copies = format!("- &long {}\n{}", "x".repeat(100_000), "- *long\n".repeat(1000));
        assert!(matches!(documents(&copies), Err(YamlError::TooLarge)));
    }
}
