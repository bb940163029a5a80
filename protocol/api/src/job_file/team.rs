//! The team of a job, and of the jobs that it depends on.

use protocol::TeamName;

use super::limits::MAX_TEAM_BYTES;
use super::validate::{Validity, require};
use super::{Dependency, JobFile, JobSpec, SpecError, Workload, Written};

impl JobSpec {
    pub(super) fn validate_team(&self) -> Validity {
        let Some(named) = self.name.named_team() else { return Ok(()) };
        let is_valid = named.len() <= MAX_TEAM_BYTES && named.parse::<TeamName>().is_ok();
        require(is_valid, "name", "must have the name of a team after its '@'")?;
        let agrees = self.team.as_ref().is_none_or(|team| team.as_str() == named);
        require(agrees, "name", "names another team than the selected one: remove its '@' and the rest")
    }

    /// Moves the team into the name of the job, and into the names of the jobs that it waits for. `home` is the team of
    /// a job that names none.
    ///
    /// # Errors
    /// The job names two teams, or waits for a job of another team.
    pub fn settle_team(&mut self, home: &TeamName) -> Result<(), SpecError> {
        self.validate_team()?;
        self.name = self.name.or_team(self.team.take().as_ref().unwrap_or(home)).canonical();
        let team = self.name.team();
        for dependency in &mut self.lifecycle.after {
            qualify("after", dependency, &team)?;
        }
        if let Workload::Scheduled { schedule, .. } = &mut self.workload {
            for dependency in &mut schedule.parents {
                qualify("schedule.parents", dependency, &team)?;
            }
        }
        Ok(())
    }
}

impl JobFile {
    /// Returns the team that a job names before its submission, in its name or in `team`.
    pub fn named_team(&self) -> Option<TeamName> {
        self.name.named_team().map(|_| self.name.team()).or_else(|| self.team.clone())
    }
}

fn qualify(field: &str, dependency: &mut Written<Dependency>, team: &TeamName) -> Validity {
    let is_own = dependency.job.named_team().is_none_or(|named| named == team.as_str());
    require(is_own, field, "can only name jobs of the same team")?;
    let invalid = |error| SpecError { field: field.to_owned(), problem: format!("is invalid: {error}") };
    *dependency = dependency.with_job(&dependency.job.in_team(team), None).map_err(invalid)?;
    Ok(())
}
