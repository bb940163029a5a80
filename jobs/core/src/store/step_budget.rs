//! Prevents the steps of one team from filling the outbox of accounting, which all teams share.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::jobs::JobRow;
use libactor::Time;
use protocol::TeamName;
use protocol::step_history::StepHistory;

use super::Tables;
use crate::limits::{MAX_TEAM_STEP_RECORDS, STEP_BUDGET_PERIOD};

/// The number of records that each team has added in the current period. It is not stored.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StepBudget {
    renews_at: Time,
    spent: BTreeMap<TeamName, usize>,
}

impl StepBudget {
    /// Counts the records of a history, or removes them if they exceed the team's budget.
    pub(crate) fn charge(&mut self, now: Time, team: TeamName, history: &mut StepHistory) {
        let is_clock_set_back = now + STEP_BUDGET_PERIOD < self.renews_at;
        if now >= self.renews_at || is_clock_set_back {
            self.renews_at = now + STEP_BUDGET_PERIOD;
            self.spent.clear();
        }
        let spent = self.spent.entry(team).or_default();
        if *spent + history.records.len() > MAX_TEAM_STEP_RECORDS {
            history.records = Vec::new();
        }
        *spent += history.records.len();
    }
}

impl Tables {
    pub(crate) fn archive_rows(&mut self, name: &JobId, rows: impl IntoIterator<Item = JobRow>, now: Time) {
        // The leader that can read a frozen job sees the ends of its tasks again.
        if self.current(name).job_number != 0 && !self.is_frozen(name) {
            for mut row in rows {
                if let Some(steps) = &mut row.steps {
                    self.step_budget.charge(now, name.team(), steps);
                }
                self.ended_rows.push(row);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::step_history::StepRecord;

    use super::*;

    #[test]
    fn flood_of_steps_costs_only_its_own_team_and_period() {
        let mut budget = StepBudget::default();
        let mut retained = |now, team: &str| {
            let mut history =
                StepHistory { records: vec![StepRecord::default(); 100], ..StepHistory::default() };
            budget.charge(now, team.parse().unwrap(), &mut history);
            history.records.len()
        };
        let start = Time::default();
        assert_eq!((0..200).map(|_| retained(start, "eve")).sum::<usize>(), MAX_TEAM_STEP_RECORDS);
        assert_eq!(retained(start, "bob"), 100);
        assert_eq!(retained(start + STEP_BUDGET_PERIOD, "eve"), 100);
    }
}
