//! Directed scenarios for windows that random faults hit too rarely.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use cluster_sim::framework::Behavior;
use cluster_sim::{Message, SimulatedCluster};
use libactor::sim::{Fault, SimEvent};
use libactor::{Pid, Random};
use protocol::messages::{AgentEvent, Call, Event};
use protocol::{Capability, FrameworkInfo, TaskId};
use registry::replication::Body;

/// Raft's number for the response to a request for a vote.
const VOTE_RESPONSE: i32 = 6;

fn run_for(cluster: &mut SimulatedCluster, seconds: u64) {
    cluster.run_until(cluster.sim().now() + Duration::from_secs(seconds));
}

fn isolate(cluster: &mut SimulatedCluster, a: &Pid, b: &Pid, isolated: bool) {
    let a = a.address().ip();
    let b = b.address().ip();
    for (from, to) in [(a, b), (b, a)] {
        cluster.inject(if isolated { Fault::Block { from, to } } else { Fault::Unblock { from, to } });
    }
}

/// Runs until a candidate has received a vote. Returns the candidate and the voter.
fn await_vote(cluster: &mut SimulatedCluster) -> (Pid, Pid) {
    let vote: Rc<RefCell<Option<(Pid, Pid)>>> = Rc::default();
    let seen = vote.clone();
    cluster.sim_mut().observe(Box::new(move |_, event| {
        if let SimEvent::Delivered { from, to, message: Message::Parcel(parcel) } = event
            && let Body::Raft(messages) = &parcel.body
            && messages.iter().any(|message| message.kind == VOTE_RESPONSE && !message.reject)
        {
            seen.borrow_mut().get_or_insert_with(|| ((*to).clone(), (*from).clone()));
        }
    }));
    let until = cluster.sim().now() + Duration::from_secs(60);
    while vote.borrow().is_none() {
        assert!(cluster.sim().now() < until, "no master votes");
        cluster.sim_mut().step();
    }
    vote.take().expect("the vote was seen")
}

/// A voter crashes right after its vote, and a rival asks for its vote in the same term. The invariant of one leader
/// per term holds only if the vote was durable.
#[test]
fn voter_that_crashes_does_not_vote_twice() {
    for seed in 0..12 {
        let mut cluster = SimulatedCluster::calm(seed, 3);
        run_for(&mut cluster, 15);
        let replicas: Vec<Pid> = cluster.replicas().map(|(pid, _)| pid.clone()).collect();
        let rival = replicas[seed as usize % 3].clone();
        let others: Vec<Pid> = replicas.iter().filter(|pid| **pid != rival).cloned().collect();
        replicas.iter().for_each(|pid| cluster.inject(Fault::Crash { process: pid.address() }));
        others.iter().for_each(|other| isolate(&mut cluster, &rival, other, true));
        replicas.iter().for_each(|pid| cluster.inject(Fault::Restart { process: pid.address() }));
        let (candidate, voter) = await_vote(&mut cluster);
        cluster.inject(Fault::Crash { process: voter.address() });
        isolate(&mut cluster, &candidate, &voter, true);
        cluster.inject(Fault::Restart { process: voter.address() });
        isolate(&mut cluster, &rival, &voter, false);
        run_for(&mut cluster, 20);
        cluster.inject(Fault::HealAll);
        run_for(&mut cluster, 5);
        cluster.settle();
    }
}

/// A single master crashes right after it has acknowledged a registration or a subscription, while others are being
/// written. The next process must know all that were acknowledged, however the disk has grouped its writes.
#[test]
fn acknowledged_registrations_survive_an_immediate_crash() {
    for seed in 0..24 {
        let mut cluster = SimulatedCluster::calm(seed, 1);
        let mut random = Random::new(seed);
        (0..3).for_each(|_| cluster.add_agent("cpus:2;mem:1024", &mut random));
        for _ in 0..3 {
            cluster.add_framework(FrameworkInfo::new(""), Behavior::Greedy, &mut random);
        }
        let acknowledged: Rc<Cell<u64>> = Rc::default();
        let counter = acknowledged.clone();
        cluster.sim_mut().observe(Box::new(move |_, event| {
            let SimEvent::Delivered { message, .. } = event else { return };
            let registered = matches!(message, Message::AgentEvent(AgentEvent::Registered { .. }));
            if registered || matches!(message.event(), Some(Event::Subscribed { .. })) {
                counter.set(counter.get() + 1);
            }
        }));
        while acknowledged.get() <= seed % 6 {
            cluster.sim_mut().step();
        }
        let process = cluster.replicas().next().map(|(pid, _)| pid.address()).expect("there is a master");
        cluster.inject(Fault::Crash { process });
        cluster.inject(Fault::Restart { process });
        run_for(&mut cluster, 10);
    }
}

/// An agent's machine loses power just after its resources were offered, so that the task never arrives. When the agent
/// returns, master, agent and framework must agree about the task.
#[test]
fn task_that_never_reached_its_agent_is_reported() {
    for seed in 0..6 {
        let mut cluster = SimulatedCluster::calm(seed, 1);
        let mut random = Random::new(seed);
        cluster.add_agent("cpus:2;mem:1024", &mut random);
        let info = FrameworkInfo { checkpoint: true, ..FrameworkInfo::new("") };
        cluster.add_framework(info, Behavior::Greedy, &mut random);
        let offered: Rc<Cell<bool>> = Rc::default();
        let seen = offered.clone();
        cluster.sim_mut().observe(Box::new(move |_, event| {
            if let SimEvent::Delivered { message, .. } = event
                && let Some(Event::Offers(_)) = message.event()
            {
                seen.set(true);
            }
        }));
        while !offered.get() {
            cluster.sim_mut().step();
        }
        let machine = cluster.agents().next().map(|(pid, _)| pid.address().ip()).expect("there is an agent");
        cluster.inject(Fault::PowerOff { machine });
        run_for(&mut cluster, 5);
        cluster.inject(Fault::PowerOn { machine });
        run_for(&mut cluster, 10);
        cluster.settle();
    }
}

/// How an agent is away.
#[derive(Clone, Copy, Debug)]
enum Absence {
    Crashed,
    Disconnected,
}

/// A framework kills its task once, while the agent is away. The kill takes effect when the agent returns, even if it
/// was declared unreachable in the meantime.
#[test]
fn kill_during_the_absence_of_an_agent_takes_effect_when_it_returns() {
    use Absence::{Crashed, Disconnected};
    for (seed, absence, seconds) in
        [(1, Crashed, 10), (2, Disconnected, 25), (3, Disconnected, 60), (4, Crashed, 40)]
    {
        let mut cluster = SimulatedCluster::calm(seed, 1);
        let mut random = Random::new(seed);
        cluster.add_agent("cpus:4;mem:1024", &mut random);
        let capabilities = [Capability::PartitionAware].into();
        let failover_timeout = Duration::from_secs(604_800);
        let info =
            FrameworkInfo { checkpoint: true, capabilities, failover_timeout, ..FrameworkInfo::new("") };
        cluster.add_framework(info, Behavior::Scripted, &mut random);
        run_for(&mut cluster, 20);
        assert_eq!(cluster.executors().count(), 1, "{seed}: a task runs");
        let agent = cluster.agents().next().map(|(pid, _)| pid.clone()).expect("there is an agent");
        let master = cluster.replicas().next().map(|(pid, _)| pid.clone()).expect("there is a master");
        let process = agent.address();
        match absence {
            Crashed => cluster.inject(Fault::Crash { process }),
            Disconnected => isolate(&mut cluster, &agent, &master, true),
        }
        // Less than the time in which a disconnected agent may return.
        let before = if matches!(absence, Crashed) { 5 } else { 22 };
        run_for(&mut cluster, before);
        let kill = Call::Kill { task_id: TaskId::from("f1-0"), agent_id: None, kill_policy: None };
        cluster.stores().for_each(|store| store.borrow_mut().orders.push(kill.clone()));
        run_for(&mut cluster, seconds - before);
        match absence {
            Crashed => cluster.inject(Fault::Restart { process }),
            Disconnected => isolate(&mut cluster, &agent, &master, false),
        }
        run_for(&mut cluster, 90);
        assert_eq!(cluster.executors().count(), 0, "{absence:?} for {seconds} s: the killed task still runs");
    }
}

/// Two roles that use whatever they are offered get equal shares over time, however many frameworks they have.
#[test]
fn roles_with_equal_demand_get_equal_shares() {
    for seed in 0..3 {
        let mut cluster = SimulatedCluster::calm(seed, 1);
        let mut random = Random::new(seed);
        (0..4).for_each(|_| cluster.add_agent("cpus:2;mem:1024", &mut random));
        for role in ["a", "b", "b"] {
            let info = FrameworkInfo { roles: [role.into()].into(), ..FrameworkInfo::new("") };
            cluster.add_framework(info, Behavior::Greedy, &mut random);
        }
        let mut used = [0; 3];
        for _ in 0..300 {
            run_for(&mut cluster, 1);
            for (_, agent) in cluster.agents() {
                for framework in agent.machine().frameworks().values() {
                    let running = framework.tasks.values().filter(|task| !task.state.is_terminal()).count();
                    let number: usize = framework.info.name[1..].parse().expect("names have numbers");
                    used[number - 1] += running;
                }
            }
        }
        let [a, b, c] = used;
        let total = a + b + c;
        assert!(total > 600, "seed {seed}: the agents are idle: {used:?}");
        assert!((40..=60).contains(&(a * 100 / total)), "seed {seed}: role a has {a} of {total}");
        assert!(
            (40..=60).contains(&(b * 100 / (b + c))),
            "seed {seed}: frameworks of role b have {b} and {c}"
        );
    }
}
