//! A simulated cluster, built and run from one seed.

mod builder;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use libactor::sim::{Fault, Simulation};
use libactor::{Pid, Time};
use protocol::{FrameworkId, TaskId};
use registry::State;

use super::Message;
use super::agent::{AgentHost, TerminatedProcesses};
use super::agent_disk::AgentDisk;
use super::executor::ExecutorHost;
use super::framework::{Behavior, FollowedMasters, FrameworkHost, FrameworkStore, SeenOffers};
use super::history::{Excuse, ExcuseCounts, SharedHistory};
use super::invariants::Invariant;
use super::master::MasterHost;
use super::master_group::MasterGroup;
use super::operator::{self, Operator};
use super::replica::ReplicaHost;

/// Time before the first fault.
const WARM_UP: Duration = Duration::from_secs(10);
/// Duration of the phase with faults.
const FAULT_PERIOD: Duration = Duration::from_secs(120);
/// How long frameworks continue to launch tasks after the last fault.
const STEADY_PERIOD: Duration = Duration::from_secs(20);
/// Maximum time until the cluster converges: a bit more than the longest timeout that a fault may have
/// started.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum time to terminate all remaining tasks.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(200);
/// Interval between checks for convergence. The cluster must stay converged for as long.
const CONVERGENCE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Share of clusters that run until each timeout has passed, to find late effects, in thousandths.
const FULL_LENGTH_THOUSANDTHS: u64 = 50;
/// Interval between checks of the whole cluster.
const INVARIANT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Phases of a run. Workload generators share this value instead of comparing times, since their clocks
/// differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunPhase {
    /// Faults are injected, and operators send random requests.
    #[default]
    Faults,
    /// No more faults. Frameworks continue to launch tasks.
    Steady,
    /// No new tasks are launched, and the cluster must converge.
    Quiet,
    /// All remaining tasks are killed.
    Teardown,
}

/// A simulated cluster of masters, agents and frameworks.
pub struct SimulatedCluster {
    sim: Simulation<Message>,
    master_group: MasterGroup,
    agents: Vec<Pid>,
    disks: Vec<AgentDisk>,
    frameworks: Vec<(Pid, Rc<RefCell<FrameworkStore>>)>,
    terminated: TerminatedProcesses,
    followed_masters: FollowedMasters,
    seen_offers: SeenOffers,
    history: SharedHistory,
    invariants: Rc<RefCell<Vec<Box<dyn Invariant>>>>,
    start: Time,
    phase: Rc<Cell<RunPhase>>,
    full_length: bool,
}

impl SimulatedCluster {
    /// Runs the cluster through all phases.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn run(&mut self) {
        self.run_until(self.start + WARM_UP + FAULT_PERIOD);
        self.phase.set(RunPhase::Steady);
        self.run_until(self.start + WARM_UP + FAULT_PERIOD + STEADY_PERIOD);
        self.phase.set(RunPhase::Quiet);
        self.wait_until_converged(CONVERGENCE_TIMEOUT);
        self.phase.set(RunPhase::Teardown);
        self.run_until(self.sim.now() + CONVERGENCE_CHECK_INTERVAL);
        self.wait_until_converged(TEARDOWN_TIMEOUT);
    }

    /// Runs the cluster up to a time, and checks the invariants every second.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn run_until(&mut self, time: Time) {
        while self.sim.now() < time {
            self.sim.run_for(INVARIANT_CHECK_INTERVAL);
            self.history.borrow_mut().advance(self.sim.now());
            let invariants = self.invariants.clone();
            invariants.borrow_mut().iter_mut().for_each(|invariant| invariant.check(self));
            self.supervise();
        }
    }

    /// Runs until all invariants of a quiet cluster hold at two consecutive checks.
    fn wait_until_converged(&mut self, timeout: Duration) {
        let end = self.sim.now() + timeout;
        if self.full_length {
            self.run_until(end);
        }
        let mut converged_before = false;
        loop {
            match self.converged() {
                Ok(()) if converged_before => return,
                Ok(()) => converged_before = true,
                Err(why) => {
                    assert!(self.sim.now() < end, "not converged after {} seconds: {why}", timeout.as_secs());
                    converged_before = false;
                }
            }
            self.run_until(self.sim.now() + CONVERGENCE_CHECK_INTERVAL);
        }
    }

    fn converged(&self) -> Result<(), String> {
        self.invariants.borrow().iter().try_for_each(|invariant| invariant.converged(self))
    }

    /// Restarts processes that have terminated themselves, as an init system does.
    fn supervise(&mut self) {
        let ended = std::mem::take(&mut *self.terminated.borrow_mut());
        for process in ended {
            self.sim.inject(Fault::Restart { process });
        }
        self.master_group.supervise(&mut self.sim);
    }

    pub fn sim(&self) -> &Simulation<Message> {
        &self.sim
    }

    /// Returns the simulation, to step through it. Faults must be injected with [`SimulatedCluster::inject`].
    pub fn sim_mut(&mut self) -> &mut Simulation<Message> {
        &mut self.sim
    }

    /// Injects a fault now.
    pub fn inject(&mut self, fault: Fault) {
        self.history.borrow_mut().faults.plan(&[(self.sim.now(), fault.clone())]);
        self.sim.inject(fault);
    }

    /// Ends the launch of new tasks, and waits until the cluster has converged.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn settle(&mut self) {
        self.phase.set(RunPhase::Quiet);
        self.wait_until_converged(CONVERGENCE_TIMEOUT);
    }

    pub fn phase(&self) -> RunPhase {
        self.phase.get()
    }

    /// Returns the master that leads, or `None` if there is none or more than one.
    pub fn master(&self) -> Option<&MasterHost> {
        let mut leading_masters = self.leading_masters();
        leading_masters.next().filter(|_| leading_masters.next().is_none())
    }

    /// Returns the masters that consider themselves the leader.
    pub fn leading_masters(&self) -> impl Iterator<Item = &MasterHost> {
        self.master_group.leading_masters(&self.sim)
    }

    /// Returns the replicas that are running.
    pub fn replicas(&self) -> impl Iterator<Item = (&Pid, &ReplicaHost)> {
        self.master_group.replicas().filter_map(|pid| Some((pid, self.sim.host(pid)?)))
    }

    /// Returns the newest registry that any replica has applied.
    pub fn registry(&self) -> Option<Arc<State>> {
        self.master_group.registry_history().newest()
    }

    /// Returns the log index of the newest registry that any replica has applied.
    pub fn newest_index(&self) -> u64 {
        self.master_group.registry_history().newest_index()
    }

    /// Returns how often each noteworthy event has occurred, to show how much a run covers.
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        let mut counters = self.master_group.counters();
        let changes = self.sim.host(&operator::address()).map_or(0, Operator::completed);
        counters.insert("completed membership changes", changes);
        counters.insert("recovered containers", self.disks.iter().map(AgentDisk::recovered_containers).sum());
        self.invariants.borrow().iter().for_each(|invariant| counters.extend(invariant.counters()));
        counters
    }

    /// Returns how often the invariants have tolerated a loss.
    pub fn excuses(&self) -> ExcuseCounts {
        self.history.borrow().excuses()
    }

    /// Counts a loss that an invariant tolerates.
    pub(super) fn excuse(&self, excuse: Excuse) {
        self.history.borrow().excuse(excuse);
    }

    /// Whether no membership change is in progress.
    pub fn operator_is_idle(&self) -> bool {
        self.sim.host(&operator::address()).is_some_and(Operator::is_idle)
    }

    /// Returns the agents that are running.
    pub fn agents(&self) -> impl Iterator<Item = (&Pid, &AgentHost)> {
        self.agents.iter().filter_map(|pid| Some((pid, self.sim.host(pid)?)))
    }

    /// Returns all frameworks, and the schedulers of those that are running.
    pub fn frameworks(&self) -> impl Iterator<Item = (&Pid, Option<&FrameworkHost>)> {
        self.frameworks.iter().map(|(pid, _)| (pid, self.sim.host(pid)))
    }

    /// Returns the persistent state of all frameworks.
    pub fn stores(&self) -> impl Iterator<Item = &Rc<RefCell<FrameworkStore>>> {
        self.frameworks.iter().map(|(_, store)| store)
    }

    /// Returns the executors that are running.
    pub fn executors(&self) -> impl Iterator<Item = (&Pid, &ExecutorHost)> {
        self.sim.running_hosts().filter_map(|pid| Some((pid, self.sim.host(pid)?)))
    }

    /// Whether a framework currently uses this ID.
    pub fn is_current(&self, framework_id: &FrameworkId) -> bool {
        self.stores().any(|store| store.borrow().id.as_ref() == Some(framework_id))
    }

    /// Whether a framework never reconciles, so that it misses updates that are not repeated.
    pub fn is_trusting(&self, framework_id: &FrameworkId) -> bool {
        let trusting = |store: &FrameworkStore| store.behavior == Behavior::Trusting;
        self.stores()
            .any(|store| store.borrow().id.as_ref() == Some(framework_id) && trusting(&store.borrow()))
    }

    /// Whether the framework has received a terminal state of this task.
    pub fn is_terminal_to_framework(&self, task_id: &TaskId) -> bool {
        self.stores()
            .any(|store| store.borrow().tasks.get(task_id).is_some_and(|task| task.state.is_terminal()))
    }
}
