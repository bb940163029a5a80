//! Reads TOML of a limited depth.
//!
//! The library limits brackets and the dots of a key to 80 each. Their product overflows the stack.

use serde::de::{DeserializeOwned, Error};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::limits::MAX_TOML_NESTING;

/// Deserializes a text, unless it is nested too deeply.
pub(crate) fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, toml::de::Error> {
    let mut closers = Vec::new();
    let mut dots = 0;
    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::LeftSquareBracket => closers.push(TokenKind::RightSquareBracket),
            TokenKind::LeftCurlyBracket => closers.push(TokenKind::RightCurlyBracket),
            // The parser skips a closing bracket of the wrong kind.
            kind if closers.last() == Some(&kind) => {
                closers.pop();
            }
            TokenKind::Dot => dots += 1,
            TokenKind::Equals | TokenKind::Comma | TokenKind::Newline => dots = 0,
            _ => {}
        }
        if closers.len() > MAX_TOML_NESTING || dots > MAX_TOML_NESTING {
            return Err(Error::custom(format!(
                "the file has more than {MAX_TOML_NESTING} nested brackets or dots in a key; close each bracket, \
                 and put strings in quotes"
            )));
        }
    }
    toml::from_str(text)
}
