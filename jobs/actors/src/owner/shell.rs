//! Carries out the decisions of a pool's supervisor.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use api::jobs::{JobId, TaskReport};
use libactor::sync::lock;
use libactor::{Edge, Me, Pid, Reply, ShellHandle, SpawnError, Time};
use protocol::TaskId;
use tokio::sync::watch;

use super::PoolOwner;
use super::network::RunPath;
use crate::core::{Disconnection, Input, Output, PoolSupervisor, SupervisionRules};
use crate::limits::SILENCE;
use crate::messages::{
    ActorAnswer, ChangeBatch, PoolId, PoolView, RECEPTION, RunKey, RunPulse, UpdateRun, Welcome,
};
use crate::notes::note;
use crate::process::request;
use crate::request::PoolSettings;
use crate::{backchannel, in_process, task};

type AnswerReply = Reply<ActorAnswer>;
pub(super) type SupervisorHandle = ShellHandle<Input<AnswerReply>>;

/// The facts about a pool that its job and its supervisor share.
pub(super) struct PoolFacts {
    pub(super) id: PoolId,
    pub(super) job: JobId,
    pub(super) number: u64,
    pub(super) settings: PoolSettings,
    pub(super) rules: SupervisionRules,
    /// Number of threads for the actors of a task.
    pub(super) workers: usize,
    /// The position of the pool's port among those of a task. The user's ports precede it, and `MASTER_PORT` follows.
    pub(super) port_position: usize,
    /// The last reports about the running tasks.
    pub(super) reports: Mutex<BTreeMap<TaskId, TaskReport>>,
    /// The latest mark of each running task's output.
    pub(super) output_marks: Mutex<BTreeMap<TaskId, watch::Sender<Option<u64>>>>,
}

impl PoolFacts {
    /// Prints news about the tasks, unless a script reports them in its own terms.
    pub(super) fn note(&self, text: impl std::fmt::Display) {
        if self.settings.workers.is_none() {
            note(text);
        }
    }
}

struct RunContact {
    path: Arc<RunPath>,
    /// The name in the run's certificate.
    certified_name: String,
    /// The actor to which the supervisor has linked.
    host: Option<Pid>,
    /// Number of revocations that were sent on the present connection.
    sent_revocations: u64,
}

struct SupervisorEdge {
    owner: Arc<PoolOwner>,
    facts: Arc<PoolFacts>,
    shell: Option<SupervisorHandle>,
    runs: BTreeMap<RunKey, RunContact>,
    /// The names in the certificates of the runs that this turn has discarded.
    discarded: Vec<String>,
    view: watch::Sender<Arc<PoolView>>,
    lost_tasks: watch::Sender<Vec<TaskId>>,
}

pub(super) fn spawn(
    owner: &Arc<PoolOwner>,
    facts: Arc<PoolFacts>,
    lost_tasks: watch::Sender<Vec<TaskId>>,
) -> Result<SupervisorHandle, SpawnError> {
    let name = format!("supervisor-{}", facts.id.0);
    let machine = PoolSupervisor::new(facts.job.to_string(), facts.number, facts.rules);
    let view = owner.process.add_view(facts.id);
    let edge = SupervisorEdge {
        owner: owner.clone(),
        facts,
        shell: None,
        runs: BTreeMap::new(),
        discarded: Vec::new(),
        view,
        lost_tasks,
    };
    let (_, handle) = libactor::shell::spawn_beside(&owner.process.node, &name, RECEPTION, machine, edge)?;
    Ok(handle)
}

pub(super) async fn feed(supervisor: &SupervisorHandle, input: Input<AnswerReply>) {
    // An error means that the pool has ended.
    drop(supervisor.feed(input).await);
}

impl SupervisorEdge {
    fn shell(&self) -> SupervisorHandle {
        self.shell.clone().expect("the shell must have started")
    }

    /// Does some work until its run is discarded.
    fn spawn_for(&self, run: RunKey, work: impl Future<Output = ()> + Send + 'static) {
        let discarded = self.runs[&run].path.discarded.clone();
        self.owner.process.spawn(async move {
            discarded.run_until_cancelled(work).await;
        });
    }

    fn greet(&mut self, run: RunKey, task: &TaskId) -> io::Result<()> {
        // Without a report, the task has ended, and the supervisor is about to receive that.
        let Some(task) = lock(&self.facts.reports).get(task).cloned() else { return Ok(()) };
        let owner = self.owner.clone();
        let ip = task.agent_address.parse::<SocketAddr>().map_err(io::Error::other)?.ip();
        let certificate = owner.network.issue(ip)?;
        let welcome = Welcome {
            pool: self.facts.id,
            run,
            host: task.host.clone(),
            ip,
            port: task.ports.get(self.facts.port_position).copied().unwrap_or(0),
            owner: owner.process.node.address(),
            certificate: certificate.to_parts(),
            lease: self.facts.settings.lease.max(self.facts.settings.patience.saturating_add(SILENCE)),
            active_for: self.facts.rules.active_for(),
            grace: self.facts.rules.grace,
            workers: self.facts.workers,
            types: owner.process.types.names(),
        };
        let path = Arc::new(RunPath::new(task));
        let certified_name = certificate.identity().node.clone();
        self.runs
            .insert(run, RunContact { path: path.clone(), certified_name, host: None, sent_revocations: 0 });
        self.spawn_for(run, serve_run(owner, self.shell(), path, welcome));
        Ok(())
    }

    fn update(&mut self, run: RunKey, address: SocketAddr, batch: ChangeBatch, me: &Me) {
        let shell = self.shell();
        let contact = self.runs.get_mut(&run).expect("a run with an address must have been greeted");
        let host = contact.host.get_or_insert_with(|| run.pid(task::ROLE, self.facts.id, address)).clone();
        let all = lock(&self.owner.network.revoked);
        let revoked = all.since(std::mem::replace(&mut contact.sent_revocations, all.count));
        drop(all);
        let path = contact.path.clone();
        let facts = self.facts.clone();
        me.link(&host);
        // On this thread, a heartbeat does not wait behind the calls to very many actors.
        libactor::task::spawn(path.discarded.clone().run_until_cancelled_owned(async move {
            let serial = batch.serial;
            let input = match request(shell.me().node(), &host, UpdateRun { batch, revoked }).await {
                Ok(RunPulse { uptime, output_mark }) => {
                    path.confirm();
                    if let Some(known) = lock(&facts.output_marks).get(&path.task.id) {
                        known.send_if_modified(|mark| std::mem::replace(mark, output_mark) != output_mark);
                    }
                    Input::Applied { run, serial, uptime }
                }
                // The end of the link has reported the exact cause.
                Err(_) => Input::Disconnected { run, cause: Disconnection::Closed },
            };
            feed(&shell, input).await;
        }));
    }

    fn discard(&mut self, run: RunKey, me: &Me) {
        let Some(contact) = self.runs.remove(&run) else { return };
        if let Some(host) = &contact.host {
            me.unlink(host);
        }
        contact.path.discarded.cancel();
        self.discarded.push(contact.certified_name);
    }

    fn link_ended(&mut self, pid: &Pid, cause: Disconnection) -> Option<Input<AnswerReply>> {
        let (run, contact) = self.runs.iter_mut().find(|(_, contact)| contact.host.as_ref() == Some(pid))?;
        contact.sent_revocations = 0;
        let cause = if contact.path.is_refused() { Disconnection::Refused } else { cause };
        Some(Input::Disconnected { run: *run, cause })
    }
}

/// Greets a run, and then carries its connections to the owner.
async fn serve_run(owner: Arc<PoolOwner>, shell: SupervisorHandle, path: Arc<RunPath>, welcome: Welcome) {
    let Welcome { pool, run, .. } = welcome;
    let greeted = match &owner.hosts {
        Some(hosts) => in_process::greet(&**hosts, &path.task.id, welcome, owner.process.types.clone()).await,
        None => owner.network.greet(&path.task, &welcome).await,
    };
    match greeted {
        Ok(address) => {
            owner.network.add_path(address, path);
            feed(&shell, Input::Greeted { run, address: Ok(address) }).await;
            backchannel::relay(&owner.process.node, &run.pid(backchannel::ROLE, pool, address)).await;
        }
        Err(error) => feed(&shell, Input::Greeted { run, address: Err(error.to_string()) }).await,
    }
}

impl Edge<PoolSupervisor<AnswerReply>> for SupervisorEdge {
    fn started(&mut self, shell: &SupervisorHandle) {
        self.shell = Some(shell.clone());
    }

    fn execute(&mut self, output: Output<AnswerReply>, me: &Me) {
        match output {
            Output::Greet { run, task } => {
                if let Err(error) = self.greet(run, &task) {
                    let shell = self.shell();
                    let failure = Input::Greeted { run, address: Err(error.to_string()) };
                    self.owner.process.spawn(async move { feed(&shell, failure).await });
                }
            }
            Output::Update { run, address, batch } => self.update(run, address, batch, me),
            Output::Discard(run) => self.discard(run, me),
            Output::Answer(reply, answer) => reply.send(answer),
            Output::Note(text) => self.facts.note(format_args!("{}: {text}", self.facts.job)),
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input<AnswerReply>> {
        self.link_ended(&pid, Disconnection::Closed)
    }

    fn unresponsive(&mut self, pid: Pid) -> Option<Input<AnswerReply>> {
        self.link_ended(&pid, Disconnection::Silent)
    }

    fn after(&mut self, machine: &PoolSupervisor<AnswerReply>, _: Time) {
        lock(&self.owner.network.revoked).add(std::mem::take(&mut self.discarded), &self.owner.process.node);
        if self.view.borrow().version != machine.view().version {
            self.view.send_replace(Arc::new(machine.view().clone()));
            if let Some(workers) = &self.facts.settings.workers {
                workers.uses.send_replace(machine.task_uses());
            }
            if !machine.view().ending.is_empty() {
                self.owner.ending_runs.notify_one();
            }
        }
        if self.lost_tasks.borrow().iter().ne(machine.lost_tasks()) {
            self.lost_tasks.send_replace(machine.lost_tasks().cloned().collect());
        }
    }
}
