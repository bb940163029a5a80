//! The order of roles, frameworks and agents.

use std::cmp::Reverse;

use proptest::prelude::*;

use super::*;
use crate::{PlacementPolicy, SortOrder, SortedClient};

const ROLES: [&str; 6] = ["a", "b", "c", "a/x", "a/y", "b/x"];
/// Number of the first roles, which have no parents. A tree without others has a loop of its own.
const TOP_LEVEL: usize = 3;

/// Returns the framework whose turn it is, computed from nothing. Each framework is given as its role, its priority, its CPUs
/// and its number of grants; each role as its weight and its priority.
fn naive_first(frameworks: &[(Role, i32, u64, u64)], settings: &BTreeMap<Role, (u64, i32)>) -> usize {
    let key = |name: String, (weight, priority): (u64, i32), counts: &dyn Fn(usize) -> bool| {
        let members = (0..frameworks.len()).filter(|at| counts(*at)).map(|at| &frameworks[at]);
        let (cpus, grants) = members.fold((0, 0), |sum, one| (sum.0 + one.2, sum.1 + one.3));
        (Reverse(priority), cpus * 6 / weight, grants, name)
    };
    let path = |at: &usize| {
        let (role, priority, ..) = &frameworks[*at];
        let mut keys = vec![
            key(format!("f{at}"), (1, *priority), &|other| other == *at),
            key(".".into(), (1, 0), &|other| frameworks[other].0 == *role),
        ];
        for role in role.with_ancestors() {
            keys.push(key(role.to_string(), settings[&role], &|other| frameworks[other].0.is_in(&role)));
        }
        keys.reverse();
        keys
    };
    (0..frameworks.len()).min_by_key(path).unwrap()
}

/// Runs one cycle for each entry of `cycles`: the CPUs of its new agents, and whether its offers are declined.
fn check_order(members: &[(usize, i32)], settings: &[(u64, i32)], cycles: &[(Vec<u64>, bool)]) {
    let settings: BTreeMap<Role, _> =
        ROLES.map(Role::from).into_iter().zip(settings.iter().copied()).collect();
    let priorities = settings.iter().map(|(role, one)| (role.clone(), one.1)).collect();
    let config = AllocatorConfig { priorities, ..AllocatorConfig::default() };
    let mut bench = Bench::with(config.clone());
    bench.0.set_weights(&settings.iter().map(|(role, one)| (role.clone(), one.0 * 1000)).collect());
    let mut frameworks = Vec::new();
    for (at, (role, priority)) in members.iter().enumerate() {
        let demand = FrameworkDemand { priority: *priority, ..demand(&[ROLES[*role]]) };
        bench.0.add_framework(&format!("f{at}").into(), demand, &BTreeMap::new());
        frameworks.push((Role::from(ROLES[*role]), *priority, 0, 0));
    }
    for (cycle, (agents, are_declined)) in cycles.iter().enumerate() {
        for (number, cpus) in agents.iter().enumerate() {
            bench.agent(&format!("a{cycle}-{number}"), &format!("cpus:{cpus}"));
        }
        let before: Vec<u64> = frameworks.iter().map(|one| one.2).collect();
        for Grant { framework_id, role, agent_id, resources } in bench.grants(0) {
            let first = naive_first(&frameworks, &settings);
            assert_eq!(framework_id.as_str(), format!("f{first}"));
            assert!(
                !frameworks.iter().any(|one| config.outranks((&one.0, one.1), (&role, frameworks[first].1)))
            );
            frameworks[first].2 += resources.cpus().millis();
            frameworks[first].3 += 1;
            if *are_declined {
                bench.0.recover(at(0), &framework_id, &role, &agent_id, &resources, None);
            }
        }
        if *are_declined {
            frameworks.iter_mut().zip(before).for_each(|(one, cpus)| one.2 = cpus);
        }
    }
}

fn priority() -> impl Strategy<Value = i32> {
    prop_oneof![5 => Just(0), 1 => -1..2]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn incremental_order_equals_the_naive_one(
        members in prop_oneof![Just(TOP_LEVEL), Just(ROLES.len())]
            .prop_flat_map(|roles| prop::collection::vec((0..roles, priority()), 1..9)),
        settings in prop::collection::vec((1..4_u64, priority()), ROLES.len()),
        cycles in prop::collection::vec((prop::collection::vec(1..9_u64, 1..20), any::<bool>()), 1..8),
    ) {
        check_order(&members, &settings, &cycles);
    }
}

#[test]
fn placement_orders_the_offers() {
    for (policy, expected) in
        [(PlacementPolicy::Pack, ["1", "2", "3"]), (PlacementPolicy::Spread, ["3", "2", "1"])]
    {
        let mut bench =
            Bench::with(AllocatorConfig { placement: Some(policy), ..AllocatorConfig::default() });
        bench.framework("f", &["*"]);
        ["2", "3", "1"].into_iter().for_each(|cpus| bench.agent(cpus, &format!("cpus:{cpus}")));
        assert_eq!(bench.grants(0).iter().map(|grant| grant.agent_id.as_str()).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn custom_keys_may_fall_with_a_grant() {
    #[derive(Debug)]
    struct LargestFirst;
    impl SortOrder for LargestFirst {
        fn name(&self) -> &str {
            "largest_first"
        }
        fn key(&self, client: &SortedClient<'_>) -> u32 {
            1_000_000 - client.share as u32
        }
    }
    let role_sorter = SorterKind::Custom(&LargestFirst);
    let mut bench = Bench::with(AllocatorConfig { role_sorter, ..AllocatorConfig::default() });
    bench.framework("f", &["a"]);
    bench.framework("g", &["b"]);
    ["x", "y", "z"].into_iter().for_each(|agent| bench.agent(agent, "cpus:1"));
    assert_eq!(bench.allocate(0), ["f a x cpus:1", "f a y cpus:1", "f a z cpus:1"]);
}
