//! The agent as a state machine: registers with the master, launches executors, delivers tasks to them, and forwards
//! their status updates to the frameworks until these are acknowledged.
//!
//! Registration with the master ([`registration`]):
//!
//! ```text
//!   Recovering ──ContainersRecovered──► Disconnected ──master detected──► Registering ──Registered, Reregistered──► Running
//!                                            ▲                             ▲  ▲   │                                  │
//!                                            │                             │  └───┘ retry with backoff               │
//!                                            │                             └── link lost, ping timeout, or ──────────┤
//!                                            │                                 a ping says 'not connected'           │
//!                                            └── no master is detected ──────────────────────────────────────────────┘
//! ```
//!
//! A run of an executor ([`executors`]):
//!
//! ```text
//!   LaunchContainer ──► Registering ──Subscribe──► Running ──link lost──► Disconnected ◄── recovered after an agent restart
//!                        │      │                   │   ▲                  │     │
//!                        │      │                   │   └────Subscribe─────┘     │
//!                        │      │ timeout, or no    │ shutdown: Shutdown event,  │ reregistration timeout:
//!                        │      │ task is queued    │ DestroyContainer after     │ DestroyContainer
//!                        │      ▼                   ▼ the grace period           │
//!                        │   Terminating ◄──────────┴────────────────────────────┘
//!                        │      │ ContainerExited
//!                        │      ▼
//!                        └──► removed: its live tasks get a terminal update
//!                 launch failed
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`input`] | [`Input`] and [`Output`]: everything that goes into and comes out of the machine |
//! | [`state`], [`config`], [`limits`], `invariants` | the state, its settings, its bounds, and what always holds |
//! | [`parts`] | the types that own the state; the modules below are the flows between them |
//! | [`registration`], [`total_resources`] | registration with the master, and the resources that the agent offers |
//! | [`tasks`], [`termination`] | launching, killing and draining tasks |
//! | `leases` | the time for which batch tasks may run without contact with the masters |
//! | [`executors`] | runs of executors: launch, subscription, calls, resources, exit |
//! | [`status_updates`] | one stream of updates per task: one outstanding, the others queued behind it |
//! | [`teams`] | limits on the updates and descriptions of one team |
//! | [`operations`] | dynamic reservations and persistent volumes |
//! | [`revocable`] | revocable resources, and the preemption of their executors |
//! | [`health`] | the result of the operator's health program |
//! | [`checkpoint`] | the records that survive a restart, and the barrier that holds outputs until they are durable |
//! | [`recovery`] | restoring the state from the records after a restart |
//! | [`history`], [`shutdown`] | reports of completed tasks to a new master; the end of the agent |
//! | [`host_shutdown`] | the orderly end of all tasks before the host goes down |
//!
//! A *turn* is the handling of one input, or of the timers that have expired. The changes to the records made in a turn
//! leave as one [`Output::Checkpoint`]; all other outputs of that turn and of later ones wait until that batch is
//! durable. So the agent never tells anyone something that it could forget in a crash. Acknowledgements and removals
//! for the built-in scheduler join a later batch, because their loss only repeats an update.
//!
//! A task is removed when its terminal update is acknowledged, an executor when its container has exited.
//!
//! The machine accepts messages from the detected master only, by address and epoch; messages of other masters, or from
//! an earlier term, are ignored and counted. Executors are not trusted: a call is accepted only if framework, executor,
//! container and the subscribed actor match.

pub mod checkpoint;
mod config;
mod executors;
mod health;
mod history;
mod host_shutdown;
mod input;
mod invariants;
mod leases;
pub mod limits;
mod operations;
mod parts;
mod recovery;
mod registration;
mod revocable;
mod shutdown;
mod state;
mod status_updates;
mod tasks;
mod teams;
mod termination;
mod total_resources;

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod golden;

use libactor::{Machine, Pid, Random, Time, Timers};
use protocol::messages::{AgentEvent, ExecutorCallKind};
use protocol::task::{CommandRequest, TaskOrder};

use executors::Caller;
use parts::{Timer, Workloads};

pub use agent_base::plan::{ContainerEnd, ContainerReport, ContainerSpec, Found, Limitation};
pub use config::{AgentConfig, ReconfigurationPolicy, RecoveryMode};
pub use input::{Input, Output, Rejection, RequestId};
pub use parts::{
    CompletedExecutor, CompletedFramework, Executor, ExecutorState, Framework, RegistrationPhase, ResourceSum,
};
pub use registration::reconfiguration::IncompatibleConfig;
pub use state::{Agent, Counters};

impl Agent {
    /// Creates an agent without records of a previous process. The same seed gives the same container ids and backoff
    /// times.
    pub fn new(config: AgentConfig, seed: u64, now: Time) -> Self {
        Self {
            workloads: Workloads::new(config.max_completed_executors_per_framework),
            conditions: parts::OwnConditions::new(now, config.host_problem.clone()),
            config,
            started: now,
            id: None,
            random: Random::new(seed),
            timers: Timers::default(),
            registration: Default::default(),
            lease: Default::default(),
            update_streams: Default::default(),
            shutdown: None,
            host_shutdown: None,
            terminated: false,
            counters: Counters::default(),
            checkpoint: Default::default(),
            recovery: Some(Default::default()),
            offered: Default::default(),
            operation_results: Default::default(),
            volume_changes: Default::default(),
            drain: Default::default(),
            directory: Default::default(),
            witness: Default::default(),
            separates_teams: true,
            message_budgets: Default::default(),
            drop_warnings: Default::default(),
        }
    }

    fn handle_input(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Start => self.start(out),
            Input::MasterDetected { master } => self.master_detected(now, master, out),
            Input::Leaderless { is_leaderless } => self.leaderless_changed(now, is_leaderless, out),
            Input::PolicyChanged { separates_teams } => self.separates_teams = separates_teams,
            Input::PortsBlocked { ports } => {
                if let Some(receipt) = self.directory.set_blocked_ports(ports) {
                    self.registration.send(receipt, out);
                }
            }
            Input::Master { from, event } => self.handle_master_event(now, &from, event, out),
            Input::Executor { from, call } => self.handle_executor_call(now, from, call, out),
            Input::HttpCall { request_id, framework_id, executor_id, stream, call } => {
                self.handle_http_call(
                    now,
                    request_id,
                    Caller { framework_id, executor_id, stream },
                    call,
                    out,
                );
            }
            Input::Exited { pid } => self.peer_exited(now, &pid, false, out),
            Input::Unresponsive { pid } => self.peer_exited(now, &pid, true, out),
            Input::ContainerReported(container_id, report) => {
                self.container_reported(now, &container_id, report, out)
            }
            Input::ContainerLaunched { container_id, result } => {
                self.container_launched(now, &container_id, result, out)
            }
            Input::ContainerExited { container_id, end } => {
                self.container_exited(now, &container_id, end, out);
            }
            Input::ContainersRecovered { containers, usage } => {
                self.containers_recovered(now, containers, &usage, out)
            }
            Input::ResourcesChanged { total, gpus } => self.total_resources_changed(total, gpus, out),
            Input::VolumesChanged { operation, outcome } => {
                self.volumes_changed(now, operation, outcome, out);
            }
            Input::RevocableEstimated { total } => self.revocable_estimated(total, out),
            Input::HealthChecked { problem } => self.health_checked(now, problem, out),
            Input::ContainerTried { problem } => self.container_tried(now, problem, out),
            Input::GpusChecked { problem } => self.gpus_checked(now, problem, out),
            Input::StepsOverdue { reason } => self.steps_overdue(now, reason, out),
            Input::Measured { container_id, report } => self.report_measurement(&container_id, &report, out),
            Input::Preempt { container_id, message } => self.preempt(container_id, message, out),
            Input::Shutdown => self.operator_shutdown(now, out),
            Input::HostShutsDown => self.host_shuts_down(now, out),
            Input::Checkpointed { .. } | Input::Inspect => {}
        }
    }

    /// Ends a turn: emits its outputs, or holds them until the checkpoint that they depend on is durable.
    fn finish_turn(&mut self, now: Time, mut outputs: Vec<Output>, out: &mut Vec<Output>) {
        self.advance_host_shutdown(now, &mut outputs);
        self.apply_pending_total();
        self.checkpoint.finish_turn(outputs, out);
        self.schedule_deferred_changes(now);
    }

    fn handle_master_event(&mut self, now: Time, from: &Pid, event: AgentEvent, out: &mut Vec<Output>) {
        if !self.accepts_event(from, &event) {
            return;
        }
        match event {
            AgentEvent::Registered { agent_id, ping_timeout } => {
                self.registered(now, agent_id, ping_timeout, out);
            }
            AgentEvent::Reregistered { agent_id, ping_timeout, reconcile } => {
                self.reregistered(now, agent_id, ping_timeout, reconcile, out);
            }
            AgentEvent::Ping { connected } => self.ping(now, connected, out),
            AgentEvent::RunTask { framework, task, launch_executor } => {
                self.run_tasks(now, framework, task, launch_executor, out);
            }
            AgentEvent::KillTask { framework_id, task_id, kill_policy } => {
                self.kill_task(now, framework_id, task_id, kill_policy, out);
            }
            AgentEvent::Acknowledge { framework_id, task_id, uuid } => {
                self.acknowledge_update(now, framework_id, task_id, uuid, out);
            }
            AgentEvent::Message { framework_id, executor_id, data } => {
                self.message_to_executor(&framework_id, &executor_id, data, out);
            }
            AgentEvent::UpdateFramework { framework } => self.framework_updated(now, framework, out),
            AgentEvent::ShutdownExecutor { framework_id, executor_id } => {
                self.shutdown_executor(now, &framework_id, &executor_id, out);
            }
            AgentEvent::ShutdownFramework { framework_id } => {
                self.shutdown_framework(now, &framework_id, out);
            }
            AgentEvent::Shutdown { message } => self.master_shutdown(now, message, out),
            AgentEvent::Rejected { message } => self.registration_rejected(message, out),
            AgentEvent::Directory { framework_id, update } => {
                if let Some(receipt) = self.directory.receive(framework_id, &update) {
                    self.registration.send(receipt, out);
                }
            }
            AgentEvent::Files { framework_id, order, .. } => {
                let executor_id = order.task_id.as_str().into();
                let data = TaskOrder::Command(CommandRequest::Files(order)).to_message();
                self.message_to_executor(&framework_id, &executor_id, data, out);
            }
            AgentEvent::Stamp(stamp) => self.witness.stamp_received(stamp, &mut self.checkpoint),
            AgentEvent::ReportLedger { epoch } => self.report_ledger(epoch, out),
            AgentEvent::Drain { max_grace_period } => self.drain(now, max_grace_period, out),
            AgentEvent::Reactivate => self.drain.end(&mut self.checkpoint),
            AgentEvent::RestoreGpus => out.push(Output::RestoreGpus),
            AgentEvent::ApplyOperation { operation } => self.apply_operation(now, operation, out),
            AgentEvent::AcknowledgeOperation { uuid } => self.acknowledge_operation(uuid),
        }
    }

    /// Handles a call over HTTP: responds first, then executes the call.
    fn handle_http_call(
        &mut self,
        now: Time,
        request_id: RequestId,
        caller: Caller,
        call: ExecutorCallKind,
        out: &mut Vec<Output>,
    ) {
        if call == ExecutorCallKind::Heartbeat {
            // Accepted without validation, because Mesos's executor library sends heartbeats with unknown ids.
            return out.push(Output::Respond { request_id, response: Ok(()) });
        }
        match self.validate_http_call(&caller, &call) {
            Ok(container_id) => {
                out.push(Output::Respond { request_id, response: Ok(()) });
                self.dispatch_http_call(now, caller, &container_id, call, out);
            }
            Err((rejection, reason)) => {
                tracing::info!(executor_id = %caller.executor_id, framework_id = %caller.framework_id, reason, "executor call rejected");
                self.counters.refused_executor_calls += 1;
                out.push(Output::Respond { request_id, response: Err((rejection, reason)) });
            }
        }
    }

    fn handle_timer(&mut self, now: Time, timer: Timer, out: &mut Vec<Output>) {
        match timer {
            Timer::Register => self.send_registration(now, out),
            Timer::PingTimeout => self.ping_timed_out(now, out),
            Timer::LeaderlessLease => self.renew_leaderless_lease(now, out),
            Timer::ExecutorRegistration(container_id) => {
                self.executor_registration_timed_out(&container_id, out)
            }
            Timer::ExecutorReregistration(container_id) => {
                self.executor_reregistration_timed_out(now, &container_id, out)
            }
            Timer::CommandStart(container_id) => self.command_start_timed_out(now, &container_id, out),
            Timer::Heartbeat(container_id) => self.send_heartbeat(now, container_id, out),
            Timer::DestroyContainer(container_id) => out.push(Output::DestroyContainer { container_id }),
            Timer::EnforceKill(container_id) => self.enforce_kill(container_id, out),
            Timer::UpdateRetry(framework_id, task_id) => self.forward_update(now, framework_id, task_id, out),
            Timer::OperationRetry(uuid) => self.report_operation(now, uuid, out),
            Timer::DeferredChanges => self.checkpoint.require_sync(),
            Timer::Shutdown => self.shutdown_timed_out(out),
            // The end of the turn takes the next step.
            Timer::HostShutdown => {}
        }
    }
}

impl Machine for Agent {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        if let Input::Checkpointed { number } = input {
            return self.checkpoint.mark_durable(number, out);
        }
        if self.terminated {
            return; // Only the final checkpoint is still being written.
        }
        let mut outputs = Vec::new();
        self.handle_input(now, input, &mut outputs);
        self.finish_turn(now, outputs, out);
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        let mut outputs = Vec::new();
        while let Some(timer) = self.timers.pop(now) {
            if self.terminated {
                continue;
            }
            self.handle_timer(now, timer, &mut outputs);
        }
        self.finish_turn(now, outputs, out);
    }

    fn check(&self) {
        self.check_invariants();
    }
}
