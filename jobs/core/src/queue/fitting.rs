//! Decisions at a submission that depend on the sizes of the agents.

use std::sync::Arc;

use api::job_file::limits::MAX_NODES;
use api::job_file::{JobSpec, Rule, TaskSize, Written};
use api::jobs::TaskSpread;
use libactor::Time;
use protocol::Scalar;

use super::JobQueue;
use super::handles::QueueView;
use super::quotas::{Allowance, Counted};
use super::search::HostSearch;
use super::waiting::Demand;
use crate::answers::Refusal;
use crate::fleet::{Host, Load};
use crate::limits::{MAX_CHECKED_POOL_TASKS, MAX_SPREAD_EXAMINATIONS};
use crate::placement::Placer;
use crate::store::{JobVersion, Wanted};

const TOO_FEW_AGENTS: &str =
    "too few hosts are connected to choose the number of nodes; name that number, or try again later";
const LONG_SEARCH: &str = "the search for a suitable number of nodes takes too long; name that number";

/// Converts the resources of one process into those of one of several nodes.
fn size_of_node(spec: &JobSpec, spread: TaskSpread, nodes: u32) -> Result<TaskSize, Refusal> {
    let tasks = spread.tasks.div_ceil(nodes);
    let times = |amount: Scalar| Scalar::from_millis(amount.millis().saturating_mul(tasks.into()));
    let mut size = spec.task.resources.clone();
    size.cpus = Written::new(&times(*size.cpus))?;
    if spread.mem_per_task {
        size.mem = times(size.mem.amount()).to_string().parse()?;
    }
    if spread.gpus_per_task {
        size.gpus = size.gpus.times(tasks);
    }
    Ok(size)
}

fn spread_over_nodes(version: &JobVersion, spread: TaskSpread, nodes: u32) -> Result<JobVersion, Refusal> {
    let mut candidate = version.clone();
    candidate.spec.task.resources = size_of_node(&version.spec, spread, nodes)?;
    candidate.spec.edit_batch("nodes")?.gang.get_or_insert_default().nodes = nodes;
    Ok(candidate)
}

impl JobQueue {
    /// Reports whether agents may be missing only because this scheduler has just taken over.
    pub(crate) fn awaits_agents(&self, now: Time) -> bool {
        self.is_successor && now < self.recovers_until
    }
}

impl QueueView<'_> {
    /// Returns the demand for one task of a version.
    pub(super) fn demand_of(&self, version: &Arc<JobVersion>) -> Demand {
        self.new_demand(Wanted::one(version.clone()), &version.spec)
    }

    /// Reports whether a job could start on some agents if they were idle.
    fn fits_on<'a>(&self, demand: &Demand, hosts: impl Iterator<Item = &'a Host>) -> bool {
        let placer = Placer::new(&self.sites, demand.version(), []);
        let suitable = hosts.filter(|host| {
            host.total_load.contains(demand.shape().load)
                && placer.fit(&self.sites, host, &host.total, 0).is_ok()
        });
        !self.allowances(&demand.group).iter().any(Allowance::exceeds_max)
            && placer.choose_members(suitable).is_some()
    }

    fn refuse_unfit(&self, demand: &Demand) -> Refusal {
        let placer = Placer::new(&self.sites, demand.version(), []);
        let wait = HostSearch::new(self, demand, &placer).explain_impossible();
        Refusal::Conflict(format!(
            "the job {}",
            wait.as_ref().map_or("can never fit here", |wait| &wait.message)
        ))
    }

    /// Checks that a job could start if all agents were idle, including those that are drained or away.
    pub(crate) fn check_fit(&self, version: JobVersion) -> Result<(), Refusal> {
        self.check_partitions(&version.spec)?;
        let demand = self.demand_of(&Arc::new(version));
        let fleet = self.fleet;
        if fleet.usable_agents() == 0 || self.queue.awaits_agents(self.now) {
            return Ok(());
        }
        if !self.fits_on(&demand, fleet.inventory()) {
            return Err(self.refuse_unfit(&demand));
        }
        let needs_all = demand.version().is_pool() && !demand.version().counts_workers();
        if needs_all { self.check_pool_size(&demand) } else { Ok(()) }
    }

    /// Checks that idle agents would have room for all tasks of a pool at once. Only the first ones of a huge pool count.
    fn check_pool_size(&self, demand: &Demand) -> Result<(), Refusal> {
        let size = demand.version().spec.size();
        let wanted = size.min(MAX_CHECKED_POOL_TASKS);
        for limit in self.allowances(&demand.group) {
            let whole = Allowance { needed: limit.needed.saturating_mul(size.into()), ..limit };
            if whole.key.counted != Counted::RunningJobs && whole.exceeds_max() {
                return Err(Refusal::Conflict(format!(
                    "the job can never fit: its {size} tasks exceed a limit of {} {} for its team, user, role or QOS",
                    Scalar::from_millis(whole.max),
                    whole.key.counted
                )));
            }
        }
        // Under these rules, the result would depend on the order of the agents.
        let constraints = &demand.version().spec.placement.constraints;
        let is_ordered = constraints.iter().any(|one| matches!(one.rule, Rule::Cluster | Rule::GroupBy(_)));
        let mut placer = Placer::new(&self.sites, demand.version(), []);
        let mut placed = 0;
        for host in self.fleet.inventory() {
            let mut free = host.total.clone();
            while placed < wanted
                && let Ok(fit) = placer.fit(&self.sites, host, &free, placed)
            {
                free = fit.rest;
                placed += 1;
                if !is_ordered {
                    placer.count(host, true);
                }
            }
            if placed == wanted {
                return Ok(());
            }
        }
        Err(Refusal::Conflict(format!(
            "the job can never fit: even idle hosts have room for only {placed} of its {size} tasks; request fewer or smaller ones"
        )))
    }

    /// Returns a version with the fewest nodes on which its processes fit. It counts on closed agents only if the
    /// others do not suffice.
    pub(crate) fn fewest_nodes(
        &self,
        version: &JobVersion,
        spread: TaskSpread,
    ) -> Result<JobVersion, Refusal> {
        let fleet = self.fleet;
        self.check_partitions(&version.spec)?;
        let fewest = spread.min_nodes.unwrap_or(1).max(1);
        let most = spread.max_nodes.unwrap_or(MAX_NODES).min(MAX_NODES).min(spread.tasks);
        let mut counts: Vec<u32> =
            (fewest..=most.min(fewest.max(fleet.inventory().count() as u32))).collect();
        counts.dedup_by_key(|nodes| spread.tasks.div_ceil(*nodes));
        let Some(last) = counts.last() else {
            return Err(Refusal::Invalid(format!(
                "cannot spread {} tasks over at least {fewest} nodes",
                spread.tasks
            )));
        };
        let widest = spread_over_nodes(version, spread, *last)?;
        if fewest == most {
            return Ok(widest);
        }
        let demand = self.demand_of(&Arc::new(widest.clone()));
        let placer = Placer::new(&self.sites, demand.version(), []);
        let is_admitted = |host: &&Host| {
            placer.check_constraints(host).is_ok()
                && self.sites.partition_on(&version.spec, host.info()).is_ok()
        };
        let admitted: Vec<&Host> = fleet.inventory().filter(is_admitted).collect();
        let mut examined = 0;
        for counts_closed in [false, true] {
            for nodes in &counts {
                let load = Load::of(&size_of_node(&version.spec, spread, *nodes)?.resources());
                let mut hosts = admitted.clone();
                hosts.retain(|host| (host.is_usable || counts_closed) && host.total_load.contains(load));
                if hosts.len() < *nodes as usize {
                    continue;
                }
                if examined > MAX_SPREAD_EXAMINATIONS {
                    return Err(Refusal::Conflict(LONG_SEARCH.to_owned()));
                }
                examined += hosts.len();
                let candidate = spread_over_nodes(version, spread, *nodes)?;
                if self.fits_on(&self.demand_of(&Arc::new(candidate.clone())), hosts.into_iter()) {
                    return Ok(candidate);
                }
            }
        }
        if self.queue.awaits_agents(self.now) || fleet.usable_agents() == 0 {
            return Err(Refusal::Conflict(TOO_FEW_AGENTS.to_owned()));
        }
        Err(self.refuse_unfit(&demand))
    }
}
