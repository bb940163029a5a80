//! The format of stored data, and the place in the log at which a registry changes its format.
//!
//! Masters are upgraded at different positions of the log, so none of them may convert its own copy. Instead, the
//! [`Operation::StartTerm`] of a leader names the format of its release, and each replica converts its state when it
//! applies that operation. All entries of the previous release precede it: a majority that has elected the new leader
//! refuses the old masters. So old entries always meet an old state, and a crash only repeats the conversion.

use std::fmt;

use crate::{Operation, Outcome, State};

/// The number of a format of work directories, backups and registries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
pub struct DataFormat(pub u32);

impl DataFormat {
    /// The format of releases 0.2.0 and 0.3.0. Lower numbers belong to development builds, and are refused.
    pub const OLDEST: Self = Self(5);
    /// The format that this program writes. Each number has a step in `meseta/daemon/src/migrations/`.
    pub const CURRENT: Self = Self(6);
}

/// A founder that starts late replays the whole log of the others, so each registry starts in the oldest format.
impl Default for DataFormat {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl fmt::Display for DataFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The conversions between formats. The program supplies them, because they read the records of other components.
#[derive(Clone, Copy, Debug)]
pub struct RegistryMigrations {
    /// Converts a state of the preceding format to the given one. The result may depend only on that state.
    pub step: fn(&mut State, DataFormat),
}

impl RegistryMigrations {
    /// Converts nothing, which is enough for a registry that this program has created.
    pub const NONE: Self = Self { step: |_, _| {} };

    /// Runs the steps that a state lacks, up to a format.
    pub fn convert(self, state: &mut State, target: DataFormat) {
        while state.format < target {
            let next = DataFormat(state.format.0 + 1);
            (self.step)(state, next);
            state.format = next;
        }
    }

    /// Applies an operation of the log, after the steps that it requires.
    pub(crate) fn apply(self, state: &mut State, operation: &Operation) -> Outcome {
        if let Operation::StartTerm { format, .. } = operation {
            self.convert(state, *format);
        }
        state.apply(operation)
    }
}
