//! Portions of a service, indices of arrays, and dependencies between jobs.

use protocol::{Ranges, Scalar};

use super::limits::MAX_ARRAY_TASKS;
use super::{JobId, Notation, ValueError, Written};

/// A number of instances, or a percentage of all of them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Portion {
    /// A fixed number of instances.
    Count(u32),
    /// A share in thousandths of a percent.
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

impl Notation for Portion {
    fn read(text: &str) -> Result<Self, ValueError> {
        let invalid = || ValueError::Portion(text.to_owned());
        let Some(number) = text.strip_suffix('%') else {
            return text.parse().map(Self::Count).map_err(|_| invalid());
        };
        match number.parse().map(Scalar::millis) {
            Ok(share) if share <= Self::WHOLE => Ok(Self::Percent(share)),
            _ => Err(invalid()),
        }
    }
}

/// The indices of an array, in Slurm's notation: `0-499%20`, `1,3,7` or `0-15:4`.
#[derive(Clone, Debug, PartialEq)]
pub struct Array {
    parts: Vec<Progression>,
    /// Maximum number of tasks at one time.
    pub limit: Option<u32>,
}

/// Indices at equal distances.
#[derive(Clone, Debug, PartialEq)]
struct Progression {
    first: u32,
    step: u32,
    length: u32,
}

fn positive(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number| *number > 0)
}

impl Array {
    /// Returns the number of tasks.
    pub fn size(&self) -> u32 {
        self.parts.iter().fold(0, |sum, part| sum.saturating_add(part.length))
    }

    /// Returns the index of the task at a position below [`Self::size`].
    pub fn index(&self, mut position: u32) -> u32 {
        for part in &self.parts {
            if position < part.length {
                return part.first + position * part.step;
            }
            position -= part.length;
        }
        position
    }

    /// Formats indices in this notation.
    pub fn format(indices: &Ranges) -> String {
        let part = |(first, last)| if first == last { format!("{first}") } else { format!("{first}-{last}") };
        indices.iter().map(part).collect::<Vec<_>>().join(",")
    }

    fn parse(text: &str) -> Option<Self> {
        let (list, limit) = match text.split_once('%') {
            Some((list, limit)) => (list, Some(positive(limit)?)),
            None => (text, None),
        };
        let mut parts = Vec::new();
        let mut previous = None;
        for part in list.split(',') {
            let (range, step) = part.split_once(':').unwrap_or((part, "1"));
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let first: u32 = first.parse().ok()?;
            let last: u32 = last.parse().ok()?;
            let step = positive(step)?;
            if previous >= Some(first) {
                return None;
            }
            previous = Some(last);
            let length = (last.checked_sub(first)? / step).saturating_add(1);
            parts.push(Progression { first, step, length });
        }
        Some(Self { parts, limit })
    }
}

impl Notation for Array {
    fn read(text: &str) -> Result<Self, ValueError> {
        let array = Self::parse(text).filter(|array| array.size() <= MAX_ARRAY_TASKS);
        array.ok_or_else(|| ValueError::Array(text.to_owned()))
    }
}

impl Written<Array> {
    /// Returns the same indices with another limit for simultaneous tasks, or without one.
    ///
    /// # Errors
    /// The limit is zero.
    pub fn with_limit(&self, limit: Option<u32>) -> Result<Self, ValueError> {
        let text = self.to_string();
        let indices = text.split_once('%').map_or(text.as_str(), |(indices, _)| indices);
        match limit {
            Some(limit) => format!("{indices}%{limit}").parse(),
            None => indices.parse(),
        }
    }
}

/// A job that another one waits for: `NAME`, `ok:NAME`, `failed:NAME` or `any:NAME`.
#[derive(Clone, Debug, PartialEq)]
pub struct Dependency {
    /// The job to wait for.
    pub job: JobId,
    /// Whether the job must succeed or fail; absent if it only has to end.
    pub success: Option<bool>,
}

impl Notation for Dependency {
    fn read(text: &str) -> Result<Self, ValueError> {
        let (condition, job) = text.split_once(':').unwrap_or(("ok", text));
        let success = match condition {
            "ok" | "afterok" => Some(true),
            "failed" | "afternotok" => Some(false),
            "any" | "afterany" => None,
            _ => return Err(ValueError::Dependency(text.to_owned())),
        };
        Ok(Self { job: job.into(), success })
    }
}
