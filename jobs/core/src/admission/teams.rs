//! The effects of the policy on jobs that exist already.

use access::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use protocol::user::user_of;

use super::Admission;
use crate::inputs::is_plain_script;
use crate::store::JobVersion;

impl JobVersion {
    /// Returns the subject whose rights the tasks of this version have.
    pub fn subject(&self) -> Subject {
        match &self.principal {
            Some(principal) => Subject { level: Some(Level::Framework), principal: Some(principal.clone()) },
            None => Subject::ADMIN,
        }
    }

    /// Explains why the master rejects the tasks of this version, if the cause is that its submitter is not in its team.
    pub(crate) fn why_disowned(&self, policy: &AccessPolicy) -> Option<String> {
        let submitter = self.principal.as_deref()?;
        let team = self.spec.name.team();
        let allows = |action: Action<'_>| decide(policy, &self.subject(), &action.in_team(&team)).allowed;
        let user = user_of(None, &self.spec.task.user);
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

impl Admission<'_> {
    /// Reports whether the tokens of a job may submit further jobs. Such a job can already change the files in its
    /// submitter's home directory, which all later jobs of that person execute.
    pub fn may_submit_jobs(&self, version: &JobVersion) -> bool {
        let account = version.principal.as_deref().and_then(|name| self.policy.directory.account(name));
        account == Some(version.spec.task.user.as_str()) && is_plain_script(&version.spec)
    }
}
