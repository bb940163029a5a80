//! The errors of job files. Each message names the remedy.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::limits::{MAX_ARRAY_TASKS, MAX_MESSAGE_CHARS};

/// A value that does not follow its notation. Each variant has the text as it was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value is no amount of a resource.
    #[error("'{0}' is not a number such as 2 or 0.5")]
    Number(String),
    /// The value is no [`GpuCount`](super::GpuCount).
    #[error("'{0}' is neither a whole number of GPUs nor a part of one GPU from 0.01 on, such as 0.25")]
    GpuCount(String),
    /// The value is no [`GpuType`](super::GpuType).
    #[error("'{0}' is not a type of GPU, such as a100, a100-80gb or 'a100|h100'")]
    GpuType(String),
    /// The value is no duration, or too long.
    #[error("'{0}' is not a duration of up to 10 years, such as 30s, 5m or 1h30m")]
    Duration(String),
    /// The value is no signal with a time.
    #[error("{0}")]
    Signal(protocol::validate::Invalid),
    /// The value is no limit of a process.
    #[error("'{0}' is not a limit such as 4096, \"1024:4096\" or -1")]
    Ulimit(String),
    /// The value is no size of memory or disk space.
    #[error("'{0}' is not a size such as 512MB or 2GB")]
    Size(String),
    /// The value is no [`Portion`](super::Portion) of the instances.
    #[error("'{0}' is neither a number of instances nor a percentage such as \"25%\"")]
    Portion(String),
    /// The value is no list of indices, or has too many.
    #[error(
        "'{0}' is not an array of up to {MAX_ARRAY_TASKS} rising indices, such as 0-499%20, 1,3,7 or 0-15:4"
    )]
    Array(String),
    /// The value has an unknown condition before the name of a job.
    #[error("'{0}' is not a dependency: expected JOB, ok:JOB, failed:JOB, any:JOB, started:JOB or each:JOB")]
    Dependency(String),
    /// The indices of a dependency have a step.
    #[error("the dependency '{0:.200}' has a range with a step: list its indices, such as [0,2,4]")]
    DependencyStep(String),
    /// A path has too many placeholders.
    #[error("the path of a file can have at most {0} placeholders: remove some")]
    Placeholders(usize),
    /// The value is no number of a job or of array tasks.
    #[error("'{0:.100}' is not the number of a job or of array tasks, such as 42, 42_3 or 42_[1-5]")]
    Selector(String),
    /// The value is no point in time.
    #[error("'{0}' is not a time with its zone, such as 2026-12-18T22:00:00Z")]
    Moment(String),
    /// The value is no condition for a list of words.
    #[error("'{0}' is not a condition of words with &, |, ! and parentheses, such as ib&(a100|h100)")]
    Words(String),
    /// The value is no signal that a task can get.
    #[error("'{0}' is not a signal such as USR1, SIGTERM or 10")]
    SignalName(String),
    /// The constraint has an unknown operator, or lacks its value.
    #[error(
        "'{0}' is not a constraint: expected a field, and then == VALUE, != VALUE, LIKE PATTERN, UNLIKE PATTERN, \
         HAS WORDS, UNIQUE, MAX_PER N, GROUP_BY or CLUSTER"
    )]
    Constraint(String),
    /// A constraint that counts tasks lacks its number.
    #[error("'{text}': {operator} needs a whole number above zero")]
    Count {
        /// The whole constraint.
        text: String,
        /// The operator as it was written.
        operator: String,
    },
    /// The pattern of a constraint does not compile.
    #[error("'{0}' is not a valid regular expression, or too large")]
    Pattern(String),
    /// The value is no path of a file, or has an unknown placeholder.
    #[error(
        "'{0:.200}' is not the path of a file with the placeholders %j, %J, %A, %a, %x, %u, %N, %n, %t, %s and %%"
    )]
    FilePattern(String),
    /// The value names no [`CertificateSource`](super::CertificateSource).
    #[error("'{0:.100}' is not a source of certificates: expected acme, cluster, secret:NAME or none")]
    Certificate(String),
    /// The value names no [`Workplace`](super::Workplace).
    #[error("'{0}' is not a workplace: expected shared, upload or sandbox")]
    Workplace(String),
    /// The database of time zones lacks this name.
    #[error("'{0}' is not a time zone such as UTC or Europe/Berlin")]
    Zone(String),
    /// The value does not have the five fields of cron.
    #[error(
        "'{0}' is not a cron expression: expected minute, hour, day, month and weekday, such as '20 2 * * mon-fri'"
    )]
    Cron(String),
    /// A cron expression names a date such as 30 February.
    #[error("'{0}' names a date that never comes")]
    ImpossibleDate(String),
    /// The value is no repeating interval, or too short.
    #[error("'{0}' is not an interval of at least a second, such as 15m or R5/2026-12-18T10:00:00Z/PT1H")]
    Interval(String),
}

/// A field that breaks a rule of job files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{field}' {problem}")]
pub struct SpecError {
    /// The path of the field, such as `update.canaries`.
    pub field: String,
    /// The rest of a sentence. A remedy follows a colon.
    pub problem: String,
}

/// The reason why a text is not a valid job file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct JobFileError {
    /// The mistakes in the order of their lines. Never empty.
    pub problems: Vec<FileProblem>,
}

/// An error in a job file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileProblem {
    /// A description of the error.
    pub message: String,
    /// A suggested fix, if there is one. It may span several lines.
    pub remedy: Option<String>,
    /// The location of the error. Absent for a missing field.
    pub place: Option<FilePlace>,
}

/// A span of text within one line of a job file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct FilePlace {
    /// The line number, counting from 1.
    pub line: usize,
    /// The column where the span begins, counting from 1.
    pub column: usize,
    /// The number of characters; 0 where something is missing.
    pub length: usize,
}

impl FilePlace {
    fn of(text: &str, bytes: Range<usize>) -> Option<Self> {
        let before = text.get(..bytes.start)?;
        Some(Self {
            line: before.split('\n').count(),
            column: before.rsplit('\n').next()?.chars().count() + 1,
            length: text.get(bytes)?.lines().next().unwrap_or_default().chars().count(),
        })
    }

    /// Returns the bytes of the file's text that the place covers.
    pub fn bytes(self, text: &str) -> Range<usize> {
        let advance = |start: usize, count: usize| {
            start + text[start..].chars().take(count).map(char::len_utf8).sum::<usize>()
        };
        let line = text.split_inclusive('\n').take(self.line.saturating_sub(1)).map(str::len).sum();
        let start = advance(line, self.column.saturating_sub(1));
        start..advance(start, self.length)
    }
}

impl FileProblem {
    pub(super) fn new(
        text: &str,
        bytes: Option<Range<usize>>,
        message: &str,
        remedy: Option<String>,
    ) -> Self {
        let message = message.chars().take(MAX_MESSAGE_CHARS).collect();
        Self { message, remedy, place: bytes.and_then(|bytes| FilePlace::of(text, bytes)) }
    }
}

impl fmt::Display for JobFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            if index > 0 {
                writeln!(f)?;
            }
            if let Some(place) = problem.place {
                write!(f, "line {}: ", place.line)?;
            }
            f.write_str(&problem.message)?;
            if let Some(remedy) = &problem.remedy {
                write!(f, ": {remedy}")?;
            }
        }
        Ok(())
    }
}
