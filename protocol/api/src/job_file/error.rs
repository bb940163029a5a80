//! The errors of job files. Each message names the remedy.

use std::fmt;

use super::limits::MAX_ARRAY_TASKS;

/// A value that does not follow its notation. Each variant has the text as it was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value is no amount of a resource.
    #[error("'{0}' is not a number such as 2 or 0.5")]
    Number(String),
    /// The value is no duration, or too long.
    #[error("'{0}' is not a duration of up to 10 years, such as 30s, 5m or 1h30m")]
    Duration(String),
    /// The value is no signal with a time.
    #[error("{0}")]
    Signal(protocol::validate::Invalid),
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
    #[error("'{0}' is not a dependency: expected JOB, ok:JOB, failed:JOB or any:JOB")]
    Dependency(String),
    /// The constraint has an unknown operator, or lacks its value.
    #[error(
        "'{0}' is not a constraint: expected a field, and then == VALUE, != VALUE, LIKE PATTERN, UNLIKE PATTERN, \
         UNIQUE, MAX_PER N, GROUP_BY or CLUSTER"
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
    /// The rest of a sentence, with the remedy.
    pub problem: String,
}

/// The reason why a text is not a valid job file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct JobFileError {
    /// The line with the mistake, if a single line has it.
    pub line: Option<SourceLine>,
    /// The kind of the mistake.
    pub problem: FileProblem,
}

/// A line of a job file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLine {
    /// The number of the line, from 1.
    pub number: usize,
    /// The start of the line, without its indentation.
    pub excerpt: String,
}

/// The kinds of mistakes in a job file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileProblem {
    /// The text is neither TOML nor JSON, or has an unknown field or a malformed value. Holds the parser's
    /// message.
    #[error("{0}")]
    Malformed(String),
    /// The fields are well-formed, but one breaks a rule.
    #[error(transparent)]
    Invalid(SpecError),
}

impl fmt::Display for JobFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(SourceLine { number, excerpt }) = &self.line {
            write!(f, "line {number} ({excerpt}): ")?;
        }
        write!(f, "{}", self.problem)
    }
}
