//! The shell of the master machine: an actor that feeds the machine and executes its outputs.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use access::{Action, ActionKind, Subject, decide};
use libactor::shell::{self, Accept, Edge, ShellHandle};
use libactor::sync::lock;
use libactor::{Identity, Me, Pid, SpawnError, Time};
use protocol::messages::{AgentCall, Call, Event, SchedulerCall};
use protocol::{Reason, TaskState};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::core::{Change, Input, Master, MasterConfig, Output};
use crate::edge::NAME;
use crate::edge::admin::secret_budgets::SecretBudgets;
use crate::edge::admin::secret_values::RevealError;
use crate::edge::admin::whitelist;
use crate::edge::libprocess::MasterWire;
use crate::edge::metrics::allocation_meter::AllocationMeter;
use crate::edge::metrics::{MasterMetrics, MetricsPeriod};
use crate::edge::mirror::Mirror;
use crate::edge::scheduler::hooks::DriverQueues;
use crate::edge::scheduler::rate_limits;
use crate::edge::undelivered::Substitute;
use crate::edge::web::sampling;
use crate::edge::web::timeline::Timeline;
use crate::edge::{Api, MasterContext, hosted_allocator, routes};
use registry::{AgentHosts, AgentNode, Operation, State};

/// Capacity of the master's mailbox; senders that can wait do so beyond it. Not in Mesos: enough for some seconds of
/// work.
const MAILBOX: usize = 64 * 1024;

/// Proposes the operations of a turn. Each is reported as [`Input::Applied`] when it is durable, in this order.
pub(crate) type Propose = Box<dyn Fn(Vec<Operation>) + Send>;

/// Ends the process with a reason.
pub(crate) type EndProcess = Box<dyn Fn(String) + Send>;

/// Asks the replica to let another master lead.
pub(crate) type YieldLeadership = Box<dyn Fn() + Send>;

/// Start parameters of a master machine.
pub(crate) struct MachineStart<'a> {
    pub(crate) site: &'a MasterContext,
    pub(crate) config: MasterConfig,
    /// Seed of the master's id. Must differ in each term.
    pub(crate) seed: u64,
    /// Content of the registry.
    pub(crate) state: Arc<State>,
    pub(crate) propose: Propose,
    /// Ends the process, so that another master can lead.
    pub(crate) give_up: EndProcess,
    pub(crate) yield_leadership: YieldLeadership,
    pub(crate) metrics: Arc<Mutex<MasterMetrics>>,
    pub(crate) max_event_subscribers: usize,
}

/// A running master machine.
pub(crate) struct RunningMachine {
    pub(crate) api: Arc<Api>,
    pub(crate) shell: ShellHandle<Input>,
}

/// Starts a master machine as the actor [`NAME`], replacing the current one.
///
/// # Errors
/// The node is shutting down.
pub(crate) fn start(begin: MachineStart<'_>) -> Result<RunningMachine, SpawnError> {
    let MachineStart {
        site,
        mut config,
        seed,
        state,
        propose,
        give_up,
        yield_leadership,
        metrics,
        max_event_subscribers,
    } = begin;
    config.rules = site.policy.current().rules;
    config.pid = site.node.pid(NAME).to_string();
    let meter = AllocationMeter::new(site.node.clock().clone(), lock(&metrics).allocations());
    let allocator = hosted_allocator::create(&config, seed, meter);
    let api = Api::new(site, true, max_event_subscribers);
    let now = site.node.clock().now();
    let whitelist = config.whitelist.clone();
    let wire = MasterWire::new(&api, &config);
    let mut machine = Master::new(config, seed, now, allocator);
    machine.recover(now, state);
    if let Some(random) = libactor::entropy() {
        machine.propose_stamp_key(random);
    }
    *lock(&api.live.timeline) = Timeline::new(&machine, now);
    let metrics_period = lock(&metrics).period();
    let edge = MasterEdge {
        hosts: site.hosts.subscribe(),
        master_addresses: site.master_addresses.subscribe(),
        scheduler_revision: site.scheduler_revision.subscribe(),
        wire,
        give_up,
        yield_leadership,
        propose,
        operations: Vec::new(),
        metrics,
        metrics_period,
        mirror: Mirror::new(&machine, now),
        changes: Vec::new(),
        drivers: DriverQueues::default(),
        secret_budgets: SecretBudgets::default(),
        measured: None,
        api: api.clone(),
        shell: None,
        whitelist,
        watchers: Vec::new(),
    };
    let (_, shell) = shell::spawn_replacing(&site.node, NAME, machine, edge, |install| {
        install.mailbox(MAILBOX);
        install.message::<SchedulerCall>();
        install.message::<AgentCall>();
        routes::install(install, &api);
    })?;
    Ok(RunningMachine { api, shell })
}

/// Reports the rules, teams and users to the machine, now and at each change.
async fn follow_directory(api: Arc<Api>, shell: ShellHandle<Input>) {
    let mut policy = api.policy.subscribe();
    loop {
        let current = policy.borrow_and_update().clone();
        api.hub.review(&current);
        lock(&api.live.timeline).invalidate_results();
        if shell.feed(Input::Rules(current.rules)).await.is_err()
            || shell.feed(Input::Directory(current.directory)).await.is_err()
            || policy.changed().await.is_err()
        {
            return;
        }
    }
}

/// Starts a task that reports each change of a value to the machine.
fn follow<T: Clone + Send + Sync + 'static>(
    mut values: watch::Receiver<T>,
    shell: ShellHandle<Input>,
    input: fn(T) -> Input,
) -> JoinHandle<()> {
    libactor::task::spawn(async move {
        while values.changed().await.is_ok() {
            let current = values.borrow_and_update().clone();
            if shell.feed(input(current)).await.is_err() {
                return;
            }
        }
    })
}

struct MasterEdge {
    master_addresses: watch::Receiver<Vec<String>>,
    scheduler_revision: watch::Receiver<u64>,
    hosts: watch::Receiver<Arc<AgentHosts>>,
    wire: Arc<MasterWire>,
    give_up: EndProcess,
    yield_leadership: YieldLeadership,
    propose: Propose,
    /// Operations of the current turn, for the registry.
    operations: Vec<Operation>,
    metrics: Arc<Mutex<MasterMetrics>>,
    metrics_period: MetricsPeriod,
    mirror: Mirror,
    /// Changes of the current turn, for event subscribers.
    changes: Vec<Change>,
    drivers: DriverQueues,
    secret_budgets: SecretBudgets,
    /// Present while the machine handles an input of a member.
    measured: Option<MeasuredInput>,
    api: Arc<Api>,
    /// Set when the actor starts.
    shell: Option<ShellHandle<Input>>,
    whitelist: Option<PathBuf>,
    /// Tasks that report changes of the whitelist and of the teams.
    watchers: Vec<JoinHandle<()>>,
}

/// An input whose time is charged to its sender.
struct MeasuredInput {
    sender: Subject,
    started: Time,
}

impl MasterEdge {
    /// Tells a native driver to abort.
    fn abort_driver(&self, driver: Pid, reason: String) {
        if let Some(shell) = &self.shell
            && let Err(error) = shell.me().tell(&driver, Event::Error(reason))
        {
            self.undelivered(driver, &error, None);
        }
    }

    /// Sends an input to the machine, after those that are already waiting.
    fn report(&self, input: Input) {
        if let Some(shell) = self.shell.clone() {
            libactor::task::spawn(async move {
                // An error means that the master has stopped.
                let _ = shell.feed(input).await;
            });
        }
    }

    /// Ends tasks that may not use the secrets to which they refer.
    fn reject_tasks(&self, agent: &Pid, tasks: Option<Substitute>, reason: &str) {
        tracing::info!(reason, "task rejected");
        let end =
            |tasks: Substitute| tasks.end_tasks(agent, TaskState::Error, Reason::TaskUnauthorized, reason);
        tasks.map(end).into_iter().flatten().for_each(|input| self.report(input));
    }

    /// Drops tasks that their framework can launch again. The scheduler repeats its orders for files by itself.
    fn drop_tasks(&self, agent: &Pid, tasks: Option<Substitute>, reason: &str) {
        tracing::debug!(%agent, reason, "message dropped");
        let end =
            |tasks: Substitute| tasks.end_tasks(agent, TaskState::Dropped, Reason::AgentDisconnected, reason);
        tasks.map(end).into_iter().flatten().for_each(|input| self.report(input));
    }

    /// Returns the exit of a peer, unless it must wait behind calls of that peer.
    fn pass_exit(&self, peer: &Pid, exit: Input) -> Option<Input> {
        self.drivers.pass(peer, lock(&self.api.throttle).pass_exit(peer, exit)?, &self.api.hooks)
    }

    fn undelivered(&self, to: Pid, error: &libactor::SendError, substitute: Option<Substitute>) {
        tracing::warn!(%to, %error, "cannot send a message");
        if let Some(substitute) = substitute {
            substitute.inputs(to).into_iter().for_each(|input| self.report(input));
        }
    }
}

impl Edge<Master> for MasterEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.api.begin(shell);
        self.wire.begin();
        libactor::task::spawn(sampling::sample(self.api.clone()));
        self.shell = Some(shell.clone());
        // The machine also needs the present value of this one.
        self.scheduler_revision.mark_changed();
        let wrote = |revision| Input::SchedulerWrote { revision };
        self.watchers.extend([
            libactor::task::spawn(follow_directory(self.api.clone(), shell.clone())),
            libactor::task::spawn(crate::edge::refusals::follow(shell.clone())),
            follow(self.hosts.clone(), shell.clone(), Input::Hosts),
            follow(self.master_addresses.clone(), shell.clone(), Input::MasterAddresses),
            follow(self.scheduler_revision.clone(), shell.clone(), wrote),
        ]);
        let clock = shell.me().node().clock().clone();
        let shell = shell.clone();
        let report = async move |hosts| shell.feed(Input::Whitelist { hosts }).await.is_ok();
        let watch = |path| libactor::task::spawn_local(whitelist::watch(path, clock, report));
        self.watchers.extend(self.whitelist.take().map(watch));
    }

    fn stopped(&mut self, _: &Master) {
        for watcher in self.watchers.drain(..) {
            watcher.abort();
        }
        self.api.close();
    }

    fn execute(&mut self, output: Output, me: &Me) {
        if let Output::Unlink { pid } | Output::ToScheduler { to: pid, event: Event::Error(_) } = &output {
            lock(&self.api.throttle).forget(pid);
        }
        match output {
            Output::ToScheduler { to, event } => {
                if let Some(id) = to.stream_id() {
                    return self.api.streams.send(id, &event);
                }
                let substitute = Substitute::of_event(&event);
                let sent = if to.is_libprocess() {
                    self.wire.send_to_scheduler(&to, &event)
                } else {
                    if matches!(event, Event::Subscribed { .. }) {
                        self.drivers.open(&to, &self.api);
                    }
                    me.tell(&to, event)
                };
                if let Err(error) = sent {
                    self.undelivered(to, &error, substitute);
                }
            }
            Output::ToAgent { to, mut event } => {
                let substitute = Substitute::of_agent_event(&event);
                if let Some(reason) = MasterWire::refusal(&to, &event) {
                    return self.reject_tasks(&to, substitute, reason);
                }
                let budget = self.secret_budgets.of_agent(&to, self.api.node.clock().now());
                let budget = self.api.policy.current().separates_teams().then_some(budget);
                match self.api.secrets.add_to(&mut event, budget) {
                    Ok(()) => {}
                    Err(reason @ RevealError::OverBudget) => {
                        return self.drop_tasks(&to, substitute, &reason.to_string());
                    }
                    Err(reason) => return self.reject_tasks(&to, substitute, &reason.to_string()),
                }
                let sent = if to.is_libprocess() {
                    self.wire.send_to_agent(&to, &event)
                } else {
                    me.tell(&to, event)
                };
                if let Err(error) = sent {
                    self.undelivered(to, &error, substitute);
                }
            }
            Output::Link { pid } if pid.is_libprocess() => self.wire.link(&pid),
            Output::Unlink { pid } if pid.is_libprocess() => self.wire.unlink(&pid),
            Output::Link { pid } => match pid.stream_id() {
                None => me.link(&pid),
                Some(_) => self.api.streams.link(pid),
            },
            Output::Unlink { pid } => match pid.stream_id() {
                None => me.unlink(&pid),
                Some(id) => self.api.streams.finish(id),
            },
            Output::Respond { request_id, response } => self.api.requests.respond(request_id, response),
            Output::Changed(change) => {
                self.mirror.record(&change);
                lock(&self.metrics).note(&change);
                self.changes.push(change);
            }
            // The registry reports operations in this order, so tickets need not be passed along.
            Output::Apply { ticket: _, operation } => self.operations.push(operation),
            Output::YieldLeadership => (self.yield_leadership)(),
            Output::GiveUp { reason } => (self.give_up)(reason),
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        self.pass_exit(&pid.clone(), Input::Exited { pid })
    }

    fn unresponsive(&mut self, pid: Pid) -> Option<Input> {
        self.pass_exit(&pid.clone(), Input::Unresponsive { pid })
    }

    fn before_input(&mut self, input: &Input, now: Time) {
        let sender = input.client().filter(|client| self.api.time_shares.is_limited(client));
        self.measured = sender.map(|sender| MeasuredInput { sender: sender.clone(), started: now });
    }

    fn after_input(&mut self) {
        if let Some(MeasuredInput { sender, started }) = self.measured.take() {
            self.api.time_shares.charge(&sender, started);
        }
    }

    fn after(&mut self, machine: &Master, now: Time) {
        if !self.operations.is_empty() {
            (self.propose)(std::mem::take(&mut self.operations));
        }
        lock(&self.metrics).update(self.metrics_period, machine, &mut self.mirror, now);
        self.api.hub.publish(machine, &self.changes);
        lock(&self.api.live.timeline).record(machine, &self.changes, now);
        self.api.hooks.report_removed_agents(&self.changes);
        self.drivers.close_unused(machine, &self.changes);
        self.changes.clear();
        self.mirror.sync_if_many(machine);
        self.api.hub.admit(|| self.mirror.snapshot(machine, now));
        self.api.view.publish(|| self.mirror.snapshot(machine, now));
    }
}

impl Accept<SchedulerCall, Master> for MasterEdge {
    fn input(&mut self, from: Pid, call: SchedulerCall) -> Option<Input> {
        self.input_from(from, &Identity::Anonymous, call)
    }

    fn input_from(&mut self, from: Pid, identity: &Identity, call: SchedulerCall) -> Option<Input> {
        let subject = Subject::new(identity.role(), identity.principal());
        let pause = self.api.time_shares.pause_of(&subject);
        if pause > crate::edge::limits::MAX_DRIVER_PAUSE {
            // These calls are small but expensive. Drivers repeat subscriptions, and frameworks repeat reconciliations.
            if matches!(
                call.call,
                Call::Subscribe { .. } | Call::Reconcile { .. } | Call::ReconcileOperations { .. }
            ) {
                tracing::debug!(%from, "call dropped: its principal has used its share of the master's time");
                return None;
            }
            if matches!(call.call, Call::UpdateFramework { .. } | Call::Request { .. }) {
                let reason =
                    "The calls of this principal take too much of the master's time; send fewer at once";
                self.abort_driver(from, reason.to_owned());
                return None;
            }
        }
        if !pause.is_zero() {
            self.api.node.pause_messages(identity, from.address().ip(), pause);
        }
        match rate_limits::pass_call(&self.api, Input::Scheduler { from: from.clone(), subject, call }) {
            Ok(input) => self.drivers.pass(&from, input?, &self.api.hooks),
            Err(exceeded) => {
                self.abort_driver(from, exceeded.to_string());
                None
            }
        }
    }
}

impl Accept<AgentCall, Master> for MasterEdge {
    fn input(&mut self, from: Pid, call: AgentCall) -> Option<Input> {
        self.input_from(from, &Identity::Anonymous, call)
    }

    fn input_from(&mut self, from: Pid, identity: &Identity, call: AgentCall) -> Option<Input> {
        let registers = matches!(call, AgentCall::Register { .. } | AgentCall::Reregister { .. });
        if registers {
            let subject = Subject::new(identity.role(), identity.principal());
            if !decide(&self.api.policy.current(), &subject, &Action::all(ActionKind::RegisterAgent)).allowed
            {
                return Some(Input::UnauthorizedAgent { from });
            }
        }
        let node = identity.node().map(|node| AgentNode {
            key: node.key,
            name: AgentNode::number_of(&node.name),
            ip: node.is_direct.then(|| from.address().ip().to_canonical()),
        });
        Some(Input::Agent { from, node, call })
    }
}
