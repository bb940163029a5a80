//! Decides when the containers of a task start and stop, and which states they report. Mesos calls each container a
//! task, and all of them a group. A lone command is a group with one member.
//!
//! ```text
//!          earlier init tasks have ended      launched           all tasks are ready
//! Waiting ─────────────────────────► Launching ──────► Launched ─────────────────► Running
//!    └── stopped ──► Ended ◄── failed ───┴──── exited ─────┴──────────────────────────┘
//! ```
//!
//! A task that fails or is killed stops all others, unless its policy allows it to fail. Sidecars are stopped last, when
//! the main tasks have ended.
//!
//! During a [pause](crate::core::TaskLease), no task starts, and no time limit counts. A task that is stopped then gets
//! SIGKILL at once, because its replacement may be running.

use std::time::Duration;

use libactor::{Machine, Time};
use protocol::pod::{MemberPolicy, Purpose, Readiness};
use protocol::status::COMMAND_NOT_STARTED;
use protocol::task::{CommandRequest, ExecutorReport};
use protocol::time_limit::NewTimeLimit;
use protocol::wire::v1;
use protocol::{Carried, CheckStatus, ContainerId, Reason, Source, TaskId, TaskInfo, TaskState, TaskStatus};

use super::countdown::Countdown;
use crate::checks::{CheckReport, TaskChecks};
use crate::container::end::{CommandEnd, TerminationReason};
use crate::container::link::{CommandEvent, CommandOrder};

/// Facts and requests. A group ignores those about tasks of other groups.
#[derive(Clone, Debug)]
pub(super) enum Input {
    Start,
    Container {
        container_id: ContainerId,
        event: CommandEvent,
    },
    /// The framework kills a task. `grace` overrides the kill policies.
    Kill {
        task_id: TaskId,
        grace: Option<Duration>,
    },
    /// The framework changes the time limit of the main tasks.
    TimeLimit(NewTimeLimit),
    /// The framework sends a message to the command of the first task.
    Message(CommandRequest),
    /// Whether the processes of all tasks must be suspended from now on.
    Pause(bool),
    /// All tasks must have ended within this time.
    Shutdown {
        within: Duration,
    },
}

#[derive(Clone, Debug)]
pub(super) enum Output {
    /// Start the command of a container, and report its events.
    Launch {
        container_id: ContainerId,
        task: Box<TaskInfo>,
    },
    Order {
        container_id: ContainerId,
        order: CommandOrder,
    },
    Update(TaskStatus),
    /// Send a message to the framework.
    Reply(ExecutorReport),
    /// End the traffic to a task that stops without TASK_KILLING.
    Withdraw(TaskId),
    /// Remove a task whose command has exited from its service.
    EndServing(TaskId),
}

#[derive(Debug)]
pub(super) struct Lifecycle {
    members: Vec<TaskMember>,
    /// Set when all tasks must stop.
    ending: Option<StopCause>,
    /// Overrides the kill policies of tasks that stop with the group.
    grace: Option<Duration>,
    /// Latest time of SIGKILL, if the executor shuts down.
    shutdown_deadline: Option<Time>,
    paused_since: Option<Time>,
}

#[derive(Debug)]
struct TaskMember {
    task_id: TaskId,
    container_id: ContainerId,
    /// The description of the task, until its launch.
    waiting: Option<Box<TaskInfo>>,
    /// The grace period of the task's kill policy.
    grace: Duration,
    /// The addresses that the Docker runtime has reported.
    networks: Option<Carried<v1::ContainerStatus>>,
    /// Whether the first process has exited, so that a kill can no longer change the result.
    has_exited: bool,
    policy: MemberPolicy,
    phase: MemberPhase,
    /// The time limit of the task, which counts from its launch.
    countdown: Countdown,
    /// Whether the readiness check of the task has passed once, or the task has none.
    ready: bool,
    healthy: Option<bool>,
    check: Option<CheckStatus>,
    /// Set with its grace period if a sidecar was killed, and waits for the end of the main tasks.
    deferred_kill: Option<Option<Duration>>,
    /// The reason why the task is being stopped, and the time of SIGTERM.
    stopping: Option<(StopCause, Time)>,
    /// Time of SIGKILL while the task is being stopped.
    kill_at: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MemberPhase {
    Waiting,
    Launching,
    /// The command runs, but TASK_RUNNING has not been reported.
    Launched,
    Running,
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum StopCause {
    Own(TerminationReason),
    /// Another task of the group has failed or was killed.
    Sibling(TaskId),
    /// The task is a sidecar that is no longer needed.
    MainTasksEnded,
    /// The command had exited by itself. The stop only limits the time for the rest of its container.
    AfterExit,
}

impl Lifecycle {
    pub(super) fn new(
        tasks: impl IntoIterator<Item = (ContainerId, TaskInfo)>,
        paused_since: Option<Time>,
    ) -> Self {
        let member = |(container_id, task): (ContainerId, TaskInfo)| {
            let policy = task.supervision.member;
            TaskMember {
                // The launch reports invalid checks.
                check: TaskChecks::from_task(&task).ok().and_then(|checks| checks.initial_status()),
                countdown: Countdown::start(&task, Time::default()),
                task_id: task.task_id.clone(),
                grace: task.kill_policy.unwrap_or_default().grace(),
                waiting: Some(Box::new(task)),
                networks: None,
                has_exited: false,
                container_id,
                policy,
                phase: MemberPhase::Waiting,
                ready: policy.readiness.is_none(),
                healthy: None,
                deferred_kill: None,
                stopping: None,
                kill_at: None,
            }
        };
        Self {
            members: tasks.into_iter().map(member).collect(),
            ending: None,
            grace: None,
            shutdown_deadline: None,
            paused_since,
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.members.iter().all(|member| member.phase == MemberPhase::Ended)
    }

    fn live(&mut self) -> impl Iterator<Item = &mut TaskMember> {
        self.members.iter_mut().filter(|member| member.phase != MemberPhase::Ended)
    }

    fn container_event(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        event: CommandEvent,
        out: &mut Vec<Output>,
    ) {
        let is_first = self.members.first().is_some_and(|first| first.container_id == *container_id);
        let Some(member) = self.live().find(|member| member.container_id == *container_id) else { return };
        let status = match event {
            CommandEvent::Started { networks } => return member.launched(now, networks),
            CommandEvent::Reply(receipt) if is_first => {
                return out.push(Output::Reply(ExecutorReport::Files(receipt)));
            }
            // The other tasks get no messages, and must not speak for the group.
            CommandEvent::Reply(_) => return,
            CommandEvent::Exited { .. } => {
                member.has_exited = true;
                return out.push(Output::EndServing(member.task_id.clone()));
            }
            CommandEvent::Checked(report) => return member.checked(now, report, out),
            CommandEvent::NotStarted { .. } if member.stopping.is_some() => member.stopped_before_start(),
            CommandEvent::NotStarted { message, cause } => {
                // Source: Mesos.
                let reason = if member.is_nested() {
                    Reason::ContainerLaunchFailed
                } else {
                    Reason::CommandExecutorFailed
                };
                TaskStatus { cause, ..member.status(TaskState::Failed) }.because(reason, message)
            }
            CommandEvent::Ended(end) => member.exit_status(*end),
        };
        member.phase = MemberPhase::Ended;
        if status.state != TaskState::Finished && !member.policy.may_fail {
            self.ending.get_or_insert(StopCause::Sibling(status.task_id.clone()));
        }
        out.push(Output::Update(status));
    }

    fn kill(&mut self, now: Time, task_id: TaskId, grace: Option<Duration>, out: &mut Vec<Output>) {
        let others_stop = self.live().all(|member| member.is_sidecar() || member.stopping.is_some());
        let Some(member) = self.live().find(|member| member.task_id == task_id) else { return };
        if member.is_sidecar() && member.stopping.is_none() && (others_stop || !member.policy.may_fail) {
            member.deferred_kill = Some(grace);
        } else {
            member.stop(now, &StopCause::Own(TerminationReason::Killed), grace.or(Some(member.grace)), out);
        }
        if !member.policy.may_fail {
            self.ending.get_or_insert(StopCause::Sibling(task_id));
            self.grace = grace.or(self.grace);
        }
    }

    fn change_time_limit(&mut self, now: Time, change: NewTimeLimit) {
        for member in self.live().filter(|member| member.policy.purpose == Purpose::Main) {
            member.countdown.change(change, now);
        }
    }

    fn shut_down(&mut self, now: Time, within: Duration) {
        self.ending = Some(StopCause::Own(TerminationReason::Killed));
        self.shutdown_deadline.get_or_insert(now + within);
    }

    fn pause(&mut self, now: Time, is_paused: bool, out: &mut Vec<Output>) {
        if is_paused == self.paused_since.is_some() {
            return;
        }
        let ended_pause = self.paused_since.map(|since| now.since(since));
        self.paused_since = is_paused.then_some(now);
        tracing::warn!(is_paused, "the lease of the task has ended or returned");
        for member in self.live().filter(|member| member.phase != MemberPhase::Waiting) {
            match ended_pause {
                // A task that has got SIGKILL must not run again in the meantime.
                Some(_) if member.stopping.is_some() && member.kill_at.is_none() => {}
                Some(length) => {
                    member.countdown.postpone(length);
                    out.push(member.order(CommandOrder::Continue));
                }
                None => out.push(member.order(CommandOrder::Pause)),
            }
        }
    }

    /// Drops a message while the command does not run. The framework repeats those that need a reply.
    fn forward(&self, message: CommandRequest, out: &mut Vec<Output>) {
        if let Some(first) = self.members.first()
            && self.paused_since.is_none()
            && matches!(first.phase, MemberPhase::Launched | MemberPhase::Running)
        {
            out.push(first.order(CommandOrder::Message(message)));
        }
    }

    /// Stops, launches and announces the tasks whose turn has come.
    fn advance(&mut self, now: Time, out: &mut Vec<Output>) {
        let ending = self.ending.clone();
        let grace = self.grace;
        if let Some(cause) = &ending {
            let others = self.live().filter(|member| !member.is_sidecar());
            others.for_each(|member| member.stop(now, cause, grace, out));
        }
        // In a shutdown, there may be no agent to confirm the end of a container.
        let shuts_down = self.shutdown_deadline.is_some();
        if self
            .live()
            .all(|member| member.policy.purpose != Purpose::Main || (shuts_down && member.has_exited))
        {
            let cause = ending.unwrap_or(StopCause::MainTasksEnded);
            return self.live().for_each(|member| match member.deferred_kill {
                Some(grace) => member.stop(now, &StopCause::Own(TerminationReason::Killed), grace, out),
                None => member.stop(now, &cause, grace, out),
            });
        }
        if self.paused_since.is_some() {
            return;
        }
        if let Some(init) = self.live().find(|member| member.policy.purpose == Purpose::Init) {
            return init.advance(true, out);
        }
        let ready = self.live().all(|member| member.ready);
        if ending.is_none() {
            // A guest of one volume may own another one, so the guests start in their order.
            let mut owners_have_started =
                self.live().all(|member| member.waits_as_guest() || member.phase >= MemberPhase::Launched);
            for member in self.live() {
                if owners_have_started || !member.waits_as_guest() {
                    member.advance(ready, out);
                }
                owners_have_started &= member.phase >= MemberPhase::Launched;
            }
        }
    }
}

impl Machine for Lifecycle {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Start => {
                out.extend(self.live().map(|member| Output::Update(member.status(TaskState::Starting))))
            }
            Input::Container { container_id, event } => self.container_event(now, &container_id, event, out),
            Input::Kill { task_id, grace } => self.kill(now, task_id, grace, out),
            Input::TimeLimit(change) => self.change_time_limit(now, change),
            Input::Message(message) => self.forward(message, out),
            Input::Pause(is_paused) => self.pause(now, is_paused, out),
            Input::Shutdown { within } => self.shut_down(now, within),
        }
        self.advance(now, out);
        if let Some(latest) = self.shutdown_deadline {
            self.live().for_each(|member| member.kill_at = member.kill_at.map(|kill_at| kill_at.min(latest)));
        }
        if let Some(since) = self.paused_since {
            // A grace period that has begun before the pause continues if the pause ends in time.
            for member in
                self.live().filter(|member| member.stopping.as_ref().is_some_and(|(_, at)| *at > since))
            {
                member.kill_at = member.kill_at.map(|_| now);
            }
        }
    }

    fn deadline(&self) -> Option<Time> {
        let live = self.members.iter().filter(|member| member.phase != MemberPhase::Ended);
        live.filter_map(|member| member.deadline(self.paused_since.is_some())).min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        let is_paused = self.paused_since.is_some();
        for member in self.live() {
            if member.deadline(is_paused).is_none_or(|deadline| deadline > now) {
                continue;
            }
            if member.stopping.is_some() {
                member.kill_at = None;
                tracing::warn!(task_id = %member.task_id, "killing a task that did not terminate in time");
                out.push(member.order(CommandOrder::Kill));
            } else if let Some(warning) = member.countdown.take_warning() {
                out.push(member.order(CommandOrder::Warn(warning)));
            } else {
                member.stop(now, &StopCause::Own(TerminationReason::MaxCompletionTime), None, out);
            }
        }
    }

    fn check(&self) {
        let is_active =
            |member: &&TaskMember| (MemberPhase::Launching..MemberPhase::Ended).contains(&member.phase);
        let active: Vec<_> = self.members.iter().filter(is_active).collect();
        let initializes = active.iter().any(|member| member.policy.purpose == Purpose::Init);
        assert!(!initializes || active.len() == 1, "an init task must run alone");
        assert!(
            self.has_ended() || self.paused_since.is_some() || !active.is_empty(),
            "a group must make progress"
        );
    }
}

impl TaskMember {
    fn is_sidecar(&self) -> bool {
        self.policy.purpose == Purpose::Sidecar
    }

    /// Reports whether the task is yet to be launched, and mounts a volume that an earlier task prepares.
    fn waits_as_guest(&self) -> bool {
        self.waiting.iter().flat_map(|task| &task.needs.borrowed_volumes).any(|volume| volume.is_guest)
    }

    fn is_nested(&self) -> bool {
        self.container_id.parent().is_some()
    }

    fn advance(&mut self, group_is_ready: bool, out: &mut Vec<Output>) {
        if let Some(task) = self.waiting.take() {
            self.phase = MemberPhase::Launching;
            out.push(Output::Launch { container_id: self.container_id.clone(), task });
        } else if self.phase == MemberPhase::Launched && group_is_ready && self.stopping.is_none() {
            self.phase = MemberPhase::Running;
            out.push(Output::Update(self.status(TaskState::Running)));
        }
    }

    fn launched(&mut self, now: Time, networks: Option<Carried<v1::ContainerStatus>>) {
        if self.phase != MemberPhase::Launching {
            return;
        }
        self.phase = MemberPhase::Launched;
        self.networks = networks;
        self.countdown.restart(now);
    }

    /// Returns the time of the task's next signal.
    fn deadline(&self, is_paused: bool) -> Option<Time> {
        if self.stopping.is_some() {
            return self.kill_at;
        }
        self.countdown.deadline().filter(|_| self.phase >= MemberPhase::Launched && !is_paused)
    }

    fn checked(&mut self, now: Time, report: CheckReport, out: &mut Vec<Output>) {
        let (reason, message) = match report {
            CheckReport::Health { healthy, message } => {
                self.healthy = Some(healthy);
                self.ready |= healthy && self.policy.readiness == Some(Readiness::HealthCheck);
                (Reason::TaskHealthCheckStatusUpdated, Some(message))
            }
            CheckReport::Check(status) => {
                use CheckStatus::{Command, Http, Tcp};
                let passed = matches!(status, Command(Some(0)) | Http(Some(200..400)) | Tcp(Some(true)));
                self.check = Some(status);
                self.ready |= passed && self.policy.readiness == Some(Readiness::Check);
                (Reason::TaskCheckStatusUpdated, None)
            }
            CheckReport::Kill { message } => {
                tracing::warn!(task_id = %self.task_id, %message, "killing an unhealthy task");
                return self.stop(now, &StopCause::Own(TerminationReason::Unhealthy(message)), None, out);
            }
        };
        if self.phase == MemberPhase::Running && self.stopping.is_none() {
            out.push(Output::Update(TaskStatus {
                reason: Some(reason),
                message,
                ..self.status(TaskState::Running)
            }));
        }
    }

    /// Sends SIGTERM and schedules SIGKILL. Further calls can only shorten the grace period.
    fn stop(&mut self, now: Time, cause: &StopCause, grace: Option<Duration>, out: &mut Vec<Output>) {
        if self.stopping.is_some() {
            if let Some(grace) = grace {
                self.shorten_grace(grace);
            }
            return;
        }
        let cause = if self.has_exited { &StopCause::AfterExit } else { cause };
        self.stopping = Some((cause.clone(), now));
        if self.phase == MemberPhase::Waiting {
            self.phase = MemberPhase::Ended;
            return out.push(Output::Update(self.stopped_before_start()));
        }
        self.kill_at = Some(now + grace.unwrap_or(self.grace));
        match cause {
            StopCause::AfterExit => {}
            StopCause::MainTasksEnded => out.push(self.order(CommandOrder::Terminate)),
            StopCause::Own(TerminationReason::MaxCompletionTime) => {
                out.push(Output::Withdraw(self.task_id.clone()));
                out.push(self.order(CommandOrder::Expire));
            }
            StopCause::Own(_) | StopCause::Sibling(_) => {
                out.push(Output::Update(self.status(TaskState::Killing)));
                out.push(self.order(CommandOrder::Terminate));
            }
        }
    }

    /// Limits the grace period of a task that is being stopped. It counts from SIGTERM.
    fn shorten_grace(&mut self, grace: Duration) {
        if let Some((_, since)) = self.stopping {
            self.kill_at = self.kill_at.map(|kill_at| kill_at.min(since + grace));
        }
    }

    fn order(&self, order: CommandOrder) -> Output {
        Output::Order { container_id: self.container_id.clone(), order }
    }

    fn stopped_before_start(&self) -> TaskStatus {
        self.with_cause(TaskStatus {
            message: Some(COMMAND_NOT_STARTED.to_owned()),
            ..self.status(TaskState::Killed)
        })
    }

    fn exit_status(&self, mut end: CommandEnd) -> TaskStatus {
        let reason = self.stopping.as_ref().and_then(|(cause, _)| match cause {
            StopCause::Own(reason) => Some(reason.clone()),
            StopCause::Sibling(_) | StopCause::MainTasksEnded => Some(TerminationReason::Killed),
            StopCause::AfterExit => None,
        });
        let limitation = end.limitation.take();
        let mut status = end.terminal_status(self.status(TaskState::Running), reason);
        let Some(limitation) = limitation else { return self.with_cause(status) };
        status.add_limitation(&limitation);
        TaskStatus { state: TaskState::Failed, ..status }.because(limitation.reason, limitation.message)
    }

    /// Explains the terminal status of a task that its group has stopped.
    fn with_cause(&self, status: TaskStatus) -> TaskStatus {
        let exit = status.message.as_deref().unwrap_or_default();
        match &self.stopping {
            Some((StopCause::Sibling(other), _)) => {
                let message =
                    format!("Task killed because task '{other}' of its group failed or was killed. {exit}");
                TaskStatus { message: Some(message), ..status }
            }
            Some((StopCause::MainTasksEnded, _)) => {
                let message =
                    Some(format!("Task stopped because the main tasks of its group have ended. {exit}"));
                TaskStatus { state: TaskState::Finished, message, exit_status: Some(0), ..status }
            }
            Some((StopCause::Own(_) | StopCause::AfterExit, _)) | None => status,
        }
    }

    /// Returns a status with the container and the last check results.
    fn status(&self, state: TaskState) -> TaskStatus {
        let status = TaskStatus::new(self.task_id.clone(), state, Source::Executor);
        TaskStatus { healthy: self.healthy, details: Carried::new(&self.carried()), ..status }
    }

    fn carried(&self) -> v1::TaskStatus {
        let container_status = if self.is_nested() {
            Some(v1::ContainerStatus {
                container_id: Some((&self.container_id).into()),
                ..Default::default()
            })
        } else {
            self.networks.as_ref().map(Carried::read)
        };
        v1::TaskStatus {
            container_status,
            check_status: self.check.map(CheckStatus::to_wire),
            ..Default::default()
        }
    }
}
