//! The metrics of jobs and teams, and the targets of services. Both are computed on request, for the client that asks.

use std::net::SocketAddr;

use api::job_file::JobId;
use api::targets::TargetGroup;
use libactor::http::LabeledMetrics;
use protocol::TaskState;

use super::Caller;
use crate::core::{Attempt, Jobs, metrics};
use crate::limits::MAX_TEAM_TARGETS;

impl Caller<'_> {
    pub(crate) fn metrics(&self) -> LabeledMetrics {
        metrics::collect(self.jobs, &|team| self.may_view_team(team).is_ok(), &|name| self.is_visible(name))
    }

    pub(super) fn service_targets(&self) -> Vec<TargetGroup> {
        let jobs = &*self.jobs;
        let mut groups = Vec::new();
        for team in jobs.tables().jobs.teams() {
            let visible = jobs.catalog().services_in(team, "").filter(|name| self.is_visible(name));
            let own = visible.flat_map(|name| jobs.tasks(name).flat_map(|task| targets_of(jobs, name, task)));
            groups.extend(own.take(MAX_TEAM_TARGETS));
        }
        groups
    }
}

fn targets_of<'a>(jobs: &'a Jobs, name: &'a JobId, task: &'a Attempt) -> impl Iterator<Item = TargetGroup> {
    let ports = jobs.tables().version(name, task.version).spec.task.ports.iter().zip(&task.ports);
    ports.filter(|_| task.state == TaskState::Running).filter_map(|(port, number)| {
        let path = port.metrics_path()?;
        let address = if *number == 0 {
            SocketAddr::new(task.container_ip?.into(), port.inner_number()?)
        } else {
            SocketAddr::new(task.ip.parse().ok()?, *number)
        };
        // No label has a name of the user's choice: `__address__` would send Prometheus anywhere.
        Some(TargetGroup::new(
            address.to_string(),
            &[
                ("__metrics_path__", &format!("{path:.200}")),
                ("team", name.team().as_str()),
                ("job_name", name.base()),
                ("host", &task.host),
            ],
        ))
    })
}
