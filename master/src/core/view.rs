//! Read access for the HTTP edge, tests and the simulator. Agents, frameworks and offers are in their
//! folders.

use libactor::Time;
use protocol::messages::MasterInfo;
use protocol::{Resources, Scalar, TaskState};

use super::counters::Counters;
use super::{Master, MasterConfig};
use registry::Maintenance;

impl Master {
    pub fn info(&self) -> &MasterInfo {
        &self.info
    }

    pub fn config(&self) -> &MasterConfig {
        &self.config
    }

    pub fn started_at(&self) -> Time {
        self.started_at
    }

    pub fn maintenance(&self) -> &Maintenance {
        &self.registry.maintenance
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the gauges, by Mesos's names without the `master/`. Iterates over all agents and frameworks.
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        let agents = self.agents();
        let frameworks = self.frameworks();
        let connected_frameworks = frameworks.values().filter(|framework| framework.pid.is_some()).count();
        let connected_agents = agents.values().filter(|agent| agent.connected).count();
        let active_agents = agents.values().filter(|agent| self.is_active(agent)).count();
        let unreachable_tasks: usize = frameworks.values().map(|framework| framework.unreachable.len()).sum();
        let live = |state| self.counters.live(state);
        let count = |number: usize| number as u64;
        vec![
            ("elected", 1),
            ("frameworks_active", count(connected_frameworks)),
            ("frameworks_connected", count(connected_frameworks)),
            ("frameworks_disconnected", count(frameworks.len() - connected_frameworks)),
            ("frameworks_inactive", count(frameworks.len() - connected_frameworks)),
            ("outstanding_offers", count(self.offers().len())),
            ("slaves_active", count(active_agents)),
            ("slaves_connected", count(connected_agents)),
            ("slaves_disconnected", count(agents.len() - connected_agents)),
            ("slaves_inactive", count(agents.len() - active_agents)),
            ("slaves_unreachable", count(self.unreachable_agent_count())),
            ("tasks_killing", live(TaskState::Killing)),
            ("tasks_running", live(TaskState::Running)),
            ("tasks_staging", live(TaskState::Staging)),
            ("tasks_starting", live(TaskState::Starting)),
            ("tasks_unreachable", count(unreachable_tasks)),
        ]
    }

    /// Returns the total and used amounts of a scalar resource on all active agents.
    pub fn amounts(&self, name: &str) -> (Scalar, Scalar) {
        let mut sums = (0, 0);
        for agent in self.agents().values().filter(|agent| self.is_active(agent)) {
            let amount = |resources: &Resources| resources.scalar(name).millis();
            sums = (sums.0 + amount(&agent.info.resources), sums.1 + amount(&agent.used));
        }
        (Scalar::from_millis(sums.0), Scalar::from_millis(sums.1))
    }
}
