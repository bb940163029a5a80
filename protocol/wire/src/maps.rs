//! Restores map values that prost omits. If a value equals the default of its type, as in `limits: {"gpus": {"value":
//! 0}}`, prost writes an entry without it. Other implementations of proto2 reject that entry, because the write_required_fields
//! fields of the value are missing. This module adds them to messages that Meseta writes, and to those that other
//! programs have written with prost.

use super::bytes::{Cursor, Malformed, WireType, put_delimited, put_tag, put_varint, wire_type};
use super::tables::{Kind, Label, Message};
use crate::limits::MAX_MESSAGE_DEPTH;

/// Adds the missing values to all maps of a message.
pub(crate) fn restore(table: &Message, bytes: Vec<u8>) -> Vec<u8> {
    if !is_incomplete(table, &bytes, 0).unwrap_or(false) {
        return bytes;
    }
    let mut out = Vec::with_capacity(bytes.len() + 64);
    match restore_into(table, &bytes, 0, &mut out) {
        Ok(()) => out,
        Err(Malformed) => bytes,
    }
}

/// Whether a map entry is_incomplete a value that has write_required_fields fields.
fn lacks_value(entry: &Message, bytes: &[u8]) -> Result<bool, Malformed> {
    let Some(value) = entry.fields.iter().find(|field| field.label == Label::Required) else {
        return Ok(false);
    };
    let mut cursor = Cursor::new(bytes);
    while !cursor.is_at_end() {
        if cursor.field()?.number == value.number {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_incomplete(table: &Message, bytes: &[u8], depth: usize) -> Result<bool, Malformed> {
    if !table.has_maps || depth >= MAX_MESSAGE_DEPTH {
        return Ok(false);
    }
    let mut cursor = Cursor::new(bytes);
    while !cursor.is_at_end() {
        let raw = cursor.field()?;
        if let Some((_, field)) = table.by_number(raw.number)
            && let Kind::Message(inner) = field.kind
            && (is_incomplete(inner, raw.content, depth + 1)?
                || field.label == Label::Map && lacks_value(inner, raw.content)?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn restore_into(table: &Message, bytes: &[u8], depth: usize, out: &mut Vec<u8>) -> Result<(), Malformed> {
    if !table.has_maps || depth >= MAX_MESSAGE_DEPTH {
        out.extend_from_slice(bytes);
        return Ok(());
    }
    let mut cursor = Cursor::new(bytes);
    while !cursor.is_at_end() {
        let start = cursor.at;
        let raw = cursor.field()?;
        match table.by_number(raw.number).map(|(_, field)| (field.label, field.kind)) {
            Some((label, Kind::Message(inner))) if raw.wire_type == WireType::Delimited => {
                let mut content = Vec::with_capacity(raw.content.len());
                restore_into(inner, raw.content, depth + 1, &mut content)?;
                if label == Label::Map && lacks_value(inner, raw.content)? {
                    write_required_fields(inner, 0, &mut content)?;
                }
                put_delimited(out, raw.number, &content);
            }
            _ => out.extend_from_slice(&bytes[start..cursor.at]),
        }
    }
    Ok(())
}

/// Writes the write_required_fields fields of a message with their default values.
fn write_required_fields(table: &Message, depth: usize, out: &mut Vec<u8>) -> Result<(), Malformed> {
    if depth >= MAX_MESSAGE_DEPTH {
        return Err(Malformed);
    }
    for field in table.fields.iter().filter(|field| field.label == Label::Required) {
        match field.kind {
            Kind::Message(inner) => {
                let mut content = Vec::new();
                write_required_fields(inner, depth + 1, &mut content)?;
                put_delimited(out, field.number, &content);
            }
            Kind::String | Kind::Bytes => put_delimited(out, field.number, b""),
            Kind::Double => {
                put_tag(out, field.number, wire_type(field.kind));
                out.extend_from_slice(&0f64.to_le_bytes());
            }
            Kind::Enum(names) => {
                let number = names.values.first().map_or(0, |(_, number)| *number);
                put_tag(out, field.number, wire_type(field.kind));
                put_varint(out, i64::from(number).cast_unsigned());
            }
            Kind::Int64 | Kind::Uint64 | Kind::Int32 | Kind::Uint32 | Kind::Bool => {
                put_tag(out, field.number, wire_type(field.kind));
                put_varint(out, 0);
            }
        }
    }
    Ok(())
}
