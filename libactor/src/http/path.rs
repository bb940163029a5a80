//! Decoding of paths and queries.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

/// Reason why a path is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadPath {
    /// A percent escape is invalid.
    Escape,
    /// The path leads upwards or cannot exist on this server.
    Nowhere,
}

/// Returns the decoded segments of a path.
pub(crate) fn segments(path: &str) -> Result<Vec<String>, BadPath> {
    if !path.starts_with('/') || path.starts_with("//") {
        return Err(BadPath::Nowhere);
    }
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let segments: Option<Vec<String>> = segments.map(|segment| decode(segment, false)).collect();
    let segments = segments.ok_or(BadPath::Escape)?;
    if segments.iter().any(|one| one == ".." || one.bytes().any(|byte| matches!(byte, b'/' | b'\\' | 0))) {
        return Err(BadPath::Nowhere);
    }
    Ok(segments)
}

/// Returns names and values of a query. If a name occurs twice, the last value counts. `None` if a percent
/// escape is invalid.
pub(crate) fn query(query: &str) -> Option<BTreeMap<String, String>> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = decode_bytes(value, true)?;
            // A value may name a file, whose name can have any bytes.
            Some((decode(name, true)?, escape_invalid(&value)))
        })
        .collect()
}

fn decode(text: &str, plus_is_space: bool) -> Option<String> {
    if !plus_is_space && !text.contains('%') {
        return Some(text.to_owned());
    }
    String::from_utf8(decode_bytes(text, plus_is_space)?).ok()
}

fn decode_bytes(text: &str, plus_is_space: bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'%' => {
                let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
                (digit(bytes.next())? * 16 + digit(bytes.next())?) as u8
            }
            b'+' if plus_is_space => b' ',
            other => other,
        });
    }
    Some(out)
}

/// Returns text in which each byte that is not valid UTF-8 is written as `%XX`.
pub fn escape_invalid(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            write!(text, "%{byte:02X}").expect("writing to a string cannot fail");
        }
    }
    text
}

/// Returns the bytes of a text from [`escape_invalid`]. Escapes of ASCII characters stay as they are.
pub fn unescape_invalid(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let digit = |at: usize| after.get(at).and_then(|byte| char::from(*byte).to_digit(16));
        match (first, digit(0), digit(1)) {
            (b'%', Some(high @ 8..), Some(low)) => {
                bytes.push((high * 16 + low) as u8);
                rest = &after[2..];
            }
            _ => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    bytes
}

/// Reason why a query parameter is not a duration. Clients see the texts, which are those of libprocess where
/// it has one.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DurationParameterError {
    #[error("Invalid duration '{0}': expecting a number and a unit, such as 10secs")]
    NoUnit(String),
    #[error("Failed to convert '{0}' to number")]
    Number(String),
    #[error("Unknown duration unit '{0}': expecting ns, us, ms, secs, mins, hrs, days or weeks")]
    UnknownUnit(String),
    #[error("The duration '{0}' is too long")]
    TooLong(String),
}

/// Parses a duration in the notation of libprocess: `10secs`, `1.5mins`.
pub(crate) fn duration(text: &str) -> Result<Duration, DurationParameterError> {
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let Some(unit) = text.find(|c| !is_number(c)) else {
        return Err(DurationParameterError::NoUnit(text.to_owned()));
    };
    let (number, unit) = text.split_at(unit);
    let number: f64 = number.parse().map_err(|_| DurationParameterError::Number(number.to_owned()))?;
    let seconds = match unit {
        "ns" => 1e-9,
        "us" => 1e-6,
        "ms" => 1e-3,
        "secs" => 1.0,
        "mins" => 60.0,
        "hrs" => 3600.0,
        "days" => 86_400.0,
        "weeks" => 604_800.0,
        _ => return Err(DurationParameterError::UnknownUnit(unit.to_owned())),
    };
    Duration::try_from_secs_f64(number * seconds)
        .map_err(|_| DurationParameterError::TooLong(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_decoded_and_cannot_lead_upwards() {
        assert_eq!(segments("/slave(1)//state/"), Ok(vec!["slave(1)".into(), "state".into()]));
        assert_eq!(segments("/slave%281%29/a%20b"), Ok(vec!["slave(1)".into(), "a b".into()]));
        assert_eq!(segments("/"), Ok(vec![]));
        for nowhere in ["//", "//a", "*", "", "/a/../b", "/a/..", "/a/%2e%2E/b", "/a%2fb", "/a%5cb", "/a%00"]
        {
            assert_eq!(segments(nowhere), Err(BadPath::Nowhere), "{nowhere}");
        }
        for bad in ["/%zz", "/%f", "/%ff", "/a/%", "/../%zz"] {
            assert_eq!(segments(bad), Err(BadPath::Escape), "{bad}");
        }
    }

    #[test]
    fn queries_are_decoded() {
        let expected = [("a", "1 2"), ("b", ""), ("c", "x=y")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(query("a=0&a=1+2&b&c=x%3Dy"), Some(BTreeMap::from(expected)));
        assert_eq!(query("path=caf%E9%c3%a9").unwrap()["path"], "caf%E9\u{e9}");
        for bad in ["x=%zz", "%f=1", "a=1&b=%"] {
            assert_eq!(query(bad), None, "{bad}");
        }
    }

    #[test]
    fn names_with_any_bytes_are_written_as_text() {
        for name in [&b"plain"[..], b"caf\xe9", b"\xff\xfe%41", "\u{20ac}".as_bytes(), b"%", b"a%E"] {
            assert_eq!(unescape_invalid(&escape_invalid(name)), name);
        }
        assert_eq!(escape_invalid(b"caf\xe9"), "caf%E9");
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("10secs"), Ok(Duration::from_secs(10)));
        assert_eq!(duration("1.5mins"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("0ns"), Ok(Duration::ZERO));
        assert_eq!(duration("bad").unwrap_err().to_string(), "Failed to convert '' to number");
        let long = format!("{}weeks", "9".repeat(99));
        for bad in ["10", "secs", "-1secs", "1.2.3secs", "10parsecs", "", &long] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
