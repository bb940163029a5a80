//! Converts JSON to the protobuf encoding of a message, in one pass.
//!
//! Mesos first parses the text into a sorted tree, and then converts that to a message. To report the same error,
//! this parser continues after a value that does not match the message: a syntax error anywhere has priority, and of
//! several values that do not match, the first one in the order of the members' names counts.

use super::base64;
use super::reader::{Number, Reader, SyntaxError, Text};
use crate::bytes::{Malformed, WireType, begin, end, put_delimited, put_tag, put_varint};
use crate::limits::{MAX_DECODED_BYTES, MAX_MESSAGE_DEPTH};
use crate::tables::{Field, Kind, Label, Message};

/// The error for a text that is not the JSON of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JsonError {
    /// The text is not JSON.
    Syntax(String),
    /// The JSON does not match the message.
    Mismatch(String),
}

/// A message in its protobuf encoding.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) bytes: Vec<u8>,
    /// Whether required fields may be missing.
    pub(crate) may_lack_fields: bool,
}

/// Parses an object as a message. `other` is the error for JSON that is not an object.
pub(crate) fn object(table: &'static Message, text: &[u8], other: &str) -> Result<Parsed, JsonError> {
    let mut parser = Parser::new(text);
    let result = if parser.reader.peek() == Some(b'{') {
        parser.object(table, 0)
    } else {
        parser.report(|| other.to_owned());
        parser.reader.skip()
    };
    parser.finish(result)
}

/// Parses an array of objects as messages. The result has them as fields with the number 1. `other` is the error for
/// JSON that is not an array.
pub(crate) fn list(table: &'static Message, text: &[u8], other: &str) -> Result<Parsed, JsonError> {
    let mut parser = Parser::new(text);
    let result = if parser.reader.peek() == Some(b'[') {
        parser.list(table)
    } else {
        parser.report(|| other.to_owned());
        parser.reader.skip()
    };
    parser.finish(result)
}

struct Parser<'a> {
    reader: Reader<'a>,
    out: Vec<u8>,
    /// The bytes of the fields of all open objects in `out`. Those of the innermost object are last.
    spans: Vec<Span>,
    /// The first error in the value that was parsed last.
    error: Option<String>,
    may_lack_fields: bool,
    /// Remaining memory that the decoded message may use, in bytes.
    memory_left: usize,
}

struct Span {
    field: usize,
    start: usize,
    end: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a [u8]) -> Parser<'a> {
        Parser {
            reader: Reader::new(text),
            out: Vec::with_capacity(text.len()),
            spans: Vec::new(),
            error: None,
            may_lack_fields: false,
            memory_left: MAX_DECODED_BYTES,
        }
    }

    fn finish(mut self, result: Result<(), SyntaxError>) -> Result<Parsed, JsonError> {
        if result.is_err() {
            return Err(JsonError::Syntax(self.reader.syntax_error()));
        }
        if let Some(trailing) = self.reader.trailing() {
            return Err(JsonError::Syntax(trailing));
        }
        match self.error {
            Some(error) => Err(JsonError::Mismatch(error)),
            None => Ok(Parsed { bytes: self.out, may_lack_fields: self.may_lack_fields }),
        }
    }

    fn report(&mut self, error: impl FnOnce() -> String) {
        if self.error.is_none() {
            self.error = Some(error());
        }
    }

    fn list(&mut self, table: &'static Message) -> Result<(), SyntaxError> {
        self.reader.enter()?;
        if !self.reader.accept(b']') {
            loop {
                if self.reader.peek() == Some(b'{') && self.fits_in_memory(table.size) {
                    self.message(table, 1, 0)?;
                } else {
                    self.report(|| "Expecting a JSON object".into());
                    self.reader.skip()?;
                }
                if !self.reader.accept(b',') {
                    break;
                }
            }
            self.reader.expect(b']')?;
        }
        self.reader.leave();
        Ok(())
    }

    /// Parses a message in another message, and writes it with its tag and length.
    fn message(&mut self, table: &'static Message, number: u32, depth: usize) -> Result<(), SyntaxError> {
        let start = begin(&mut self.out, number);
        self.object(table, depth)?;
        self.close(start);
        Ok(())
    }

    fn close(&mut self, start: usize) {
        if end(&mut self.out, start) == Err(Malformed) {
            self.report(|| "The message is too long".into());
        }
    }

    /// Parses the members of an object as the fields of a message.
    fn object(&mut self, table: &'static Message, depth: usize) -> Result<(), SyntaxError> {
        if depth >= MAX_MESSAGE_DEPTH {
            self.report(|| format!("Messages are nested deeper than {MAX_MESSAGE_DEPTH}"));
            return self.reader.skip();
        }
        // An error before this object has priority over all errors in it.
        let before = self.error.take();
        // The errors by the name of their field.
        let mut errors: Vec<(&'static str, String)> = Vec::new();
        let base = self.spans.len();
        let mut parsed_fields = 0u128;
        let mut set_fields = 0u128;
        let mut next_index = 0;
        self.reader.enter()?;
        if !self.reader.accept(b'}') {
            loop {
                let key = self.reader.key()?;
                match table.by_name(self.reader.text(&key), next_index) {
                    None => self.reader.skip()?,
                    Some((index, field)) => {
                        next_index = index + 1;
                        if parsed_fields & 1 << index != 0 {
                            self.remove_earlier(base, index);
                            errors.retain(|(name, _)| *name != field.name);
                        }
                        parsed_fields |= 1 << index;
                        let start = self.out.len();
                        self.value(field, depth)?;
                        let end = self.out.len();
                        set_fields = set_fields & !(1 << index) | u128::from(start != end) << index;
                        self.spans.push(Span { field: index, start, end });
                        errors.extend(self.error.take().map(|error| (field.name, error)));
                    }
                }
                if !self.reader.accept(b',') {
                    break;
                }
            }
            self.reader.expect(b'}')?;
        }
        self.reader.leave();
        self.spans.truncate(base);
        self.may_lack_fields |= table.required & !set_fields != 0;
        self.error = before.or(errors.into_iter().min().map(|(_, error)| error));
        Ok(())
    }

    /// Removes the bytes of an earlier member with the same name, because the last one counts.
    fn remove_earlier(&mut self, base: usize, field: usize) {
        let Some(found) = self.spans[base..].iter().position(|span| span.field == field) else { return };
        let removed = self.spans.remove(base + found);
        self.out.drain(removed.start..removed.end);
        for span in &mut self.spans[base..] {
            if span.start >= removed.end {
                span.start -= removed.end - removed.start;
                span.end -= removed.end - removed.start;
            }
        }
    }

    /// Whether one more element of a list or map fits into the memory limit.
    fn fits_in_memory(&mut self, element_bytes: usize) -> bool {
        self.memory_left = self.memory_left.saturating_sub(element_bytes);
        if self.memory_left == 0 {
            self.report(|| format!("The message would take more than {MAX_DECODED_BYTES} bytes"));
        }
        self.memory_left > 0
    }

    /// Parses a value of a field, or the list of a repeated field.
    fn value(&mut self, field: &'static Field, depth: usize) -> Result<(), SyntaxError> {
        if matches!(field.label, Label::Repeated) && !self.fits_in_memory(field.element_bytes()) {
            return self.reader.skip();
        }
        match self.reader.peek() {
            Some(b'"') => {
                let text = self.reader.string()?;
                self.string(field, &text);
                Ok(())
            }
            Some(b'{') => match field.kind {
                Kind::Message(entry) if field.label == Label::Map => self.map(field, entry, depth),
                Kind::Message(table) => self.message(table, field.number, depth + 1),
                _ => self.unexpected("object", field),
            },
            Some(b'[') if matches!(field.label, Label::Repeated | Label::Map) => {
                self.reader.enter()?;
                if !self.reader.accept(b']') {
                    loop {
                        self.value(field, depth)?;
                        if !self.reader.accept(b',') {
                            break;
                        }
                    }
                    self.reader.expect(b']')?;
                }
                self.reader.leave();
                Ok(())
            }
            Some(b'[') => self.unexpected("array", field),
            Some(b'-' | b'0'..=b'9') => {
                let number = self.reader.number()?;
                self.number(field, number);
                Ok(())
            }
            Some(first @ (b't' | b'f')) => {
                self.reader.literal(if first == b't' { "true" } else { "false" })?;
                self.boolean(field, first == b't');
                Ok(())
            }
            Some(b'n') => self.reader.literal("null"),
            _ => Err(SyntaxError),
        }
    }

    fn unexpected(&mut self, what: &str, field: &Field) -> Result<(), SyntaxError> {
        self.report(|| unexpected_type(what, field));
        self.reader.skip()
    }

    /// Parses the members of an object as the entries of a map.
    fn map(
        &mut self,
        field: &'static Field,
        entry: &'static Message,
        depth: usize,
    ) -> Result<(), SyntaxError> {
        let [key, value] = entry.fields else { return self.reader.skip() };
        let before = self.error.take();
        let mut first: Option<(Vec<u8>, String)> = None;
        self.reader.enter()?;
        if !self.reader.accept(b'}') {
            loop {
                let name = self.reader.key()?;
                let key_bytes = self.reader.text(&name).to_vec();
                if self.fits_in_memory(field.element_bytes()) {
                    let start = begin(&mut self.out, field.number);
                    self.string(key, &name);
                    let value_start = self.out.len();
                    self.value(value, depth + 1)?;
                    self.may_lack_fields |= value.label == Label::Required && value_start == self.out.len();
                    self.close(start);
                } else {
                    self.reader.skip()?;
                }
                if let Some(error) = self.error.take()
                    && first.as_ref().is_none_or(|(known, _)| key_bytes < *known)
                {
                    first = Some((key_bytes, error));
                }
                if !self.reader.accept(b',') {
                    break;
                }
            }
            self.reader.expect(b'}')?;
        }
        self.reader.leave();
        self.error = before.or(first.map(|(_, error)| error));
        Ok(())
    }

    fn string(&mut self, field: &Field, text: &Text<'_>) {
        let text = self.reader.text(text);
        let out = &mut self.out;
        let error = match field.kind {
            Kind::String => {
                put_delimited(out, field.number, text);
                return;
            }
            Kind::Bytes => {
                let start = begin(out, field.number);
                match base64::decode(text, out) {
                    Ok(()) => {
                        self.close(start);
                        return;
                    }
                    Err(letter) => format!(
                        "Failed to base64 decode bytes field '{}': Invalid character '{letter}'",
                        field.name
                    ),
                }
            }
            Kind::Enum(names) => match names.by_name(text) {
                Some(number) => {
                    put_tag(out, field.number, WireType::Varint);
                    put_varint(out, i64::from(number).cast_unsigned());
                    return;
                }
                None if field.label == Label::Required => {
                    format!("Failed to find enum for '{}'", excerpt(text))
                }
                None => return,
            },
            Kind::Message(_) => unexpected_type("string", field),
            Kind::Bool => match text {
                b"true" | b"false" => {
                    let value = text == b"true";
                    self.boolean(field, value);
                    return;
                }
                _ => string_error(text, "boolean", field),
            },
            Kind::Double | Kind::Int64 | Kind::Uint64 | Kind::Int32 | Kind::Uint32 => {
                match parse_number(text) {
                    Some(number) => {
                        self.number(field, number);
                        return;
                    }
                    None => string_error(text, "number", field),
                }
            }
        };
        self.report(|| error);
    }

    fn number(&mut self, field: &Field, number: Number) {
        let varint = match field.kind {
            Kind::Double => {
                put_tag(&mut self.out, field.number, WireType::Fixed64);
                self.out.extend_from_slice(&double(number).to_le_bytes());
                return;
            }
            Kind::Int64 | Kind::Uint64 => whole(number, i128::from(i64::MIN), i128::from(u64::MAX)),
            Kind::Int32 | Kind::Uint32 => whole(number, i128::from(i32::MIN), i128::from(u32::MAX)),
            _ => return self.report(|| unexpected_type("number", field)),
        };
        let Some(varint) = varint else {
            return self.report(|| format!("The JSON number for field '{}' is out of range", field.name));
        };
        put_tag(&mut self.out, field.number, WireType::Varint);
        // Like Mesos, convert a number with the wrong sign to the one with the same bits.
        let bits = varint.to_le_bytes();
        let low = |bytes: &[u8]| i32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
        put_varint(
            &mut self.out,
            match field.kind {
                Kind::Int32 => i64::from(low(&bits)).cast_unsigned(),
                Kind::Uint32 => u64::from(low(&bits).cast_unsigned()),
                _ => u64::from_le_bytes([
                    bits[0], bits[1], bits[2], bits[3], bits[4], bits[5], bits[6], bits[7],
                ]),
            },
        );
    }

    fn boolean(&mut self, field: &Field, value: bool) {
        if matches!(field.kind, Kind::Bool) {
            put_tag(&mut self.out, field.number, WireType::Varint);
            self.out.push(u8::from(value));
        } else {
            self.report(|| unexpected_type("boolean", field));
        }
    }
}

fn unexpected_type(what: &str, field: &Field) -> String {
    format!("Not expecting a JSON {what} for field '{}'", field.name)
}

fn excerpt(text: &[u8]) -> String {
    let text = &text[..text.len().min(crate::limits::MAX_ERROR_BYTES)];
    String::from_utf8_lossy(text).into_owned()
}

/// Returns the error for a string that does not contain a value of the field's type.
fn string_error(text: &[u8], what: &str, field: &Field) -> String {
    let mut reader = Reader::new(text);
    let reason = match reader.skip() {
        Err(SyntaxError) => reader.syntax_error(),
        Ok(()) => reader.trailing().unwrap_or_else(|| "Unexpected JSON type parsed".into()),
    };
    format!("Failed to parse '{}' as a JSON {what} for field '{}': {reason}", excerpt(text), field.name)
}

/// Parses the number in a string.
fn parse_number(text: &[u8]) -> Option<Number> {
    match text {
        b"Infinity" => return Some(Number::Double(f64::INFINITY)),
        b"-Infinity" => return Some(Number::Double(f64::NEG_INFINITY)),
        b"NaN" => return Some(Number::Double(f64::NAN)),
        _ => {}
    }
    let mut reader = Reader::new(text);
    match reader.peek() {
        Some(b'-' | b'0'..=b'9') => reader.number().ok().filter(|_| reader.trailing().is_none()),
        _ => None,
    }
}

#[allow(clippy::cast_precision_loss)]
fn double(number: Number) -> f64 {
    match number {
        Number::Signed(number) => number as f64,
        Number::Unsigned(number) => number as f64,
        Number::Double(number) => number,
    }
}

/// Cuts off the fraction of a number. Returns `None` if the result is out of range.
#[allow(clippy::cast_possible_truncation)]
fn whole(number: Number, minimum: i128, maximum: i128) -> Option<i128> {
    let whole = match number {
        Number::Signed(number) => i128::from(number),
        Number::Unsigned(number) => i128::from(number),
        Number::Double(number) if number.is_nan() => return None,
        // `as` saturates, and the limits are out of all ranges.
        Number::Double(number) => number as i128,
    };
    (minimum..=maximum).contains(&whole).then_some(whole)
}
