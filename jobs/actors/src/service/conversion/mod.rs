//! Finds the data that a stored value loses when a new version reads it with other types.
//!
//! Serde rounds numbers that it reads as floats, and drops the duplicates of a list that it reads as a set. So the check of an
//! upgrade encodes each value again, and compares both encodings field by field. The order within a list does not count,
//! because that of a hash set changes at every run. A field that only one encoding has was added, renamed or skipped on purpose.
//! That does not apply to the entries of a map, which only the new type can distinguish from fields.

mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use libactor::codec::named::{self, NamedError};
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use self::types::TypeRecorder;

/// The name under which all elements of a list are summarized, and all values of a map that cannot be a struct.
const ELEMENTS: &str = "*";
/// The name under which the keys of a map are summarized.
const KEYS: &str = "(keys)";
/// Number of entries above which a map is no struct. A summary for each of its keys would take too much memory.
const MAX_FIELDS: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum LossKind {
    #[error("would keep only {kept} of its {stored} elements")]
    Elements { stored: usize, kept: usize },
    #[error("would keep only {kept} of its {stored} entries")]
    Entries { stored: usize, kept: usize },
    #[error("was stored as a list or as bytes, and its new type is neither")]
    Shape,
    #[error("has a number that its new type would round")]
    Rounding,
    #[error("has a negative number, and its new type is unsigned")]
    Sign,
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
    /// Number of the values that are encoded as maps, which includes structs.
    maps: usize,
    /// Total length of those maps.
    entries: usize,
    /// Number of the values whose types are maps. Only [`TypeRecorder`] sets it.
    collections: usize,
    numbers: BTreeSet<ExactNumber>,
    /// The negative numbers that have the same bits as a `u128` with this path. Only [`TypeRecorder`] sets it.
    wrapped: BTreeSet<i64>,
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
        let has_only_collections = converted.collections > 0 && converted.collections == converted.maps;
        if has_only_collections && converted.entries < self.entries {
            return here(LossKind::Entries { stored: self.entries, kept: converted.entries });
        }
        let mut wrapped = converted.wrapped.iter().map(|number| ExactNumber::Whole((*number).into()));
        if wrapped.any(|number| self.numbers.contains(&number) && !converted.numbers.contains(&number)) {
            return here(LossKind::Sign);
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
        self.maps += 1;
        while let Some(key) = map.next_key::<ValueSummary>()? {
            self.entries += 1;
            if let Some(negative @ ExactNumber::Whole(..0)) = key.numbers.first() {
                self.part(KEYS).numbers.insert(*negative);
            }
            let name = key.text.filter(|_| may_be_struct);
            let part = self.part(name.as_deref().unwrap_or(ELEMENTS));
            part.fields += usize::from(name.is_some());
            map.next_value_seed(part)?;
        }
        Ok(())
    }
}

/// Compares a stored encoding with the value that a new version has read from it. `converted` is the encoding of that value.
///
/// # Errors
/// One of both is no encoding of a value.
pub(super) fn find_loss(
    stored: &[u8],
    value: &impl Serialize,
    converted: &[u8],
) -> Result<Option<ConversionLoss>, NamedError> {
    if stored == converted {
        return Ok(None);
    }
    let stored: ValueSummary = named::decode(stored)?;
    let mut converted: ValueSummary = named::decode(converted)?;
    value.serialize(TypeRecorder(&mut converted))?;
    Ok(stored.loss_in(&converted))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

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
        let loss = find_loss(&stored, &read, &named::encode(&read, usize::MAX).unwrap()).unwrap();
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

    /// A map that drops its zeros when it is read.
    #[derive(Serialize)]
    struct Stock<K>(BTreeMap<K, u8>);

    impl<'de, K: Deserialize<'de> + Ord> Deserialize<'de> for Stock<K> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let mut counts = BTreeMap::<K, u8>::deserialize(deserializer)?;
            counts.retain(|_, count| *count > 0);
            Ok(Self(counts))
        }
    }

    #[test]
    fn dropped_entries_of_a_map_are_found() {
        let dropped = |path: &str| Some(format!("`{path}` would keep only 1 of its 2 entries"));
        let stock = BTreeMap::from([("nails", 0), ("screws", 3)]);
        assert_eq!(loss_as::<Stock<String>>(&stock), dropped("field"));
        assert_eq!(loss_as::<Stock<u8>>(BTreeMap::from([(1, 0), (2, 3)])), dropped("field"));
        let nested = BTreeMap::from([("shed", [Ok::<_, u8>(&stock)])]);
        let loss = loss_as::<BTreeMap<String, Vec<Result<Stock<String>, u8>>>>(nested);
        assert_eq!(loss, dropped("field.shed.*.Ok"));
        let large: BTreeMap<String, u8> = (0..=MAX_FIELDS as u8).map(|n| (n.to_string(), n)).collect();
        assert!(loss_as::<Stock<String>>(large).unwrap().contains("128 of its 129 entries"));
    }

    #[test]
    fn skipped_field_is_no_dropped_entry() {
        #[derive(Serialize, Deserialize)]
        struct Reduced {
            x: u8,
            #[serde(rename = "y", skip_serializing)]
            _removed: u8,
        }
        #[derive(Serialize, Deserialize)]
        struct Flattened {
            #[serde(flatten)]
            inner: Reduced,
        }
        assert_eq!(loss_as::<Reduced>(Swapped { x: 1, y: 2 }), None);
        assert_eq!(loss_as::<Flattened>(Swapped { x: 1, y: 2 }), None);
        assert_eq!(loss_as::<Stock<String>>(Swapped { x: 1, y: 2 }), None);
    }

    #[test]
    fn negative_number_that_is_read_as_u128_is_found() {
        let sign = |path: &str| Some(format!("`{path}` has a negative number, and its new type is unsigned"));
        assert_eq!(loss_as::<u128>(-5), sign("field"));
        assert_eq!(loss_as::<Vec<Option<u128>>>([7, i64::MIN]), sign("field.*"));
        assert_eq!(loss_as::<BTreeMap<u128, u8>>(BTreeMap::from([(-1, 0)])), sign("field.(keys)"));
        assert_eq!(loss_as::<i128>(-5), None);
        assert_eq!(loss_as::<(u128, i128)>((u128::MAX, -5)), None);
        assert_eq!(loss_as::<(u128, i64)>((u128::MAX, -1)), None);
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
