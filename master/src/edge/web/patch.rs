//! Differences between two JSON values. `web/lib/live.js` applies them.

use serde_json::Value;

/// Returns the steps from one value to another: `[path, value]` sets a part, and `[path]` removes a field.
pub(super) fn between(old: &Value, new: &Value) -> Vec<Value> {
    let mut steps = Vec::new();
    compare(Some(old), new, &mut Vec::new(), &mut steps);
    steps
}

fn compare(old: Option<&Value>, new: &Value, path: &mut Vec<Value>, steps: &mut Vec<Value>) {
    match (old, new) {
        (Some(old), new) if old == new => {}
        (Some(Value::Object(old)), Value::Object(new)) => {
            for name in new.keys().chain(old.keys().filter(|name| !new.contains_key(*name))) {
                path.push(name.as_str().into());
                match new.get(name) {
                    Some(value) => compare(old.get(name), value, path, steps),
                    None => steps.push(Value::Array(vec![path.clone().into()])),
                }
                path.pop();
            }
        }
        (Some(Value::Array(old)), Value::Array(new)) if old.len() <= new.len() => {
            for (index, value) in new.iter().enumerate() {
                path.push(index.into());
                compare(old.get(index), value, path, steps);
                path.pop();
            }
        }
        _ => steps.push(Value::Array(vec![path.clone().into(), new.clone()])),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patches_contain_only_the_changes() {
        let old = json!({"a": [{"x": 1, "y": 2}], "b": [1, 2], "c": 3, "same": {"z": 1}});
        let new = json!({"a": [{"x": 1, "y": null}, 7], "b": [1], "d": 4, "same": {"z": 1}});
        let expected = json!([[["a", 0, "y"], null], [["a", 1], 7], [["b"], [1]], [["d"], 4], [["c"]]]);
        assert_eq!(Value::from(between(&old, &new)), expected);
        assert!(between(&new, &new).is_empty());
    }
}
