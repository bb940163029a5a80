//! A reader of the cluster's changes, which follows every script.

use api::cluster::{ClusterQuery, ClusterUpdate};
use master::core::Master;

/// The picture that the first framework has from incremental updates alone.
#[derive(Default)]
pub(crate) struct Follower {
    cursor: Option<String>,
    picture: ClusterUpdate,
}

impl Follower {
    /// Applies the next update, and compares the result with a complete one.
    pub(crate) fn check(&mut self, master: &mut Master) {
        let framework_id = master.frameworks().keys().next().cloned();
        let query = ClusterQuery { framework_id, after: self.cursor.take() };
        let json = serde_json::to_vec(&master.cluster_changes(&query)).expect("a page must have a JSON form");
        let update: ClusterUpdate = serde_json::from_slice(&json).expect("a page must be readable");
        self.cursor = Some(update.cursor.clone());
        if update.is_complete {
            self.picture = ClusterUpdate { down_machines: update.down_machines, ..ClusterUpdate::default() };
        }
        self.picture.agents.extend(update.agents);
        self.picture.agents.retain(|_, agent| agent.is_some());
        self.picture.impaired_hosts.extend(update.impaired_hosts);
        self.picture.impaired_hosts.retain(|_, host| host.is_some());
        self.picture.roles = update.roles.or(self.picture.roles.take());
        let complete = master.cluster_changes(&ClusterQuery { after: None, ..query });
        assert_eq!(self.picture.agents, complete.agents, "the feed must report each change of an agent");
        assert_eq!(
            self.picture.impaired_hosts, complete.impaired_hosts,
            "the feed must report each condition"
        );
        assert_eq!(self.picture.down_machines, complete.down_machines, "the feed must report maintenance");
        assert_eq!(self.picture.roles, complete.roles, "the feed must report each change of a role");
    }
}

pub(crate) fn update_lines(update: &ClusterUpdate) -> Vec<String> {
    let mut lines = vec![format!(
        "  complete={} roles={} rivals={}",
        update.is_complete,
        update.roles.is_some(),
        update.has_rivals
    )];
    lines.extend(update.silent_agents.iter().map(|(id, silence)| format!("  {id} {silence:?}")));
    for (id, host) in &update.impaired_hosts {
        let conditions = host.iter().flat_map(|host| &host.conditions);
        let refusals = conditions.filter(|one| one.kind == protocol::conditions::ConditionKind::OtherRelease);
        lines.extend(
            refusals
                .map(|one| format!("  {id} {}", one.reason.replace(protocol::version::RELEASE, "RELEASE"))),
        );
    }
    for (id, agent) in &update.agents {
        lines.push(match agent {
            Some(agent) => format!(
                "  {id} others={{{}}} deactivated={} draining={}",
                agent.used_by_others, agent.deactivated, agent.draining
            ),
            None => format!("  {id} removed"),
        });
    }
    lines.extend(update.used_by_others.iter().map(|(role, used)| format!("  role {role} others={{{used}}}")));
    lines
}
