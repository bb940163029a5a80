//! Chooses the agents of a gang by first fit, the largest members first.

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::resources::Value;
use protocol::{AgentId, AttributeValue, Resource, Resources, Role, Scalar};

use super::{Gang, GangId, GangMembers, GangStatus};
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::limits::MAX_PLANNING_STEPS;
use allocator::remainder::Remainder;
use allocator::{PlacementPolicy, SpecialResources, Withheld};

/// The resources that a plan counts on. Each includes the previous ones, and is used only if those are not enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// Free resources, and those that gangs hold.
    #[default]
    Free,
    /// Offers, holds of planning frameworks, and tasks that are being killed or preempted.
    Leaving,
    /// Tasks that the gang may preempt.
    Preemptible,
    /// All tasks, which end at an unknown time.
    Total,
}

/// The resources that are chosen for a gang.
#[derive(Debug, Default)]
pub(super) struct GangPlan {
    /// By the position of the agent in the inventory.
    claims: BTreeMap<usize, Resources>,
    pub(super) reach: Reach,
    /// The last search on an agent. Agents are sorted by their resources, so the next one usually has the same result.
    last_search: Option<Search>,
}

/// The resources that were found for a number of members in a supply.
#[derive(Debug)]
struct Search {
    query: (Resources, Resources, u64),
    found: Resources,
}

/// The agents, with the claims of the gangs that are planned so far.
#[derive(Debug)]
pub(super) struct Inventory {
    /// Sorted by ID.
    agents: Vec<AgentSupply>,
    /// The agents on which tasks are leaving, once a plan has needed them.
    leaving: OnceCell<BTreeSet<AgentId>>,
    /// Number of agents and tasks that were visited.
    steps: Cell<usize>,
}

#[derive(Debug)]
struct AgentSupply {
    id: AgentId,
    /// Resources that no task or executor uses.
    unused: Resources,
    /// Free and held resources that no gang claims yet.
    free: Resources,
    /// [`PlacementPolicy::amounts`] of the free resources. Each gang sorts all agents by them.
    amounts: [u64; 3],
    claimed: Resources,
    /// Whether the claims exceed the free and held resources.
    overdrawn: bool,
}

impl Inventory {
    pub(super) fn of(master: &Master) -> Self {
        let supply = |agent: &Agent| {
            let unused = agent.unused();
            let mut free = unused.clone();
            let offers = agent.offers.iter().map(|id| &master.offers()[id]);
            for offer in offers {
                if !offer.held || master.frameworks()[&offer.framework_id].info.planning {
                    free -= &offer.resources;
                }
            }
            AgentSupply {
                id: agent.id.clone(),
                amounts: PlacementPolicy::amounts(&free),
                unused,
                free,
                claimed: Resources::new(),
                overdrawn: false,
            }
        };
        Self {
            agents: master.agents().values().map(supply).collect(),
            leaving: OnceCell::new(),
            steps: Cell::new(0),
        }
    }

    /// Plans a gang.
    ///
    /// # Errors
    /// The reason why the gang must not claim anything.
    pub(super) fn plan(&self, master: &Master, now: Time, id: &GangId) -> Result<GangPlan, GangStatus> {
        if self.steps.get() > MAX_PLANNING_STEPS {
            return Err(GangStatus::Queued);
        }
        let gang = &master.gangs.waiting[id];
        let labels = &master.frameworks()[&id.framework_id].scheduling;
        let policy = labels.placement.or(master.config.allocator.placement).unwrap_or(PlacementPolicy::Pack);
        let reach = if now < gang.yield_until { Reach::Free } else { Reach::Total };
        let planner = Planner {
            master,
            inventory: self,
            id,
            gang,
            policy,
            reach,
            topology: labels.topology.as_deref(),
        };
        match planner.best_plan() {
            Some(plan) => {
                planner.quota_denial(&plan).map_or(Ok(plan), |denial| Err(GangStatus::Denied(denial)))
            }
            None if reach == Reach::Free => Err(GangStatus::Yielding),
            None if master.gangs.holds.is_empty()
                && self.agents.iter().all(|agent| agent.claimed.is_empty()) =>
            {
                Err(GangStatus::TooLarge)
            }
            None => Err(GangStatus::Queued),
        }
    }

    /// Withholds the claims of a plan from later gangs, and returns them.
    pub(super) fn commit(&mut self, plan: &GangPlan) -> BTreeMap<AgentId, Resources> {
        let mut remainder = Remainder::default();
        let commit = |(at, claim): (&usize, &Resources)| {
            let agent = &mut self.agents[*at];
            agent.overdrawn |= !agent.free.contains(claim);
            remainder.subtract(&mut agent.free, claim);
            agent.amounts = PlacementPolicy::amounts(&agent.free);
            agent.claimed += claim;
            (agent.id.clone(), claim.clone())
        };
        plan.claims.iter().map(commit).collect()
    }

    /// Returns the agents of a plan whose free resources are not enough, with what tasks use of the claims of all gangs.
    pub(super) fn overdrawn(&self, plan: &GangPlan) -> impl Iterator<Item = (&AgentId, Resources)> {
        let agents = plan.claims.keys().map(|at| &self.agents[*at]);
        agents
            .filter(|agent| agent.overdrawn)
            .map(|agent| (&agent.id, agent.claimed.clone() - agent.unused.clone()))
    }

    /// Whether an agent has less free than these [`PlacementPolicy::amounts`], which is faster to check than its resources.
    fn lacks(&self, at: usize, wanted: [u64; 3]) -> bool {
        let lacks = self.agents[at].amounts.iter().zip(wanted).any(|(free, wanted)| *free < wanted);
        self.count_steps(lacks.into());
        lacks
    }

    pub(super) fn steps(&self) -> usize {
        self.steps.get()
    }

    fn count_steps(&self, steps: usize) {
        self.steps.set(self.steps.get() + steps);
    }
}

/// The search for the plan of one gang.
struct Planner<'a> {
    master: &'a Master,
    inventory: &'a Inventory,
    id: &'a GangId,
    gang: &'a Gang,
    policy: PlacementPolicy,
    /// The furthest reach that is allowed.
    reach: Reach,
    topology: Option<&'a str>,
}

impl Planner<'_> {
    /// Returns the plan with the shortest reach among all domains of the topology.
    fn best_plan(&self) -> Option<GangPlan> {
        self.inventory.count_steps(self.inventory.agents.len());
        let domains = self.domains(self.sorted((0..self.inventory.agents.len()).collect(), self.policy));
        let mut best: Option<GangPlan> = None;
        for agents in &domains {
            let mut plan = GangPlan::default();
            if self.gang.members.iter().all(|members| self.place(members, agents, &mut plan)) {
                if plan.reach == Reach::Free {
                    return Some(plan);
                }
                best = best.filter(|best| best.reach <= plan.reach).or(Some(plan));
            }
        }
        best
    }

    /// Sorts agents by a policy. Those of the previous plan come first, so that the gang keeps what it holds.
    fn sorted(&self, agents: Vec<usize>, policy: PlacementPolicy) -> Vec<usize> {
        let keyed = |at: usize| {
            let agent = &self.inventory.agents[at];
            ((!self.gang.claims.contains_key(&agent.id), policy.key_of(agent.amounts)), at)
        };
        let mut keyed: Vec<_> = agents.into_iter().map(keyed).collect();
        // Unlike `sort_by_cached_key`, this is fast for long runs of equal agents.
        keyed.sort_by_key(|(key, _)| *key);
        keyed.into_iter().map(|(_, at)| at).collect()
    }

    /// Groups agents by their domains of the topology, and preserves their order. No group is empty.
    fn domains(&self, agents: Vec<usize>) -> Vec<Vec<usize>> {
        if self.topology.is_none() && !agents.is_empty() {
            return vec![agents];
        }
        let mut domains = Vec::<Vec<usize>>::new();
        let mut numbers = BTreeMap::new();
        for at in agents {
            let Some(domain) = self.domain(at) else { continue };
            let number = *numbers.entry(domain).or_insert(domains.len());
            domains.resize_with(domains.len().max(number + 1), Vec::new);
            domains[number].push(at);
        }
        domains
    }

    fn domain(&self, at: usize) -> Option<&AttributeValue> {
        let name = self.topology?;
        let mut attributes = self.master.agents()[&self.inventory.agents[at].id].info.attributes.0.iter();
        attributes.find(|attribute| attribute.name == name).map(|attribute| &attribute.value)
    }

    /// Adds members to a plan, on the agents of one domain. Returns whether all of them fit.
    fn place(&self, members: &GangMembers, domain: &[usize], plan: &mut GangPlan) -> bool {
        let mut agents = match &members.agent_id {
            None => domain.to_vec(),
            Some(id) => {
                let named = self.inventory.agents.binary_search_by_key(&id, |agent| &agent.id);
                named.into_iter().filter(|at| self.domain(*at) == self.domain(domain[0])).collect()
            }
        };
        let mut left = members.count;
        let wanted = PlacementPolicy::amounts(&members.resources);
        let reaches = [Reach::Free, Reach::Leaving, Reach::Preemptible, Reach::Total];
        for reach in reaches.into_iter().filter(|reach| *reach <= self.reach) {
            if reach == Reach::Preemptible {
                // From here on, tasks must end. The emptiest agents need the fewest.
                agents = self.sorted(agents, PlacementPolicy::Spread);
            }
            plan.reach = plan.reach.max(reach);
            let mut open = agents.clone();
            while !open.is_empty() {
                let most = match self.policy {
                    PlacementPolicy::Pack => left,
                    PlacementPolicy::Spread => (left / open.len() as u64).max(1),
                };
                open.retain(|at| {
                    if left == 0 || (reach == Reach::Free && self.inventory.lacks(*at, wanted)) {
                        return false;
                    }
                    let placed =
                        self.claim(*at, reach, &members.resources, most.min(left), plan).unwrap_or(0);
                    left -= placed;
                    placed == most
                });
                if left == 0 {
                    return true;
                }
            }
        }
        false
    }

    /// Adds up to `most` members on an agent to a plan. Returns their number, if any fit.
    fn claim(
        &self,
        at: usize,
        reach: Reach,
        member: &Resources,
        most: u64,
        plan: &mut GangPlan,
    ) -> Option<u64> {
        let agent = &self.inventory.agents[at];
        let role = &self.id.role;
        let mut supply = self.supply(agent, reach);
        let master = self.master;
        if !master.gangs.holds.is_empty() {
            supply -= &master.gangs.left_to_holds(&master.ranking(), self.id, &master.agents()[&agent.id]);
        }
        if supply.iter().any(|one| one.reservations.len() > 1) {
            let accepted = SpecialResources::accepted_by(&master.frameworks()[&self.id.framework_id].info);
            supply = supply.filtered(|one| accepted.allow(one));
        }
        if let Some(own) = plan.claims.get(&at) {
            supply -= own;
        }
        let count = member.iter().map(|wanted| copies(&supply, wanted, role)).min()?.min(most);
        if count == 0 || !self.master.allocator.admits(&self.id.framework_id, role, &agent.id) {
            return None;
        }
        let query = (supply, member.clone(), count);
        let found = match plan.last_search.take() {
            Some(last) if last.query == query => last.found,
            _ => query.0.find(&member.iter().map(|wanted| multiplied(wanted, count)).collect(), role)?,
        };
        *plan.claims.entry(at).or_default() += &found;
        plan.last_search = Some(Search { query, found });
        Some(count)
    }

    /// Returns the resources of an agent within a reach that no earlier gang claims.
    fn supply(&self, agent: &AgentSupply, reach: Reach) -> Resources {
        self.inventory.count_steps(1);
        let supply = match reach {
            Reach::Free => return agent.free.clone(),
            Reach::Total => self.master.agents()[&agent.id].info.resources.clone(),
            Reach::Leaving | Reach::Preemptible => {
                let leaving = || {
                    self.inventory.leaving.get_or_init(|| self.master.ranking().agents_with_leaving_tasks())
                };
                let mut supply = agent.unused.clone();
                if reach == Reach::Preemptible || leaving().contains(&agent.id) {
                    let agent = &self.master.agents()[&agent.id];
                    self.inventory.count_steps(agent.tasks.len());
                    let ranking = self.master.ranking();
                    let tasks = ranking.evictable_tasks(self.id, agent);
                    let within = tasks.filter(|one| reach == Reach::Preemptible || one.is_leaving());
                    within.for_each(|record| supply += &record.task.resources);
                }
                supply
            }
        };
        supply - agent.claimed.clone()
    }

    /// Returns why quotas would never let the gang complete a plan.
    fn quota_denial(&self, plan: &GangPlan) -> Option<Withheld> {
        if self.master.quotas().is_empty() {
            return None;
        }
        let mut more = Resources::new();
        let mut released = Resources::new();
        for (at, claim) in &plan.claims {
            let AgentSupply { id, unused, .. } = &self.inventory.agents[*at];
            let agent = &self.master.agents()[id];
            let missing = self.gang.missing_part(&self.master.offers, id, claim);
            more += &missing;
            released += missing - (unused.clone() - agent.offered.clone());
        }
        self.master.allocator.denied_by_quotas(&self.id.role, &more, &released)
    }
}

/// Returns how often a supply can contain a resource. Ports and other items exist once on each agent.
fn copies(supply: &Resources, wanted: &Resource, role: &Role) -> u64 {
    let Value::Scalar(amount) = wanted.value else { return 1 };
    let usable = |have: &Resource| {
        let is_named = wanted.reservations.is_empty() || wanted.reservations == have.reservations;
        let is_plain = !have.revocable && have.disk.is_none();
        match have.value {
            Value::Scalar(amount) if is_named && is_plain && have.allocatable_to(role) => amount.millis(),
            _ => 0,
        }
    };
    supply.iter().filter(|have| have.name == wanted.name).map(usable).sum::<u64>() / amount.millis()
}

fn multiplied(resource: &Resource, count: u64) -> Resource {
    let mut resource = resource.clone();
    if let Value::Scalar(amount) = &mut resource.value {
        *amount = Scalar::from_millis(amount.millis() * count);
    }
    resource
}
