//! Reading and writing of job files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use protocol::Uri;
use protocol::resources::bounded;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

use super::diagnose::malformed;
use super::limits::MAX_LIST_ITEMS;
use super::nesting::from_toml;
use super::outline::is_json;
use super::{JobFile, JobFileError, Sidecar};

/// Stops at the first sidecar above the limit, because a sidecar needs far more memory than its text.
pub(super) fn read_sidecars<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Sidecar>, D::Error> {
    bounded(deserializer, MAX_LIST_ITEMS, "sidecars")
}

/// Provides [`JobFile::deserialize_shared`] where a caller needs a type that implements `Deserialize`.
pub(crate) struct ParsedJobFile(pub(crate) JobFile);

impl<'de> Deserialize<'de> for ParsedJobFile {
    // With this attribute, an optimized crate calls the instances of this crate, instead of compiling its own.
    #[inline(never)]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        JobFile::deserialize(deserializer).map(Self)
    }
}

static DEFAULTS: LazyLock<Value> = LazyLock::new(|| JobFile::default().to_complete_json());

impl JobFile {
    /// Reads and validates a job file in TOML or JSON.
    ///
    /// # Errors
    /// The error names the line, the field and the remedy.
    pub fn parse(text: &str) -> Result<Self, JobFileError> {
        let spec = Self::parse_incomplete(text)?;
        spec.validate_new().map_err(|error| error.in_file(text))?;
        Ok(spec)
    }

    /// Reads a job file that flags will complete. The caller must call [`Self::validate_new`] afterwards.
    ///
    /// # Errors
    /// The text has a syntax error, an unknown field or a malformed value.
    pub fn parse_incomplete(text: &str) -> Result<Self, JobFileError> {
        if is_json(text) {
            serde_json::from_slice(text.as_bytes())
                .map(|ParsedJobFile(file)| file)
                .map_err(|error| json_error(text, &error))
        } else {
            from_toml(text).map_err(|error| malformed(text, error.message(), error.span()))
        }
    }

    /// Deserializes a job with the parser that all crates share.
    pub(crate) fn deserialize_shared<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ParsedJobFile::deserialize(deserializer).map(|ParsedJobFile(file)| file)
    }

    /// Returns the job as JSON, without the fields that have their defaults.
    pub fn to_json(&self) -> Value {
        let mut own = Value::Object(self.written_fields());
        remove_defaults(&mut own, &DEFAULTS);
        self.restore_written_size(&mut own);
        own
    }

    /// Serializes the job as [`Self::to_json`] returns it. For serde's attribute `serialize_with`.
    ///
    /// # Errors
    /// The serializer fails.
    pub fn serialize_briefly<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }

    pub(super) fn to_complete_json(&self) -> Value {
        serde_json::to_value(self).expect("all maps of a job must have textual keys")
    }

    /// Describes the differences from an older version, one field per line.
    pub fn changes_since(&self, old: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        compare("", &old.to_complete_json(), &self.to_complete_json(), &mut lines);
        lines
    }
}

fn json_error(text: &str, error: &serde_json::Error) -> JobFileError {
    // The parser appends the position to its message, and our error names the line already.
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let message = message.strip_suffix(&position).unwrap_or(&message);
    let line: usize = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let start = line + error.column().saturating_sub(1);
    malformed(text, message, Some(start..start))
}

fn remove_defaults(value: &mut Value, default: &Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, field| {
            let default = &default[name];
            let differs = field != default;
            if differs {
                remove_defaults(field, default);
            }
            differs
        }),
        Value::Array(items) => {
            for item in items {
                remove_defaults(item, &Value::Null);
            }
        }
        _ => {}
    }
}

fn compare(path: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    if let Value::Object(before) = old
        && let Value::Object(after) = new
    {
        let added = after.keys().filter(|name| !before.contains_key(*name));
        for name in before.keys().chain(added) {
            compare(&format!("{path}.{name}"), &old[name], &new[name], lines);
        }
    } else if path.ends_with(".volumes")
        && let [before, after] = [old, new].map(mounts_by_path)
        && before != after
    {
        let absent = Value::Object(Map::new());
        for target in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let [old, new] = [&before, &after].map(|mounts| mounts.get(target).unwrap_or(&absent));
            compare(&format!("{path}[{target}]"), old, new, lines);
        }
    } else if let Value::Array(before) = old
        && let Value::Array(after) = new
        && before.len() == after.len()
        && (before.get(1).is_some_and(Value::is_object) || path.ends_with(".fetch"))
    {
        // One change among several tables, or among the many fields of a download, would be hard to find in the whole list.
        for (index, (old, new)) in before.iter().zip(after).enumerate() {
            compare(&format!("{path}[{index}]"), old, new, lines);
        }
    } else if old != new {
        let before = show(old);
        let after = show(new);
        let change =
            if before == after { format!("new content in {after}") } else { format!("{before} -> {after}") };
        lines.push(format!("{}: {change}", path.trim_start_matches('.')));
    }
}

/// Returns the other fields that each mount of a list sets.
fn mounts_by_path(list: &Value) -> BTreeMap<&str, Value> {
    let mut mounts = BTreeMap::new();
    for mount in list.as_array().into_iter().flatten() {
        let mut fields = mount.as_object().cloned().unwrap_or_default();
        fields.retain(|name, value| name != "path" && *value != Value::Bool(false));
        mounts.insert(mount["path"].as_str().unwrap_or_default(), Value::Object(fields));
    }
    mounts
}

/// Replaces the files that a job carries in `data:` URIs by their sizes.
fn abbreviate_files(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(abbreviate_files),
        Value::Array(items) => items.iter_mut().for_each(abbreviate_files),
        Value::String(text) => {
            if let Some(encoded) = text.strip_prefix(Uri::INLINE_PREFIX) {
                *text = format!("({} bytes)", encoded.trim_end_matches('=').len() * 3 / 4);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn show(value: &Value) -> String {
    let mut value = value.clone();
    remove_defaults(&mut value, &Value::Null);
    abbreviate_files(&mut value);
    if value.is_null() { "none".to_owned() } else { value.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_json_has_each_field_whose_text_differs_from_the_default() {
        let text = "name='a'\ntype='service'\ncommand='x'\nresources.mem='128MB'\nrestart.delay='1000ms'\n\
                    update.deadline='600s'\nenv.A=''\ntty=true\nforce_pull=false";
        let file = JobFile::parse_incomplete(text).unwrap();
        let mut expected = file.to_complete_json();
        remove_defaults(&mut expected, &DEFAULTS);
        assert_eq!(file.to_json(), expected);

        let compared = JobFile::default().written_fields();
        for (name, default) in DEFAULTS.as_object().unwrap() {
            let has_values = default.as_object().is_some_and(|fields| !fields.is_empty());
            assert_eq!(compared.contains_key(name), has_values, "{name}");
        }
    }

    #[test]
    fn changes_show_the_size_of_a_sent_file_instead_of_its_content() {
        let files = |encoded: &str| serde_json::json!([{ "uri": format!("data:;base64,{encoded}") }]);
        let mut lines = Vec::new();
        compare("fetch", &files("YWI="), &files("YWJj"), &mut lines);
        compare("fetch", &files("YWI="), &files("YWM="), &mut lines);
        assert_eq!(lines[0], r#"fetch: [{"uri":"(2 bytes)"}] -> [{"uri":"(3 bytes)"}]"#);
        assert_eq!(lines[1], r#"fetch: new content in [{"uri":"(2 bytes)"}]"#);
    }

    #[test]
    fn changes_have_a_line_for_each_added_or_removed_mount() {
        let file = |mounts: &str| JobFile::parse_incomplete(&format!("volumes=[{mounts}]")).unwrap();
        let one = file("{path='/data',name='orders'}");
        let two = file("{path='/tmp',tmpfs=true},{path='/data',name='orders'}");
        assert_eq!(one.changes_since(&file("")), [r#"volumes[/data].name: none -> "orders""#]);
        assert_eq!(one.changes_since(&two), ["volumes[/tmp].tmpfs: true -> none"]);
    }
}
