//! The fields of a job file as its published schema describes them.

use std::sync::LazyLock;

use serde_json::Value;

static ROOT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_slice(super::SCHEMA.as_bytes()).expect("the schema must be JSON"));

/// The schema of a job, or of one of its values.
#[derive(Clone, Copy)]
pub(super) struct FieldShape(&'static Value);

impl FieldShape {
    pub(super) fn of_job() -> Self {
        Self(&ROOT)
    }

    /// Returns the schema of the value's type. An optional value lists that type before `null`.
    fn definition(self) -> &'static Value {
        let reference = self.0["$ref"].as_str().or(self.0["anyOf"][0]["$ref"].as_str());
        reference.and_then(|path| ROOT.pointer(path.trim_start_matches('#'))).unwrap_or(self.0)
    }

    /// Returns the names of a table's fields. Other values, and maps such as `env`, have none.
    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        self.definition()["properties"].as_object().into_iter().flatten().map(|(name, _)| name.as_str())
    }

    pub(super) fn is_table(self) -> bool {
        self.definition()["type"] == "object"
    }

    pub(super) fn has_required_fields(self) -> bool {
        self.definition()["required"].is_array()
    }

    pub(super) fn field(self, name: &str) -> Option<Self> {
        let table = self.definition();
        let field = table["properties"].get(name).unwrap_or(&table["additionalProperties"]);
        field.is_object().then_some(Self(field))
    }

    pub(super) fn item(self) -> Option<Self> {
        self.definition().get("items").map(Self)
    }

    pub(super) fn is_default(self, value: &Value) -> bool {
        self.0["default"] == *value
    }

    /// Describes the type of the field, unless the value has that type or the field allows several.
    pub(super) fn unmet_type(self, value: &Value) -> Option<&'static str> {
        let types = &self.definition()["type"];
        let only = if types[1] == "null" { &types[0] } else { types };
        match only.as_str()? {
            "object" if !value.is_object() => Some("a table"),
            "array" if !value.is_array() => Some("a list"),
            "string" if !value.is_string() => Some("a string"),
            "boolean" if !value.is_boolean() => Some("true or false"),
            "integer" if !value.is_i64() => Some("a whole number"),
            _ => None,
        }
    }
}
