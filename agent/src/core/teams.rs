//! Limits that keep one team from making the agent useless for the others. The team `default` has none.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::{Time, message_size};
use protocol::messages::AgentCall;
use protocol::wire::v1::NetworkInfo;
use protocol::{
    Carried, ContainerId, ExecutorId, FrameworkId, Label, Owner, Reason, TaskId, TaskStatus, TeamName,
};

use super::Output;
use super::limits::{
    MAX_REPORTED_NETWORK_BYTES, MAX_REREGISTRATION_BYTES, MAX_STATUS_BYTES, MAX_SUBSCRIPTION_UPDATES,
    MAX_TEAM_UPDATE_BYTES, SHORTENED_MESSAGE_CHARS, TEAM_UPDATE_TRIM_BYTES,
};
use super::parts::UpdateStream;
use super::state::Agent;

/// Minimum time between two warnings about the dropped messages of a team.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl Agent {
    /// Leaves the largest teams out of a reregistration that is too large to be sent, and ends their executors.
    /// Otherwise the agent would stay away, with the tasks of all teams.
    pub(super) fn fit_reregistration(&mut self, mut call: AgentCall, out: &mut Vec<Output>) -> AgentCall {
        while message_size(&call) > MAX_REREGISTRATION_BYTES {
            let Some(team) = self.omit_largest_team(&mut call) else { break };
            tracing::warn!(%team, "ending the tasks of a team: their descriptions are too large to register again");
            let mut containers = Vec::new();
            for (id, framework) in self.frameworks() {
                let own =
                    framework.executors.values().filter(|one| self.team_of(id, &one.info.labels) == team);
                containers.extend(own.map(|one| one.container_id.clone()));
            }
            let message =
                "the descriptions of the team's tasks on this agent are too large; use less data and labels";
            for container_id in &containers {
                self.end_for_limit(container_id, message, out);
            }
        }
        call
    }

    /// Removes the team with the most bytes from a reregistration and returns it, unless that is the team `default`.
    fn omit_largest_team(&self, call: &mut AgentCall) -> Option<TeamName> {
        let AgentCall::Reregister { executors, tasks, frameworks, .. } = call else { return None };
        let mut sizes: BTreeMap<TeamName, usize> = BTreeMap::new();
        for task in tasks.iter() {
            *sizes.entry(self.team_of(&task.framework_id, &task.labels)).or_default() += message_size(task);
        }
        for (id, executor) in executors.iter() {
            *sizes.entry(self.team_of(id, &executor.labels)).or_default() += message_size(executor);
        }
        for framework in frameworks.iter() {
            *sizes.entry(Owner::of_framework(framework).team).or_default() += message_size(framework);
        }
        let (team, _) = sizes.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        if team.is_default() {
            return None;
        }
        tasks.retain(|task| self.team_of(&task.framework_id, &task.labels) != team);
        executors.retain(|(id, executor)| self.team_of(id, &executor.labels) != team);
        frameworks.retain(|framework| Owner::of_framework(framework).team != team);
        Some(team)
    }

    /// Shortens a large update of a team.
    pub(super) fn shorten_update(&self, team: &TeamName, status: &mut TaskStatus) {
        if self.is_limited(team)
            && message_size(&*status).saturating_sub(status.data.len()) > MAX_STATUS_BYTES
        {
            let message = status.message.take().unwrap_or_default();
            let start: String = message.chars().take(SHORTENED_MESSAGE_CHARS).collect();
            status.message = Some(format!(
                "{start} (shortened: an update may have {MAX_STATUS_BYTES} bytes besides its data)"
            ));
            status.labels = Vec::new();
            status.details = None;
        }
    }

    pub(super) fn has_room_for(&self, team: &TeamName, status: &TaskStatus) -> bool {
        !self.is_limited(team)
            || self.update_streams.bytes_of(team) + UpdateStream::size_of(status) <= MAX_TEAM_UPDATE_BYTES
    }

    /// Ends the executor and returns `false` if its team has no room for an update, which has the agent's additions.
    pub(super) fn admit_update(
        &mut self,
        team: &TeamName,
        container_id: &ContainerId,
        status: &TaskStatus,
        out: &mut Vec<Output>,
    ) -> bool {
        if self.has_room_for(team, status) {
            return true;
        }
        let message =
            "the team's status updates on this agent are too large; send fewer updates or less data";
        self.end_for_limit(container_id, message, out);
        false
    }

    /// Ends the executor and returns `false` if it subscribes with too many updates.
    pub(super) fn admit_subscription(
        &mut self,
        container_id: &ContainerId,
        updates: usize,
        out: &mut Vec<Output>,
    ) -> bool {
        if updates <= MAX_SUBSCRIPTION_UPDATES || !self.is_limited(&self.team_of_container(container_id)) {
            return true;
        }
        let message = format!(
            "the executor subscribed with more than {MAX_SUBSCRIPTION_UPDATES} status updates; send fewer"
        );
        self.end_for_limit(container_id, &message, out);
        false
    }

    /// Removes old acknowledged updates of a task if its team retains many, so that they do not use up its limit.
    pub(super) fn trim_updates(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let team = self.team_of_task(framework_id, task_id);
        if self.is_limited(&team) && self.update_streams.bytes_of(&team) > TEAM_UPDATE_TRIM_BYTES {
            self.update_streams.trim(&(framework_id.clone(), task_id.clone()), &mut self.checkpoint);
        }
    }

    /// Charges a message of an executor to its team. Returns `false` if the message must be dropped.
    pub(super) fn admit_message(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        bytes: usize,
    ) -> bool {
        let executor = self.workloads.executor(framework_id, executor_id);
        let team =
            executor.map(|executor| self.team_of(framework_id, &executor.info.labels)).unwrap_or_default();
        if !self.is_limited(&team) || self.message_budgets.admit(&team, bytes, now.since(self.started)) {
            return true;
        }
        self.counters.invalid_framework_messages += 1;
        // A line for each message would flood the log.
        if self.drop_warnings.admit(&team, WARNING_INTERVAL, Duration::from_nanos(1), now.since(self.started))
        {
            tracing::warn!(%team, %framework_id, %executor_id, "executor messages dropped: their team sends too much");
        }
        false
    }

    pub(super) fn is_limited(&self, team: &TeamName) -> bool {
        self.separates_teams && !team.is_default()
    }

    pub(super) fn team_of_container(&self, container_id: &ContainerId) -> TeamName {
        let Some((framework_id, executor_id)) = self.workloads.containers().get(container_id) else {
            return TeamName::default();
        };
        self.team_of(framework_id, &self.frameworks()[framework_id].executors[executor_id].info.labels)
    }

    pub(super) fn team_of_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> TeamName {
        let task = self.workloads.task(framework_id, task_id);
        task.map(|task| self.team_of(framework_id, &task.labels)).unwrap_or_default()
    }

    /// Returns the team of a task or an executor with these labels.
    pub(super) fn team_of(&self, framework_id: &FrameworkId, labels: &[Label]) -> TeamName {
        let framework = self.frameworks().get(framework_id);
        framework.map(|framework| Owner::of(labels, &framework.info).team).unwrap_or_default()
    }

    fn end_for_limit(&mut self, container_id: &ContainerId, message: &str, out: &mut Vec<Output>) {
        if self
            .workloads
            .executor_mut(container_id)
            .is_some_and(|executor| executor.termination_reason.is_none())
        {
            self.destroy_executor(container_id.clone(), Reason::ContainerLimitation, message.to_owned(), out);
        }
    }
}

/// Reduces large networks to their names and addresses, because each update of the container repeats them.
pub(super) fn shorten_networks(networks: &mut [NetworkInfo]) {
    if networks.iter().map(|network| message_size(&Carried::new(network))).sum::<usize>()
        > MAX_REPORTED_NETWORK_BYTES
    {
        for network in networks {
            let NetworkInfo { name, ip_addresses, .. } = std::mem::take(network);
            *network = NetworkInfo { name, ip_addresses, ..Default::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::container::ResolvedImage;
    use protocol::messages::{AgentEvent, ExecutorCallKind};
    use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, Source, StatusUpdate, TaskInfo, TaskState};

    use super::*;
    use crate::core::history::tests::Harness;
    use crate::core::parts::Unacknowledged;
    use crate::core::{ContainerReport, Input, RequestId};

    /// Launches a task with a label of this size. Its framework and its executor have the name of the user.
    fn launch(harness: &mut Harness, user: &str, task_id: &str, bytes: usize) -> ContainerId {
        let principal = Some(user.to_owned());
        let framework =
            FrameworkInfo { id: Some(user.into()), principal, checkpoint: true, ..FrameworkInfo::new("f") };
        let executor = ExecutorInfo::new(user, CommandInfo::shell("true"));
        let mut task =
            TaskInfo::with_executor(TaskId::from(task_id), "S".into(), "cpus:0.1".parse().unwrap(), executor);
        task.labels = vec![Label { key: "k".to_owned(), value: Some("x".repeat(bytes)) }];
        harness.master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
        harness.agent.workloads.executor(&user.into(), &user.into()).unwrap().container_id.clone()
    }

    fn destroys(out: &[Output], wanted: &ContainerId) -> bool {
        out.iter()
            .any(|one| matches!(one, Output::DestroyContainer { container_id } if container_id == wanted))
    }

    #[test]
    fn status_updates_of_one_team_do_not_fill_the_agent() {
        let mut harness = Harness::new();
        let of_bob = launch(&mut harness, "bob", "t", 1);
        let of_alice = launch(&mut harness, "alice", "t", 1);
        let mut status = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
        status.message = Some("x".repeat(1 << 20));
        status.data = vec![0_u8; MAX_TEAM_UPDATE_BYTES / 4].into();
        let mut out = Vec::new();
        for container_id in [&of_bob, &of_bob, &of_bob, &of_bob, &of_alice] {
            // Only delivered tasks can have updates.
            harness.agent.workloads.executor_mut(container_id).unwrap().queued.clear();
            harness.agent.handle_status_update(Time::default(), container_id, status.clone(), &mut out);
        }
        let stream = &harness.agent.update_streams.all()[&(FrameworkId::from("bob"), TaskId::from("t"))];
        assert_eq!(stream.len(), 3);
        assert!(stream.outstanding().unwrap().message.as_ref().unwrap().len() < MAX_STATUS_BYTES);
        assert!(destroys(&out, &of_bob));
        assert!(!destroys(&out, &of_alice));
    }

    /// Reports a task as running, with a message of this size.
    fn update(harness: &mut Harness, container_id: &ContainerId, task_id: &str, bytes: usize) -> Vec<Output> {
        let mut status = TaskStatus::new(task_id.into(), TaskState::Running, Source::Executor);
        status.message = Some("x".repeat(bytes));
        let mut out = Vec::new();
        harness.agent.workloads.executor_mut(container_id).unwrap().queued.clear();
        harness.agent.handle_status_update(Time::default(), container_id, status, &mut out);
        out
    }

    fn report(harness: &mut Harness, container_id: &ContainerId, report: ContainerReport) {
        harness.agent.container_reported(Time::default(), container_id, report, &mut Vec::new());
    }

    fn image(name: String) -> ResolvedImage {
        ResolvedImage { name, ..ResolvedImage::default() }
    }

    fn outstanding(harness: &Harness, user: &str) -> TaskStatus {
        harness.agent.update_streams.get(&user.into(), &"t".into()).unwrap().outstanding().unwrap().clone()
    }

    fn retained(harness: &Harness, user: &str) -> usize {
        harness.agent.update_streams.check_team_bytes();
        harness.agent.update_streams.bytes_of(&TeamName::personal(user))
    }

    #[test]
    fn updates_repeat_only_small_networks_and_images() {
        let mut harness = Harness::new();
        for (user, bytes, is_repeated) in [("alice", 100, true), ("bob", 900_000, false)] {
            let container_id = launch(&mut harness, user, "t", 1);
            let plain = NetworkInfo { name: Some("bridge".into()), ..Default::default() };
            let label = protocol::wire::v1::Label { key: "x".repeat(bytes), value: None };
            let labels = Some(protocol::wire::v1::Labels { labels: vec![label] });
            let network = NetworkInfo { labels, ..plain.clone() };
            report(&mut harness, &container_id, ContainerReport::Networks(vec![network.clone()]));
            report(&mut harness, &container_id, ContainerReport::Image(image("x".repeat(bytes))));
            update(&mut harness, &container_id, "t", 1);
            let status = outstanding(&harness, user);
            assert_eq!(status.images.len(), usize::from(is_repeated));
            let networks = status.details.unwrap().read().container_status.unwrap().network_infos;
            assert!(networks == [if is_repeated { network } else { plain }], "{user}");
        }
    }

    #[test]
    fn update_is_admitted_with_the_additions_of_the_agent() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        update(&mut harness, &container_id, "t", 1);
        let before = retained(&harness, "bob");
        let images = vec![image("x".repeat(MAX_TEAM_UPDATE_BYTES))];
        harness.agent.workloads.executor_mut(&container_id).unwrap().images = images;
        assert!(destroys(&update(&mut harness, &container_id, "t", 1), &container_id));
        assert_eq!(retained(&harness, "bob"), before);
    }

    #[test]
    fn progress_of_many_tasks_stays_within_the_limit_of_their_team() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        let images = vec![image("x".repeat(MAX_TEAM_UPDATE_BYTES / 2))];
        harness.agent.workloads.executor_mut(&container_id).unwrap().images = images;
        launch(&mut harness, "bob", "second", 1);
        report(&mut harness, &container_id, ContainerReport::Progress("pulling".into()));
        assert_eq!(harness.agent.update_streams.all().len(), 1);
    }

    #[test]
    fn small_updates_count_towards_the_limit_of_their_team() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        let tasks = Vec::from_iter((0..128).map(|number| format!("t{number}")));
        for task_id in &tasks {
            launch(&mut harness, "bob", task_id, 1);
        }
        let mut senders = tasks.iter().cycle().take(128 * 256);
        assert!(senders.any(|id| destroys(&update(&mut harness, &container_id, id, 1700), &container_id)));
        assert!(retained(&harness, "bob") <= MAX_TEAM_UPDATE_BYTES);
        harness.agent.shutdown_framework(Time::default(), &"bob".into(), &mut Vec::new());
        assert_eq!(retained(&harness, "bob"), 0);
    }

    #[test]
    fn success_is_reported_although_another_task_has_filled_the_limit() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        launch(&mut harness, "bob", "quiet", 1);
        let mut large = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
        large.data = vec![0_u8; MAX_TEAM_UPDATE_BYTES - 2 * UpdateStream::size_of(&large)].into();
        let mut end = TaskStatus::new("quiet".into(), TaskState::Finished, Source::Executor);
        end.message = Some("x".repeat(1000));
        let steps = end.usage.get_or_insert_default().steps.get_or_insert_default();
        std::sync::Arc::make_mut(steps).records.resize_with(100, Default::default);
        let mut out = Vec::new();
        harness.agent.workloads.executor_mut(&container_id).unwrap().queued.clear();
        harness.agent.handle_status_update(Time::default(), &container_id, large, &mut out);
        report(&mut harness, &container_id, ContainerReport::Image(image("x".repeat(10_000))));
        harness.agent.handle_status_update(Time::default(), &container_id, end, &mut out);
        assert!(!destroys(&out, &container_id));
        let stream = harness.agent.update_streams.get(&"bob".into(), &"quiet".into()).unwrap();
        assert_eq!(stream.outstanding().unwrap().state, TaskState::Finished);
    }

    #[test]
    fn acknowledged_updates_are_charged_and_trimmed_without_ending_their_executor() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        let tasks = Vec::from_iter((0..8).map(|number| format!("t{number}")));
        for task_id in &tasks {
            launch(&mut harness, "bob", task_id, 1);
        }
        let mut largest = 0;
        for task_id in tasks.iter().cycle().take(8 * 512) {
            assert!(!destroys(&update(&mut harness, &container_id, task_id, 15_000), &container_id));
            let task_id = TaskId::from(task_id.as_str());
            let stream = harness.agent.update_streams.get(&"bob".into(), &task_id).unwrap();
            let uuid = stream.outstanding().unwrap().uuid.unwrap();
            harness.agent.acknowledge_update(Time::default(), "bob".into(), task_id, uuid, &mut Vec::new());
            largest = largest.max(retained(&harness, "bob"));
        }
        assert!(largest.abs_diff(TEAM_UPDATE_TRIM_BYTES) < 2 * MAX_STATUS_BYTES, "{largest}");
        assert!(harness.agent.update_streams.keys().count() <= largest / 15_000);
    }

    #[test]
    fn trimmed_update_is_not_forwarded_again_after_a_newer_one() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        harness.agent.workloads.executor_mut(&container_id).unwrap().queued.clear();
        let updates = Vec::from_iter((1..=3).map(|number| {
            let mut status = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
            status.uuid = Some(protocol::Uuid::from_random(number));
            StatusUpdate { framework_id: "bob".into(), status, latest_state: TaskState::Running }
        }));
        let agent = &mut harness.agent;
        let mut out = Vec::new();
        for update in &updates[..2] {
            agent.handle_status_update(Time::default(), &container_id, update.status.clone(), &mut out);
            let uuid = update.status.uuid.unwrap();
            agent.acknowledge_update(Time::default(), "bob".into(), "t".into(), uuid, &mut out);
        }
        agent.update_streams.trim(&("bob".into(), "t".into()), &mut agent.checkpoint);
        for update in &updates {
            agent.handle_status_update(Time::default(), &container_id, update.status.clone(), &mut out);
        }
        assert_eq!(outstanding(&harness, "bob").uuid, updates[2].status.uuid);
    }

    #[test]
    fn executor_that_ignores_its_shutdown_does_not_hold_up_the_erasure_of_volumes() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        let volume: protocol::Resources = "disk(r)[v:p]:10".parse().unwrap();
        let agent = &mut harness.agent;
        agent.workloads.executor_mut(&container_id).unwrap().volumes = volume.clone();
        let timer = crate::core::parts::Timer::DestroyContainer(container_id);
        let grace = agent.config.executor_shutdown_grace_period;
        agent.timers = Default::default();
        agent.timers.set(timer.clone(), Time::default() + grace * 1000);
        for now in [Time::default(), Time::default() + grace / 2] {
            agent.shorten_grace_of_users(now, &volume);
        }
        assert_eq!(agent.timers.pop(Time::default() + grace), Some(timer));
    }

    #[test]
    fn subscription_with_too_many_updates_ends_its_executor() {
        let mut harness = Harness::new();
        let container_id = launch(&mut harness, "bob", "t", 1);
        let status = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
        let update = StatusUpdate { framework_id: "bob".into(), status, latest_state: TaskState::Running };
        let unacknowledged =
            Unacknowledged { tasks: Vec::new(), updates: vec![update; MAX_SUBSCRIPTION_UPDATES + 1] };
        let from = libactor::Pid::stream("bob", "10.0.0.9:5051".parse().unwrap());
        let mut out = Vec::new();
        harness.agent.subscribe(Time::default(), from, &container_id, unacknowledged, &mut out);
        assert!(destroys(&out, &container_id));
    }

    #[test]
    fn messages_of_one_team_do_not_fill_the_link_to_the_master() {
        let mut harness = Harness::new();
        for (user, separates_teams, expected) in [("bob", true, 8), ("alice", true, 8), ("carol", false, 100)]
        {
            harness.feed(Input::PolicyChanged { separates_teams });
            let container_id = launch(&mut harness, user, "t", 1);
            harness.feed(Input::ContainerLaunched { container_id, result: Ok(1) });
            let call = |call| Input::HttpCall {
                request_id: RequestId(0),
                framework_id: user.into(),
                executor_id: user.into(),
                stream: Some(libactor::Pid::stream(user, "10.0.0.9:5051".parse().unwrap())),
                call,
            };
            harness.feed(call(ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() }));
            let mut out = Vec::new();
            for _ in 0..100 {
                let message = call(ExecutorCallKind::Message(vec![0; 1 << 20].into()));
                libactor::Machine::handle(&mut harness.agent, Time::default(), message, &mut out);
            }
            let sent = out
                .iter()
                .filter(|one| matches!(one, Output::ToMaster { call: AgentCall::Message { .. }, .. }));
            assert_eq!(sent.count(), expected, "{user}");
        }
        assert_eq!(harness.agent.counters.invalid_framework_messages, 2 * 92);
    }

    #[test]
    fn large_tasks_of_one_team_do_not_keep_the_agent_from_registering_again() {
        let mut harness = Harness::new();
        let of_alice = launch(&mut harness, "alice", "small", 1);
        let of_bob = launch(&mut harness, "bob", "first", 1);
        for number in 0..20 {
            launch(&mut harness, "bob", &format!("t{number}"), 900_000);
        }
        let mut out = Vec::new();
        harness.agent.send_registration(Time::default(), &mut out);
        let Some(Output::ToMaster { call: AgentCall::Reregister { tasks, .. }, .. }) = out.last() else {
            panic!("the agent must register again");
        };
        assert_eq!(Vec::from_iter(tasks.iter().map(|task| task.task_id.as_str())), ["small"]);
        assert!(destroys(&out, &of_bob));
        assert!(!destroys(&out, &of_alice));
    }
}
