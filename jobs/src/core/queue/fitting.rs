//! Decisions at a submission that depend on the sizes of the agents.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::limits::MAX_NODES;
use api::job_file::{JobSpec, TaskSize, Written};
use api::jobs::TaskSpread;
use protocol::{AgentId, Scalar};

use super::fleet::Host;
use super::load::Load;
use super::placement::Placer;
use super::quotas::Allowance;
use super::search::HostSearch;
use super::waiting::Demand;
use crate::core::review::{Wanted, free_positions};
use crate::core::{Jobs, Refusal, Submission};
use crate::limits::MAX_SPREAD_EXAMINATIONS;

const TOO_FEW_AGENTS: &str =
    "too few agents are connected to choose the number of nodes; name that number, or try again later";
const LONG_SEARCH: &str = "the search for a suitable number of nodes takes too long; name that number";

/// Converts the resources of one process into those of one of several nodes.
fn size_of_node(spec: &JobSpec, spread: TaskSpread, nodes: u32) -> Result<TaskSize, Refusal> {
    let tasks = spread.tasks.div_ceil(nodes);
    let times = |amount: Scalar| Scalar::from_millis(amount.millis().saturating_mul(tasks.into()));
    let mut size = spec.resources.clone();
    size.cpus = Written::new(&times(*size.cpus))?;
    if spread.mem_per_task {
        size.mem = times(size.mem.amount()).to_string().parse()?;
    }
    if spread.gpus_per_task {
        size.gpus = size.gpus.times(tasks);
    }
    Ok(size)
}

fn spread_over_nodes(submission: &Submission, spread: TaskSpread, nodes: u32) -> Result<Submission, Refusal> {
    let mut candidate = submission.clone();
    candidate.spec.resources = size_of_node(&submission.spec, spread, nodes)?;
    candidate.spec.nodes = Some(nodes);
    Ok(candidate)
}

impl Jobs {
    /// Reports whether agents may be missing only because this scheduler has just taken over.
    pub(in crate::core) fn awaits_agents(&self) -> bool {
        self.queue.is_successor && self.now < self.queue.recovers_until
    }

    /// Reports whether an agent is registered, and can get new tasks.
    pub(in crate::core) fn accepts_tasks(&self, id: &AgentId) -> bool {
        self.queue.fleet.get(id).is_some_and(|host| host.is_usable)
    }

    /// Reports whether an agent is registered, and has the attributes and the partition that a job asks for.
    pub(in crate::core) fn meets_constraints(&self, spec: &JobSpec, id: &AgentId) -> bool {
        self.queue.fleet.get(id).is_some_and(|host| {
            spec.constraints.iter().all(|constraint| constraint.admits(host.info()))
                && self.partition_on(spec, host.info()).is_some()
        })
    }

    /// Returns the agents that can get new tasks, and meet the constraints of a job.
    pub(in crate::core) fn matching_agents(&self, spec: &JobSpec) -> BTreeSet<AgentId> {
        let usable = self.queue.fleet.all_usable().map(|host| &host.id);
        usable.filter(|id| self.meets_constraints(spec, id)).cloned().collect()
    }

    fn demand_of(&self, submission: &Submission) -> Demand {
        let version = Arc::new(self.next_version(submission.clone()));
        self.new_demand(
            Wanted { version: version.clone(), positions: free_positions(1, []), count: 1 },
            &version.spec,
        )
    }

    /// Reports whether a job could start on some agents if they were idle.
    fn fits_on<'a>(&self, demand: &Demand, hosts: impl Iterator<Item = &'a Host>) -> bool {
        let placer = Placer::new(self, demand.version(), []);
        let suitable = hosts.filter(|host| {
            host.total_load.contains(demand.shape().load) && placer.fit(self, host, &host.total, 0).is_ok()
        });
        !self.allowances(&demand.group).iter().any(Allowance::exceeds_max)
            && placer.choose_members(suitable).is_some()
    }

    fn refuse_unfit(&self, demand: &Demand) -> Refusal {
        let placer = Placer::new(self, demand.version(), []);
        let wait = HostSearch::new(self, demand, &placer).explain_impossible();
        Refusal::Conflict(format!(
            "the job {}",
            wait.as_ref().map_or("can never fit here", |wait| &wait.message)
        ))
    }

    /// Checks that a job could start if all agents were idle, including the drained ones.
    ///
    /// # Errors
    /// The cluster has agents, and the job is too large for them or for a limit, or its constraints exclude them.
    pub fn require_fit(&self, submission: &Submission) -> Result<(), Refusal> {
        self.check_partitions(&submission.spec)?;
        let demand = self.demand_of(submission);
        let fleet = &self.queue.fleet;
        if fleet.usable == 0 || self.awaits_agents() || self.fits_on(&demand, fleet.all()) {
            return Ok(());
        }
        Err(self.refuse_unfit(&demand))
    }

    /// Returns a submission with the fewest nodes on which its processes fit. It counts on drained agents only if the
    /// others do not suffice.
    ///
    /// # Errors
    /// The numbers contradict each other, or the processes fit on no number of nodes.
    pub fn choose_nodes(&self, submission: &Submission, spread: TaskSpread) -> Result<Submission, Refusal> {
        let fleet = &self.queue.fleet;
        self.check_partitions(&submission.spec)?;
        let fewest = spread.min_nodes.unwrap_or(1).max(1);
        let most = spread.max_nodes.unwrap_or(MAX_NODES).min(MAX_NODES).min(spread.tasks);
        let mut counts: Vec<u32> = (fewest..=most.min(fewest.max(fleet.all().len() as u32))).collect();
        counts.dedup_by_key(|nodes| spread.tasks.div_ceil(*nodes));
        let Some(last) = counts.last() else {
            return Err(Refusal::Invalid(format!(
                "cannot spread {} tasks over at least {fewest} nodes",
                spread.tasks
            )));
        };
        let widest = spread_over_nodes(submission, spread, *last)?;
        if fewest == most {
            return Ok(widest);
        }
        let demand = self.demand_of(&widest);
        let placer = Placer::new(self, demand.version(), []);
        let is_admitted = |host: &&Host| {
            placer.check_constraints(host).is_ok() && self.partition_on(&widest.spec, host.info()).is_some()
        };
        let admitted: Vec<&Host> = fleet.all().filter(is_admitted).collect();
        let mut examined = 0;
        for counts_drained in [false, true] {
            for nodes in &counts {
                let load = Load::of(&size_of_node(&submission.spec, spread, *nodes)?.resources());
                let mut hosts = admitted.clone();
                hosts.retain(|host| (host.is_usable || counts_drained) && host.total_load.contains(load));
                if hosts.len() < *nodes as usize {
                    continue;
                }
                if examined > MAX_SPREAD_EXAMINATIONS {
                    return Err(Refusal::Conflict(LONG_SEARCH.to_owned()));
                }
                examined += hosts.len();
                let candidate = spread_over_nodes(submission, spread, *nodes)?;
                if self.fits_on(&self.demand_of(&candidate), hosts.into_iter()) {
                    return Ok(candidate);
                }
            }
        }
        if self.awaits_agents() || fleet.usable == 0 {
            return Err(Refusal::Conflict(TOO_FEW_AGENTS.to_owned()));
        }
        Err(self.refuse_unfit(&demand))
    }
}
