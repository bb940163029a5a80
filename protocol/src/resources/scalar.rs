//! Scalar quantities in whole thousandths.

use std::fmt;
use std::ops::Add;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_SCALAR_MILLIS;

/// A non-negative number, exact to three decimals like Mesos's scalars.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Scalar(u64);

/// The error for an invalid scalar.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a valid scalar: expected a non-negative number up to {max}", max = MAX_SCALAR_MILLIS / 1000)]
pub struct ParseScalarError {
    /// The invalid text.
    pub text: String,
}

impl Scalar {
    /// The scalar 0.
    pub const ZERO: Scalar = Scalar(0);
    /// The maximum value in a message. Sums may exceed it.
    pub const MAX: Scalar = Scalar(MAX_SCALAR_MILLIS);

    /// Creates a scalar from thousandths, capped at [`Scalar::MAX`].
    pub const fn from_millis(millis: u64) -> Self {
        if millis > MAX_SCALAR_MILLIS { Self(MAX_SCALAR_MILLIS) } else { Self(millis) }
    }

    /// Creates a scalar from a whole number, capped at [`Scalar::MAX`].
    pub const fn from_units(units: u64) -> Self {
        Self::from_millis(units.saturating_mul(1000))
    }

    /// Creates a scalar from a floating-point number, rounded to thousandths.
    ///
    /// # Errors
    /// If the number is negative, not a number, or too large.
    pub fn from_f64(number: f64) -> Result<Self, ParseScalarError> {
        let millis = (number * 1000.0).round();
        if millis.is_nan() || number < 0.0 || millis > MAX_SCALAR_MILLIS as f64 {
            return Err(ParseScalarError { text: number.to_string() });
        }
        Ok(Self(millis as u64))
    }

    /// Returns the value in thousandths.
    pub const fn millis(self) -> u64 {
        self.0
    }

    /// Returns the value as a floating-point number, which Mesos's messages use.
    pub fn as_f64(self) -> f64 {
        self.0 as f64 / 1000.0
    }

    /// Subtracts a scalar. The result is not less than zero.
    #[must_use]
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let millis = u64::deserialize(deserializer)?;
        if millis > MAX_SCALAR_MILLIS {
            return Err(serde::de::Error::custom("scalar out of range"));
        }
        Ok(Self(millis))
    }
}

impl Add for Scalar {
    type Output = Scalar;
    fn add(self, other: Scalar) -> Scalar {
        Scalar(self.0.saturating_add(other.0))
    }
}

impl std::iter::Sum for Scalar {
    fn sum<I: Iterator<Item = Scalar>>(iter: I) -> Self {
        iter.fold(Scalar::ZERO, Add::add)
    }
}

impl FromStr for Scalar {
    type Err = ParseScalarError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseScalarError { text: text.into() };
        if !text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'e' | b'E' | b'+' | b'-'))
        {
            return Err(error());
        }
        let number: f64 = text.parse().map_err(|_| error())?;
        Self::from_f64(number).map_err(|_| error())
    }
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = self.0 / 1000;
        let rest = self.0 % 1000;
        if rest == 0 {
            return write!(f, "{units}");
        }
        if rest.is_multiple_of(100) {
            write!(f, "{units}.{}", rest / 100)
        } else if rest.is_multiple_of(10) {
            write!(f, "{units}.{:02}", rest / 10)
        } else {
            write!(f, "{units}.{rest:03}")
        }
    }
}
