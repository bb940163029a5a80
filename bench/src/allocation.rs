//! B1, B2 and B3: cycles of the allocator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocator::{Allocator, AllocatorConfig, FrameworkDemand, Grant, Hierarchical};
use libactor::{Clock, Time};
use protocol::{AgentId, FrameworkId, Resources, Role, Scalar};
use registry::{Amounts, Quota};

use crate::measurement::{Measurement, Results};
use crate::measurement::{median, millis};
use crate::setup::Scale;

/// Resources of each agent.
const AGENT: &str = "cpus:24;mem:4096;disk:4096;ports:[31000-32000]";
const FRAMEWORKS_PER_ROLE: usize = 10;
const ROUNDS: usize = 7;
/// Number of times that the sizes of B1 take turns. One series of cycles is shorter than most disturbances of a shared machine.
const SERIES: usize = 15;

/// An allocator with a number of agents and frameworks.
struct Bench {
    allocator: Hierarchical,
    clock: Clock,
    now: Time,
}

impl Bench {
    fn new(agents: usize) -> Self {
        let mut allocator = Hierarchical::new(AllocatorConfig::default(), 1);
        for agent in 0..agents {
            let id = AgentId::from(format!("6a9d0d6e-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S{agent}"));
            allocator.add_agent(&id, agent_resources(), &BTreeMap::new());
        }
        Self { allocator, clock: Clock::real(), now: Time::default() }
    }

    /// Adds frameworks, and returns the time that the allocator has needed for that.
    fn add_frameworks(&mut self, frameworks: usize, per_role: usize) -> Duration {
        let describe = |framework| {
            let id = FrameworkId::from(format!("6a9d0d6e-2f0a-4d2c-8f3c-1d6f1e1c2b3a-{framework:04}"));
            let roles = BTreeSet::from([role(framework / per_role)]);
            (id, FrameworkDemand { roles, active: true, ..FrameworkDemand::default() })
        };
        let all: Vec<_> = (0..frameworks).map(describe).collect();
        let add = |bench: &mut Self| {
            all.into_iter()
                .for_each(|(id, demand)| bench.allocator.add_framework(&id, demand, &BTreeMap::new()));
        };
        self.time(add).0
    }

    fn time<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> (Duration, T) {
        let start = self.clock.now();
        let result = work(self);
        (self.clock.now().since(start), result)
    }

    fn cycle(&mut self) -> (Duration, Vec<Grant>) {
        self.now = self.now + Duration::from_secs(1);
        self.time(|bench| bench.allocator.allocate(bench.now, bench.now))
    }

    /// Returns the offers to the allocator. `refuse` is the duration of a filter.
    fn decline(&mut self, grants: Vec<Grant>, refuse: Option<Duration>) {
        for Grant { framework_id, role, agent_id, resources } in grants {
            self.allocator.recover(self.now, &framework_id, &role, &agent_id, &resources, refuse);
        }
    }

    /// Returns the median time in which all agents are offered, and that of a cycle without changes.
    fn cycles(&mut self) -> (Duration, Duration) {
        let mut full = Vec::new();
        let mut idle = Vec::new();
        for _ in 0..ROUNDS {
            let (time, grants) = self.cycle();
            full.push(time);
            idle.push(self.cycle().0);
            self.decline(grants, None);
        }
        (median(full), median(idle))
    }
}

fn role(number: usize) -> Role {
    Role::from(format!("role{number}"))
}

/// Returns the resources of an agent. As in a real cluster, agents share no memory.
fn agent_resources() -> Resources {
    AGENT.parse().expect("the resources must be valid")
}

/// Offers all agents by two-level DRF without incremental state: for each agent, it computes the shares of all roles, then those
/// of the first role's frameworks. It has no quotas, filters and reservations.
fn naive_cycle(agents: &[Resources], frameworks: usize) -> Vec<(usize, Resources)> {
    let amounts =
        |resources: &Resources| ["cpus", "mem", "disk"].map(|name| resources.scalar(name).millis() as f64);
    let total = amounts(&agents.iter().sum());
    let grant = |clients: &mut [[f64; 3]], granted: [f64; 3]| {
        let shares = clients.iter().map(|has| (0..3).map(|name| has[name] / total[name]).fold(0.0, f64::max));
        let first = shares.enumerate().min_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |(client, _)| client);
        (0..3).for_each(|name| clients[first][name] += granted[name]);
        first
    };
    let mut roles = vec![[0.0; 3]; frameworks / FRAMEWORKS_PER_ROLE];
    let mut members = vec![[[0.0; 3]; FRAMEWORKS_PER_ROLE]; roles.len()];
    let offer = |agent: &Resources| {
        let granted = amounts(agent);
        let role = grant(&mut roles, granted);
        (role * FRAMEWORKS_PER_ROLE + grant(&mut members[role], granted), agent.clone())
    };
    agents.iter().map(offer).collect()
}

/// B1: offers all agents.
pub(super) fn run_cycles(scale: Scale) -> Results {
    let sizes: &[(usize, usize)] = match scale {
        Scale::Quick => &[(1_000, 100), (10_000, 1_000)],
        Scale::Full => &[(1_000, 100), (5_000, 500), (10_000, 1_000), (20_000, 2_000), (50_000, 6_000)],
    };
    let cluster = |(agents, frameworks): &(usize, usize)| {
        let mut bench = Bench::new(*agents);
        bench.add_frameworks(*frameworks, FRAMEWORKS_PER_ROLE);
        (bench, Vec::new())
    };
    let mut clusters: Vec<_> = sizes.iter().map(cluster).collect();
    for _ in 0..SERIES {
        clusters.iter_mut().for_each(|(bench, series)| series.push(bench.cycles()));
    }
    let mut results = Vec::new();
    for ((agents, frameworks), (mut bench, series)) in sizes.iter().copied().zip(clusters) {
        let params = format!("{agents} agents, {frameworks} frameworks");
        let (full, idle): (Vec<_>, Vec<_>) = series.into_iter().unzip();
        let fastest = full.iter().copied().min().unwrap_or_default();
        let all: Vec<Resources> = (0..agents).map(|_| agent_resources()).collect();
        let naive = (0..ROUNDS)
            .map(|_| bench.time(|_| std::hint::black_box(naive_cycle(&all, frameworks))).0)
            .collect();
        for (metric, time) in [
            ("all agents are offered", median(full)),
            ("all agents are offered, in the fastest series", fastest),
            ("nothing has changed", median(idle)),
            ("naive allocator", median(naive)),
        ] {
            results.push(Measurement::new("B1", params.clone(), metric, millis(time), "ms"));
        }
    }
    Ok(results)
}

/// B2: many roles with quotas.
pub(super) fn run_quotas(scale: Scale) -> Results {
    let count = if scale == Scale::Quick { 1_000 } else { 3_000 };
    let params = format!("{count} agents, roles and frameworks");
    let amounts = |cpus| Amounts::from([("cpus".to_owned(), Scalar::from_units(cpus))]);
    let quota = Quota { guarantees: amounts(12), limits: amounts(24) };
    let quotas = (0..count).map(|number| (role(number), quota.clone())).collect();
    let mut sets = Vec::new();
    let mut adds = Vec::new();
    let mut bench = Bench::new(0);
    for _ in 0..ROUNDS {
        bench = Bench::new(count);
        sets.push(bench.time(|bench| bench.allocator.set_quotas(&quotas)).0);
        adds.push(bench.add_frameworks(count, 1));
    }
    let set = median(sets);
    let add = median(adds);
    let (full, idle) = bench.cycles();
    let result = |metric: &str, time| Measurement::new("B2", params.clone(), metric, millis(time), "ms");
    Ok(vec![
        result("set all quotas", set),
        result("add all frameworks", add),
        result("all agents are offered", full),
        result("nothing has changed", idle),
    ])
}

/// B3: half of the frameworks decline all offers.
pub(super) fn run_filters(scale: Scale) -> Results {
    let (agents, frameworks) = if scale == Scale::Quick { (5_000, 500) } else { (50_000, 6_000) };
    let params = format!("{agents} agents, {frameworks} frameworks");
    let [mut plain, mut bench] = [(); 2].map(|()| {
        let mut bench = Bench::new(agents);
        bench.add_frameworks(frameworks, FRAMEWORKS_PER_ROLE);
        bench
    });
    for _ in 0..3 {
        let (_, grants) = bench.cycle();
        let declines = |grant: &Grant| grant.framework_id.as_str().ends_with(['0', '2', '4', '6', '8']);
        let (declined, others) = grants.into_iter().partition(declines);
        bench.decline(declined, Some(Duration::from_secs(3600)));
        bench.decline(others, None);
    }
    // Both take turns, so that they meet the same conditions.
    let (without, with) = (0..ROUNDS).map(|_| (plain.cycles().0, bench.cycles().0)).unzip();
    let without = median(without);
    let with = median(with);
    Ok(vec![
        Measurement::new("B3", params.clone(), "without filters", millis(without), "ms"),
        Measurement::new("B3", params, "half of the frameworks have declined offers", millis(with), "ms"),
    ])
}
