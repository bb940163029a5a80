//! A JSON reader that accepts the same texts as Mesos's parser, and reports errors at the same position with the same
//! messages. It accepts slightly more than JSON: numbers such as `01` and `-.5`.
//!
//! Source of the messages: responses of Mesos 1.12.

use super::plain_length;
use crate::limits::{MAX_ERROR_BYTES, MAX_JSON_DEPTH};

/// The error for a text that is not JSON. The error is at the reader's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SyntaxError;

/// A parsed number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Number {
    Signed(i64),
    /// A number above `i64::MAX`.
    Unsigned(u64),
    Double(f64),
}

#[derive(Debug)]
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The number of open arrays and objects.
    depth: usize,
    /// The last string that contained escapes, without them.
    unescaped: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes, at: 0, depth: 0, unescaped: Vec::new() }
    }

    /// Returns the next byte that is not whitespace, without consuming it.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        loop {
            match self.bytes.get(self.at) {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                other => return other.copied(),
            }
        }
    }

    /// Consumes the next byte if it is this one.
    pub(crate) fn accept(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    pub(crate) fn expect(&mut self, byte: u8) -> Result<(), SyntaxError> {
        if self.accept(byte) { Ok(()) } else { Err(SyntaxError) }
    }

    /// Consumes the opening bracket of an object or array. Call [`Reader::leave`] after the closing one.
    pub(crate) fn enter(&mut self) -> Result<(), SyntaxError> {
        self.at += 1;
        if self.depth >= MAX_JSON_DEPTH {
            return Err(SyntaxError);
        }
        self.depth += 1;
        Ok(())
    }

    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Consumes `null`, `true` or `false`.
    pub(crate) fn literal(&mut self, literal: &str) -> Result<(), SyntaxError> {
        for expected in literal.bytes() {
            if self.bytes.get(self.at) != Some(&expected) {
                return Err(SyntaxError);
            }
            self.at += 1;
        }
        Ok(())
    }

    /// Parses a key and consumes its colon.
    pub(crate) fn key(&mut self) -> Result<Text<'a>, SyntaxError> {
        if self.peek() != Some(b'"') {
            return Err(SyntaxError);
        }
        let key = self.string()?;
        self.expect(b':')?;
        Ok(key)
    }

    /// Parses a string. Its opening quote must be the next byte.
    pub(crate) fn string(&mut self) -> Result<Text<'a>, SyntaxError> {
        self.at += 1;
        let start = self.at;
        self.skip_plain();
        if self.bytes.get(self.at) == Some(&b'"') {
            self.at += 1;
            return Ok(Text::Plain(&self.bytes[start..self.at - 1]));
        }
        self.unescaped.clear();
        self.unescaped.extend_from_slice(&self.bytes[start..self.at]);
        loop {
            match self.bytes.get(self.at) {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(Text::Escaped);
                }
                Some(b'\\') => {
                    self.at += 1;
                    self.escape()?;
                }
                Some(byte) if *byte >= b' ' => {
                    let start = self.at;
                    self.skip_plain();
                    self.unescaped.extend_from_slice(&self.bytes[start..self.at]);
                }
                _ => return Err(SyntaxError),
            }
        }
    }

    /// Returns the content of the string that was parsed last.
    pub(crate) fn text<'b>(&'b self, text: &Text<'b>) -> &'b [u8] {
        match text {
            Text::Plain(bytes) => bytes,
            Text::Escaped => &self.unescaped,
        }
    }

    /// Advances to the next byte of a string that is special: a quote, a backslash or a control character.
    fn skip_plain(&mut self) {
        self.at += plain_length(&self.bytes[self.at..]);
    }

    fn escape(&mut self) -> Result<(), SyntaxError> {
        let escape = *self.bytes.get(self.at).ok_or(SyntaxError)?;
        self.at += 1;
        let byte = match escape {
            b'"' | b'\\' | b'/' => escape,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => return self.code_point(),
            _ => return Err(SyntaxError),
        };
        self.unescaped.push(byte);
        Ok(())
    }

    fn code_point(&mut self) -> Result<(), SyntaxError> {
        let mut code = self.four_digits()?;
        if (0xd800..0xdc00).contains(&code) {
            self.literal("\\u")?;
            let second = self.four_digits()?;
            if !(0xdc00..0xe000).contains(&second) {
                return Err(SyntaxError);
            }
            code = 0x10000 + ((code - 0xd800) << 10 | (second - 0xdc00));
        }
        let letter = char::from_u32(code).ok_or(SyntaxError)?;
        self.unescaped.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        Ok(())
    }

    fn four_digits(&mut self) -> Result<u32, SyntaxError> {
        let mut code = 0;
        for _ in 0..4 {
            let digit =
                self.bytes.get(self.at).and_then(|byte| char::from(*byte).to_digit(16)).ok_or(SyntaxError)?;
            self.at += 1;
            code = code << 4 | digit;
        }
        Ok(code)
    }

    /// Parses a number. Its first byte must be the next one.
    pub(crate) fn number(&mut self) -> Result<Number, SyntaxError> {
        let rest = &self.bytes[self.at..];
        let length = rest
            .iter()
            .position(|byte| !matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'e' | b'E' | b'.'))
            .unwrap_or(rest.len());
        self.at += length;
        let text = std::str::from_utf8(&rest[..length]).map_err(|_| SyntaxError)?;
        if let Ok(number) = text.parse() {
            return Ok(Number::Signed(number));
        }
        if let Ok(number) = text.parse() {
            return Ok(Number::Unsigned(number));
        }
        text.parse().map(Number::Double).map_err(|_| SyntaxError)
    }

    /// Skips a value of any type.
    pub(crate) fn skip(&mut self) -> Result<(), SyntaxError> {
        match self.peek() {
            Some(b'{') => {
                self.enter()?;
                if !self.accept(b'}') {
                    loop {
                        self.key()?;
                        self.skip()?;
                        if !self.accept(b',') {
                            break;
                        }
                    }
                    self.expect(b'}')?;
                }
                self.leave();
                Ok(())
            }
            Some(b'[') => {
                self.enter()?;
                if !self.accept(b']') {
                    loop {
                        self.skip()?;
                        if !self.accept(b',') {
                            break;
                        }
                    }
                    self.expect(b']')?;
                }
                self.leave();
                Ok(())
            }
            Some(b'"') => self.string().map(drop),
            Some(b'n') => self.literal("null"),
            Some(b't') => self.literal("true"),
            Some(b'f') => self.literal("false"),
            Some(b'-' | b'0'..=b'9') => self.number().map(drop),
            _ => Err(SyntaxError),
        }
    }

    /// Returns the message for a syntax error at the current position.
    pub(crate) fn syntax_error(&self) -> String {
        let line = 1 + self.bytes[..self.at].iter().filter(|byte| **byte == b'\n').count();
        let rest = &self.bytes[self.at..];
        let rest = &rest[..rest.len().min(MAX_ERROR_BYTES)];
        let near: Vec<u8> =
            rest.iter().copied().take_while(|byte| *byte != b'\n').filter(|byte| *byte >= b' ').collect();
        format!("syntax error at line {line} near: {}", String::from_utf8_lossy(&near))
    }

    /// Returns the error for text after the end of the value, if there is any.
    pub(crate) fn trailing(&mut self) -> Option<String> {
        self.peek()?;
        let rest = self.bytes[self.at..].trim_ascii_end();
        let rest = &rest[..rest.len().min(MAX_ERROR_BYTES)];
        Some(format!(
            "Parsed JSON included non-whitespace trailing characters: {}",
            String::from_utf8_lossy(rest)
        ))
    }
}

/// A parsed string: a part of the text, or the reader's buffer if it contained escapes.
#[derive(Debug)]
pub(crate) enum Text<'a> {
    Plain(&'a [u8]),
    Escaped,
}
