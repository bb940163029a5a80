//! The parts that all commands with an update share: the difference that they show, and the consent to detach a volume.

use clap::Args;

use crate::doctor::redact;
use crate::output::single_line;

/// Maximum number of characters of one change. A value can be a whole configuration file.
const MAX_CHANGE_CHARS: usize = 400;
/// Parts of the names of variables whose values must stay out of the logs of deployments.
const SECRET_WORDS: [&str; 6] = ["CREDENTIAL", "KEY", "PASS", "PWD", "SECRET", "TOKEN"];

/// The flag with which a user agrees that a job loses access to its data.
#[derive(Clone, Debug, Default, Args)]
pub struct DetachFlag {
    /// Let the job continue without this volume or host path, although it has data; the data is not destroyed
    #[arg(long, value_name = "SOURCE")]
    pub(super) detach_volume: Vec<String>,
}

/// Returns an indented line for a changed field, without the passwords in it.
fn difference_line(change: &str) -> String {
    let (field, values) = change.split_once(": ").unwrap_or((change, ""));
    let variable = field.split_once("env.").map(|(_, name)| name.to_uppercase()).unwrap_or_default();
    if SECRET_WORDS.iter().any(|word| variable.contains(word)) {
        return format!("  {}: changed (the values are hidden)\n", single_line(field));
    }
    let line = single_line(&format!("{field}: {}", redact::text(values)));
    let omission = if line.chars().count() > MAX_CHANGE_CHARS { "..." } else { "" };
    format!("  {line:.MAX_CHANGE_CHARS$}{omission}\n")
}

/// Returns such a line for each change.
pub(super) fn difference(changes: &[String]) -> String {
    changes.iter().map(|change| difference_line(change)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_shows_no_passwords() {
        for change in
            [r#"env.DB_PASSWORD: none -> "hunter2""#, r#"env.URL: none -> "postgres://app:hunter2@db/shop""#]
        {
            assert!(!difference_line(change).contains("hunter2"), "{change}");
        }
        let change = r#"image: "postgres:16" -> "postgres:17""#;
        assert_eq!(difference_line(change).trim(), change);
    }
}
