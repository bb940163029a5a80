//! Hosts that do not respond, before the master reports their tasks as unreachable.

use api::cluster::Silence;

use super::*;

impl ModelCluster {
    /// Reports the host of the first task as silent, and waits for longer than a round of reconciliation.
    pub(super) fn silence(&mut self, stage: Silence) {
        self.silent.insert(self.launched[0].agent_id.clone(), stage);
        self.run(70);
    }

    fn shown_ready(&self) -> usize {
        self.jobs.tasks(&id("a")).filter(|task| self.jobs.fleet.is_ready(task)).count()
    }
}

#[test]
fn instance_on_a_suspected_host_is_not_shown_ready_but_keeps_its_routes() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("a", "service", "command='x'", 20);
    cluster.silence(Silence::Suspected);
    assert_eq!(cluster.shown_ready(), 0);
    assert!(cluster.jobs.explainer().explain(&id("a")).contains("does not respond"));
    assert!(cluster.jobs.tasks(&id("a")).all(|task| task.is_serving()));
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn instance_on_a_dead_host_is_replaced_and_killed_as_soon_as_it_returns() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("a", "service", "command='x'", 20);
    cluster.silence(Silence::PresumedDead);
    assert_eq!(cluster.shown_ready(), 1);
    cluster.fail_over();
    cluster.run(3);
    cluster.silent.clear();
    cluster.run(1);
    assert_eq!(cluster.running_ids(), [cluster.launched[1].task_id.clone()]);
}

#[test]
fn instance_without_a_replacement_continues_when_its_host_returns() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "service", "command='x'", 20);
    cluster.silence(Silence::PresumedDead);
    assert!(!cluster.jobs.tasks(&id("a")).any(|task| task.is_serving()));
    cluster.silent.clear();
    cluster.run(1);
    assert_eq!(cluster.shown_ready(), 1);
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn batch_task_is_replaced_only_when_its_host_is_overdue_and_a_single_instance_never() {
    for (kind, lines, launches) in [("batch", "command='x'", 2), ("service", "command='x';single=true", 1)] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("a", kind, lines, 20);
        cluster.silence(Silence::PresumedDead);
        assert_eq!(cluster.launched.len(), 1, "{kind}");
        cluster.silence(Silence::Overdue);
        assert_eq!(cluster.launched.len(), launches, "{kind}");
    }
}

#[test]
fn new_leader_shows_no_instance_as_ready_before_its_host_has_responded() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "service", "command='x'", 20);
    let agents = std::mem::take(&mut cluster.agents);
    let running = std::mem::take(&mut cluster.running);
    cluster.fail_over();
    cluster.run(1);
    assert_eq!(cluster.shown_ready(), 0);
    cluster.agents = agents;
    cluster.running = running;
    cluster.run(1);
    assert_eq!(cluster.shown_ready(), 1);
}

#[test]
fn paused_task_continues_only_if_it_was_not_replaced() {
    for (agents, may_continue) in [(1, true), (2, false)] {
        let cluster = &mut ModelCluster::new(agents);
        cluster.submit("a", "batch", "command='slow'", 20);
        assert!(cluster.launched[0].supervision.needs_lease);
        cluster.silence(Silence::Overdue);
        cluster.silent.clear();
        cluster.run(2);
        let first = &cluster.launched[0];
        let callback = Callback::Message {
            executor_id: first.task_id.as_str().into(),
            agent_id: first.agent_id.clone(),
            data: protocol::task::ExecutorReport::Paused(7).to_message(),
        };
        cluster.inputs.push_back(Input::Driver(cluster.framework.id.clone().unwrap(), callback));
        let answers = super::adjustments::messages_within(cluster, 1);
        assert_eq!(answers, Vec::from_iter(may_continue.then_some(protocol::task::TaskOrder::Continue(7))));
    }
}
