//! The pages of the list of jobs and of the queue.

use std::collections::BTreeMap;

use access::{ActionKind, Visibility};
use api::job_file::JobId;
use api::jobs::{
    JobList, JobListQuery, MAX_PAGE, PeriodKind, QueueEntry, QueuePage, QueuePlace, QueueQuery, TimelinePage,
    TimelineQuery, WaitReason,
};
use protocol::TeamName;

use super::Caller;
use crate::core::views::{self, Depth};
use crate::core::{Refusal, Shelf, ShelfKey, merge};
use crate::launch;
use crate::time::seconds;

/// Number of jobs in a page whose wait for resources is explained.
const MAX_EXPLANATIONS: usize = 50;
/// Number of jobs after which a search ends its page, however few have matched.
pub(super) const MAX_SEARCHED: usize = 10_000;
/// Maximum number of agents in a page of the timeline.
const MAX_TIMELINE_AGENTS: usize = 100;

fn page_size(limit: Option<usize>) -> usize {
    limit.unwrap_or(MAX_PAGE).clamp(1, MAX_PAGE)
}

impl Caller<'_> {
    /// Returns the shelves of one team, or else those on which the client may see a job.
    fn shelves_for(&self, team: Option<&TeamName>) -> Vec<(&ShelfKey, &Shelf)> {
        let catalog = self.jobs.catalog();
        if let Some(team) = team {
            return catalog.shelves_of(team).collect();
        }
        let visibility = Visibility::new(self.policy, &self.subject);
        let Some(teams) = visibility.teams().filter(|_| self.policy.separates_teams()) else {
            return catalog.shelves().collect();
        };
        // The team `default` has the jobs that principals have submitted before the cluster had teams.
        let default = TeamName::default();
        teams.iter().chain([&default]).flat_map(|team| catalog.shelves_of(team)).collect()
    }

    pub(super) fn list(&self, query: &JobListQuery) -> Result<JobList, Refusal> {
        let mut counts = BTreeMap::new();
        let mut shelves = Vec::new();
        for (key, shelf) in self.shelves_for(query.team.as_ref()) {
            if query.kind.is_some_and(|kind| key.kind != kind) {
                continue;
            }
            if !self.policy.separates_teams() || self.may_view_team(&key.audience).is_ok() {
                *counts.entry(key.state).or_default() += shelf.len();
                if query.state.is_none_or(|state| key.state == state) {
                    shelves.push(shelf);
                }
            }
        }
        let has_acls = self.policy.has_acls_for(ActionKind::ViewFramework)
            || self.policy.has_acls_for(ActionKind::ViewTask);
        let mut page = JobList { counts: (!has_acls).then_some(counts), ..JobList::default() };
        let search = query.search.as_deref().unwrap_or_default().to_lowercase();
        let mut last = query.after.as_deref().map(str::parse).transpose()?;
        let mut waiting = 0;
        for (searched, (cursor, name)) in merge(&shelves, last).enumerate() {
            if searched == MAX_SEARCHED || page.jobs.len() == page_size(query.limit) {
                page.next = last.map(|cursor| cursor.to_string());
                break;
            }
            last = Some(cursor);
            let texts = [name.as_str(), &self.jobs.current(name).spec.task.user];
            if texts.iter().any(|text| text.to_lowercase().contains(&search)) && self.is_visible(name) {
                waiting += usize::from(self.jobs.queue().waits_for_resources(name));
                let depth =
                    if waiting <= MAX_EXPLANATIONS { Depth::InspectAgents } else { Depth::RecordsOnly };
                page.jobs.push(views::list_entry(self.jobs, name, depth));
            }
        }
        Ok(page)
    }

    pub(super) fn queue(&self, query: QueueQuery) -> QueuePage {
        let size = page_size(query.limit);
        let placed = self.jobs.queue().queue_len();
        let parked = self.jobs.catalog().parked();
        let mut entries = self.jobs.queue_view().queue(query.offset, size);
        let end = query.offset.saturating_add(size).saturating_sub(placed);
        let further = parked.iter().take(end).skip(query.offset.saturating_sub(placed));
        entries.extend(further.map(|name| self.parked_entry(name)));
        for entry in &mut entries {
            if entry.name.take_if(|name| !self.is_visible(name)).is_some() {
                entry.user = None;
            }
        }
        QueuePage { entries, total: placed + parked.len() }
    }

    pub(super) fn timeline(&self, query: TimelineQuery) -> TimelinePage {
        let mut page =
            self.jobs.queue_view().timeline(query.offset, page_size(query.limit).min(MAX_TIMELINE_AGENTS));
        for agent in &mut page.agents {
            for period in &mut agent.periods {
                // The queue shows the team of every waiting job, but nothing shows where a team's tasks run.
                if period.job.take_if(|name| !self.is_visible(name)).is_some()
                    && period.kind != PeriodKind::Reservation
                {
                    period.team = None;
                }
            }
            // An order by name would let a client find out the hidden names with jobs of its own.
            agent
                .periods
                .sort_by_key(|period| (period.kind, period.job.clone(), period.start.map(f64::to_bits)));
        }
        page
    }

    fn parked_entry(&self, name: &JobId) -> QueueEntry {
        let job = &self.jobs.tables().jobs[name];
        let version = self.jobs.current(name);
        let spec = &version.spec;
        let started = job.tally.done.count() as usize + self.jobs.tasks(name).count();
        QueueEntry {
            place: QueuePlace::default(),
            class: spec.class(),
            user: Some(version.principal.as_ref().unwrap_or(&spec.task.user).clone()),
            time_limit_secs: spec.time_limit().map(|limit| limit.as_secs()),
            waiting: self
                .jobs
                .explainer()
                .why_waiting(name)
                .map_or(WaitReason::Dependency, |wait| wait.reason),
            number: version.job_number,
            team: name.team(),
            name: Some(name.clone()),
            tasks: (self.jobs.job(name).size() as usize).saturating_sub(started),
            resources: launch::size_of_task(spec).to_string(),
            submitted_at: seconds(job.submitted_at),
        }
    }
}

#[cfg(test)]
mod tests {
    use access::{AccessPolicy, Level, Subject};
    use api::job_file::JobSpec;

    use super::*;
    use crate::core::{Requester, Submission};
    use crate::model::ModelCluster;

    #[test]
    fn list_of_a_member_opens_no_shelf_of_other_teams() {
        let mut cluster = ModelCluster::new(0);
        for team in ["ann", "bob", "cay"] {
            let mut spec = JobSpec::parse("name='a'\ntype='batch'\ncommand='x'").unwrap();
            spec.name = format!("a@{team}").into();
            cluster
                .jobs
                .submit(vec![Submission { spec, ..Submission::default() }], Requester::SCHEDULER)
                .unwrap();
        }
        let policy = AccessPolicy::default();
        let member = Subject { level: Some(Level::Framework), principal: Some("ann".to_owned()) };
        for (subject, visible) in [(member, 1), (Subject::ADMIN, 3)] {
            let caller = Caller::new(&mut cluster.jobs, &policy, subject);
            assert_eq!(caller.shelves_for(None).len(), visible);
            assert_eq!(caller.list(&JobListQuery::default()).unwrap().jobs.len(), visible);
        }
    }
}
