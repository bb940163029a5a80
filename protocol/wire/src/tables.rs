//! Tables that describe the messages, generated from the schemas (`tests/generated`).
//!
//! The JSON mapping and the checks of received messages use these tables together with the encoded message. That
//! needs less code than generating both for each of the three hundred types.

use super::WireMessage;

/// The schema of a message, or of a map entry, which has the fields `key` = 1 and `value` = 2.
#[derive(Debug)]
pub struct Message {
    /// The name without its scope, such as `Call`.
    pub name: &'static str,
    /// The size of the type that prost generates, in bytes, without the memory that it refers to. 0 for map entries.
    pub(crate) size: usize,
    /// Whether the message contains, at any depth, a map whose values have required fields.
    pub(crate) has_maps: bool,
    /// The fields in the order of the schema, which is also the order of printed JSON.
    pub(crate) fields: &'static [Field],
    /// The index of each field by its number; 255 for numbers without a field.
    pub(crate) by_number: &'static [u8],
    /// The required fields, as bits by index.
    pub(crate) required: u128,
}

#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    /// The name as the key of a JSON member: `"name":`.
    pub(crate) key: &'static str,
    pub(crate) number: u32,
    pub(crate) label: Label,
    pub(crate) kind: Kind,
    /// The value that is printed if the field is not set.
    pub(crate) default: Option<&'static str>,
    /// Whether the list is printed even if it is empty.
    pub(crate) always: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Label {
    Optional,
    Required,
    Repeated,
    /// Repeated entries, each of which is a message. An object in JSON.
    Map,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Double,
    Int64,
    Uint64,
    Int32,
    Uint32,
    Bool,
    String,
    Bytes,
    Enum(&'static Enum),
    Message(&'static Message),
}

#[derive(Debug)]
pub(crate) struct Enum {
    /// Names and numbers, in the order of the schema.
    pub(crate) values: &'static [(&'static str, i32)],
}

impl Message {
    /// Returns the field with this number, and its index.
    pub(crate) fn by_number(&self, number: u32) -> Option<(usize, &'static Field)> {
        let index = usize::from(*self.by_number.get(usize::try_from(number).ok()?)?);
        Some((index, self.fields.get(index)?))
    }

    /// Returns the field with this name, and its index. Searches at `hint` first, because members are often in the
    /// order of the schema.
    pub(crate) fn by_name(&self, name: &[u8], hint: usize) -> Option<(usize, &'static Field)> {
        let matches = |field: &Field| field.name.as_bytes() == name;
        if let Some(field) = self.fields.get(hint).filter(|field| matches(field)) {
            return Some((hint, field));
        }
        self.fields.iter().enumerate().find(|(_, field)| matches(field))
    }
}

impl Field {
    /// Estimates the memory of one more element of the list or map, in bytes, without its content.
    pub(crate) fn element_bytes(&self) -> usize {
        match (self.label, self.kind) {
            (Label::Optional | Label::Required, _) => 0,
            (Label::Map, Kind::Message(entry)) => {
                let value = entry.fields.last().map(|value| value.kind);
                STRING_BYTES + if let Some(Kind::Message(value)) = value { value.size } else { STRING_BYTES }
            }
            (_, Kind::Message(table)) => table.size,
            _ => STRING_BYTES,
        }
    }
}

/// Size of a string without its text, in bytes. No number is larger.
const STRING_BYTES: usize = size_of::<String>();

impl Enum {
    pub(crate) fn by_name(&self, name: &[u8]) -> Option<i32> {
        self.values.iter().find(|(known, _)| known.as_bytes() == name).map(|(_, number)| *number)
    }

    pub(crate) fn by_number(&self, number: i32) -> Option<&'static str> {
        let position = usize::try_from(number).ok();
        // Most enums are numbered consecutively from zero.
        if let Some((name, known)) = position.and_then(|position| self.values.get(position))
            && *known == number
        {
            return Some(name);
        }
        self.values.iter().find(|(_, known)| *known == number).map(|(name, _)| *name)
    }
}

macro_rules! field {
    ($name:literal, $number:literal, $label:ident, $kind:expr, $default:expr, $always:literal) => {
        Field {
            name: $name,
            key: concat!("\"", $name, "\":"),
            number: $number,
            label: Label::$label,
            kind: $kind,
            default: $default,
            always: $always,
        }
    };
}

macro_rules! wire_message {
    ($type:ty, $name:literal, $table:ident) => {
        impl WireMessage for $type {
            const NAME: &'static str = $name;
            const TABLE: &'static Message = &$table;

            fn decode_plain(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
                prost::Message::decode(bytes)
            }

            fn encode_plain(&self) -> Vec<u8> {
                prost::Message::encode_to_vec(self)
            }
        }
    };
}

include!("generated/tables.rs");
