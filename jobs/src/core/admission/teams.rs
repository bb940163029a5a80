//! The effects of the policy on jobs that exist already.

use access::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use api::job_file::JobId;
use protocol::TeamName;
use protocol::user::user_of;

use crate::core::Jobs;
use crate::core::store::{JobResult, JobVersion};

impl JobVersion {
    /// Returns the subject whose rights the tasks of this version have.
    pub(crate) fn subject(&self) -> Subject {
        match &self.principal {
            Some(principal) => Subject { level: Some(Level::Framework), principal: Some(principal.clone()) },
            None => Subject::ADMIN,
        }
    }
}

impl Jobs {
    /// Returns the policy by which submissions are checked.
    pub fn policy(&self) -> &AccessPolicy {
        &self.policy
    }

    /// Replaces the policy, and stops the jobs of the teams and users that the change removes.
    ///
    /// The first policy of a new leader may be older than the return of a team. So the jobs of a team that was removed
    /// before that policy are left to the next sweep.
    pub fn set_policy(&mut self, policy: &AccessPolicy) {
        let old = std::mem::replace(&mut self.policy, policy.clone()).directory;
        let new = &policy.directory;

        if std::sync::Arc::ptr_eq(&old, new) {
            return;
        }
        self.subscription.reconsider_roles();
        self.queue.request_pass();
        let is_removed = |team: &&TeamName| {
            new.is_dissolved(team) && (old.has_team(team) || new.is_removed(team.as_str()))
        };
        let removed: Vec<TeamName> = self.tables.jobs.teams().filter(is_removed).cloned().collect();
        for team in removed {
            self.stop_orphans(&team);
            self.is_due = true;
        }
        self.event_writer().remove_receivers_of(|team| is_removed(&team));
    }

    /// Exempts the changes until the next call of [`Self::at`] from the limits of teams, if they are an administrator's.
    pub fn serve(&mut self, subject: &Subject) {
        self.serves_admin = subject.is_admin();
    }

    /// Stops the jobs of a team if that team, or its person, was removed.
    pub(super) fn stop_orphans(&mut self, team: &TeamName) {
        let directory = &self.policy.directory;
        if !directory.is_dissolved(team) || self.recovery_hold().is_some() {
            return;
        }
        let names = self.tables.jobs.names_in(team, "");
        let orphans: Vec<JobId> = names.filter(|name| self.is_active(name)).cloned().collect();
        let noun = if directory.is_removed(team.as_str()) { "user" } else { "team" };
        for name in orphans {
            self.decide(&name, JobResult::Stopped, format!("the {noun} '{team}' was removed"));
        }
    }

    /// Explains why the master rejects the tasks of a version, if the cause is that its submitter is not in its team.
    pub(in crate::core) fn why_disowned(&self, version: &JobVersion) -> Option<String> {
        let submitter = version.principal.as_deref()?;
        let team = version.spec.name.team();
        let allows =
            |action: Action<'_>| decide(&self.policy, &version.subject(), &action.in_team(&team)).allowed;
        let user = user_of(None, &version.spec.user);
        if allows(Action::all(ActionKind::Deploy)) || allows(Action::on(ActionKind::RunTask, user)) {
            return None;
        }
        if team.is_default() {
            return Some(format!(
                "cannot start tasks: it is older than the teams of this cluster; '{submitter}' must submit it again"
            ));
        }
        Some(format!(
            "cannot start tasks as '{user}': its submitter '{submitter}' has left the team '{team}', or may no longer \
             deploy there; a member must submit it again"
        ))
    }
}
