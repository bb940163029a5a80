//! Limits the rate at which the tasks of a team receive secrets. A reference of a few bytes costs the master, the
//! link and the agent as much as the value.

use std::time::Duration;

use libactor::{Pid, Time};
use protocol::TeamName;
use protocol::rate_budget::RateBudgets;

/// Rate for all agents together, in bytes per second.
const TEAM_BYTES_PER_SECOND: u32 = 32 << 20;
/// Rate for one agent, in bytes per second.
const AGENT_BYTES_PER_SECOND: u32 = 2 << 20;
/// Time by which a team may be ahead of these rates. It allows a quarter of the queue to an agent.
const BURST: Duration = Duration::from_secs(8);

/// The budgets of all teams.
#[derive(Default)]
pub(crate) struct SecretBudgets {
    teams: RateBudgets<TeamName>,
    agents: RateBudgets<(TeamName, Pid)>,
}

impl SecretBudgets {
    pub(crate) fn of_agent<'a>(&'a mut self, agent: &'a Pid, now: Time) -> AgentBudget<'a> {
        AgentBudget { budgets: self, agent, now: now.since(Time::default()) }
    }
}

/// The budgets for one message to an agent.
pub(crate) struct AgentBudget<'a> {
    budgets: &'a mut SecretBudgets,
    agent: &'a Pid,
    now: Duration,
}

impl AgentBudget<'_> {
    pub(super) fn has_room(&self, team: &TeamName) -> bool {
        self.budgets.teams.debt(team, self.now) < BURST
            && self.budgets.agents.debt(&(team.clone(), self.agent.clone()), self.now) < BURST
    }

    pub(super) fn charge(self, team: &TeamName, bytes: usize) {
        let cost = |rate: u32| Duration::from_secs(bytes as u64) / rate;
        self.budgets.teams.charge(team, cost(TEAM_BYTES_PER_SECOND), self.now);
        self.budgets.agents.charge(
            &(team.clone(), self.agent.clone()),
            cost(AGENT_BYTES_PER_SECOND),
            self.now,
        );
    }
}
