//! Compares the allocator with a simple model under random calls.

mod quota;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use proptest::prelude::*;
use protocol::{
    AgentId, AgentInfo, AttributeConstraint, FaultDomain, FrameworkId, OfferConstraints, Predicate,
    Resources, Role, Scalar, Selector,
};

use super::config::is_enough;
use protocol::{Amounts, Quota};

use super::{
    Allocator, AllocatorConfig, CompiledConstraints, FrameworkDemand, Grant, Hierarchical, Quantities,
    Withheld,
};

const FRAMEWORKS: u8 = 4;
const AGENTS: u8 = 4;
const ROLES: [&str; 4] = ["*", "a", "a/b", "c"];
const TOTALS: [&str; 5] = [
    "cpus:4;mem:256;ports:[1-9]",
    "cpus:2;mem:64;cpus(a):1;mem(a):32",
    "cpus:1;cpus(a/b):1;cpus(c):0.5;gpus:1",
    "cpus:0.005;mem:16",
    "cpus:8;mem:100;licences:3",
];

#[derive(Clone, Debug)]
enum Step {
    AddFramework(u8, FrameworkDemand),
    UpdateFramework(u8, FrameworkDemand),
    RemoveFramework(u8),
    AddAgent(u8, usize, Option<(u8, usize)>),
    UpdateAgent(u8, usize),
    /// Sets the only attribute of an agent, and whether it is in another region.
    DescribeAgent(u8, bool, bool),
    SetAgentActive(u8, bool),
    RemoveAgent(u8),
    /// Releases this many quarters of the n-th allocation.
    Recover(usize, u64, Option<u64>),
    Suppress(u8, BTreeSet<Role>),
    Revive(u8, BTreeSet<Role>),
    Weigh(usize, u64),
    SetQuota(usize, Quota),
    Allocate(u64),
}

fn roles() -> impl Strategy<Value = BTreeSet<Role>> {
    proptest::sample::subsequence(ROLES.to_vec(), 0..=ROLES.len())
        .prop_map(|names| names.into_iter().map(Role::from).collect())
}

/// Constraints for one of the roles: an attribute that the agents must or must not have.
fn constraints(roles: &BTreeSet<Role>, which: Option<(usize, bool)>) -> Arc<CompiledConstraints> {
    let constrained = which.and_then(|(role, exists)| Some((roles.iter().nth(role)?.clone(), exists)));
    let source = constrained.map(|(role, exists)| {
        let predicate = if exists { Predicate::Exists } else { Predicate::NotExists };
        (role, vec![vec![AttributeConstraint { selector: Selector::Attribute("ssd".into()), predicate }]])
    });
    let source = OfferConstraints(source.into_iter().collect());
    Arc::new(CompiledConstraints::new(source, roles, &Default::default()).unwrap())
}

/// An own minimum for one of the roles: two CPUs, very little memory, or anything.
fn minimum() -> impl Strategy<Value = Option<(usize, Vec<Quantities>)>> {
    let least = prop_oneof![
        Just(vec![Quantities::from([("cpus", Scalar::from_units(2))])]),
        Just(vec![Quantities::from([("mem", Scalar::from_millis(1))])]),
        Just(vec![]),
    ];
    proptest::option::weighted(0.3, (0..ROLES.len(), least))
}

fn demand() -> impl Strategy<Value = FrameworkDemand> {
    let constrained = proptest::option::of((0..ROLES.len(), any::<bool>()));
    let flags = (any::<bool>(), proptest::bool::weighted(0.8), any::<bool>());
    (roles(), roles(), flags, constrained, minimum()).prop_map(
        |(roles, suppressed, (gpus, active, region_aware), constrained, minimum)| {
            let suppressed = suppressed.intersection(&roles).take(1).cloned().collect();
            let constraints = constraints(&roles, constrained);
            let minimums = minimum.into_iter().map(|(role, least)| (ROLES[role].into(), least)).collect();
            FrameworkDemand {
                roles,
                suppressed,
                gpus,
                active,
                constraints,
                minimums,
                region_aware,
                ..Default::default()
            }
        },
    )
}

fn description(ssd: bool, is_remote: bool) -> AgentInfo {
    let region = if is_remote { "away" } else { "home" };
    AgentInfo {
        domain: Some(FaultDomain { region: region.into(), zone: "z".into() }),
        hostname: String::new(),
        port: 0,
        resources: Resources::new(),
        attributes: if ssd { "ssd:1".parse().unwrap() } else { Default::default() },
        id: None,
    }
}

fn quota() -> impl Strategy<Value = Quota> {
    let amounts = |most: u64| {
        let amount = proptest::option::of((0..most).prop_map(|halves| Scalar::from_millis(halves * 500)));
        (amount.clone(), amount).prop_map(|(cpus, licences)| -> Amounts {
            let all = [("cpus", cpus), ("licences", licences)].into_iter();
            all.filter_map(|(name, amount)| Some((name.to_owned(), amount?))).collect()
        })
    };
    (amounts(8), amounts(16)).prop_map(|(guarantees, limits)| Quota { guarantees, limits })
}

fn step() -> impl Strategy<Value = Step> {
    let used = proptest::option::weighted(0.3, (0..FRAMEWORKS, 0..ROLES.len()));
    prop_oneof![
        3 => (0..FRAMEWORKS, demand()).prop_map(|(f, d)| Step::AddFramework(f, d)),
        2 => (0..FRAMEWORKS, demand()).prop_map(|(f, d)| Step::UpdateFramework(f, d)),
        1 => (0..FRAMEWORKS).prop_map(Step::RemoveFramework),
        4 => (0..AGENTS, 0..TOTALS.len(), used).prop_map(|(a, t, used)| Step::AddAgent(a, t, used)),
        1 => (0..AGENTS, 0..TOTALS.len()).prop_map(|(a, t)| Step::UpdateAgent(a, t)),
        1 => (0..AGENTS, any::<bool>()).prop_map(|(a, active)| Step::SetAgentActive(a, active)),
        2 => (0..AGENTS, any::<bool>(), any::<bool>()).prop_map(|(a, s, r)| Step::DescribeAgent(a, s, r)),
        1 => (0..AGENTS).prop_map(Step::RemoveAgent),
        9 => (any::<usize>(), 1..=4u64, proptest::option::of(0..8u64)).prop_map(|(n, q, r)| Step::Recover(n, q, r)),
        1 => (0..FRAMEWORKS, roles()).prop_map(|(f, r)| Step::Suppress(f, r)),
        1 => (0..FRAMEWORKS, roles()).prop_map(|(f, r)| Step::Revive(f, r)),
        1 => (0..ROLES.len(), 0..3000u64).prop_map(|(r, w)| Step::Weigh(r, w)),
        2 => (1..ROLES.len(), quota()).prop_map(|(role, quota)| Step::SetQuota(role, quota)),
        6 => (0..3u64).prop_map(Step::Allocate),
    ]
}

fn framework_id(number: u8) -> FrameworkId {
    format!("f{number}").into()
}

fn agent_id(number: u8) -> AgentId {
    format!("a{number}").into()
}

struct Filter {
    framework: FrameworkId,
    role: Role,
    agent: AgentId,
    rejected: Resources,
    until: Time,
}

#[derive(Default)]
struct Model {
    now: Time,
    demands: BTreeMap<FrameworkId, FrameworkDemand>,
    agents: BTreeMap<AgentId, (Resources, bool)>,
    /// Agents that were described. The others are not excluded.
    descriptions: BTreeMap<AgentId, AgentInfo>,
    allocated: BTreeMap<(AgentId, FrameworkId, Role), Resources>,
    filters: Vec<Filter>,
    quotas: BTreeMap<Role, Quota>,
}

impl Model {
    fn free(&self, agent: &AgentId) -> Resources {
        let mut free = self.agents[agent].0.clone();
        for ((on, _, _), resources) in &self.allocated {
            if on == agent {
                free -= resources;
            }
        }
        free
    }

    #[expect(clippy::too_many_lines, reason = "one arm a step")]
    fn apply(&mut self, step: &Step, real: &mut Hierarchical) {
        match step.clone() {
            Step::AddFramework(number, demand) => {
                real.add_framework(&framework_id(number), demand.clone(), &BTreeMap::new());
                self.set_demand(framework_id(number), demand);
            }
            Step::UpdateFramework(number, demand) => {
                real.update_framework(&framework_id(number), demand.clone());
                if self.demands.contains_key(&framework_id(number)) {
                    self.set_demand(framework_id(number), demand);
                }
            }
            Step::RemoveFramework(number) => {
                let id = framework_id(number);
                real.remove_framework(&id);
                self.demands.remove(&id);
                self.allocated.retain(|(_, framework, _), _| *framework != id);
                self.filters.retain(|filter| filter.framework != id);
            }
            Step::AddAgent(number, total, used) => {
                self.remove_agent(&agent_id(number));
                let total: Resources = TOTALS[total].parse().unwrap();
                let used =
                    used.map(|(f, role)| ((framework_id(f), ROLES[role].into()), "cpus:3".parse().unwrap()));
                let used: BTreeMap<(FrameworkId, Role), Resources> = used.into_iter().collect();
                real.add_agent(&agent_id(number), total.clone(), &used);
                self.agents.insert(agent_id(number), (total, true));
                for ((framework, role), resources) in used {
                    self.allocated.insert((agent_id(number), framework, role), resources);
                }
            }
            Step::UpdateAgent(number, total) => {
                let total: Resources = TOTALS[total].parse().unwrap();
                real.update_agent(&agent_id(number), total.clone());
                if let Some(agent) = self.agents.get_mut(&agent_id(number)) {
                    agent.0 = total;
                    self.filters.retain(|filter| filter.agent != agent_id(number));
                }
            }
            Step::DescribeAgent(number, ssd, is_remote) => {
                real.describe_agent(&agent_id(number), Arc::new(description(ssd, is_remote)));
                if self.agents.contains_key(&agent_id(number)) {
                    self.descriptions.insert(agent_id(number), description(ssd, is_remote));
                }
            }
            Step::SetAgentActive(number, active) => {
                real.set_agent_active(&agent_id(number), active);
                if let Some(agent) = self.agents.get_mut(&agent_id(number)) {
                    agent.1 = active;
                }
            }
            Step::RemoveAgent(number) => {
                real.remove_agent(&agent_id(number));
                self.remove_agent(&agent_id(number));
            }
            Step::Recover(which, quarters, refuse) => self.recover(real, which, quarters, refuse),
            Step::Suppress(number, roles) => {
                real.suppress(&framework_id(number), &roles);
                if let Some(demand) = self.demands.get_mut(&framework_id(number)) {
                    let meant = demand.roles.iter().filter(|role| roles.is_empty() || roles.contains(role));
                    demand.suppressed.extend(meant.cloned());
                }
            }
            Step::Revive(number, roles) => {
                let id = framework_id(number);
                real.revive(&id, &roles);
                let meant = |role: &Role| roles.is_empty() || roles.contains(role);
                if let Some(demand) = self.demands.get_mut(&id) {
                    demand.suppressed.retain(|role| !meant(role));
                    self.filters.retain(|filter| filter.framework != id || !meant(&filter.role));
                }
            }
            Step::Weigh(role, weight) => real.set_weights(&BTreeMap::from([(ROLES[role].into(), weight)])),
            Step::SetQuota(role, quota) => {
                self.set_quota(ROLES[role].into(), quota);
                real.set_quotas(&self.quotas);
            }
            Step::Allocate(seconds) => {
                self.now = self.now + Duration::from_secs(seconds);
                let grants = real.allocate(self.now, self.now);
                self.check_grants(real, grants);
            }
        }
    }

    fn set_demand(&mut self, id: FrameworkId, demand: FrameworkDemand) {
        self.filters.retain(|filter| {
            filter.framework != id || (demand.active && demand.roles.contains(&filter.role))
        });
        self.demands.insert(id, demand);
    }

    fn remove_agent(&mut self, id: &AgentId) {
        self.agents.remove(id);
        self.descriptions.remove(id);
        self.allocated.retain(|(agent, _, _), _| agent != id);
        self.filters.retain(|filter| filter.agent != *id);
    }

    fn recover(&mut self, real: &mut Hierarchical, which: usize, quarters: u64, refuse: Option<u64>) {
        if self.allocated.is_empty() {
            return;
        }
        let ((agent, framework, role), held) =
            self.allocated.iter().nth(which % self.allocated.len()).expect("one of them");
        let agent = agent.clone();
        let framework = framework.clone();
        let role = role.clone();
        let mut left = held.clone();
        let part = |resource: &protocol::Resource| {
            let mut resource = resource.clone();
            if let protocol::resources::Value::Scalar(amount) = resource.value {
                let step = if &*resource.name == "gpus" { 1000 } else { 1 };
                let part = amount.millis() * quarters / 4 / step * step;
                resource.value = protocol::resources::Value::Scalar(protocol::Scalar::from_millis(part));
            }
            resource
        };
        let given: Resources = held.iter().map(part).collect();
        left -= &given;
        let key = (agent.clone(), framework.clone(), role.clone());
        if left.is_empty() {
            self.allocated.remove(&key);
        } else {
            self.allocated.insert(key, left);
        };
        real.recover(self.now, &framework, &role, &agent, &given, refuse.map(Duration::from_secs));
        let demand = self.demands.get(&framework);
        if let Some(refuse) = refuse.filter(|refuse| *refuse > 0 && !given.is_empty())
            && demand.is_some_and(|demand| demand.active && demand.roles.contains(&role))
        {
            let until = self.now + Duration::from_secs(refuse);
            self.filters.push(Filter { framework, role, agent, rejected: given, until });
        }
    }

    /// Returns why an agent's resources are not offered to a framework in a role, or `NotItsTurn`.
    fn withheld(&self, framework: &FrameworkId, role: &Role, agent: &AgentId) -> Withheld {
        let Some(demand) = self.demands.get(framework).filter(|demand| demand.active) else {
            return Withheld::Inactive;
        };
        if !demand.roles.contains(role) || demand.suppressed.contains(role) {
            return Withheld::Suppressed;
        }
        let Some((total, _)) = self.agents.get(agent).filter(|(_, active)| *active) else {
            return Withheld::AgentInactive;
        };
        if total.gpus().millis() > 0 && !demand.gpus {
            return Withheld::NeedsGpuCapability;
        }
        let info = self.descriptions.get(agent);
        let domain = info.and_then(|info| info.domain.as_ref());
        if !demand.region_aware && domain.is_some_and(|domain| domain.region == "away") {
            return Withheld::OtherRegion;
        }
        if info.is_some_and(|info| demand.constraints.exclude(role, info)) {
            return Withheld::Excluded;
        }
        let too_little = |resources: &Resources| match demand.minimums.get(role) {
            Some(least) => !is_enough(least, resources),
            None => resources.cpus().millis() < 10 && resources.mem().millis() < 32_000,
        };
        let free = self.free(agent).allocatable_to(role);
        let offered = self.part_for(role, agent);
        if too_little(&offered) {
            let reason = || self.quota_reason(role, &free);
            return if too_little(&free) { Withheld::TooLittle } else { reason() };
        }
        let filters = self.filters.iter().filter(|filter| {
            (&filter.framework, &filter.role, &filter.agent) == (framework, role, agent)
                && filter.until > self.now
                && filter.rejected.contains(&offered)
        });
        match filters.map(|filter| filter.until).max() {
            Some(until) => Withheld::Filtered { until },
            None => Withheld::NotItsTurn,
        }
    }

    fn check_grants(&mut self, real: &Hierarchical, grants: Vec<Grant>) {
        let before = self.excess();
        for Grant { framework_id, role, agent_id, resources } in grants {
            let free = self.free(&agent_id).allocatable_to(&role);
            if self.quotas.is_empty() {
                assert_eq!(self.withheld(&framework_id, &role, &agent_id), Withheld::NotItsTurn);
                assert_eq!(resources, free, "all that is free");
            }
            assert!(free.contains(&resources), "only what is free");
            *self.allocated.entry((agent_id, framework_id, role)).or_default() += &resources;
        }
        let after = self.excess();
        assert!(after.iter().all(|(kind, excess)| *excess <= before[kind]), "{before:?} {after:?}");
        for agent in self.agents.keys() {
            for framework in self.demands.keys() {
                for role in ROLES {
                    let withheld = self.withheld(framework, &role.into(), agent);
                    assert_ne!(withheld, Withheld::NotItsTurn, "{framework} {role} {agent} was missed");
                }
            }
        }
        self.check_reasons(real);
    }

    fn check_reasons(&self, real: &Hierarchical) {
        for agent in (0..AGENTS).map(agent_id) {
            for framework in (0..FRAMEWORKS).map(framework_id) {
                for role in ROLES.map(Role::from) {
                    let expected = self.withheld(&framework, &role, &agent);
                    let withheld =
                        real.withheld_on(self.now, &framework, &role, &Resources::new(), &[&agent]);
                    assert_eq!(withheld, [expected]);
                }
            }
        }
    }

    fn check(&self, real: &Hierarchical) {
        real.check();
        self.check_reasons(real);
        for agent in (0..AGENTS).map(agent_id) {
            let mine = self.allocated.iter().filter(|((on, _, _), _)| *on == agent);
            let mine: BTreeMap<_, _> =
                mine.map(|((_, f, r), resources)| ((f.clone(), r.clone()), resources.clone())).collect();
            assert_eq!(real.allocated(&agent), mine);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 50, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn allocator_matches_its_model(steps in proptest::collection::vec(step(), 1..80), seed in any::<u64>()) {
        let mut real = Hierarchical::new(AllocatorConfig { region: Some("home".into()), ..Default::default() }, seed);
        let mut model = Model::default();
        for step in &steps {
            model.apply(step, &mut real);
            model.check(&real);
        }
    }
}
