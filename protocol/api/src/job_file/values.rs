//! Values of a job file that have a notation of their own.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;
use std::time::Duration;

use protocol::{Ranges, Scalar};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::limits::MAX_ARRAY_TASKS;

/// A parsed value that is shown and stored as its author wrote it.
#[derive(Clone, Debug)]
pub struct Written<T> {
    text: String,
    value: T,
}

impl<T: FromStr> Written<T> {
    /// Parses a constant.
    pub(super) fn of(text: &'static str) -> Self {
        text.parse().ok().expect("defaults must be valid")
    }
}

impl<T: FromStr> FromStr for Written<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        Ok(Self { text: text.to_owned(), value: text.trim().parse()? })
    }
}

impl<T> Deref for Written<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: PartialEq> PartialEq for Written<T> {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl<T> fmt::Display for Written<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl<T> Serialize for Written<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.text.parse::<serde_json::Number>() {
            Ok(number) if number.to_string() == self.text => number.serialize(serializer),
            _ => serializer.serialize_str(&self.text),
        }
    }
}

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for Written<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::String(text) => text,
            serde_json::Value::Number(number) => number.to_string(),
            _ => return Err(de::Error::custom("expected a text or a number")),
        };
        text.parse().map_err(de::Error::custom)
    }
}

/// A duration such as `90s`, `1h30m` or `2days`. A number alone counts seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Period(pub Duration);

impl FromStr for Period {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const MAX: Duration = Duration::from_secs(3650 * 86_400);
        let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let with_units = || {
            let span: jiff::Span = text.parse().ok()?;
            span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
        };
        let valid = seconds.or_else(with_units).filter(|duration| *duration <= MAX);
        valid
            .map(Self)
            .ok_or_else(|| format!("'{text}' is not a duration of up to 10 years, such as 30s, 5m or 1h30m"))
    }
}

/// A size such as `512MB` or `1.5G`. A number alone counts megabytes. The units are powers of 1024.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Megabytes(pub Scalar);

impl FromStr for Megabytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let error = || format!("'{text}' is not a size such as 512MB or 2GB");
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let factor = match unit.to_ascii_uppercase().as_str() {
            "" | "M" | "MB" | "MI" | "MIB" => 1,
            "G" | "GB" | "GI" | "GIB" => 1 << 10,
            "T" | "TB" | "TI" | "TIB" => 1 << 20,
            _ => return Err(error()),
        };
        let number: f64 = number.trim().parse().map_err(|_| error())?;
        Scalar::from_f64(number * f64::from(factor)).map(Self).map_err(|_| error())
    }
}

/// A number of instances, or a percentage of all of them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Portion {
    Count(u32),
    /// In thousandths of a percent.
    Percent(u64),
}

impl Portion {
    const WHOLE: u64 = 100_000;

    /// Returns the portion of a total, rounded up.
    pub fn at_least(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(share) => (total as u64 * share).div_ceil(Self::WHOLE) as usize,
        }
    }

    /// Returns the portion of a total, rounded down.
    pub fn at_most(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(share) => (total as u64 * share / Self::WHOLE) as usize,
        }
    }
}

impl FromStr for Portion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let portion = match text.strip_suffix('%') {
            Some(number) => number
                .parse()
                .ok()
                .map(Scalar::millis)
                .filter(|share| *share <= Self::WHOLE)
                .map(Self::Percent),
            None => text.parse().ok().map(Self::Count),
        };
        portion.ok_or_else(|| {
            format!("'{text}' is neither a number of instances nor a percentage such as \"25%\"")
        })
    }
}

/// The indices of an array, in Slurm's notation: `0-499%20`, `1,3,7` or `0-15:4`.
#[derive(Clone, Debug, PartialEq)]
pub struct Array {
    /// The first index, the step and the length of each part.
    parts: Vec<(u32, u32, u32)>,
    /// Maximum number of tasks at one time.
    pub limit: Option<u32>,
}

impl Array {
    /// Returns the number of tasks.
    pub fn size(&self) -> u32 {
        self.parts.iter().fold(0, |sum, (_, _, length)| sum.saturating_add(*length))
    }

    /// Returns the index of the task at a position below [`Self::size`].
    pub fn index(&self, mut position: u32) -> u32 {
        for (first, step, length) in &self.parts {
            if position < *length {
                return first + position * step;
            }
            position -= length;
        }
        position
    }

    /// Formats indices in this notation.
    pub fn format(indices: &Ranges) -> String {
        let part = |(first, last)| if first == last { format!("{first}") } else { format!("{first}-{last}") };
        indices.iter().map(part).collect::<Vec<_>>().join(",")
    }

    fn parse(text: &str) -> Option<Self> {
        let positive = |text: &str| text.parse::<u32>().ok().filter(|number| *number > 0);
        let (list, limit) = match text.split_once('%') {
            Some((list, limit)) => (list, Some(positive(limit)?)),
            None => (text, None),
        };
        let (mut parts, mut previous) = (Vec::new(), None);
        for part in list.split(',') {
            let (range, step) = part.split_once(':').unwrap_or((part, "1"));
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last, step): (u32, u32, _) =
                (first.parse().ok()?, last.parse().ok()?, positive(step)?);
            if previous.replace(last) >= Some(first) {
                return None;
            }
            parts.push((first, step, (last.checked_sub(first)? / step).saturating_add(1)));
        }
        Some(Self { parts, limit })
    }
}

impl FromStr for Array {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).filter(|array| array.size() <= MAX_ARRAY_TASKS).ok_or_else(|| {
            format!("'{text}' is not an array of up to {MAX_ARRAY_TASKS} rising indices, such as 0-499%20, 1,3,7 or 0-15:4")
        })
    }
}

/// A job that another one waits for: `NAME`, `ok:NAME`, `failed:NAME` or `any:NAME`.
#[derive(Clone, Debug, PartialEq)]
pub struct Dependency {
    pub job: String,
    /// Whether the job must succeed or fail; absent if it only has to end.
    pub success: Option<bool>,
}

impl FromStr for Dependency {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (condition, job) = text.split_once(':').unwrap_or(("ok", text));
        let success = match condition {
            "ok" | "afterok" => Some(true),
            "failed" | "afternotok" => Some(false),
            "any" | "afterany" => None,
            _ => {
                return Err(format!(
                    "'{text}' is not a dependency: expected JOB, ok:JOB, failed:JOB or any:JOB"
                ));
            }
        };
        Ok(Self { job: job.to_owned(), success })
    }
}
