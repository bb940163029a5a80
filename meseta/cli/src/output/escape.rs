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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_control_the_terminal() {
        assert_eq!(printable("two\nlines\u{9b}0m"), "two\nlines\\u{9b}0m");
    }
}
