//! The job on which the scheduler is working, and the panics that tests plant there.

use std::sync::{Arc, Mutex};

use api::job_file::JobId;
use libactor::panics::{contain, is_unwinding};
use libactor::sync::lock;

use crate::core::Jobs;

/// Records the job whose work a panic has interrupted. Clones share that record, so it outlives the machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobFocus {
    interrupted: Arc<Mutex<Option<JobId>>>,
    /// For tests: the variable of a job's environment whose value names a [`PanicSite`].
    planted_variable: Option<String>,
}

impl JobFocus {
    pub(crate) fn new(planted_variable: Option<String>) -> Self {
        Self { planted_variable, ..Self::default() }
    }

    pub(crate) fn take_interrupted(&self) -> Option<JobId> {
        lock(&self.interrupted).take()
    }
}

/// Attributes a panic to a job while it exists. The innermost guard wins.
#[must_use]
pub(crate) struct FocusGuard {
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

impl Jobs {
    /// Attributes panics to a job until the result is dropped.
    pub(crate) fn focus_on(&self, name: &JobId) -> FocusGuard {
        FocusGuard { interrupted: self.focus.interrupted.clone(), job: name.clone() }
    }

    /// Runs a step for one job. A panic sets the job aside. If the job is marked already, a restart would change nothing,
    /// so the rest of the step is skipped. The step must therefore compute first, and change shared state last.
    pub(in crate::core) fn work_on<T>(
        &mut self,
        name: &JobId,
        step: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        if !self.is_marked(name) {
            let _focus = self.focus_on(name);
            return Some(step(self));
        }
        let result = contain(|| step(self));
        // The step may have changed another job halfway, which must not be stored.
        if let Some(other) = self.focus.take_interrupted()
            && !self.is_marked(&other)
            && let Err(panic) = &result
        {
            let _focus = self.focus_on(&other);
            std::panic::resume_unwind(Box::new(panic.message.clone()));
        }
        result.ok()
    }

    /// Returns the result of code that only reads the machine, unless it panics. No job is marked for that.
    pub(crate) fn try_view<T>(&self, view: impl FnOnce() -> T) -> Option<T> {
        let result = contain(view);
        self.focus.take_interrupted();
        result.ok()
    }

    /// Panics if both the operator and the job request a panic at this place.
    pub(crate) fn panic_if_planted(&self, name: &JobId, site: PanicSite) {
        let Some(variable) = &self.focus.planted_variable else { return };
        let requested = self.find_current(name).and_then(|version| version.spec.env.get(variable));
        assert!(requested.is_none_or(|value| value != site.name()), "planted panic: {}", site.name());
    }
}
