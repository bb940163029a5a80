//! Rates, percentages and booleans.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::{ParseNotationError, Span, parse_error};
use crate::resources::Scalar;

/// A number per duration, such as `1/10mins`. Both are greater than zero. Source: Mesos's
/// `--agent_removal_rate_limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rate {
    /// The number of permits per duration.
    pub permits: u32,
    /// The resulting duration.
    pub per: Duration,
}

impl FromStr for Rate {
    type Err = ParseNotationError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        let error = |problem: String| {
            parse_error(given, problem, "a rate: a number, '/' and a duration, such as 1/10mins")
        };
        let (permits, per) = given.split_once('/').ok_or_else(|| error("no '/'".into()))?;
        let permits = permits.trim().parse().ok().filter(|permits| *permits > 0);
        let permits =
            permits.ok_or_else(|| error("the part before the '/' is not a positive whole number".into()))?;
        let Span(per) = per.parse().map_err(|why: ParseNotationError| error(why.problem))?;
        if per.is_zero() {
            return Err(error("the duration is zero".into()));
        }
        Ok(Self { permits, per })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.permits, Span(self.per))
    }
}

/// A percentage from `0%` to `100%`, exact to three decimals. Source: Mesos's `--recovery_agent_removal_limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Percent(Scalar);

impl Percent {
    /// The maximum, 100 %.
    pub const ALL: Percent = Percent(Scalar::from_units(100));

    /// Returns thousandths of a percent.
    pub const fn millis(self) -> u64 {
        self.0.millis()
    }

    /// Returns this percentage of a number, rounded down.
    pub const fn of(self, whole: u64) -> u64 {
        (whole as u128 * self.millis() as u128 / 100_000) as u64
    }
}

impl FromStr for Percent {
    type Err = ParseNotationError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        let error =
            |problem: &str| parse_error(given, problem, "a percentage from 0% to 100%, such as 50% or 12.5%");
        let number = given.trim().strip_suffix('%').ok_or_else(|| error("no '%' at the end"))?;
        match number.parse::<Scalar>() {
            Ok(scalar) if scalar <= Self::ALL.0 => Ok(Self(scalar)),
            Ok(_) => Err(error("more than 100%")),
            Err(_) => Err(error("no number before the '%'")),
        }
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

/// A boolean flag: `true`, `1`, `false` or `0`. Source: stout's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Switch(pub bool);

impl FromStr for Switch {
    type Err = ParseNotationError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        match given.trim() {
            "true" | "1" => Ok(Self(true)),
            "false" | "0" => Ok(Self(false)),
            _ => Err(parse_error(given, "not a boolean", "true, 1, false or 0")),
        }
    }
}

impl fmt::Display for Switch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_parsed_and_printed() {
        let rate: Rate = "1/10mins".parse().unwrap();
        assert_eq!(rate, Rate { permits: 1, per: Duration::from_secs(600) });
        assert_eq!(rate.to_string(), "1/10mins");
        for (text, problem) in [
            ("1", "no '/'"),
            ("0/1mins", "not a positive whole number"),
            ("1.5/1mins", "not a positive whole number"),
            ("-1/1mins", "not a positive whole number"),
            ("1/0secs", "the duration is zero"),
            ("1/mins", "no number before the unit"),
            ("1/2x", "unknown unit 'x'"),
        ] {
            let error = text.parse::<Rate>().unwrap_err().to_string();
            assert!(error.contains(problem) && error.contains("expected a rate"), "{text}: {error}");
        }
    }

    #[test]
    fn percentages_are_parsed_and_printed() {
        let percent: Percent = "12.5%".parse().unwrap();
        assert_eq!(
            (percent.millis(), percent.of(80), percent.of(7), Percent::ALL.of(u64::MAX)),
            (12_500, 10, 0, u64::MAX)
        );
        assert_eq!(percent.to_string(), "12.5%");
        assert_eq!("100%".parse(), Ok(Percent::ALL));
        for (text, problem) in [
            ("100", "no '%'"),
            ("101%", "more than 100%"),
            ("-1%", "no number"),
            ("%", "no number"),
            ("nan%", "no number"),
        ] {
            let error = text.parse::<Percent>().unwrap_err().to_string();
            assert!(error.contains(problem) && error.contains("expected a percentage"), "{text}: {error}");
        }
    }

    #[test]
    fn booleans_are_parsed() {
        for (text, value) in [("true", true), ("1", true), ("false", false), ("0", false)] {
            assert_eq!(text.parse(), Ok(Switch(value)));
        }
        let error = "yes".parse::<Switch>().unwrap_err();
        assert_eq!(error.to_string(), "'yes': not a boolean; expected true, 1, false or 0");
    }
}
