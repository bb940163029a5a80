//! The value of a resource.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use crate::invalid::Invalid;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::{Deserialize as DeriveDeserialize, Serialize};

use super::{Ranges, Scalar};
use crate::limits::{MAX_RANGES, MAX_SCALAR_MILLIS, MAX_SET_ITEMS};

/// The value of a resource, which has one of three types.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, DeriveDeserialize)]
pub enum Value {
    /// A quantity, such as a number of CPUs.
    Scalar(Scalar),
    /// A set of whole numbers, such as ports.
    Ranges(Ranges),
    /// A set of names. Messages with more than [`MAX_SET_ITEMS`] are rejected.
    Set(#[serde(deserialize_with = "bounded_set")] BTreeSet<String>),
}

impl Value {
    /// Whether the value is zero, or an empty set.
    pub fn is_empty(&self) -> bool {
        match self {
            Value::Scalar(scalar) => *scalar == Scalar::ZERO,
            Value::Ranges(ranges) => ranges.is_empty(),
            Value::Set(set) => set.is_empty(),
        }
    }

    /// Returns the index of the variant, which determines the canonical order.
    pub(crate) fn kind(&self) -> u8 {
        match self {
            Value::Scalar(_) => 0,
            Value::Ranges(_) => 1,
            Value::Set(_) => 2,
        }
    }

    /// Whether the value contains `other`, which must have the same type.
    pub fn contains(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Scalar(a), Value::Scalar(b)) => a >= b,
            (Value::Ranges(a), Value::Ranges(b)) => a.contains(b),
            (Value::Set(a), Value::Set(b)) => a.is_superset(b),
            _ => false,
        }
    }

    pub(super) fn add(&mut self, other: &Value) {
        match (self, other) {
            (Value::Scalar(a), Value::Scalar(b)) => *a = *a + *b,
            (Value::Ranges(a), Value::Ranges(b)) => a.add(b),
            (Value::Set(a), Value::Set(b)) => a.extend(b.iter().cloned()),
            _ => unreachable!("values of one resource are of one kind"),
        }
    }

    pub(super) fn subtract(&mut self, other: &Value) {
        match (self, other) {
            (Value::Scalar(a), Value::Scalar(b)) => *a = a.saturating_sub(*b),
            (Value::Ranges(a), Value::Ranges(b)) => a.subtract(b),
            (Value::Set(a), Value::Set(b)) => a.retain(|item| !b.contains(item)),
            _ => unreachable!("values of one resource are of one kind"),
        }
    }

    /// Returns the common part of two values, unless it is empty.
    pub(super) fn intersection(&self, other: &Value) -> Option<Value> {
        let common = match (self, other) {
            (Value::Scalar(a), Value::Scalar(b)) => Value::Scalar(*a.min(b)),
            (Value::Ranges(a), Value::Ranges(b)) => Value::Ranges(a.intersection(b)),
            (Value::Set(a), Value::Set(b)) => Value::Set(a.intersection(b).cloned().collect()),
            _ => return None,
        };
        (!common.is_empty()).then_some(common)
    }

    /// Checks that messages may contain the value: sums of valid values can be too large.
    pub(super) fn check_limits(&self) -> Result<(), Invalid> {
        match self {
            Value::Scalar(scalar) if scalar.millis() > MAX_SCALAR_MILLIS => {
                Err(Invalid(format!("{scalar} is more than {}", Scalar::MAX)))
            }
            Value::Ranges(ranges) if ranges.len() > MAX_RANGES => {
                Err(Invalid(format!("more than {MAX_RANGES} ranges")))
            }
            Value::Set(set) if set.len() > MAX_SET_ITEMS => {
                Err(Invalid(format!("more than {MAX_SET_ITEMS} items")))
            }
            _ => Ok(()),
        }
    }
}

fn bounded_set<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<String>, D::Error> {
    bounded(deserializer, MAX_SET_ITEMS, "items in a set")
}

/// Deserializes a list into a collection, and fails as soon as the list is too long.
///
/// # Errors
/// The list is malformed, or has more than `most` entries.
pub fn bounded<'de, C, D>(deserializer: D, most: usize, what: &'static str) -> Result<C, D::Error>
where
    C: Default + IntoIterator + Extend<C::Item>,
    C::Item: Deserialize<'de>,
    D: Deserializer<'de>,
{
    struct Bounded<C> {
        most: usize,
        what: &'static str,
        marker: PhantomData<C>,
    }
    impl<'de, C> Visitor<'de> for Bounded<C>
    where
        C: Default + IntoIterator + Extend<C::Item>,
        C::Item: Deserialize<'de>,
    {
        type Value = C;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {} {}", self.most, self.what)
        }
        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<C, A::Error> {
            let mut all = C::default();
            let mut count = 0;
            while let Some(next) = list.next_element()? {
                count += 1;
                if count > self.most {
                    return Err(A::Error::custom(format_args!("more than {} {}", self.most, self.what)));
                }
                all.extend(std::iter::once(next));
            }
            Ok(all)
        }
    }
    deserializer.deserialize_seq(Bounded { most, what, marker: PhantomData })
}
