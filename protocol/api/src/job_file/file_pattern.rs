//! Names of files with placeholders, such as `%x-%j.out`. Source of the notation: Slurm.

use super::limits::{MAX_PATH_BYTES, MAX_TITLE_BYTES};
use super::{Notation, ValueError};

/// Maximum width to which a number is padded. A larger width is reduced to it. Source: Slurm.
const MAX_WIDTH: usize = 10;
/// Maximum number of placeholders in a path. Each one can add a whole title to every task that a master launches.
const MAX_PLACEHOLDERS: usize = 32;
/// The index of a task that belongs to no array. Source: Slurm.
const NO_INDEX: u32 = u32::MAX - 1;

/// A placeholder in a [`FilePattern`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternField {
    /// The number of the job, or of the array's task: `%j`.
    Job,
    /// The number of the job, followed in a step by a dot and the number of the step: `%J`.
    JobAndStep,
    /// The number of the whole array: `%A`.
    ArrayJob,
    /// The index in the array: `%a`.
    Index,
    /// The number of the step, or `batch`: `%s`.
    Step,
    /// The position of the node in the job: `%n`.
    Node,
    /// The rank of the task: `%t`.
    Task,
    /// The title of the job: `%x`.
    Title,
    /// The Unix account: `%u`.
    User,
    /// The host name without its domain: `%N`.
    Host,
}

impl PatternField {
    fn of_letter(letter: char) -> Option<Self> {
        Some(match letter {
            'j' => Self::Job,
            'J' => Self::JobAndStep,
            'A' => Self::ArrayJob,
            'a' => Self::Index,
            's' => Self::Step,
            'n' => Self::Node,
            't' => Self::Task,
            'x' => Self::Title,
            'u' => Self::User,
            'N' => Self::Host,
            _ => return None,
        })
    }
}

/// The values of the placeholders for one task.
#[derive(Clone, Copy, Debug, Default)]
pub struct PatternValues<'a> {
    /// The number of the job. Each task of an array has its own.
    pub job: u64,
    /// The number of the whole array, or else that of the job.
    pub array_job: u64,
    /// The index in the array; absent for other jobs.
    pub index: Option<u32>,
    /// The number of the step; absent for the job's own command.
    pub step: Option<u32>,
    /// The position of the node in the job, from 0.
    pub node: u32,
    /// The rank of the task, from 0.
    pub task: u32,
    /// The title of the job, or else its name.
    pub title: &'a str,
    /// The Unix account of the task.
    pub user: &'a str,
    /// The host name of the agent.
    pub host: &'a str,
}

impl PatternValues<'_> {
    fn text_of(&self, field: PatternField, width: usize) -> String {
        let padded = |number: u64| format!("{number:0width$}");
        match field {
            PatternField::Job => padded(self.job),
            PatternField::JobAndStep => match self.step {
                Some(step) => format!("{}.{step}", padded(self.job)),
                None => padded(self.job),
            },
            PatternField::ArrayJob => padded(self.array_job),
            PatternField::Index => padded(self.index.unwrap_or(NO_INDEX).into()),
            PatternField::Step => self.step.map_or_else(|| "batch".to_owned(), |step| padded(step.into())),
            PatternField::Node => padded(self.node.into()),
            PatternField::Task => padded(self.task.into()),
            PatternField::Title => self.title.replace('/', "_"),
            PatternField::User => self.user.chars().take(MAX_TITLE_BYTES).collect(),
            PatternField::Host if self.host.parse::<std::net::IpAddr>().is_ok() => self.host.to_owned(),
            PatternField::Host => self.host.split('.').next().unwrap_or_default().to_owned(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    Field { field: PatternField, width: usize },
}

/// A path with placeholders. `%%` is a percent sign, and `%4a` pads a number with zeros to four digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePattern(Vec<Piece>);

impl FilePattern {
    /// Returns the path for one task.
    pub fn expand(&self, values: &PatternValues<'_>) -> String {
        let text_of = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Field { field, width } => values.text_of(*field, *width),
        };
        self.0.iter().map(text_of).collect()
    }

    /// Reports whether the path has a placeholder.
    pub fn contains(&self, wanted: PatternField) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Field { field, .. } if *field == wanted))
    }

    /// Returns the glob for the paths of all tasks. `escape` protects the literal text.
    pub fn to_glob(&self, escape: fn(&str) -> String) -> String {
        let mut glob = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => glob += &escape(text),
                Piece::Field { .. } if glob.ends_with('*') => {}
                Piece::Field { .. } => glob.push('*'),
            }
        }
        glob
    }
}

impl Notation for FilePattern {
    fn read(text: &str) -> Result<Self, ValueError> {
        let invalid = || ValueError::FilePattern(text.to_owned());
        if text.is_empty() || text.len() > MAX_PATH_BYTES || text.contains('\0') || text.ends_with('/') {
            return Err(invalid());
        }
        if text.matches('%').count() > MAX_PLACEHOLDERS {
            return Err(ValueError::Placeholders(MAX_PLACEHOLDERS));
        }
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('%') {
            pieces.push(Piece::Text(before.to_owned()));
            let digits = after.bytes().take_while(u8::is_ascii_digit).count();
            let width = if digits == 0 { 0 } else { after[..digits].parse().unwrap_or(MAX_WIDTH) };
            let mut letters = after[digits..].chars();
            pieces.push(match letters.next() {
                Some('%') if digits == 0 => Piece::Text("%".to_owned()),
                letter => Piece::Field {
                    field: letter.and_then(PatternField::of_letter).ok_or_else(invalid)?,
                    width: width.min(MAX_WIDTH),
                },
            });
            rest = letters.as_str();
        }
        pieces.push(Piece::Text(rest.to_owned()));
        pieces.shrink_to_fit();
        Ok(Self(pieces))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_and_padded() {
        let long_user = "u".repeat(1000);
        let values = PatternValues {
            job: 19,
            array_job: 17,
            index: Some(2),
            step: None,
            node: 1,
            task: 3,
            title: "../fit%j",
            user: "ada",
            host: "n1.example.com",
        };
        let expand = |text, values| FilePattern::read(text).unwrap().expand(&values);
        assert_eq!(expand("%x-%j.out", values), ".._fit%j-19.out");
        assert_eq!(expand("%u/%A/%03a_%2t-%n@%N", values), "ada/17/002_03-1@n1");
        assert_eq!(expand("ä%%j %J %s", values), "ä%j 19 batch");
        assert_eq!(expand("%J %s", PatternValues { step: Some(4), ..values }), "19.4 4");
        assert_eq!(expand("%u", PatternValues { user: &long_user, ..values }).len(), MAX_TITLE_BYTES);
        assert_eq!(expand("%99999999999999999999999j", values), "0000000019");
    }

    #[test]
    fn unknown_placeholders_and_directories_are_rejected() {
        for text in ["", "a%", "%5", "%q", "%ä", "logs/", "a\0"] {
            assert!(FilePattern::read(text).is_err(), "{text}");
        }
    }
}
