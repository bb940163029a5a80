//! Short notations for the cells of tables.

use std::fmt::Display;

use jiff::Timestamp;
use libactor::Clock;
use protocol::{AgentId, UnixTime};

/// Units of durations, with their seconds.
const TIMES: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];
/// Units of sizes, with their bytes.
const SIZES: [(&str, u64); 5] =
    [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

/// Returns the current time in seconds since 1970.
pub fn now() -> f64 {
    UnixTime(Clock::real().now().as_nanos()).as_secs_f64()
}

/// Formats seconds in the largest unit of which there are at least two, such as `90s` or `5h`.
pub fn duration(seconds: f64) -> String {
    let seconds = seconds as u64;
    let (unit, length) = TIMES.into_iter().find(|(_, length)| seconds >= 2 * length).unwrap_or(("s", 1));
    format!("{}{unit}", seconds / length)
}

/// Formats seconds without rounding, such as `90m` or `2h`.
pub fn exact_duration(seconds: u64) -> String {
    let divides = |length: u64| seconds >= length && seconds.is_multiple_of(length);
    let (unit, length) = TIMES.into_iter().find(|(_, length)| divides(*length)).unwrap_or(("s", 1));
    format!("{}{unit}", seconds / length)
}

/// Formats the time that has passed since a moment in seconds since 1970.
pub fn age(since: Option<f64>) -> String {
    since.filter(|since| *since > 0.0).map(|since| duration(now() - since)).unwrap_or_default()
}

/// Formats seconds since 1970 as a date in UTC.
pub fn date(seconds: Option<f64>) -> String {
    optional(seconds.and_then(|seconds| Timestamp::from_second(seconds as i64).ok()))
}

/// Formats a number of bytes, such as `1.5GB`.
pub fn size(bytes: u64) -> String {
    let (unit, length) = SIZES.into_iter().find(|(_, length)| bytes >= *length).unwrap_or(("B", 1));
    format!("{}{unit}", (bytes as f64 / length as f64 * 10.0).round() / 10.0)
}

/// Formats an amount of the resources `mem` and `disk`.
pub fn megabytes(amount: f64) -> String {
    size((amount * 1024.0 * 1024.0) as u64)
}

/// Formats a truth value as `yes` or `no`.
pub fn yes_no(is_true: bool) -> String {
    if is_true { "yes" } else { "no" }.to_owned()
}

/// Formats a value that may be absent. A table shows the empty text as a dash.
pub fn optional(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Formats named values, such as resources and attributes, as `NAME:VALUE;...`.
pub fn pairs(values: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    values.into_iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(";")
}

/// Returns the short form of an agent's ID, which commands accept in its place.
pub fn short_agent_id(id: &str) -> String {
    AgentId::from(id).abbreviated()
}

/// A part of a cell, for sorting: a text, and the number that follows it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortPart {
    text: String,
    number: u128,
}

/// Returns a key that sorts amounts by their value, and the numbers in other texts too.
pub(super) fn sort_key(cell: &str) -> Vec<SortPart> {
    if let Some(amount) = amount(cell) {
        return vec![SortPart { text: String::new(), number: (amount * 1000.0) as u128 }];
    }
    let mut key = Vec::new();
    let mut rest = if cell == "-" { "" } else { cell };
    while !rest.is_empty() {
        let (text, after) = split_before(rest, |letter| letter.is_ascii_digit());
        let (digits, after) = split_before(after, |letter| !letter.is_ascii_digit());
        key.push(SortPart { text: text.to_lowercase(), number: digits.parse().unwrap_or_default() });
        rest = after;
    }
    key
}

/// Returns the value of a number with a unit. Of `USED/TOTAL`, it is the first part.
fn amount(cell: &str) -> Option<f64> {
    let used = cell.split('/').next()?;
    let (number, unit) = split_before(used, |letter| !letter.is_ascii_digit() && letter != '.');
    let (_, factor) =
        TIMES.iter().chain(&SIZES).chain(&[("", 1), ("%", 1)]).find(|(name, _)| *name == unit)?;
    Some(number.parse::<f64>().ok()? * *factor as f64)
}

fn split_before(text: &str, is_boundary: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(is_boundary).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn dates_are_in_utc_and_have_whole_seconds() {
        assert_eq!(super::date(Some(1_700_000_000.7)), "2023-11-14T22:13:20Z");
        assert_eq!(super::date(Some(1e300)), "");
    }
}
