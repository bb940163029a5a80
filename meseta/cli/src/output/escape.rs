//! Makes the texts of others safe for a terminal.

/// Returns a text in which characters that control a terminal are escaped, except line breaks. Names and messages of others
/// could hide lines or change the title of the window.
pub fn printable(text: &str) -> String {
    let controls = |letter: char| letter.is_control() && letter != '\n';
    text.chars()
        .map(|letter| if controls(letter) { letter.escape_default().to_string() } else { letter.into() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_control_the_terminal() {
        assert_eq!(printable("two\nlines\u{9b}0m"), "two\nlines\\u{9b}0m");
    }
}
