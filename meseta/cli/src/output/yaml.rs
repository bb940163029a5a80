//! Writes JSON values in the block style of YAML. Unlike the emitters of libraries, it escapes all characters that control a terminal.

use serde_json::Value;

/// Words that some version of YAML does not read as texts.
const KEYWORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

pub(super) fn document(value: &Value) -> String {
    lines(value).join("\n") + "\n"
}

fn lines(value: &Value) -> Vec<String> {
    let item = |item| {
        lines(item)
            .into_iter()
            .enumerate()
            .map(|(index, line)| format!("{} {line}", if index == 0 { '-' } else { ' ' }))
    };
    let field = |(name, value): (&String, &Value)| {
        if is_block(value) {
            std::iter::once(format!("{}:", text(name)))
                .chain(lines(value).iter().map(|line| format!("  {line}")))
                .collect()
        } else {
            vec![format!("{}: {}", text(name), lines(value).concat())]
        }
    };
    match value {
        Value::Array(items) if is_block(value) => items.iter().flat_map(item).collect(),
        Value::Object(fields) if is_block(value) => fields.iter().flat_map(field).collect(),
        Value::String(string) => vec![text(string)],
        other => vec![other.to_string()],
    }
}

fn is_block(value: &Value) -> bool {
    value.as_array().is_some_and(|items| !items.is_empty())
        || value.as_object().is_some_and(|fields| !fields.is_empty())
}

fn text(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-./".contains(letter))
        && !KEYWORDS.contains(&text.to_lowercase().as_str());
    // JSON leaves some characters unescaped that YAML forbids or reads as line breaks.
    let escape = |letter: char| {
        if letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}') {
            format!("\\u{:04x}", u32::from(letter))
        } else {
            letter.to_string()
        }
    };
    if is_plain { text.to_owned() } else { Value::from(text).to_string().chars().map(escape).collect() }
}

#[cfg(test)]
mod tests {
    #[test]
    fn texts_that_look_like_other_values_are_quoted() {
        let value =
            serde_json::json!([{ "a": ["no", "1.5", "x: y\n\u{85}"], "b": {}, "c": { "d": "web-1" } }, 2]);
        let expected =
            "- a:\n    - \"no\"\n    - \"1.5\"\n    - \"x: y\\n\\u0085\"\n  b: {}\n  c:\n    d: web-1\n- 2\n";
        assert_eq!(super::document(&value), expected);
    }
}
