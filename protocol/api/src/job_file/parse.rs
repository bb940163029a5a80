//! Reading and writing of job files.

use serde_json::Value;

use super::JobSpec;

impl JobSpec {
    /// Reads and validates a job file in TOML or JSON.
    ///
    /// # Errors
    /// The message names the line, the field and the remedy.
    pub fn parse(text: &str) -> Result<Self, String> {
        let spec: Self = if text.trim_start().starts_with('{') {
            serde_json::from_str(text).map_err(|error| {
                let message = error.to_string();
                located(
                    text,
                    Some(error.line()),
                    message.rsplit_once(" at line ").map_or(&message, |(start, _)| start),
                )
            })?
        } else {
            toml::from_str(text).map_err(|error| {
                let line = error
                    .span()
                    .and_then(|span| text.get(..span.start))
                    .map(|start| start.split('\n').count());
                located(text, line, error.message())
            })?
        };
        spec.validate()
            .and_then(|()| spec.validate_effects())
            .map_err(|error| located(text, line_of(text, &error.field), &error.to_string()))?;
        Ok(spec)
    }

    /// Returns the job as JSON, without the fields that have their defaults.
    pub fn to_json(&self) -> Value {
        let mut own = serde_json::json!(self);
        remove_defaults(&mut own, &serde_json::json!(Self::default()));
        own
    }

    /// Describes the differences from an older version, one field per line.
    pub(crate) fn changes_since(&self, old: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        compare("", &serde_json::json!(old), &serde_json::json!(self), &mut lines);
        lines
    }
}

fn remove_defaults(value: &mut Value, default: &Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, field| {
            let differs = *field != default[name];
            remove_defaults(field, &default[name]);
            differs
        }),
        Value::Array(items) => items.iter_mut().for_each(|item| remove_defaults(item, &Value::Null)),
        _ => {}
    }
}

fn compare(path: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    let show = |value: &Value| {
        let mut value = value.clone();
        remove_defaults(&mut value, &Value::Null);
        if value.is_null() { "none".to_owned() } else { value.to_string() }
    };
    if let (Value::Object(before), Value::Object(after)) = (old, new) {
        for name in before.keys().chain(after.keys().filter(|name| !before.contains_key(*name))) {
            compare(&format!("{path}.{name}"), &old[name], &new[name], lines);
        }
    } else if old != new {
        lines.push(format!("{}: {} -> {}", path.trim_start_matches('.'), show(old), show(new)));
    }
}

/// Adds the number and the content of a line to a message.
fn located(text: &str, line: Option<usize>, message: &str) -> String {
    match line.and_then(|number| Some((number, text.lines().nth(number.checked_sub(1)?)?))) {
        Some((number, content)) => format!("line {number} ({:.80}): {message}", content.trim()),
        None => message.to_owned(),
    }
}

/// Finds the line of a field such as `update.canaries`, or else that of its table.
fn line_of(text: &str, field: &str) -> Option<usize> {
    field.split('.').filter(|name| !name.is_empty()).fold(None, |found: Option<usize>, name| {
        let has_key = |line: &str| {
            line.match_indices(name).any(|(at, _)| {
                let is_start =
                    !line[..at].ends_with(|letter: char| letter.is_alphanumeric() || letter == '_');
                is_start
                    && line[at + name.len()..]
                        .trim_start_matches(['"', ' '])
                        .starts_with(['=', ':', ']', '.'])
            })
        };
        let mut lines = (1..).zip(text.lines()).skip(found.map_or(0, |line| line - 1));
        lines
            .find(|(_, line)| !line.trim_start().starts_with('#') && has_key(line))
            .map(|(number, _)| number)
            .or(found)
    })
}
