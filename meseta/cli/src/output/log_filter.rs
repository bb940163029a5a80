//! Reduces the output of a task to text, colors and progress bars, before a terminal shows it.
//!
//! A log also has the words of strangers, such as the path of a request. With other control sequences, they could set
//! the clipboard, make the terminal type an answer, or overwrite earlier lines. The filter copies no sequence, but
//! writes the permitted ones anew, so a terminal cannot read them differently than the parser has.

use anstyle_parse::{Params, Parser, Perform};

/// Maximum length of a control sequence, in bytes. The parser would otherwise store a sequence that never ends.
const MAX_SEQUENCE_BYTES: usize = 4096;
/// Restores the terminal's default colors.
const RESET_STYLE: &str = "\x1b[0m";
const BACKSPACE: u8 = 8;

/// The filter of one stream. A sequence or a character can be split over several calls.
#[derive(Default)]
pub(crate) struct LogFilter {
    parser: Parser,
    passed: PassedText,
}

#[derive(Default)]
struct PassedText {
    text: String,
    /// Whether the stream has set a color or a style, and has not reset it.
    has_style: bool,
    /// Number of bytes since the last complete character or sequence.
    held_bytes: usize,
}

impl LogFilter {
    /// Returns the part of the next bytes that a terminal may get.
    pub(crate) fn pass(&mut self, bytes: &[u8]) -> String {
        for &byte in bytes {
            // An unfinished sequence must not hide the following lines.
            if byte == b'\n' || self.passed.held_bytes >= MAX_SEQUENCE_BYTES {
                self.parser = Parser::default();
                self.passed.held_bytes = 0;
            }
            self.passed.held_bytes += 1;
            self.parser.advance(&mut self.passed, byte);
        }
        std::mem::take(&mut self.passed.text)
    }

    /// Returns the text that keeps the stream's colors from affecting later output.
    pub(crate) fn reset_style(&mut self) -> &'static str {
        if std::mem::take(&mut self.passed.has_style) { RESET_STYLE } else { "" }
    }
}

impl Perform for PassedText {
    fn print(&mut self, letter: char) {
        self.held_bytes = 0;
        if !letter.is_control() {
            self.text.push(letter);
        }
    }

    fn execute(&mut self, byte: u8) {
        self.held_bytes = 0;
        if matches!(byte, b'\n' | b'\r' | b'\t' | BACKSPACE) {
            self.text.push(byte.into());
        }
    }

    fn csi_dispatch(&mut self, parameters: &Params, intermediates: &[u8], is_truncated: bool, action: u8) {
        self.held_bytes = 0;
        // These set a style, erase within the line, and move to a column.
        if is_truncated || !intermediates.is_empty() || !matches!(action, b'm' | b'K' | b'G') {
            return;
        }
        let join = |parts: &[u16]| Vec::from_iter(parts.iter().map(u16::to_string)).join(":");
        let numbers = Vec::from_iter(parameters.iter().map(join)).join(";");
        if action == b'm' {
            self.has_style = numbers != "0";
        }
        self.text += &format!("\x1b[{numbers}{}", char::from(action));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the filtered text, after checking that it is the same wherever the input is split.
    fn filtered(bytes: &[u8]) -> String {
        let whole = LogFilter::default().pass(bytes);
        for at in 0..bytes.len() {
            let mut filter = LogFilter::default();
            assert_eq!(filter.pass(&bytes[..at]) + &filter.pass(&bytes[at..]), whole, "split at {at}");
        }
        whole
    }

    #[test]
    fn colors_and_progress_bars_pass() {
        let text = "\x1b[1;38;5;9mé\x1b[4:3m漢\x1b[0m\t1%\r\x1b[2K2%\x08\x08\x1b[1G██\n";
        assert_eq!(filtered(text.as_bytes()), text);
    }

    #[test]
    fn other_sequences_are_removed() {
        let strings = ["\x1b]0;title\x07", "\x1b]52;c;eA==\x1b\\", "\x1bP$q\"p\x1b\\", "\x1b_G\x1b\\"];
        let short = ["\x1b[2J", "\x1b[3A", "\x1b[6n", "\x1b[?1049h", "\x1b[>4;2m", "\x1bc", "\x1b(0"];
        for sequence in strings.into_iter().chain(short).chain(["\x05\x07\x0e\x7f", "\u{9b}\u{9d}"]) {
            assert_eq!(filtered(format!("a{sequence}b").as_bytes()), "ab", "{sequence:?}");
        }
        assert_eq!(filtered(b"a\x9b2J"), "a2J");
    }

    #[test]
    fn unfinished_sequence_hides_little() {
        assert_eq!(filtered(b"a\x1b]0;b\nc\xe6\nd"), "a\nc\nd");
        let endless = [b"\x1b]", &[b'x'; 2 * MAX_SEQUENCE_BYTES][..]].concat();
        assert!(LogFilter::default().pass(&endless).len() >= MAX_SEQUENCE_BYTES);
    }

    #[test]
    fn style_is_reset_only_if_it_is_still_set() {
        for (text, reset) in [("plain", ""), ("\x1b[31mred\x1b[m", ""), ("\x1b[8mhidden", RESET_STYLE)] {
            let mut filter = LogFilter::default();
            filter.pass(text.as_bytes());
            assert_eq!(filter.reset_style(), reset);
        }
    }
}
