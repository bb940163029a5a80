//! The jobs and steps that `sacct --jobs` names.

use anyhow::{Result, ensure};
use api::jobs::{JobSelector, RowState};

use super::selection::{parse_job, parse_jobs};
use crate::invocation::Invocation;
use crate::options::{GivenOptions, OptionKey};
use crate::tables::jobs::ShownJob;
use crate::tables::steps::SCRIPT_STEP;

/// An ID such as `42`, `42_3.batch` or `42.0`.
struct StepSelector {
    job: JobSelector,
    /// Absent for the job with all its steps.
    step: Option<String>,
}

impl StepSelector {
    fn parse(text: &str) -> Result<Self> {
        let Some((job, step)) = text.split_once('.') else {
            return Ok(Self { job: parse_job(text)?, step: None });
        };
        let is_valid = step.parse::<u32>().is_ok() || [SCRIPT_STEP, "extern", "interactive"].contains(&step);
        ensure!(is_valid, "Invalid job id {text}: a step is a number, or 'batch'");
        Ok(Self { job: parse_job(job)?, step: Some(step.to_owned()) })
    }
}

/// Selects all rows if it is empty.
pub(super) struct StepSelection(Vec<StepSelector>);

impl StepSelection {
    pub(super) fn of(options: &GivenOptions) -> Result<Self> {
        let mut all = options.list(OptionKey::Jobs, StepSelector::parse)?;
        all.extend(parse_jobs(&options.operands)?.into_iter().map(|job| StepSelector { job, step: None }));
        Ok(Self(all))
    }

    pub(super) fn jobs(&self) -> Vec<JobSelector> {
        self.0.iter().map(|selector| selector.job.clone()).collect()
    }

    /// Returns the selected steps of a job, or `None` if the whole job is selected.
    fn steps_of(&self, job: &ShownJob) -> Option<Vec<&str>> {
        if self.0.iter().all(|selector| selector.step.is_none()) {
            return None;
        }
        let names_job =
            |selector: &&StepSelector| job.row.clone().select(std::slice::from_ref(&selector.job)).is_some();
        self.0.iter().filter(names_job).map(|selector| selector.step.as_deref()).collect()
    }

    /// Returns the selected rows of jobs and of their steps, and prints why some are missing.
    pub(super) fn expand(&self, call: &Invocation<'_>, jobs: Vec<ShownJob>) -> Vec<ShownJob> {
        let own_number = steps::allocation().ok().map(|own| own.job);
        let mut rows = Vec::new();
        for mut job in jobs {
            let live = if own_number == Some(job.row.number) { steps::own_history() } else { None };
            let is_known = live.is_some() || job.row.state.has_ended();
            let history = job.row.steps.take().map(|stored| *stored).or(live).unwrap_or_default();
            if history.omitted() > 0 {
                call.warn(format!(
                    "{} of the {} steps of job {} have no rows",
                    history.omitted(),
                    history.count,
                    job.id()
                ));
            }
            let mut steps = job.step_rows(&history);
            if let Some(wanted) = self.steps_of(&job) {
                if !is_known && wanted != [SCRIPT_STEP] {
                    call.warn(format!("the steps of job {} get their rows when that job ends", job.id()));
                }
                steps.retain(|row| row.step.as_ref().is_some_and(|step| wanted.contains(&step.id.as_str())));
            } else {
                // Reports that add up the rows must not count the memory twice.
                let is_measured = history.has_all_peaks() && job.row.state != RowState::OutOfMemory;
                if is_measured && steps.iter().any(|step| step.row.used.peak_mem_bytes.is_some()) {
                    job.row.used.peak_mem_bytes = None;
                }
                rows.push(job);
            }
            rows.extend(steps);
        }
        rows
    }
}
