//! The effects that a submission would have.

use std::collections::BTreeMap;

use api::job_file::JobKind;
use api::jobs::JobPlan;
use protocol::AgentId;

use super::batch::max_active;
use super::placement::{Placer, Vacancy};
use super::review::{each_position, free_positions};
use super::{Instance, JobVersion, Jobs, Refusal, Submission};

/// The cluster after the tasks that a new version replaces have ended.
struct Remainder<'a> {
    kept: Vec<&'a Instance>,
    /// Number of replaced tasks.
    stopped: usize,
    vacancies: Vec<Vacancy<'a>>,
}

impl Jobs {
    /// Returns what a submission would change, and where its tasks would run once the replaced ones have
    /// ended.
    ///
    /// # Errors
    /// The submission would be refused.
    pub fn plan(&self, submission: Submission) -> Result<JobPlan, Refusal> {
        let version = self.check_submissions(vec![submission])?.remove(0);
        let spec = &version.spec;
        let name = &spec.name;
        let exists = self.is_active(name);
        let Remainder { kept, stopped, mut vacancies } = self.remainder(&version);
        let is_running_batch = exists && spec.kind() == JobKind::Batch;
        let done = if is_running_batch { self.tables.jobs[name].tally.done.count() as usize } else { 0 };
        let start = (spec.size() as usize).saturating_sub(kept.len() + done);
        let at_once = start.min(max_active(spec).saturating_sub(kept.len()));
        let free = free_positions(spec.size(), kept.iter().map(|task| task.position));
        let positions: Vec<u32> = each_position(&free).take(at_once).collect();

        let mut placer = Placer::new(self, &version, kept.iter().copied());
        let mut placed: BTreeMap<u32, AgentId> = BTreeMap::new();
        if spec.nodes.is_some() {
            let requests = self.place_gang(&version, &vacancies).unwrap_or_default();
            let agents = requests.into_iter().filter_map(|request| request.agent_id);
            placed.extend(positions.iter().copied().zip(agents));
        } else {
            for placement in placer.place(&mut vacancies, positions.iter().copied()) {
                placed.insert(placement.position, vacancies[placement.vacancy].agent_id.clone());
            }
        }
        let mut placements = BTreeMap::new();
        for agent_id in placed.values() {
            *placements.entry(self.agents[agent_id].info.hostname.clone()).or_default() += 1;
        }
        let unplaced = positions.iter().find(|position| !placed.contains_key(position));
        let wait =
            unplaced.and_then(|position| self.explain_placement(&version, &placer, &vacancies, *position));
        Ok(JobPlan {
            name: name.clone(),
            exists,
            changes: if exists { spec.changes_since(&self.current(name).spec) } else { Vec::new() },
            keep: kept.len(),
            stop: stopped,
            start,
            placements,
            queue: None,
            fits: unplaced.is_none(),
            message: wait.map(|wait| wait.message).unwrap_or_default(),
        })
    }

    fn remainder(&self, version: &JobVersion) -> Remainder<'_> {
        let mut remainder = Remainder { kept: Vec::new(), stopped: 0, vacancies: self.vacancies() };
        for (key, task) in self.tables.tasks.of(&version.spec.name).filter(|(_, task)| task.kill_at.is_none())
        {
            if task.template == version.template && remainder.kept.len() < version.spec.size() as usize {
                remainder.kept.push(task);
                continue;
            }
            remainder.stopped += 1;
            let found = remainder.vacancies.binary_search_by_key(&&task.agent_id, |vacancy| vacancy.agent_id);
            if let Ok(index) = found {
                let Vacancy { info, free, .. } = &mut remainder.vacancies[index];
                *free = free.filtered(|one| one.volume().is_none())
                    + info.resources.filtered(|one| one.volume().is_some())
                    + self.resources_of(key);
            }
        }
        remainder
    }
}
