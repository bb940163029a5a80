//! Adds the facts that only a value's type shows to the summary of its encoding.
//!
//! MessagePack writes a struct like a map, and a large `u128` like a negative `i128`.

use libactor::codec::named::{self, NamedError};
use serde::ser::{self, Serialize};

use super::{ELEMENTS, KEYS, MAX_FIELDS, ValueSummary};

/// A serializer that writes nothing, and follows the paths of the summary.
pub(super) struct TypeRecorder<'a>(pub(super) &'a mut ValueSummary);

impl TypeRecorder<'_> {
    fn record(&mut self, part: &str, value: &(impl Serialize + ?Sized)) -> Result<(), NamedError> {
        value.serialize(TypeRecorder(self.0.part(part)))
    }
}

macro_rules! ignore_values {
    ($($method:ident($($parameter:ty),*)),*) => {$(
        fn $method(self, $(_: $parameter),*) -> Result<(), NamedError> {
            Ok(())
        }
    )*};
}

impl<'a> ser::Serializer for TypeRecorder<'a> {
    type Ok = ();
    type Error = NamedError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = MapRecorder<'a>;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    ignore_values! {
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_f32(f32), serialize_f64(f64), serialize_none(), serialize_unit(),
        serialize_unit_struct(&'static str), serialize_unit_variant(&'static str, u32, &'static str)
    }

    fn serialize_u128(self, number: u128) -> Result<(), NamedError> {
        if let Ok(negative @ ..0) = i64::try_from(number as i128) {
            self.0.wrapped.insert(negative);
        }
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), NamedError> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<(), NamedError> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<(), NamedError> {
        self.record(variant, value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, NamedError> {
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, NamedError> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Self, NamedError> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Self, NamedError> {
        Ok(Self(self.0.part(variant)))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<MapRecorder<'a>, NamedError> {
        // Serde writes a struct with `flatten` as a map of unknown length.
        self.0.collections += usize::from(length.is_some());
        Ok(MapRecorder { map: self, has_names: length.is_none_or(|length| length <= MAX_FIELDS), name: None })
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, NamedError> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Self, NamedError> {
        Ok(Self(self.0.part(variant)))
    }
}

macro_rules! record_parts {
    ($($kind:ident::$method:ident($($name:ident)?) => $part:expr),*) => {$(
        impl ser::$kind for TypeRecorder<'_> {
            type Ok = ();
            type Error = NamedError;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? value: &T) -> Result<(), NamedError> {
                self.record($part, value)
            }

            fn end(self) -> Result<(), NamedError> {
                Ok(())
            }
        }
    )*};
}

record_parts! {
    SerializeSeq::serialize_element() => ELEMENTS,
    SerializeTuple::serialize_element() => ELEMENTS,
    SerializeTupleStruct::serialize_field() => ELEMENTS,
    SerializeTupleVariant::serialize_field() => ELEMENTS,
    SerializeStruct::serialize_field(name) => name,
    SerializeStructVariant::serialize_field(name) => name
}

pub(super) struct MapRecorder<'a> {
    map: TypeRecorder<'a>,
    /// Whether the summary has a part for each key that is a string.
    has_names: bool,
    /// The name of the part for the next value.
    name: Option<String>,
}

impl ser::SerializeMap for MapRecorder<'_> {
    type Ok = ();
    type Error = NamedError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), NamedError> {
        if self.has_names {
            self.name = named::decode::<ValueSummary>(&named::encode(&key, usize::MAX)?)?.text;
        }
        self.map.record(KEYS, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), NamedError> {
        self.map.record(self.name.as_deref().unwrap_or(ELEMENTS), value)
    }

    fn end(self) -> Result<(), NamedError> {
        Ok(())
    }
}
