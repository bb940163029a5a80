//! The pages of the unfinished batch jobs and array tasks.

use std::collections::BTreeMap;

use api::job_file::{JobId, JobKind};
use api::jobs::{JobRow, JobRowPage, MAX_PAGE, RowFilter, RowState};
use protocol::Ranges;

use super::Caller;
use super::pages::MAX_SEARCHED;

fn between(first: u64, last: u64) -> Ranges {
    [(first, last)].into_iter().collect()
}

/// Returns the fields of a row that the queue shows to everybody.
fn anonymous(row: JobRow) -> JobRow {
    JobRow {
        number: row.number,
        job_number: row.job_number,
        array: row.array,
        array_limit: row.array_limit,
        // The queue shows the team of every waiting job, but nothing shows where a team's tasks run.
        team: row.team.filter(|_| row.state == RowState::Pending),
        charged_to: row.charged_to.filter(|_| row.state == RowState::Pending),
        class: row.class,
        qos: row.qos.filter(|_| row.state == RowState::Pending),
        partition: row.partition,
        state: row.state,
        waiting: row.waiting,
        awaits_outage: row.awaits_outage,
        queue: row.queue,
        submitted_at: row.submitted_at,
        started_at: row.started_at,
        time_limit_secs: row.time_limit_secs,
        nodes: row.nodes,
        resources: row.resources,
        ..JobRow::default()
    }
}

impl Caller<'_> {
    pub(super) fn rows(&self, filter: &RowFilter) -> JobRowPage {
        let numbers = self.jobs.catalog().numbers();
        let all = between(0, u32::MAX.into());
        let mut selected: BTreeMap<u64, Ranges> = BTreeMap::new();
        for part in filter
            .jobs
            .iter()
            .filter_map(|selector| self.jobs.catalog().find_number(self.jobs.tables(), selector))
        {
            let number = self.jobs.current(&part.name).job_number;
            selected.entry(number).or_default().add(part.elements.as_ref().unwrap_or(&all));
        }
        let after = filter.after.unwrap_or(0);
        // The previous page may have ended within an array.
        let start = numbers.range(..=after).next_back().map_or(0, |(number, _)| *number);
        let candidates: Box<dyn Iterator<Item = &u64>> = match self.own_person(filter) {
            Some(person) => Box::new(self.jobs.catalog().numbers_of(&person, start)),
            None => Box::new(numbers.range(start..).map(|(number, _)| number)),
        };
        let unselected = candidates.take_while(|_| filter.jobs.is_empty()).map(|number| (number, &all));
        let mut page = JobRowPage::default();
        let mut last = after;
        for (searched, (number, elements)) in selected.range(start..).chain(unselected).enumerate() {
            if searched == MAX_SEARCHED || page.rows.len() >= MAX_PAGE {
                page.next = Some(last);
                break;
            }
            let name = &numbers[number];
            let version = self.jobs.current(name);
            last = last.max(version.last_number());
            if self.jobs.tables().jobs.visit(name).ended_at.is_none()
                && version.spec.kind() == JobKind::Batch
                && version.last_number() > after
            {
                let following = between(after.saturating_sub(*number), u64::MAX);
                self.add_rows(&mut page, name, elements.intersection(&following), filter);
            }
            if page.next.is_some() {
                break;
            }
        }
        page.rows.sort_by_key(|row| row.number);
        page
    }

    /// Returns the only person whose jobs a filter admits, if the client may know which jobs those are. Otherwise the ends
    /// of the pages could reveal the owners of hidden jobs.
    fn own_person(&self, filter: &RowFilter) -> Option<String> {
        match (self.principal(), filter.users.as_slice()) {
            (Some(principal), _) if filter.mine => Some(principal),
            (principal, [user]) if principal.as_ref().is_none_or(|own| own == user) => Some(user.clone()),
            _ => None,
        }
    }

    /// Adds the rows of some elements of a job. It ends the page if they are too many.
    fn add_rows(&self, page: &mut JobRowPage, name: &JobId, mut elements: Ranges, filter: &RowFilter) {
        let principal = self.principal();
        let is_visible = self.is_visible(name);
        let redact = |row| if is_visible { row } else { anonymous(row) };
        // Filters apply to the redacted rows, so that they reveal nothing either.
        let view = self.jobs.job(name);
        let common = redact(view.common_row());
        if !filter.admits_job(&common, principal.as_deref()) {
            return;
        }
        let mut rows = view.running_rows(&common, &elements, MAX_PAGE);
        if let Some(last) = rows.get(MAX_PAGE - 1) {
            page.next = Some(last.number);
            elements = elements.intersection(&between(0, last.number.saturating_sub(last.job_number + 1)));
        }
        if filter.admits_state(RowState::Pending) {
            if filter.jobs.is_empty() && self.jobs.queue().waits_for_resources(name) {
                self.jobs.queue_view().predict_for_list();
            }
            rows.extend(self.jobs.explainer().pending_rows(name, &common, &elements));
        }
        let is_listed =
            |row: &JobRow| filter.admits_state(row.state) && filter.admits_job(row, principal.as_deref());
        page.rows.extend(rows.into_iter().map(redact).filter(is_listed));
    }
}
