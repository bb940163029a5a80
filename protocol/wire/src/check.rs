//! Checks of encoded messages that prost does not make: required fields must be set, enums must have known values,
//! and fields must have the wire type of their kind.
//!
//! Like all implementations of proto2, they treat unknown enum values and fields with another wire type as unknown
//! fields, and remove them before prost decodes the message.

use std::collections::BTreeMap;

use super::bytes::{Cursor, Malformed, Raw, WireType, begin, end, put_tag, put_varint, wire_type};
use super::tables::{Field, Kind, Label, Message};
use crate::limits::{MAX_DECODED_BYTES, MAX_ERROR_BYTES, MAX_MERGE_COPIES, MAX_MESSAGE_DEPTH};

/// Whether prost can decode the bytes as they are. Otherwise, [`normalize`] them first. Calls `unknown` with the name of
/// the message and the number of each field that the schema lacks.
///
/// # Errors
/// If the bytes are not protobuf, or messages are nested too deeply.
pub(crate) fn is_normalized(
    table: &Message,
    bytes: &[u8],
    unknown: fn(&'static str, u32),
) -> Result<bool, Malformed> {
    Inspector { memory_left: MAX_DECODED_BYTES, unknown }.inspect(table, bytes, 0)
}

struct Inspector {
    /// Remaining memory that the decoded message may use, in bytes.
    memory_left: usize,
    unknown: fn(&'static str, u32),
}

impl Inspector {
    fn inspect(&mut self, table: &Message, bytes: &[u8], depth: usize) -> Result<bool, Malformed> {
        if depth >= MAX_MESSAGE_DEPTH {
            return Err(Malformed);
        }
        let mut normalized = true;
        let mut present = 0u128;
        let mut cursor = Cursor::new(bytes);
        while !cursor.is_at_end() {
            let raw = cursor.field()?;
            let Some((index, field)) = table.by_number(raw.number) else {
                (self.unknown)(table.name, raw.number);
                normalized &= raw.wire_type != WireType::GroupStart;
                continue;
            };
            let action = action(field, &raw);
            normalized &= action == CheckAction::Keep;
            present |= u128::from(action != CheckAction::Drop) << index;
            self.memory_left = self.memory_left.checked_sub(decoded_bytes(field, &raw)).ok_or(Malformed)?;
            if let (Kind::Message(inner), WireType::Delimited) = (field.kind, raw.wire_type) {
                normalized &= self.inspect(inner, raw.content, depth + 1)?;
            }
        }
        Ok(normalized && table.required & !present == 0)
    }
}

/// Returns the memory that a field uses after decoding, in bytes. A packed field has at most one number per byte.
fn decoded_bytes(field: &Field, raw: &Raw<'_>) -> usize {
    let packed = raw.wire_type == WireType::Delimited && wire_type(field.kind) != WireType::Delimited;
    field.element_bytes().saturating_mul(if packed { raw.content.len() } else { 1 })
}

/// How to treat an encoded field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckAction {
    Keep,
    /// Keep the known values of a packed field, which also has unknown ones.
    Filter,
    Drop,
}

fn action(field: &Field, raw: &Raw<'_>) -> CheckAction {
    let packed = raw.wire_type == WireType::Delimited && field.label == Label::Repeated;
    match field.kind {
        Kind::Enum(names) if raw.wire_type == WireType::Varint => {
            if names.by_number(number(raw.value)).is_some() { CheckAction::Keep } else { CheckAction::Drop }
        }
        Kind::Enum(names) if packed => {
            let mut values = Cursor::new(raw.content);
            while !values.is_at_end() {
                match values.varint() {
                    Ok(value) if names.by_number(number(value)).is_some() => {}
                    _ => return CheckAction::Filter,
                }
            }
            CheckAction::Keep
        }
        kind if raw.wire_type == wire_type(kind) || packed => CheckAction::Keep,
        _ => CheckAction::Drop,
    }
}

#[allow(clippy::cast_possible_truncation)]
fn number(value: u64) -> i32 {
    value as i32
}

/// Removes unknown values, and merges fields that occur several times although they are not repeated.
///
/// # Errors
/// If the bytes are not protobuf, messages are nested too deeply, or too many bytes must be merged.
pub(crate) fn normalize(table: &Message, bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let merge_bytes_left = bytes.len().saturating_mul(MAX_MERGE_COPIES);
    let mut normalizer = Normalizer { out: Vec::with_capacity(bytes.len()), merge_bytes_left };
    normalizer.normalize(table, bytes, 0)?;
    Ok(normalizer.out)
}

struct Normalizer {
    out: Vec<u8>,
    /// Remaining number of bytes that may be merged.
    merge_bytes_left: usize,
}

impl Normalizer {
    fn normalize(&mut self, table: &Message, bytes: &[u8], depth: usize) -> Result<(), Malformed> {
        if depth >= MAX_MESSAGE_DEPTH {
            return Err(Malformed);
        }
        // For each message field that is not repeated: the number of remaining occurrences, and the merged bytes.
        let mut pieces: BTreeMap<u32, (usize, Vec<u8>)> = BTreeMap::new();
        visit_fields(table, bytes, |field, raw, _| {
            let is_single = matches!(field.label, Label::Optional | Label::Required);
            if is_single && matches!(field.kind, Kind::Message(_)) {
                pieces.entry(raw.number).or_default().0 += 1;
            }
            Ok(())
        })?;
        pieces.retain(|_, (count, _)| *count > 1);
        visit_fields(table, bytes, |field, raw, whole| {
            let Kind::Message(inner) = field.kind else {
                match action(field, raw) {
                    CheckAction::Filter => write_known_values(field, raw.content, &mut self.out),
                    CheckAction::Keep | CheckAction::Drop => self.out.extend_from_slice(whole),
                }
                return Ok(());
            };
            let Some((count, merged)) = pieces.get_mut(&raw.number) else {
                return self.message(inner, raw.number, raw.content, depth);
            };
            self.merge_bytes_left = self.merge_bytes_left.checked_sub(raw.content.len()).ok_or(Malformed)?;
            merged.extend_from_slice(raw.content);
            *count -= 1;
            if *count > 0 { Ok(()) } else { self.message(inner, raw.number, merged, depth) }
        })
    }

    fn message(
        &mut self,
        table: &Message,
        number: u32,
        content: &[u8],
        depth: usize,
    ) -> Result<(), Malformed> {
        let start = begin(&mut self.out, number);
        self.normalize(table, content, depth + 1)?;
        end(&mut self.out, start)
    }
}

/// Writes the known values of a packed field.
fn write_known_values(field: &Field, content: &[u8], out: &mut Vec<u8>) {
    let Kind::Enum(names) = field.kind else { return };
    let mut values = Cursor::new(content);
    while let Ok(value) = values.varint() {
        if names.by_number(number(value)).is_some() {
            put_tag(out, field.number, WireType::Varint);
            put_varint(out, value);
        }
    }
}

/// Calls `visit` for each known field, with its schema, its value and all its bytes.
fn visit_fields(
    table: &Message,
    bytes: &[u8],
    mut visit: impl FnMut(&'static Field, &Raw<'_>, &[u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let mut cursor = Cursor::new(bytes);
    while !cursor.is_at_end() {
        let start = cursor.at;
        let raw = cursor.field()?;
        if let Some((_, field)) = table.by_number(raw.number)
            && action(field, &raw) != CheckAction::Drop
        {
            visit(field, &raw, &bytes[start..cursor.at])?;
        }
    }
    Ok(())
}

/// Returns the paths of missing required fields, such as `subscribe.framework_info.user`. They are in the order of
/// protobuf's error messages: first those of the message itself, then those of its fields by number. The list is cut
/// off if it is very long. The bytes must be normalized.
///
/// # Errors
/// If the bytes are not protobuf, or messages are nested too deeply.
pub(crate) fn missing(table: &Message, bytes: &[u8]) -> Result<Vec<String>, Malformed> {
    let mut missing = Missing { paths: Vec::new(), path_bytes_left: MAX_ERROR_BYTES };
    missing.find(table, bytes, "", 0)?;
    Ok(missing.paths)
}

struct Missing {
    paths: Vec<String>,
    /// Remaining number of bytes for paths.
    path_bytes_left: usize,
}

impl Missing {
    fn find(&mut self, table: &Message, bytes: &[u8], prefix: &str, depth: usize) -> Result<(), Malformed> {
        if depth >= MAX_MESSAGE_DEPTH {
            return Err(Malformed);
        }
        let mut present = 0u128;
        let mut cursor = Cursor::new(bytes);
        while !cursor.is_at_end() {
            if let Some((index, _)) = table.by_number(cursor.field()?.number) {
                present |= 1 << index;
            }
        }
        for (index, field) in table.fields.iter().enumerate() {
            if table.required & !present & 1 << index != 0 {
                let path = format!("{prefix}{}", field.name);
                self.path_bytes_left = self.path_bytes_left.saturating_sub(path.len());
                self.paths.push(path);
            }
        }
        for index in table.by_number {
            let index = usize::from(*index);
            if let Some(field) = table.fields.get(index)
                && let Kind::Message(inner) = field.kind
                && present & 1 << index != 0
            {
                self.find_within(field, inner, bytes, prefix, depth)?;
            }
        }
        Ok(())
    }

    /// Searches the messages in one field.
    fn find_within(
        &mut self,
        field: &Field,
        inner: &Message,
        bytes: &[u8],
        prefix: &str,
        depth: usize,
    ) -> Result<(), Malformed> {
        let mut cursor = Cursor::new(bytes);
        let mut count = 0;
        while !cursor.is_at_end() && self.path_bytes_left > 0 {
            let raw = cursor.field()?;
            if raw.number == field.number {
                self.find(inner, raw.content, &segment(prefix, field, count), depth + 1)?;
                count += 1;
            }
        }
        Ok(())
    }
}

fn segment(prefix: &str, field: &Field, index: usize) -> String {
    match field.label {
        Label::Optional | Label::Required => format!("{prefix}{}.", field.name),
        Label::Repeated | Label::Map => format!("{prefix}{}[{index}].", field.name),
    }
}
