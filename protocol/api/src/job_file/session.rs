//! The table for jobs that a person uses through a connected command.

use serde::{Deserialize, Serialize};

use super::validate::{Validity, require};
use super::{CommandLine, JobFile, JobSpec, TaskTemplate};

/// The connection between an interactive job and the command that has submitted it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SessionSpec {
    /// Pass the standard input of the submitting command to the first task.
    pub input: bool,
    /// With `tty`: the initial height of the terminal, in characters. Default: 24.
    pub rows: Option<u16>,
    /// With `tty`: the initial width of the terminal, in characters. Default: 80.
    pub columns: Option<u16>,
}

/// The command of a job that only holds resources. It succeeds at the end of its input.
const HOLDER_PROGRAM: &str = "/bin/cat";

impl TaskTemplate {
    /// Reports whether the job has no work of its own, after [`JobFile::hold_for_client`].
    pub fn holds_for_client(&self) -> bool {
        self.has_piped_input()
            && matches!(&self.command, Some(CommandLine::Words(words)) if words == &[HOLDER_PROGRAM])
    }

    /// Reports whether the first task reads the input of the job's client through a pipe.
    pub fn has_piped_input(&self) -> bool {
        !self.tty && self.session.as_ref().is_some_and(|session| session.input)
    }
}

impl JobSpec {
    pub(super) fn validate_session(&self) -> Validity {
        let Some(session) = self.task.session.as_deref() else { return Ok(()) };
        let has_input_file = self.streams().is_some_and(|streams| streams.stdin.is_some());
        for (is_set, field) in [
            (self.array().is_some(), "array"),
            (self.batch().is_some_and(|batch| batch.retry.retries > 0), "retries"),
            (session.input && has_input_file, "streams.stdin"),
        ] {
            require(
                !is_set,
                field,
                "does not work in an interactive job: submit the job, and use 'meseta exec -it'",
            )?;
        }
        require(
            self.task.tty || session.rows.or(session.columns).is_none(),
            "session",
            "has a size, which needs 'tty'",
        )
    }
}

impl JobFile {
    /// Makes the job hold its resources until its client closes the input, as `salloc` needs.
    pub fn hold_for_client(&mut self) {
        self.command = Some(CommandLine::Words(vec![HOLDER_PROGRAM.to_owned()]));
        self.session = Some(Box::new(SessionSpec { input: true, ..SessionSpec::default() }));
    }
}
