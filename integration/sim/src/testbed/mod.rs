//! A simulated cluster for the [`comparison`]. It has default timeouts, and no faults but those of its scenario.
//!
//! | module | content |
//! |---|---|
//! | `world` | the processes of all programs, and the secrets |
//! | `container`, `executor` | the execution of programs |
//! | `requests` | the commands of users and operators |
//! | `interventions` | faults and their repairs |

mod container;
mod executor;
mod interventions;
mod requests;
mod world;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use agent::core::AgentConfig;
use api::jobs::{AgentNotices, JobDetails};
use comparison::{
    AGENT_RESOURCES, HostNumber, Intervention, ProgramRun, RequestFailure, ResultFile, Scenario, Testbed,
};
use jobs::core::{Jobs, views};
use libactor::Pid;
use libactor::sim::{Fault, Network, START_TIME, SimEvent, Simulation};
use master::core::MasterConfig;
use protocol::{AgentId, AgentInfo};
use serde_json::Value;

pub(crate) use self::executor::ProgramExecutor;
pub(crate) use requests::respond;
pub use world::{ProgramWorld, SharedWorld};

use crate::Message;
use crate::agent::{AgentHost, AgentSetup, TerminatedProcesses};
use crate::agent_disk::AgentDisk;
use crate::history::SharedHistory;
use crate::jobs_host::{self, JobsHost, JobsWorld};
use crate::leader_finder::MasterAddresses;
use crate::master::MasterHost;
use crate::master_group::MasterGroup;
use interventions::{SavedMasters, SimulatedBackup};
use requests::Answers;

/// Time in which a new cluster elects a leader, and its agents register.
const START_UP: Duration = Duration::from_secs(8);

/// Masters, agents and the scheduler of jobs on virtual time.
pub struct SimulatedTestbed {
    sim: Simulation<Message>,
    masters: MasterGroup,
    has_masters_on_hosts: bool,
    world: SharedWorld,
    disks: BTreeMap<HostNumber, AgentDisk>,
    /// The last known ID of each host's agent.
    agent_ids: BTreeMap<HostNumber, AgentId>,
    terminated: TerminatedProcesses,
    answers: Answers,
    /// Number of requests so far.
    requests: u64,
    empty: SavedMasters,
    saved: SavedMasters,
    backup: Option<SimulatedBackup>,
    disconnected: BTreeSet<HostNumber>,
}

impl SimulatedTestbed {
    /// Starts an empty cluster for a scenario. The seed determines all delays. `keep`: number of trace lines to keep.
    pub fn new(scenario: &Scenario, seed: u64, keep: usize) -> Self {
        let mut sim = Simulation::new(seed, Network::default());
        sim.keep_trace_lines(keep);
        let world = SharedWorld::default();
        let history = SharedHistory::default();
        history.borrow_mut().programs = Some(world.clone());
        let has_masters_on_hosts = scenario.has_masters_on_hosts;
        let count = if has_masters_on_hosts { HostNumber::ALL.len() as u64 } else { 1 };
        let mut masters = MasterGroup::calm(seed, count, history.clone());
        let empty = SavedMasters { disks: masters.copy_disks(), secrets: Default::default() };
        masters.start(&mut sim, None, MasterConfig::default().agent_reregister_timeout);

        let addresses = MasterAddresses::Elected(masters.masters());
        let jobs = Rc::new(RefCell::new(JobsWorld { programs: Some(world.clone()), ..JobsWorld::default() }));
        sim.add(
            &jobs_host::address(),
            Box::new(move |incarnation| Box::new(JobsHost::new(jobs.clone(), &addresses, incarnation))),
        );
        let observed = world.clone();
        sim.observe(Box::new(move |now, event| {
            if let SimEvent::Ended { process } = event {
                observed.borrow_mut().executor_ended(*process, now);
            }
        }));
        let mut testbed = Self {
            answers: Answers::observe(&mut sim),
            sim,
            masters,
            has_masters_on_hosts,
            world,
            disks: BTreeMap::new(),
            agent_ids: BTreeMap::new(),
            terminated: TerminatedProcesses::default(),
            requests: 0,
            backup: None,
            disconnected: BTreeSet::new(),
            saved: empty.clone(),
            empty,
        };
        for host in HostNumber::ALL {
            testbed.add_agent(host, &history);
        }
        testbed.wait(START_UP);
        testbed
    }

    /// Returns the last lines of the trace.
    pub fn trace(&self) -> impl Iterator<Item = &str> {
        self.sim.trace().lines()
    }

    fn machine(&self, host: HostNumber) -> IpAddr {
        [10, 0, u8::from(!self.has_masters_on_hosts), host.0].into()
    }

    fn agent(&self, host: HostNumber) -> Pid {
        Pid::new("slave(1)", SocketAddr::new(self.machine(host), 5051))
    }

    fn add_agent(&mut self, host: HostNumber, history: &SharedHistory) {
        let pid = self.agent(host);
        let resources = AGENT_RESOURCES.parse().expect("resources must be valid");
        let info = AgentInfo::new(host.to_string(), pid.address().port(), resources);
        let mut config = AgentConfig::new(pid.clone(), info, "simulated");
        config.network = Some(Default::default());
        let setup = AgentSetup {
            config,
            masters: MasterAddresses::Elected(self.masters.masters()),
            launch_failure_thousandths: 0,
            slowest_launch: Duration::from_secs(1),
            terminated: self.terminated.clone(),
            disk: self.disks.entry(host).or_default().clone(),
            slowest_disk: Duration::from_millis(200),
            full_disk_per_100_000: 0,
            flags_change: false,
            history: history.clone(),
        };
        self.sim.add(&pid, Box::new(move |incarnation| Box::new(AgentHost::new(setup.clone(), incarnation))));
    }

    fn scheduler(&self) -> Result<&Jobs, RequestFailure> {
        let leader = self.master()?.pid();
        let host = self.sim.host::<JobsHost>(&jobs_host::address());
        host.and_then(|host| host.durable_machine(leader)).ok_or(RequestFailure::Unavailable)
    }

    /// Returns the newest leader that users can reach.
    fn master(&self) -> Result<&MasterHost, RequestFailure> {
        let is_reachable = |master: &&MasterHost| {
            !self.has_masters_on_hosts || !self.world.borrow().silent.contains(&world::host_of(master.pid()))
        };
        let leaders = self.masters.leading_masters(&self.sim).filter(is_reachable);
        leaders.max_by_key(|master| master.term()).ok_or(RequestFailure::Unavailable)
    }
}

impl Testbed for SimulatedTestbed {
    fn now(&self) -> Duration {
        self.sim.now().since(START_TIME)
    }

    fn unix_time(&self) -> Duration {
        Duration::from_nanos(self.sim.now().as_nanos())
    }

    fn wait(&mut self, time: Duration) {
        self.sim.run_for(time);
        for process in self.terminated.take() {
            self.sim.inject(Fault::Restart { process });
        }
        self.masters.supervise(&mut self.sim);
        for host in HostNumber::ALL {
            let id = self.sim.host::<AgentHost>(&self.agent(host)).and_then(|agent| agent.machine().id());
            self.agent_ids.extend(id.map(|id| (host, id.clone())));
        }
    }

    fn post(&mut self, path: &'static str, body: Value) -> Result<(), RequestFailure> {
        self.master()?;
        let number = self.requests;
        self.ask(jobs_host::address(), Message::ApiRequest { number, path, body: body.to_string() })
    }

    fn status(&self, job: &str) -> Result<JobDetails, RequestFailure> {
        jobs::model::status(self.scheduler()?, &job.into()).ok_or(RequestFailure::NotFound)
    }

    fn notices(&self) -> Result<AgentNotices, RequestFailure> {
        let jobs = self.scheduler()?;
        Ok(AgentNotices {
            conditions: views::host_conditions(jobs),
            outages: views::outages(jobs, &|_| true),
            ..AgentNotices::default()
        })
    }

    fn hindered_launches(&self) -> Vec<Duration> {
        self.world.borrow().hindered_launches.clone()
    }

    fn results(&self, job: &JobDetails) -> Vec<ResultFile> {
        comparison::recorded_results(job, &self.runs())
    }

    fn intervene(&mut self, intervention: &Intervention) -> Result<(), RequestFailure> {
        self.carry_out(intervention)
    }

    fn leader(&self) -> Option<HostNumber> {
        self.master().ok().filter(|_| self.has_masters_on_hosts).map(|master| world::host_of(master.pid()))
    }

    fn has_all_agents(&self) -> bool {
        let connected =
            |master: &MasterHost| master.machine().agents().values().filter(|agent| agent.connected).count();
        self.world.borrow().silent.is_empty() && self.master().map(connected) == Ok(HostNumber::ALL.len())
    }

    fn runs(&self) -> Vec<ProgramRun> {
        self.world.borrow().processes.iter().map(|process| process.run.clone()).collect()
    }
}
