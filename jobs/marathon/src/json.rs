//! Access to JSON values whose parts may be absent.

use jobs::core::Refusal;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Converts a value to the type of a job's field. Null becomes `None`.
pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> Result<T, Refusal> {
    T::deserialize(value).map_err(|error| Refusal::Invalid(error.to_string()))
}

/// Converts each item of an array.
pub(crate) fn read_each<T, E>(list: &Value, convert: impl Fn(&Value) -> Result<T, E>) -> Result<Vec<T>, E> {
    items(list).iter().map(convert).collect()
}

/// Returns the items of an array; none for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the fields of an object; none for any other value.
pub(crate) fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns a string; an empty one for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Removes all fields that are null, at any depth.
pub(crate) fn without_nulls(mut value: Value) -> Value {
    fn strip(value: &mut Value) {
        match value {
            Value::Object(fields) => fields.retain(|_, field| {
                strip(field);
                !field.is_null()
            }),
            Value::Array(items) => items.iter_mut().for_each(strip),
            _ => {}
        }
    }
    strip(&mut value);
    value
}

/// Returns an object with the fields of another one added or replaced.
pub(crate) fn merged(mut base: Value, more: Value) -> Value {
    if let (Some(base), Value::Object(more)) = (base.as_object_mut(), more) {
        base.extend(more);
    }
    base
}

/// Counts a value and all values within it.
pub(crate) fn count_values(value: &Value) -> usize {
    let nested = items(value).iter().chain(fields(value).map(|(_, field)| field));
    1 + nested.map(count_values).sum::<usize>()
}
