//! Errors in the flags or arguments of a command.

use std::path::PathBuf;

use super::Flag;

/// Advice for flags that load or select modules.
pub const NO_MODULES: &str =
    "Meseta loads no modules; remove the flag, and see docs/plugins.md for what replaces them";

/// Error in the flags or arguments of a command: one line that says how to fix it.
#[derive(Debug, thiserror::Error)]
pub enum FlagError {
    #[error("unknown flag '{given}' ({origin}){hint}; see 'meseta help {command}'")]
    Unknown {
        given: String,
        origin: String,
        /// Suggests a flag with a similar name.
        hint: String,
        command: &'static str,
    },
    #[error("flag '--{name}' needs a value: --{name}=VALUE")]
    MissingValue { name: &'static str },
    #[error("'{given}' ({origin}) turns a switch off and takes no value; use '{name}' to give it one")]
    NegatedValue { given: String, origin: String, name: &'static str },
    #[error("invalid value '{value}' for flag '--{name}' ({origin}): {problem}")]
    InvalidValue {
        name: &'static str,
        origin: String,
        value: String,
        /// Describes the expected value.
        problem: String,
    },
    /// A flag of Mesos whose function is missing. The message has no value, because that may be a secret.
    #[error("flag '--{name}' of Mesos ({origin}) is not supported. {advice}")]
    Unsupported { name: &'static str, origin: String, advice: &'static str },
    /// A variable of libprocess that protects connections, and whose function is missing.
    #[error("environment variable {variable} is not supported. {advice}")]
    UnsupportedVariable { variable: String, advice: &'static str },
    #[error("flag '--{name}' is required: {help}")]
    Required { name: &'static str, help: &'static str },
    #[error("cannot read {path} ({purpose}): {error}; make it readable or remove it")]
    File { path: PathBuf, purpose: String, error: std::io::Error },
    #[error("{origin}: {problem}")]
    Syntax { origin: String, problem: String },
    #[error("unexpected argument '{given}'; see 'meseta help {command}'")]
    UnexpectedArgument { given: String, command: &'static str },
}

/// Returns a hint that names the flag with the most similar name, or an empty text if none is similar.
pub(super) fn similar_flag(given: &str, flags: impl Iterator<Item = &'static Flag>) -> String {
    let name = given.trim_start_matches('-').replace('-', "_");
    let similar = most_similar(&name, flags.map(|flag| flag.name));
    similar.map(|similar| format!(", did you mean '--{similar}'?")).unwrap_or_default()
}

/// Returns the name that a mistyped word probably means.
pub fn most_similar<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let all = names.map(|name| (edit_distance(word, name), word.len().abs_diff(name.len()), name));
    all.filter(|(distance, _, name)| distance * 2 <= name.len()).min().map(|(.., name)| name)
}

/// Returns the Levenshtein distance of two words.
fn edit_distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let substitution = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = substitution.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}
