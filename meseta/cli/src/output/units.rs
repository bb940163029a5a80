//! Short notations for the cells of tables.

use libactor::Clock;
use protocol::UnixTime;
use serde_json::Value;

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

/// Formats the time that has passed since a moment in seconds since 1970.
pub fn age(since: Option<f64>) -> String {
    since.filter(|since| *since > 0.0).map(|since| duration(now() - since)).unwrap_or_default()
}

/// Formats seconds since 1970 as a date in UTC.
pub fn date(seconds: Option<f64>) -> String {
    let time = seconds.and_then(|seconds| time::OffsetDateTime::from_unix_timestamp(seconds as i64).ok());
    time.map(|time| format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second()))
        .unwrap_or_default()
}

/// Formats a number of bytes, such as `1.5GB`.
pub fn size(bytes: u64) -> String {
    let (unit, length) = SIZES.into_iter().find(|(_, length)| bytes >= *length).unwrap_or(("B", 1));
    format!("{}{unit}", (bytes as f64 / length as f64 * 10.0).round() / 10.0)
}

/// Formats an amount of the resources `mem` and `disk`.
pub fn megabytes(amount: &Value) -> String {
    amount.as_f64().map(|amount| size((amount * 1024.0 * 1024.0) as u64)).unwrap_or_default()
}

/// Formats any value: lists with commas, and objects as `NAME:VALUE;...`.
pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(is_true) => if *is_true { "yes" } else { "no" }.to_owned(),
        Value::Number(number) => number.as_f64().unwrap_or_default().to_string(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| format!("{name}:{}", cell(value))).collect::<Vec<_>>().join(";")
        }
    }
}

/// Formats resources, without those whose amount is zero.
pub fn resources(amounts: &Value) -> String {
    let mut amounts = amounts.as_object().cloned().unwrap_or_default();
    amounts.retain(|_, amount| amount.as_f64() != Some(0.0));
    cell(&amounts.into())
}

/// Returns the items of a JSON list, or none if the value is no list.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns a key that sorts amounts by their value, and the numbers in other texts too: pairs of a text and a number.
pub(super) fn sort_key(cell: &str) -> Vec<(String, u128)> {
    let amount = cell.split('/').next().unwrap_or(cell);
    let (number, unit) = amount.split_at(
        amount.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(amount.len()),
    );
    let factor = TIMES.iter().chain(&SIZES).chain(&[("", 1), ("%", 1)]).find(|(name, _)| *name == unit);
    if let (Ok(number), Some((_, factor))) = (number.parse::<f64>(), factor) {
        return vec![(String::new(), (number * *factor as f64 * 1000.0) as u128)];
    }
    let (mut key, mut rest) = (Vec::new(), if cell == "-" { "" } else { cell });
    while !rest.is_empty() {
        let (text, after) =
            rest.split_at(rest.find(|letter: char| letter.is_ascii_digit()).unwrap_or(rest.len()));
        rest = after.trim_start_matches(|letter: char| letter.is_ascii_digit());
        key.push((text.to_lowercase(), after[..after.len() - rest.len()].parse().unwrap_or_default()));
    }
    key
}
