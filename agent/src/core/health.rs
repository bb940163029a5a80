//! The result of the operator's health program. An unhealthy agent accepts no tasks, and its running tasks continue.

use protocol::messages::AgentCall;

use super::Output;
use super::state::Agent;

impl Agent {
    pub(super) fn health_checked(&mut self, problem: Option<String>, out: &mut Vec<Output>) {
        let problem = self.config.host_problem.clone().or(problem);
        if problem == self.health_problem || self.host_shutdown.is_some() {
            return;
        }
        match &problem {
            Some(reason) => tracing::warn!(reason, "accepting no tasks"),
            None => tracing::info!("health program succeeded"),
        }
        self.health_problem = problem;
        self.report_health(out);
    }

    pub(super) fn report_health(&self, out: &mut Vec<Output>) {
        if self.registration.is_registered() {
            self.registration.send(AgentCall::Health { problem: self.health_problem.clone() }, out);
        }
    }
}
