//! The effects of the policy on jobs that exist already.

use access::AccessPolicy;
use api::job_file::JobId;
use protocol::TeamName;

use crate::Jobs;
use crate::store::JobResult;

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
        // Each request sets the policy, which has rarely changed.
        if !std::sync::Arc::ptr_eq(&self.policy.directory, &policy.directory)
            || self.policy.separates_teams() != policy.separates_teams()
        {
            self.routing.network.reconsider_ports();
        }
        let has_new_limits = !std::sync::Arc::ptr_eq(&self.policy.rules, &policy.rules)
            && (self.policy.rules.partitions != policy.rules.partitions
                || self.policy.rules.qos != policy.rules.qos);
        let old = std::mem::replace(&mut self.policy, policy.clone()).directory;
        if has_new_limits {
            self.rebuild_queue();
            self.is_due = true;
        }
        let new = &policy.directory;
        if std::sync::Arc::ptr_eq(&old, new) {
            return;
        }
        self.subscription.reconsider_roles();
        self.queue.request_pass();
        let mut removed = new.changed_teams(&old);
        removed
            .retain(|team| new.is_dissolved(team) && (old.has_team(team) || new.is_removed(team.as_str())));
        if removed.is_empty() {
            return;
        }
        for team in &removed {
            if self.tables.jobs.count_in(team) > 0 {
                self.stop_orphans(team);
                self.is_due = true;
            }
        }
        self.event_writer().remove_receivers_of(|team| removed.contains(team));
    }

    /// Stops the jobs of a team if that team, or its person, was removed.
    pub(super) fn stop_orphans(&mut self, team: &TeamName) {
        let directory = &self.policy.directory;
        if !directory.is_dissolved(team) || self.recovery().hold().is_some() {
            return;
        }
        let names = self.tables.jobs.names_in(team, "");
        let orphans: Vec<JobId> = names.filter(|name| self.is_active(name)).cloned().collect();
        let noun = if directory.is_removed(team.as_str()) { "user" } else { "team" };
        for name in orphans {
            self.decide(&name, JobResult::Stopped, format!("the {noun} '{team}' was removed"));
        }
    }
}
