//! Finds the data that a stored value loses when a new version reads it with other types.
//!
//! Serde rounds numbers that it reads as floats, and drops the duplicates of a list that it reads as a set. So the check of an
//! upgrade encodes each value again, and compares both encodings field by field. The order within a list does not count,
//! because that of a hash set changes at every run. A field that only one encoding has was added, renamed or skipped on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use libactor::codec::named::{self, NamedError};
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// The name under which all elements of a list are summarized, and all values of a map that cannot be a struct.
const ELEMENTS: &str = "*";
/// Number of entries above which a map is no struct. A summary for each of its keys would take too much memory.
const MAX_FIELDS: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum LossKind {
    #[error("would keep only {kept} of its {stored} elements")]
    Elements { stored: usize, kept: usize },
    #[error("was stored as a list or as bytes, and its new type is neither")]
    Shape,
    #[error("has a number that its new type would round")]
    Rounding,
}

/// The first part of a stored value that a new type does not retain.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} {kind}", describe_path(.path))]
pub(crate) struct ConversionLoss {
    /// The names of the fields, from the outermost one.
    path: Vec<String>,
    kind: LossKind,
}

fn describe_path(path: &[String]) -> String {
    if path.is_empty() { "the value".to_owned() } else { format!("`{}`", path.join(".")) }
}

/// A number in a form that does not depend on its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ExactNumber {
    Whole(i128),
    /// The bits of an `f64`.
    Float(u64),
}

impl ExactNumber {
    fn of_float(number: f64) -> Self {
        if number.fract() == 0.0 && number.abs() < i128::MAX as f64 {
            Self::Whole(number as i128)
        } else {
            Self::Float(number.to_bits())
        }
    }

    /// Returns the nearest `f64` and the nearest `f32`.
    fn roundings(self) -> [Self; 2] {
        let roundings = match self {
            Self::Whole(number) => [number as f64, f64::from(number as f32)],
            Self::Float(bits) => [f64::from_bits(bits), f64::from(f64::from_bits(bits) as f32)],
        };
        roundings.map(Self::of_float)
    }
}

/// The content of all values that have the same path.
#[derive(Debug, Default)]
struct ValueSummary {
    /// Number of the fields that have this path. Zero for the elements of lists.
    fields: usize,
    /// Total length of the lists and the byte strings.
    elements: usize,
    numbers: BTreeSet<ExactNumber>,
    /// The first string, which is the name of a field if the value is a key.
    text: Option<String>,
    parts: BTreeMap<String, ValueSummary>,
}

impl ValueSummary {
    fn part(&mut self, name: &str) -> &mut Self {
        self.parts.entry(name.to_owned()).or_default()
    }

    fn loss_in(&self, converted: &Self) -> Option<ConversionLoss> {
        let here = |kind| Some(ConversionLoss { path: Vec::new(), kind });
        if converted.elements == 0 && self.elements > 0 {
            return here(LossKind::Shape);
        }
        if converted.elements < self.elements {
            return here(LossKind::Elements { stored: self.elements, kept: converted.elements });
        }
        let mut missing = self.numbers.difference(&converted.numbers);
        if missing.any(|number| number.roundings().iter().any(|near| converted.numbers.contains(near))) {
            return here(LossKind::Rounding);
        }
        self.parts.iter().find_map(|(name, stored)| {
            // The variants in a list may share the name of a field that only one of them has renamed.
            let same = converted.parts.get(name).filter(|same| same.fields >= stored.fields)?;
            let mut loss = stored.loss_in(same)?;
            loss.path.insert(0, name.clone());
            Some(loss)
        })
    }
}

impl<'de> Deserialize<'de> for ValueSummary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut summary = Self::default();
        DeserializeSeed::deserialize(&mut summary, deserializer)?;
        Ok(summary)
    }
}

impl<'de> DeserializeSeed<'de> for &mut ValueSummary {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut ValueSummary {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, number: u64) -> Result<(), E> {
        self.numbers.insert(ExactNumber::Whole(number.into()));
        Ok(())
    }

    fn visit_i64<E>(self, number: i64) -> Result<(), E> {
        self.numbers.insert(ExactNumber::Whole(number.into()));
        Ok(())
    }

    fn visit_f64<E>(self, number: f64) -> Result<(), E> {
        if !number.is_nan() {
            self.numbers.insert(ExactNumber::of_float(number));
        }
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.text.get_or_insert_with(|| text.to_owned());
        Ok(())
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<(), E> {
        self.elements += bytes.len();
        Ok(())
    }

    /// MessagePack's extensions arrive in this form.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(self.part(ELEMENTS))?.is_some() {
            self.elements += 1;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let may_be_struct = map.size_hint().is_some_and(|entries| entries <= MAX_FIELDS);
        while let Some(key) = map.next_key::<ValueSummary>()? {
            let name = key.text.filter(|_| may_be_struct);
            let part = self.part(name.as_deref().unwrap_or(ELEMENTS));
            part.fields += usize::from(name.is_some());
            map.next_value_seed(part)?;
        }
        Ok(())
    }
}

/// Compares a stored encoding with that of the value which a new version has read from it.
///
/// # Errors
/// One of both is no encoding of a value.
pub(super) fn find_loss(stored: &[u8], converted: &[u8]) -> Result<Option<ConversionLoss>, NamedError> {
    if stored == converted {
        return Ok(None);
    }
    let stored: ValueSummary = named::decode(stored)?;
    Ok(stored.loss_in(&named::decode(converted)?))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use serde::Serialize;
    use serde::de::DeserializeOwned;

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Device<T> {
        field: T,
    }

    #[derive(Serialize, Deserialize)]
    struct Swapped {
        y: u8,
        x: u8,
    }

    /// Returns the loss of a field that is read with another type.
    fn loss_as<T: Serialize + DeserializeOwned>(field: impl Serialize) -> Option<String> {
        let stored = named::encode(&Device { field }, usize::MAX).unwrap();
        let read: Device<T> = named::decode(&stored).unwrap();
        let loss = find_loss(&stored, &named::encode(&read, usize::MAX).unwrap()).unwrap();
        loss.map(|loss| loss.to_string())
    }

    #[test]
    fn rounded_numbers_and_dropped_elements_are_found() {
        let rounding = Some("`field` has a number that its new type would round".to_owned());
        assert_eq!(loss_as::<f32>(52.520_008_123_456), rounding);
        assert_eq!(loss_as::<f32>(1e300), rounding);
        assert_eq!(loss_as::<f64>((1_u64 << 53) + 1), rounding);
        assert_eq!(
            loss_as::<BTreeSet<u8>>([1, 1, 2]).unwrap(),
            "`field` would keep only 2 of its 3 elements"
        );
        assert!(loss_as::<Swapped>((1, 2)).unwrap().contains("was stored as a list"));
        let nested = loss_as::<BTreeMap<u8, Vec<f32>>>(BTreeMap::from([(7, [0.5, 0.1])]));
        assert!(nested.unwrap().starts_with("`field.*.*` has a number"));
    }

    #[test]
    fn field_may_be_renamed_in_one_of_the_structs_that_share_its_name() {
        #[derive(Serialize, Deserialize)]
        struct Renamed {
            #[serde(alias = "field")]
            lines: Vec<u8>,
        }
        let stored = (Device { field: [1] }, Device { field: [2, 3] });
        assert_eq!(loss_as::<(Device<Vec<u8>>, Renamed)>(stored), None);
    }

    #[test]
    fn conversions_that_retain_all_data_pass() {
        assert_eq!(loss_as::<f64>(0.1_f32), None);
        assert_eq!(loss_as::<Vec<f32>>([0.5, f64::NAN, f64::INFINITY, -0.0]), None);
        assert_eq!(loss_as::<Option<f64>>(-7), None);
        assert_eq!(loss_as::<Vec<u128>>([u64::MAX]), None);
        let lists: Vec<Vec<u8>> = (0..50).map(|length| vec![1; length]).collect();
        assert_eq!(loss_as::<HashSet<Vec<u8>>>(lists), None);
    }
}
