//! The notation of durations.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::{ParseNotationError, parse_error, split_unit};
use crate::limits::MAX_DURATION_NANOS;

const EXPECTED: &str = "a duration with a unit, such as 500ms, 30s, 5m, 1h30m or 2d";
const NEGATIVE: &str = "a duration is not negative";
const TOO_LONG: &str = "longer than 15250 weeks";

/// The units with their lengths in nanoseconds, in ascending order.
const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("secs", 1_000_000_000),
    ("mins", 60 * 1_000_000_000),
    ("hrs", 3_600 * 1_000_000_000),
    ("days", 86_400 * 1_000_000_000),
    ("weeks", 7 * 86_400 * 1_000_000_000),
];

/// A duration such as `30s`, `1h30m` or `1.5mins`. It has nanosecond precision and is at most
/// [`MAX_DURATION_NANOS`]. It is printed in the notation of Mesos. Source: stout's `Duration`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span(pub Duration);

impl From<Span> for Duration {
    fn from(span: Span) -> Duration {
        span.0
    }
}

impl From<Duration> for Span {
    fn from(duration: Duration) -> Self {
        Self(duration)
    }
}

impl FromStr for Span {
    type Err = ParseNotationError;

    /// Parses a duration with units: `90s`, `1h30m`, `2 days`, Mesos's `1.5mins`, or `PT5M` of ISO 8601.
    fn from_str(given: &str) -> Result<Self, Self::Err> {
        let text = given.trim();
        let mesos_error = match Self::parse_mesos(text) {
            Ok(span) => return Ok(span),
            Err(error) => error,
        };
        // jiff allows no fraction of a day or a week, and no number that starts with a point.
        let (number, unit) = split_unit(text);
        if let Some(long) = long_unit(unit) {
            return Self::parse_mesos(&format!("{number}{long}"))
                .map_err(|error| parse_error(given, error.problem, EXPECTED));
        }
        let Ok(span) = text.parse::<jiff::Span>() else {
            return Err(mesos_error);
        };
        let signed = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours());
        let signed = signed.map_err(|_| parse_error(given, "months and years differ in length", EXPECTED))?;
        let duration = Duration::try_from(signed).map_err(|_| parse_error(given, NEGATIVE, EXPECTED))?;
        Self::within_limit(duration).ok_or_else(|| parse_error(given, TOO_LONG, EXPECTED))
    }
}

/// Returns Mesos's name of a unit with one letter.
fn long_unit(unit: &str) -> Option<&'static str> {
    match unit {
        "s" => Some("secs"),
        "m" => Some("mins"),
        "h" => Some("hrs"),
        "d" => Some("days"),
        "w" => Some("weeks"),
        _ => None,
    }
}

impl Span {
    fn within_limit(duration: Duration) -> Option<Self> {
        (duration.as_nanos() <= u128::from(MAX_DURATION_NANOS)).then_some(Self(duration))
    }

    /// Parses a duration with units, or a number of seconds.
    ///
    /// # Errors
    /// The text is neither, or the duration is negative or too long.
    pub fn parse_or_seconds(given: &str) -> Result<Self, ParseNotationError> {
        let Ok(seconds) = given.trim().parse::<f64>() else {
            return given.parse();
        };
        if seconds < 0.0 {
            return Err(parse_error(given, NEGATIVE, EXPECTED));
        }
        let span = Duration::try_from_secs_f64(seconds).ok().and_then(Self::within_limit);
        span.ok_or_else(|| parse_error(given, TOO_LONG, EXPECTED))
    }

    /// Parses only the notation of Mesos: one number and one of its units. Fractions of a nanosecond are cut off.
    ///
    /// # Errors
    /// The text has another form, or the duration is too long.
    pub fn parse_mesos(given: &str) -> Result<Self, ParseNotationError> {
        let text = given.trim();
        let error = |problem: String| parse_error(given, problem, EXPECTED);
        if text.starts_with('-') {
            return Err(error(NEGATIVE.into()));
        }
        let (number, unit) = split_unit(text);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.len() + fraction.len() == 0 || fraction.contains('.') {
            return Err(error("no number before the unit".into()));
        }
        let nanos = match UNITS.iter().find(|(name, _)| *name == unit) {
            Some((_, nanos)) => u128::from(*nanos),
            None if unit.is_empty() => return Err(error("no unit".into())),
            None => {
                let unit: String = unit.chars().take(20).flat_map(char::escape_debug).collect();
                return Err(error(format!("unknown unit '{unit}'")));
            }
        };
        let too_long = || error(TOO_LONG.into());
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| too_long())? };
        // Digits after the 18th are less than a nanosecond, even in weeks.
        let mut total = u128::from(whole) * nanos;
        let fraction = &fraction[..fraction.len().min(18)];
        if !fraction.is_empty() {
            let digits: u64 = fraction.parse().expect("at most 18 digits");
            total += u128::from(digits) * nanos / 10u128.pow(fraction.len() as u32);
        }
        match u64::try_from(total) {
            Ok(total) if total <= MAX_DURATION_NANOS => Ok(Self(Duration::from_nanos(total))),
            _ => Err(too_long()),
        }
    }
}

impl fmt::Display for Span {
    /// Prints the duration like stout: in the largest unit that does not exceed it, or in the next smaller one if
    /// only that gives a whole number (`90secs`, not `1.5mins`), with at most 15 digits. Durations above
    /// [`MAX_DURATION_NANOS`] are printed as that maximum.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos =
            u64::try_from(self.0.as_nanos()).map_or(MAX_DURATION_NANOS, |n| n.min(MAX_DURATION_NANOS));
        let bucket = UNITS.iter().rposition(|(_, unit)| nanos >= *unit).unwrap_or(0);
        let whole_in = |index: usize| nanos.is_multiple_of(UNITS[index].1);
        let at = if bucket > 0 && !whole_in(bucket) && whole_in(bucket - 1) { bucket - 1 } else { bucket };
        let (name, unit) = UNITS[at];
        if nanos.is_multiple_of(unit) {
            return write!(f, "{}{name}", nanos / unit);
        }
        let value = nanos as f64 / unit as f64;
        let decimals = 15 - (nanos / unit).to_string().len();
        let digits = format!("{value:.decimals$}");
        write!(f, "{}{name}", digits.trim_end_matches('0').trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_are_parsed_exactly() {
        for (text, nanos) in [
            ("3ns", 3),
            ("5us", 5_000),
            ("10ms", 10_000_000),
            ("15secs", 15_000_000_000),
            ("1mins", 60_000_000_000),
            ("2hrs", 7_200_000_000_000),
            ("1days", 86_400_000_000_000),
            ("1weeks", 604_800_000_000_000),
            ("1.5mins", 90_000_000_000),
            (".5secs", 500_000_000),
            ("5.secs", 5_000_000_000),
            ("0.1secs", 100_000_000),
            ("0.0000000019secs", 1),
            ("0ns", 0),
            (" 1secs ", 1_000_000_000),
            ("90s", 90_000_000_000),
            (".5s", 500_000_000),
            ("1.5d", 129_600_000_000_000),
            ("1h30m", 5_400_000_000_000),
            ("2 minutes", 120_000_000_000),
            ("PT5M", 300_000_000_000),
            ("9223372036854775807ns", MAX_DURATION_NANOS),
        ] {
            assert_eq!(text.parse(), Ok(Span(Duration::from_nanos(nanos))), "{text}");
        }
    }

    #[test]
    fn bare_number_counts_seconds_only_on_request() {
        assert_eq!(Span::parse_or_seconds("1.5"), Ok(Span(Duration::from_millis(1500))));
        assert_eq!(Span::parse_or_seconds("2m"), Ok(Span(Duration::from_secs(120))));
        for invalid in ["-1", "inf", "NaN", "1e30", ""] {
            assert!(Span::parse_or_seconds(invalid).is_err(), "{invalid}");
        }
        assert!(Span::parse_mesos("90s").is_err());
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for (text, problem) in [
            ("", "no number"),
            ("secs", "no number"),
            (".secs", "no number"),
            ("1.2.3secs", "no number"),
            ("15", "no unit"),
            ("15parsecs", "unknown unit 'parsecs'"),
            ("1month", "differ in length"),
            ("1h ago", "not negative"),
            ("15251w", "longer than"),
            ("15250w 6d", "longer than"),
            ("-1secs", "not negative"),
            ("15251weeks", "longer than"),
            ("9223372036854775808ns", "longer than"),
            ("99999999999999999999999999999secs", "longer than"),
        ] {
            let error = text.parse::<Span>().unwrap_err().to_string();
            assert!(error.contains(problem) && error.contains("expected a duration"), "{text}: {error}");
        }
    }

    #[test]
    fn durations_are_printed_like_stout() {
        for (nanos, text) in [
            (0, "0ns"),
            (999, "999ns"),
            (1_000, "1us"),
            (1_001, "1001ns"),
            (1_500_000, "1500us"),
            (1_000_001, "1.000001ms"),
            (1_500_000_000, "1500ms"),
            (1_000_000_001, "1.000000001secs"),
            (90_000_000_000, "90secs"),
            (600_000_000_000, "10mins"),
            (90_500_000_000, "1.50833333333333mins"),
            (5_400_000_000_000, "90mins"),
            (864_000_000_000_000, "10days"),
            (604_800_000_000_000, "1weeks"),
            (MAX_DURATION_NANOS, "15250.2844524715weeks"),
        ] {
            assert_eq!(Span(Duration::from_nanos(nanos)).to_string(), text);
        }
        assert_eq!(Span(Duration::MAX).to_string(), "15250.2844524715weeks");
    }

    proptest! {
        #![proptest_config(crate::testing::fixed_cases())]

        #[test]
        fn parsing_never_panics(text in "[0-9.]{0,30}[ a-z-]{0,6}") {
            let _ = text.parse::<Span>();
        }

        #[test]
        fn printed_durations_are_parsed_back_within_15_digits(nanos in 0..=MAX_DURATION_NANOS) {
            let Span(back) = Span(Duration::from_nanos(nanos)).to_string().parse().unwrap();
            let error = back.abs_diff(Duration::from_nanos(nanos)).as_nanos();
            prop_assert!(error <= u128::from(nanos) / 100_000_000_000_000 + 1, "{}", error);
        }

        #[test]
        fn whole_milliseconds_below_a_minute_are_exact(millis in 0u64..60_000) {
            let duration = Duration::from_millis(millis);
            prop_assert_eq!(Span(duration).to_string().parse(), Ok(Span(duration)));
        }
    }
}
