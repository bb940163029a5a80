//! Checks that the mirror always equals the machine.

use std::fmt::Write;

use access::Subject;
use libactor::{Machine, Random};
use protocol::messages::{AgentCall, Call};
use protocol::{Capability, Filters, FrameworkInfo, TaskState};

use super::*;
use crate::core::{Input, OperatorRequest, RequestId};
use crate::edge::test_cluster::TestCluster;
use registry::Drain;

/// Formats a snapshot. The role of a completed task depends on earlier views, so it is omitted.
fn observed(snapshot: &Snapshot) -> String {
    let mut text = String::new();
    let framework = |text: &mut String, view: &FrameworkView| {
        let FrameworkView { tasks, unreachable_tasks, completed_tasks, offers, executors, .. } = view;
        let unreachable_tasks: Vec<_> = unreachable_tasks.iter().collect();
        let ended: Vec<_> = completed_tasks.iter().map(|(id, view)| (id, &view.task)).collect();
        let ids = (&view.id, &view.info, &view.pid, view.recovered);
        let times = (view.registered_at, view.reregistered_at, view.unregistered_at);
        write!(text, "{ids:?} {times:?}").unwrap();
        writeln!(text, "\n  tasks {:?}", tasks.iter().collect::<Vec<_>>()).unwrap();
        writeln!(text, "  unreachable {unreachable_tasks:?}\n  completed {ended:?}").unwrap();
        writeln!(text, "  index {:?}", view.task_index).unwrap();
        writeln!(text, "  offers {:?}", offers.iter().collect::<Vec<_>>()).unwrap();
        writeln!(text, "  executors {:?}", executors.iter().collect::<Vec<_>>()).unwrap();
    };
    snapshot.frameworks.values().for_each(|view| framework(&mut text, view));
    text.push_str("completed\n");
    snapshot.completed_frameworks.iter().for_each(|view| framework(&mut text, view));
    snapshot.agents.values().for_each(|agent| writeln!(text, "{agent:?}").unwrap());
    let rest =
        (&snapshot.recovered_agents, snapshot.unreachable_agents, &snapshot.weights, &snapshot.maintenance);
    writeln!(text, "{rest:?} {:?}", snapshot.hosts).unwrap();
    text
}

fn check(cluster: &mut TestCluster) {
    cluster.master.check();
    let fresh = Mirror::new(&cluster.master, cluster.now);
    let expected = observed(&fresh.snapshot);
    let displayed = observed(&cluster.mirror.snapshot(&cluster.master, cluster.now));
    for (displayed, expected) in displayed.lines().zip(expected.lines()) {
        assert_eq!(displayed, expected);
    }
    assert_eq!(displayed, expected);
    let totals = *cluster.mirror.totals(&cluster.master);
    assert_eq!(totals, fresh.totals);
    let gauges: BTreeMap<_, _> = cluster.master.gauges().into_iter().collect();
    assert_eq!(gauges["slaves_active"], totals.active_agents as u64);
    assert_eq!(gauges["slaves_connected"], totals.connected_agents as u64);
    assert_eq!(gauges["frameworks_connected"], totals.connected_frameworks as u64);
    assert_eq!(gauges["tasks_unreachable"], totals.unreachable_tasks as u64);
    for (index, name) in totals::AMOUNTS.into_iter().enumerate() {
        let (total, used) = cluster.master.amounts(name);
        assert_eq!((total.millis(), used.millis()), (totals.total[0][index], totals.used[0][index]));
    }
}

fn step(cluster: &mut TestCluster, random: &mut Random) {
    let agent = random.below(cluster.agents.len() as u64) as usize;
    let framework = random.below(cluster.frameworks.len() as u64) as usize;
    match random.below(25) {
        0..=5 => {
            let executor = random.chance(300).then_some("e1");
            cluster.launch(framework, "cpus:0.5;mem:32", executor);
        }
        6..=10 => {
            let states = [TaskState::Running, TaskState::Finished, TaskState::Failed, TaskState::Starting];
            let state = states[random.below(4) as usize];
            cluster.update(agent, random.below(4) as usize, state);
        }
        11..=14 => cluster.acknowledge(framework),
        15 => {
            let offers = std::mem::take(&mut cluster.frameworks[framework].offers);
            let offer_ids = offers.into_iter().map(|offer| offer.id).collect();
            cluster.scheduler_call(framework, Call::Decline { offer_ids, filters: Filters::default() });
        }
        16 => cluster.reregister(agent, random.chance(500)),
        17 => {
            let pid = cluster.agents[agent].pid.clone();
            cluster.input(Input::Exited { pid });
        }
        18 if random.chance(200) => cluster.scheduler_call(framework, Call::Teardown),
        18 => cluster.resubscribe(framework),
        19 if random.chance(300) => {
            let pid = cluster.frameworks[framework].pid.clone();
            cluster.input(Input::Exited { pid });
        }
        19 => cluster.scheduler_call(framework, Call::Suppress { roles: Default::default() }),
        20 if cluster.frameworks.len() < 12 => cluster.add_framework(described(random)),
        20 if random.chance(100) => {
            let pid = cluster.agents[agent].pid.clone();
            cluster.agent_call(pid, AgentCall::Unregister);
        }
        21 if random.chance(60) => {
            let request = OperatorRequest::MarkAgentGone { agent_id: cluster.agent_id(agent) };
            cluster.input(Input::Operator { request_id: RequestId(1), subject: Subject::ADMIN, request });
            cluster.add_agent("cpus:4;mem:1024");
        }
        21 => {
            let weights = BTreeMap::from([(Role::from("a"), 1 + random.below(3000))]);
            let request = OperatorRequest::UpdateWeights { weights };
            cluster.input(Input::Operator { request_id: RequestId(2), subject: Subject::ADMIN, request });
        }
        22 if random.chance(300) => {
            let agent_id = cluster.agent_id(agent);
            let drain = Drain { max_grace_period: None, mark_gone: random.chance(100), drained: false };
            let request = match random.below(3) {
                0 => OperatorRequest::DeactivateAgent { agent_id },
                1 => OperatorRequest::DrainAgent { agent_id, drain },
                _ => OperatorRequest::ReactivateAgent { agent_id },
            };
            cluster.input(Input::Operator { request_id: RequestId(3), subject: Subject::ADMIN, request });
        }
        22 if random.chance(100) => {
            cluster.fail_over(random.next_u64());
            for framework in 0..cluster.frameworks.len() {
                cluster.resubscribe(framework);
            }
        }
        22 | 23 => cluster.pass(1),
        _ => cluster.pass(random.below(2000)),
    }
}

fn described(random: &mut Random) -> FrameworkInfo {
    let mut info = FrameworkInfo::new("f");
    if random.chance(500) {
        info.roles = ["a", "b/c"].map(Role::from).into();
        info.capabilities.insert(Capability::MultiRole);
    }
    if random.chance(500) {
        info.capabilities.insert(Capability::PartitionAware);
        info.checkpoint = true;
        info.failover_timeout = std::time::Duration::from_secs(1000);
    }
    info
}

/// Returns which kinds of entries the snapshot contains, so that the test can require each kind.
fn notes(snapshot: &Snapshot) -> [bool; 6] {
    let any = |has: fn(&FrameworkView) -> bool| snapshot.frameworks.values().any(|view| has(view));
    [
        any(|view| !view.tasks.is_empty()),
        any(|view| !view.unreachable_tasks.is_empty()),
        any(|view| !view.completed_tasks.is_empty()),
        any(|view| !view.executors.is_empty()),
        any(|view| !view.offers.is_empty()),
        !snapshot.completed_frameworks.is_empty(),
    ]
}

#[test]
fn mirror_follows_the_machine() {
    let mut happened = [0; 6];
    for seed in 0..30 {
        let mut random = Random::new(seed);
        let mut cluster = TestCluster::new(seed);
        for _ in 0..3 {
            cluster.add_agent("cpus:4;mem:1024;cpus(a):1;ports:[1-9]");
            cluster.add_framework(described(&mut random));
        }
        let mut old = Vec::new();
        for number in 0..300 {
            step(&mut cluster, &mut random);
            if random.chance(300) {
                check(&mut cluster);
            }
            if number % 100 == 50 {
                let snapshot = cluster.mirror.snapshot(&cluster.master, cluster.now);
                for (count, noted) in happened.iter_mut().zip(notes(&snapshot)) {
                    *count += usize::from(noted);
                }
                old.push((observed(&snapshot), snapshot));
            }
            cluster.mirror.sync_if_many(&cluster.master);
        }
        check(&mut cluster);
        for (then, snapshot) in old {
            assert_eq!(observed(&snapshot), then, "what was taken stays as it was");
        }
    }
    assert!(happened.iter().all(|count| *count >= 5), "{happened:?}");
}

#[test]
fn usage_matches_the_agents() {
    for seed in 0..10 {
        let mut random = Random::new(seed);
        let mut cluster = TestCluster::new(seed);
        for _ in 0..3 {
            cluster.add_agent("cpus:4;mem:1024;ports:[1-9]");
            cluster.add_framework(described(&mut random));
        }
        for _ in 0..200 {
            step(&mut cluster, &mut random);
            let snapshot = cluster.mirror.snapshot(&cluster.master, cluster.now);
            for agent in snapshot.agents.values() {
                let usage = snapshot.usage(&agent.id);
                let sum = |parts: &BTreeMap<Role, protocol::Resources>| parts.values().sum();
                assert_eq!(
                    (sum(&usage.used), sum(&usage.offered)),
                    (agent.used.clone(), agent.offered.clone())
                );
                let requested =
                    crate::edge::usage::AgentUsage::of(&cluster.master, &cluster.master.agents()[&agent.id]);
                assert_eq!((&requested.used, &requested.offered), (&usage.used, &usage.offered));
            }
        }
    }
}

/// Returns the mirror of a large cluster, with one task many times.
fn large(agents: usize, tasks: usize) -> Mirror {
    let mut cluster = TestCluster::new(1);
    cluster.add_agent("cpus:64;mem:65536");
    cluster.add_framework(FrameworkInfo::new("f"));
    cluster.pass(1);
    cluster.launch(0, "cpus:0.1;mem:1", None);
    let Snapshot { agents: some, frameworks, .. } = cluster.mirror.snapshot(&cluster.master, cluster.now);
    let agent = some.values().next().expect("one").clone();
    let framework = frameworks.values().next().expect("one").clone();
    let task = framework.tasks.values().next().expect("one").clone();
    for number in 0..agents {
        cluster.mirror.snapshot.agents.insert(AgentId::from(format!("A{number}")), agent.clone());
    }
    let framework = cluster.mirror.snapshot.frameworks.get_mut(&framework.id).expect("one");
    let view = Arc::make_mut(framework);
    for number in 0..tasks {
        view.tasks.insert(TaskId::from(format!("T{number}")), task.clone());
    }
    cluster.mirror
}

#[test]
#[ignore = "benchmark: needs an idle machine"]
fn snapshot_of_a_large_cluster_takes_less_than_a_millisecond() {
    let mut mirror = large(50_000, 250_000);
    let cluster = TestCluster::new(1);
    let clock = libactor::Clock::real();
    let mut fastest = std::time::Duration::MAX;
    for number in 0..20 {
        let before = clock.now();
        let snapshot = mirror.snapshot(&cluster.master, cluster.now);
        // A change during a read copies only the affected chunks.
        let id = mirror.snapshot.frameworks.iter().next().expect("one").0.clone();
        let view = Arc::make_mut(mirror.snapshot.frameworks.get_mut(&id).expect("one"));
        view.tasks.remove(&TaskId::from(format!("T{}", number * 1000)));
        mirror.snapshot.agents.remove(&AgentId::from(format!("A{}", number * 1000)));
        fastest = fastest.min(clock.now().since(before));
        assert_eq!(snapshot.agents.len(), 50_001 - number);
    }
    // A loaded machine may interrupt some of the runs, but not all.
    assert!(fastest < std::time::Duration::from_millis(1), "{fastest:?}");
}
