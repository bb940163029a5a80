//! Large values that most jobs leave at their defaults.

use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A type with one default value for the whole process.
pub trait SharedDefault: Default + 'static {
    /// Returns a value that equals [`Default::default`].
    fn shared() -> &'static Self;
}

/// Implements [`SharedDefault`] for types. A generic function cannot have a static value for each type.
#[macro_export]
macro_rules! share_defaults {
    ($($name:ty),*) => {$(
        impl $crate::job_file::SharedDefault for $name {
            fn shared() -> &'static Self {
                static VALUE: std::sync::LazyLock<$name> = std::sync::LazyLock::new(<$name>::default);
                &VALUE
            }
        }
    )*};
}

/// Behaves like a `T`, but has only the size of a pointer until it is changed. A master holds up to a million waiting jobs.
#[derive(Clone, Default)]
pub struct Sparse<T>(Option<Box<T>>);

impl<T> From<T> for Sparse<T> {
    fn from(value: T) -> Self {
        Self(Some(Box::new(value)))
    }
}

impl<T: SharedDefault> Deref for Sparse<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::shared())
    }
}

impl<T: SharedDefault> DerefMut for Sparse<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

impl<T: SharedDefault + PartialEq> PartialEq for Sparse<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: fmt::Debug> fmt::Debug for Sparse<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(value) => value.fmt(f),
            None => f.write_str("default"),
        }
    }
}

impl<T: SharedDefault + Serialize> Serialize for Sparse<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::serialize(self, serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Sparse<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Some(Box::deserialize(deserializer)?)))
    }
}
