//! Sizes in bytes.

use std::fmt;
use std::str::FromStr;

use super::{ParseNotationError, parse_error, split_unit};

const EXPECTED: &str = "a size with a unit, such as 512MB or 1.5GB";

/// The units. Each is 1024 times the one before.
const UNITS: [&str; 5] = ["B", "KB", "MB", "GB", "TB"];

/// A size such as `512MB` or `1.5G`. 1 KB is 1024 bytes. Source: stout's `Bytes`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Converts from MB, the unit of the resources `mem` and `disk`. The result is capped at the maximum size.
    pub const fn from_megabytes(megabytes: u64) -> Self {
        Self(megabytes.saturating_mul(1024 * 1024))
    }

    /// Returns the size in bytes.
    pub const fn bytes(self) -> u64 {
        self.0
    }

    /// Returns the size in whole MB, rounded down.
    pub const fn megabytes(self) -> u64 {
        self.0 / (1024 * 1024)
    }
}

impl ByteSize {
    /// Parses a size with a unit, or a number of MB.
    ///
    /// # Errors
    /// The text is neither, or the size does not fit into 64 bits.
    pub fn parse_or_megabytes(given: &str) -> Result<Self, ParseNotationError> {
        Self::parse(given, Some(1 << 20))
    }

    /// Parses a size. A number alone is multiplied by `default_factor`; without that, it is an error.
    fn parse(given: &str, default_factor: Option<u64>) -> Result<Self, ParseNotationError> {
        let error = |problem: &str| parse_error(given, problem, EXPECTED);
        let (number, unit) = split_unit(given.trim());
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.len() + fraction.len() == 0 || fraction.contains('.') {
            return Err(error("no number before the unit"));
        }
        let unit = unit.trim_start();
        let factor = if unit.is_empty() {
            default_factor.ok_or_else(|| error("no unit"))?
        } else {
            let shown: String = unit.chars().take(20).flat_map(char::escape_debug).collect();
            factor_of(unit).ok_or_else(|| error(&format!("unknown unit '{shown}'")))?
        };
        let too_large = || error("more than 2^64 bytes");
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| too_large())? };
        // Digits after the 18th are less than a byte, even in TB.
        let fraction = &fraction[..fraction.len().min(18)];
        let mut bytes = u128::from(whole) * u128::from(factor);
        if !fraction.is_empty() {
            let digits: u128 = fraction.parse().expect("at most 18 digits");
            bytes += (digits * u128::from(factor)).div_ceil(10u128.pow(fraction.len() as u32));
        }
        u64::try_from(bytes).map(Self).map_err(|_| too_large())
    }
}

/// Returns the number of bytes in a unit.
fn factor_of(unit: &str) -> Option<u64> {
    match unit.to_ascii_uppercase().as_str() {
        "B" => Some(1),
        "K" | "KB" | "KI" | "KIB" => Some(1 << 10),
        "M" | "MB" | "MI" | "MIB" => Some(1 << 20),
        "G" | "GB" | "GI" | "GIB" => Some(1 << 30),
        "T" | "TB" | "TI" | "TIB" => Some(1 << 40),
        _ => None,
    }
}

impl FromStr for ByteSize {
    type Err = ParseNotationError;

    /// Parses a number with a unit, in upper or lower case: `512MB`, `0.5G`, `2Gi`. Fractions of a byte are rounded up.
    fn from_str(given: &str) -> Result<Self, Self::Err> {
        Self::parse(given, None)
    }
}

impl fmt::Display for ByteSize {
    /// Prints the size in the largest unit that gives a whole number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut number = self.0;
        let mut power = 0;
        while number != 0 && number.is_multiple_of(1024) && power + 1 < UNITS.len() {
            number /= 1024;
            power += 1;
        }
        write!(f, "{number}{}", UNITS[power])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_are_parsed_and_printed() {
        for (text, bytes, printed) in [
            ("512MB", 512 << 20, "512MB"),
            ("1GB", 1 << 30, "1GB"),
            ("10KB", 10 << 10, "10KB"),
            ("7B", 7, "7B"),
            ("2TB", 2 << 40, "2TB"),
            ("2048TB", 2048 << 40, "2048TB"),
            ("1024mb", 1 << 30, "1GB"),
            ("0GB", 0, "0B"),
            ("0.5GB", 512 << 20, "512MB"),
            ("2Gi", 2 << 30, "2GB"),
            ("1 MiB", 1 << 20, "1MB"),
            ("0.1B", 1, "1B"),
            ("1025B", 1025, "1025B"),
            ("18446744073709551615B", u64::MAX, "18446744073709551615B"),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
            assert_eq!(ByteSize(bytes).to_string(), printed);
        }
        assert_eq!(ByteSize::from_megabytes(3).megabytes(), 3);
        assert_eq!(ByteSize::parse_or_megabytes("1.5"), Ok(ByteSize(3 << 19)));
    }

    #[test]
    fn invalid_sizes_are_rejected() {
        for (text, problem) in [
            ("", "no number"),
            ("TB", "no number"),
            ("-1MB", "no number"),
            ("512", "no unit"),
            ("1.2.3GB", "no number"),
            ("1PB", "unknown unit 'PB'"),
            ("16777216TB", "more than 2^64"),
            ("18446744073709551616B", "more than 2^64"),
        ] {
            let error = text.parse::<ByteSize>().unwrap_err().to_string();
            assert!(error.contains(problem) && error.contains("expected a size"), "{text}: {error}");
        }
    }

    proptest! {
        #![proptest_config(crate::testing::fixed_cases())]

        #[test]
        fn printed_sizes_are_parsed_back(bytes: u64, power in 0u32..64) {
            for size in [ByteSize(bytes), ByteSize(bytes.checked_shl(power).unwrap_or(0))] {
                prop_assert_eq!(size.to_string().parse(), Ok(size));
            }
        }
    }
}
