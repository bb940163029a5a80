//! Checks JSON against a template, and fills in defaults.
//!
//! A template is an example with the default of each field. A whole number demands one, `null` allows a scalar
//! or a small flat object, and an array shows one item but defaults to none. The caller checks the items of `[]`.
//! The start of a field's name says how it is treated:
//!
//! | name | meaning |
//! |---|---|
//! | `?name` | optional, without a default |
//! | `!name` | required |
//! | `-name` | read-only: clients send it back, and it is dropped |
//! | `~name` | has no effect, and is reported unless it has the default |
//! | `#name` | not supported, and rejected unless it has the default: the job would not work, or be less isolated |
//! | `*` | any other field. Without it, other fields are dropped and reported. |

use serde_json::{Map, Value};

use crate::json::{fields, items};
use crate::limits::MAX_ARRAY_ITEMS;

const MARKS: [char; 5] = ['?', '!', '-', '~', '#'];

/// A field that does not match the template. Source of the paths and of the codes: Marathon.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {problem}")]
pub(super) struct ShapeError {
    pub(super) path: String,
    pub(super) problem: String,
}

/// Parses a template.
pub(super) fn template(json: &str) -> Value {
    serde_json::from_slice(json.as_bytes()).expect("templates must be valid JSON")
}

/// Returns a value in the shape of a template. Adds the paths of fields without an effect to `ignored`.
pub(super) fn conform(
    value: &Value,
    template: &Value,
    path: &str,
    ignored: &mut Vec<String>,
) -> Result<Value, ShapeError> {
    let expected =
        |kind: &str| ShapeError { path: path.to_owned(), problem: format!("error.expected.{kind}") };
    match (template, value) {
        // The stored definition is parsed for each list, and nested objects grow a hundredfold then.
        (Value::Null, Value::Object(_) | Value::Array(_)) if !is_small_and_flat(value) => {
            Err(ShapeError { path: path.to_owned(), problem: "has too many or nested fields".to_owned() })
        }
        (Value::Null, _) | (Value::Bool(_), Value::Bool(_)) | (Value::String(_), Value::String(_)) => {
            Ok(value.clone())
        }
        (Value::Number(example), Value::Number(number)) if example.is_f64() => Ok(number.as_f64().into()),
        (Value::Number(_), Value::Number(number)) => {
            let whole = number
                .as_f64()
                .filter(|number| number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(number));
            whole.map(|number| (number as u32).into()).ok_or_else(|| expected("int"))
        }
        (Value::Array(_), Value::Array(list)) if list.len() > MAX_ARRAY_ITEMS => Err(ShapeError {
            path: path.to_owned(),
            problem: format!("can have at most {MAX_ARRAY_ITEMS} entries"),
        }),
        (Value::Array(example), Value::Array(_)) if example.is_empty() => Ok(value.clone()),
        (Value::Array(_), Value::Array(_)) => items(value)
            .iter()
            .enumerate()
            .map(|(index, item)| conform(item, &template[0], &format!("{path}({index})"), ignored))
            .collect(),
        (Value::Object(_), Value::Object(_)) => conform_object(value, template, path, ignored),
        (Value::Bool(_), _) => Err(expected("jsboolean")),
        (Value::String(_), _) => Err(expected("jsstring")),
        (Value::Number(_), _) => Err(expected("jsnumber")),
        (Value::Array(_), _) => Err(expected("jsarray")),
        (Value::Object(_), _) => Err(expected("jsobject")),
    }
}

fn is_small_and_flat(value: &Value) -> bool {
    const MAX_FIELDS: usize = 4;
    let is_scalar = |field: &Value| !field.is_object() && !field.is_array();
    value.as_object().is_some_and(|object| object.len() <= MAX_FIELDS && object.values().all(is_scalar))
}

fn conform_object(
    value: &Value,
    template: &Value,
    path: &str,
    ignored: &mut Vec<String>,
) -> Result<Value, ShapeError> {
    let mut result = Map::new();
    for (marked, example) in fields(template).filter(|(name, _)| *name != "*") {
        let name = marked.trim_start_matches(MARKS);
        let given = &value[name];
        let path = format!("{path}/{name}");
        let field = match (marked.chars().next().unwrap_or_default(), given) {
            ('-', _) | ('?', Value::Null) => continue,
            ('~' | '#', _) if given.is_null() || given == example => continue,
            ('~', _) => {
                ignored.push(path);
                continue;
            }
            ('#', _) => {
                return Err(ShapeError { path, problem: "is not supported by Meseta: remove it".to_owned() });
            }
            ('!', Value::Null) => {
                return Err(ShapeError {
                    path,
                    problem: format!("'{name}' is undefined on object: {:.200}", value.to_string()),
                });
            }
            (_, Value::Null) if example.is_array() => Value::Array(Vec::new()),
            (_, Value::Null) if example.is_object() => conform_object(given, example, &path, ignored)?,
            (_, Value::Null) => example.clone(),
            _ => conform(given, example, &path, ignored)?,
        };
        result.insert(name.to_owned(), field);
    }
    let is_known = |name: &str| fields(template).any(|(marked, _)| marked.trim_start_matches(MARKS) == name);
    for (name, field) in fields(value).filter(|(name, field)| !field.is_null() && !is_known(name)) {
        match template.get("*") {
            Some(example) => drop(
                result.insert(name.clone(), conform(field, example, &format!("{path}/{name:.64}"), ignored)?),
            ),
            None => ignored.push(format!("{path}/{name:.64}")),
        }
    }
    Ok(result.into())
}
