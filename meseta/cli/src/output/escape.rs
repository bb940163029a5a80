//! Makes the texts of others safe for a terminal.

/// Returns a text in which characters that control a terminal are escaped, except line breaks. Names and
/// messages of others could hide lines or change the title of the window.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() && letter != '\n' {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Returns a text of others as one line that cannot control the terminal.
pub fn single_line(text: &str) -> String {
    printable(text).replace('\n', "\\n")
}

/// Returns the same JSON without the control characters that its syntax permits in strings: DEL and those of C1.
pub fn printable_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        if letter.is_control() && letter != '\n' {
            escaped += &format!("\\u{:04x}", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_control_the_terminal() {
        assert_eq!(printable("two\nlines\u{9b}0m"), "two\nlines\\u{9b}0m");
    }

    #[test]
    fn json_has_the_same_values_without_control_characters() {
        let value = serde_json::json!({ "\u{9d}": "\\\u{9b}\x1b\x7f\né" });
        let text = printable_json(&format!("{value:#}"));
        assert_eq!(printable(&text), text);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }
}
