//! The texts of a job that only its tasks may get, such as a password from the submitter's environment. Not in Mesos.
//!
//! | form | where it exists |
//! |---|---|
//! | `meseta-private:TEXT` | in a job file, on its way to the masters |
//! | `meseta-sealed:DIGEST` | in the stored job, in every response, and in the command of a task |
//! | the text itself | in a sealed record of the scheduler, and in the launch of a task |
//!
//! The mark is a part of the text, so it survives each merge of files and flags. The job never contains the text itself, so
//! a new view of jobs cannot reveal it.

use crate::{Command, CommandInfo};

const MARK: &str = "meseta-private:";
const REFERENCE: &str = "meseta-sealed:";
/// Length of a digest, in bytes. A reference has two hexadecimal digits for each.
pub const DIGEST_BYTES: usize = 20;
/// The start of the secret variables that carry the private words of commands, scripts and files. The digest follows.
pub const WORD_VARIABLE_PREFIX: &str = "MESETA_SEALED_";

/// Reports whether the mode of a file or a directory keeps other users from reading it.
pub fn is_private_mode(mode: u32) -> bool {
    mode & 0o004 == 0
}

/// Marks a text as private, unless it is empty.
pub fn mark(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{MARK}{text}") }
}

/// Returns the text behind a mark, if there is one.
pub fn marked(text: &str) -> Option<&str> {
    text.strip_prefix(MARK)
}

/// Returns the text that stands for the private text with this digest.
pub fn reference(digest: &str) -> String {
    format!("{REFERENCE}{digest}")
}

/// Returns the digest of the reference with which a text starts.
pub fn digest_of(text: &str) -> Option<&str> {
    let digest = text.strip_prefix(REFERENCE)?.get(..2 * DIGEST_BYTES)?;
    digest.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(digest)
}

impl CommandInfo {
    /// Returns the text for which a reference stands, if the variables of this command carry it.
    pub fn private_text(&self, reference: &str) -> Option<&str> {
        let digest = digest_of(reference)?;
        let variable =
            self.secrets.iter().find(|one| one.name.strip_prefix(WORD_VARIABLE_PREFIX) == Some(digest));
        Some(variable?.value.as_ref()?.reveal())
    }

    /// Returns this command with its private words, which the variables of the task's own command carry.
    #[must_use]
    pub fn with_private_words(&self, of_task: &Self) -> Self {
        let mut revealed = self.clone();
        let mut words = match &mut revealed.command {
            Command::Shell(text) => vec![text],
            Command::Argv { path, arguments } => arguments.iter_mut().chain([path]).collect(),
        };
        for variable in &of_task.secrets {
            if let Some((digest, value)) =
                variable.name.strip_prefix(WORD_VARIABLE_PREFIX).zip(variable.value.as_ref())
            {
                for word in &mut words {
                    **word = word.replace(&reference(digest), value.reveal());
                }
            }
        }
        revealed
    }
}
