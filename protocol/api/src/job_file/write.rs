//! Job files for people to edit: templates, and the TOML of an existing job.

use std::collections::BTreeMap;

use serde_json::Value;

use super::shape::FieldShape;
use super::{JobFile, JobId, JobKind};

/// The name of the job in a template.
pub const TEMPLATE_NAME: &str = "hello";

impl JobKind {
    /// Returns a commented job file that can be submitted as it is, if the name is valid.
    pub fn template(self, name: &JobId) -> String {
        let text = match self {
            Self::Service => include_str!("templates/service.toml"),
            Self::Batch => include_str!("templates/batch.toml"),
            Self::Scheduled => include_str!("templates/scheduled.toml"),
        };
        text.replacen(&format!("\"{TEMPLATE_NAME}\""), &toml::Value::from(name.as_str()).to_string(), 1)
    }
}

impl JobFile {
    /// Returns the job without any default, also within its lists and tables.
    pub fn to_pruned_json(&self) -> Value {
        let mut job = self.to_json();
        prune(&mut job, FieldShape::of_job());
        self.restore_written_size(&mut job);
        job
    }

    /// Returns the job as a file in TOML, without the fields that have their defaults.
    ///
    /// # Errors
    /// The job has a number that TOML cannot express.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let mut job = self.to_pruned_json();
        let mut text = String::new();
        for name in ["name", "type", "image", "command"] {
            if let Some(value) = job.as_object_mut().and_then(|fields| fields.remove(name)) {
                text += &toml::to_string(&BTreeMap::from([(name, value)]))?;
            }
        }
        let rest = toml::to_string(&job)?;
        let gap = if rest.starts_with('[') { "\n" } else { "" };
        escape_c1_controls(format!("{text}{gap}{rest}"))
    }
}

fn is_c1_control(letter: char) -> bool {
    letter.is_control() && !letter.is_ascii()
}

/// Returns the same TOML without the C1 control characters, which the library leaves in strings and terminals obey.
///
/// # Errors
/// The text has such characters, and is not TOML.
pub(crate) fn escape_c1_controls(text: String) -> Result<String, toml::ser::Error> {
    if !text.contains(is_c1_control) {
        return Ok(text);
    }
    let document: toml::Table = text.parse().map_err(<toml::ser::Error as serde::ser::Error>::custom)?;
    let mut text = toml::to_string(&mark_c1_controls(document.into()))?;
    for letter in (char::MIN..'\u{a0}').filter(|letter| is_c1_control(*letter)) {
        text = text.replace(&format!("\\u007F{letter}"), &format!("\\u{:04X}", u32::from(letter)));
    }
    Ok(text)
}

/// Puts DEL before each C1 control. The library escapes DEL, so it chooses a kind of string that permits escapes.
fn mark_c1_controls(value: toml::Value) -> toml::Value {
    let mark = |text: String| -> String {
        text.chars()
            .flat_map(|letter| is_c1_control(letter).then_some('\x7f').into_iter().chain([letter]))
            .collect()
    };
    match value {
        toml::Value::String(text) => mark(text).into(),
        toml::Value::Array(items) => toml::Value::Array(items.into_iter().map(mark_c1_controls).collect()),
        toml::Value::Table(fields) => toml::Value::Table(
            fields.into_iter().map(|(key, field)| (mark(key), mark_c1_controls(field))).collect(),
        ),
        other => other,
    }
}

/// Removes the defaults within lists and optional tables, which [`JobFile::to_json`] retains.
fn prune(value: &mut Value, shape: FieldShape) {
    if let Value::Object(fields) = value {
        fields.retain(|name, field| {
            let Some(shape) = shape.field(name) else { return true };
            let differs = !shape.is_default(field);
            prune(field, shape);
            differs
        });
    } else if let Value::Array(items) = value
        && let Some(shape) = shape.item()
    {
        for item in items {
            prune(item, shape);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn toml_has_the_same_values_without_control_characters() {
        let mut job = JobFile::default();
        for text in ["\u{9d}0;title\u{9c}", "\"quoted\" \\u007F\u{9b}", "two\\\nlines\x7f\u{85}\x1b"] {
            job.env.insert(text.to_owned(), text.to_owned());
        }
        let text = job.to_toml().unwrap();
        assert!(!text.contains(|letter: char| letter.is_control() && letter != '\n'), "{text:?}");
        assert_eq!(toml::from_str::<JobFile>(&text).unwrap().env, job.env);
    }
}
