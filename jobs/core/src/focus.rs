//! The job on which the scheduler is working, and the panics that tests plant there.

use std::sync::{Arc, Mutex};

use api::job_file::JobId;
use libactor::panics::{contain, is_unwinding};
use libactor::sync::lock;

use super::store::Tables;

/// Records the job whose work a panic has interrupted. Clones share that record, so it outlives the machine.
#[derive(Clone, Debug, Default)]
pub struct JobFocus {
    interrupted: Arc<Mutex<Option<JobId>>>,
    /// For tests: the variable of a job's environment whose value names a [`PanicSite`].
    planted_variable: Option<String>,
}

impl JobFocus {
    /// Creates a focus. Only tests name a variable, with which a job can then request a panic.
    pub fn new(planted_variable: Option<String>) -> Self {
        Self { planted_variable, ..Self::default() }
    }

    pub(crate) fn take_interrupted(&self) -> Option<JobId> {
        lock(&self.interrupted).take()
    }

    /// Attributes panics to a job until the result is dropped.
    pub fn on(&self, name: &JobId) -> FocusGuard {
        FocusGuard { interrupted: self.interrupted.clone(), job: name.clone() }
    }

    /// Panics if both the operator and the job request a panic at this place.
    pub(super) fn panic_if_planted(&self, tables: &Tables, name: &JobId, site: PanicSite) {
        let Some(variable) = &self.planted_variable else { return };
        let requested = tables.find_current(name).and_then(|version| version.spec.task.env.get(variable));
        assert!(requested.is_none_or(|value| value != site.name()), "planted panic: {}", site.name());
    }

    /// Returns the result of code that only reads the machine, unless it panics. No job is marked for that.
    pub fn try_view<T>(&self, view: impl FnOnce() -> T) -> Option<T> {
        let result = contain(view);
        self.take_interrupted();
        result.ok()
    }
}

/// Attributes a panic to a job while it exists. The innermost guard wins.
#[must_use]
pub struct FocusGuard {
    interrupted: Arc<Mutex<Option<JobId>>>,
    job: JobId,
}

impl Drop for FocusGuard {
    fn drop(&mut self) {
        if is_unwinding() {
            lock(&self.interrupted).get_or_insert_with(|| self.job.clone());
        }
    }
}

/// A place at which a test can plant a panic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PanicSite {
    Load,
    Book,
    Review,
    Launch,
    End,
    Stop,
    View,
}

impl PanicSite {
    fn name(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Book => "book",
            Self::Review => "review",
            Self::Launch => "launch",
            Self::End => "end",
            Self::Stop => "stop",
            Self::View => "view",
        }
    }
}
