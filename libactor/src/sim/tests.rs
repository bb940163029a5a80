//! Tests with actors that send numbers and record what they receive.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use super::*;
use crate::{Pid, Time};

#[derive(Default)]
struct TestHost {
    /// Receives a number every second.
    to: Option<Pid>,
    links: Vec<Pid>,
    next: Time,
    sent: u64,
    received: BTreeMap<Pid, Vec<u64>>,
    exited: Vec<(Time, Pid)>,
    children: Vec<(Pid, i32)>,
    /// Whether the host spawns another one at the start, which ends by itself or is killed.
    has_child: bool,
}

/// Commands in place of a number: 0 stops the receiver, 1 kills its child, 2 restarts it.
const STOP: u64 = 0;
const KILL: u64 = 1;
const RESTART: u64 = 2;

impl Host for TestHost {
    type Message = u64;

    fn start(&mut self, now: Time, _me: &Pid, cx: &mut Context<u64>) {
        self.next = now;
        for pid in &self.links {
            cx.link(pid);
            cx.link(pid);
        }
        if self.has_child {
            let child = cx.spawn("child", Box::new(TestHost::default()));
            cx.link(&child);
            self.links.push(child);
        }
    }

    fn message(&mut self, _now: Time, from: Pid, message: u64, cx: &mut Context<u64>) {
        match message {
            STOP => cx.stop(),
            KILL => cx.kill(&self.links[0].clone()),
            RESTART => cx.restart(Box::new(TestHost { links: self.links.clone(), ..TestHost::default() })),
            number => self.received.entry(from).or_default().push(number),
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<u64>) {
        self.exited.push((now, pid));
        cx.note("exit reported");
    }

    fn deadline(&self) -> Option<Time> {
        self.to.as_ref().map(|_| self.next)
    }

    fn tick(&mut self, now: Time, cx: &mut Context<u64>) {
        let Some(to) = &self.to else { return };
        cx.send(to, 100 + self.sent);
        self.sent += 1;
        self.next = now + Duration::from_secs(1);
    }

    fn child_ended(&mut self, _now: Time, pid: Pid, status: i32, _cx: &mut Context<u64>) {
        self.children.push((pid, status));
    }

    fn check(&self) {
        for numbers in self.received.values() {
            assert!(numbers.len() < 100_000);
        }
    }
}

fn pid(text: &str) -> Pid {
    text.parse().unwrap()
}

fn ip(pid: &Pid) -> IpAddr {
    pid.address().ip()
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

struct Pair {
    simulation: Simulation<u64>,
    a: Pid,
    b: Pid,
}

/// Creates two linked actors. `a` sends a number to `b` every second.
fn pair(seed: u64, network: Network) -> Pair {
    let a = pid("a@10.0.0.1:1");
    let b = pid("b@10.0.0.2:1");
    let mut simulation = Simulation::new(seed, network);
    simulation.keep_trace_lines(10);
    let to = b.clone();
    let me = a.clone();
    simulation.add(
        &a,
        Box::new(move |_| {
            Box::new(TestHost { to: Some(to.clone()), links: vec![to.clone()], ..TestHost::default() })
        }),
    );
    simulation
        .add(&b, Box::new(move |_| Box::new(TestHost { links: vec![me.clone()], ..TestHost::default() })));
    Pair { simulation, a, b }
}

impl Pair {
    fn a(&self) -> &TestHost {
        self.simulation.host(&self.a).unwrap()
    }

    fn b(&self) -> &TestHost {
        self.simulation.host(&self.b).unwrap()
    }

    fn received(&self) -> &[u64] {
        self.b().received.get(&self.a).map_or(&[], Vec::as_slice)
    }

    fn partition(&mut self) {
        let a = ip(&self.a);
        let b = ip(&self.b);
        self.simulation.inject(Fault::Block { from: a, to: b });
        self.simulation.inject(Fault::Block { from: b, to: a });
    }
}

fn is_ascending(numbers: &[u64]) -> bool {
    numbers.windows(2).all(|pair| pair[0] < pair[1])
}

#[test]
fn open_connection_keeps_order_and_loses_nothing() {
    for seed in 0..20 {
        let mut pair = pair(seed, Network::default());
        pair.simulation.run_for(secs(3600));
        let received = pair.received();
        assert!(received.len() >= 3600 && received.iter().copied().eq(100..100 + received.len() as u64));
        assert!(pair.a().exited.is_empty() && pair.b().exited.is_empty());
    }
}

#[test]
fn short_partition_only_delays_messages() {
    let mut pair = pair(1, Network::default());
    pair.simulation.run_for(secs(10));
    pair.partition();
    pair.simulation.run_for(secs(10));
    assert!(pair.received().len() <= 11);
    pair.simulation.inject(Fault::HealAll);
    pair.simulation.run_for(secs(30));
    let received = pair.received();
    assert!(received.len() >= 50 && received.iter().copied().eq(100..100 + received.len() as u64));
    assert!(pair.a().exited.is_empty());
}

#[test]
fn long_partition_ends_both_links_once() {
    for seed in 0..20 {
        let mut pair = pair(seed, Network::default());
        pair.simulation.run_for(secs(10));
        let blocked_at = pair.simulation.now();
        pair.partition();
        pair.simulation.run_for(secs(100));
        for (host, peer) in [(pair.a(), &pair.b), (pair.b(), &pair.a)] {
            let [(at, gone)] = host.exited.as_slice() else { panic!("expected one exit: {:?}", host.exited) };
            assert_eq!(gone, peer);
            assert!(
                at.since(blocked_at) >= secs(15) && at.since(blocked_at) <= secs(20),
                "{:?}",
                at.since(blocked_at)
            );
        }
        pair.simulation.inject(Fault::HealAll);
        pair.simulation.run_for(secs(100));
        assert_eq!(
            (pair.a().exited.len(), pair.b().exited.len()),
            (1, 1),
            "links are not restored automatically"
        );
        assert!(is_ascending(pair.received()) && pair.received().last() > Some(&290));
    }
}

#[test]
fn one_way_partition_ends_both_links() {
    let mut pair = pair(3, Network::default());
    pair.simulation.run_for(secs(10));
    let from = ip(&pair.a);
    let to = ip(&pair.b);
    pair.simulation.inject(Fault::Block { from, to });
    pair.simulation.run_for(secs(40));
    assert_eq!((pair.a().exited.len(), pair.b().exited.len()), (1, 1));
    pair.simulation.inject(Fault::Unblock { from, to });
    pair.simulation.run_for(secs(40));
    assert!(is_ascending(pair.received()) && pair.received().last() > Some(&170));
}

#[test]
fn crash_ends_links_at_once_and_loses_only_the_last_messages() {
    for seed in 0..50 {
        let mut pair = pair(seed, Network::default());
        pair.simulation.run_for(secs(10));
        pair.simulation.inject(Fault::Crash { process: pair.a.address() });
        pair.simulation.run_for(secs(2));
        assert_eq!(pair.b().exited.len(), 1);
        let received = pair.received().to_vec();
        assert!(is_ascending(&received) && received.len() >= 9);
        pair.simulation.inject(Fault::Restart { process: pair.a.address() });
        pair.simulation.run_for(secs(10));
        assert_eq!(pair.b().exited.len(), 1);
        assert_eq!(pair.received()[received.len()], 100, "a new incarnation starts with its first number");
        assert!(pair.a().exited.is_empty(), "the new incarnation has linked again");
    }
}

#[test]
fn link_to_a_missing_actor_ends_soon() {
    let mut simulation = Simulation::new(1, Network::default());
    let a = pid("a@10.0.0.1:1");
    let b = pid("b@10.0.0.2:1");
    let targets = vec![b.clone(), pid("other@10.0.0.2:1"), pid("x@10.0.0.3:1"), pid("y@10.0.0.1:1")];
    simulation.add(&b, Box::new(|_| Box::new(TestHost::default())));
    simulation
        .add(&a, Box::new(move |_| Box::new(TestHost { links: targets.clone(), ..TestHost::default() })));
    simulation.run_for(secs(1));
    let mut gone: Vec<String> =
        simulation.host::<TestHost>(&a).unwrap().exited.iter().map(|(_, pid)| pid.to_string()).collect();
    gone.sort();
    assert_eq!(gone, ["other@10.0.0.2:1", "x@10.0.0.3:1", "y@10.0.0.1:1"]);
}

#[test]
fn machine_without_power_is_silent_and_restarts() {
    for outage in [5, 60] {
        let mut pair = pair(7, Network::default());
        pair.simulation.run_for(secs(10));
        let machine = ip(&pair.b);
        pair.simulation.inject(Fault::PowerOff { machine });
        assert!(pair.simulation.host::<TestHost>(&pair.b).is_none());
        pair.simulation.run_for(secs(outage));
        assert_eq!(pair.a().exited.len(), usize::from(outage > 20));
        pair.simulation.inject(Fault::PowerOn { machine });
        pair.simulation.run_for(secs(60));
        assert_eq!(pair.a().exited.len(), 1);
        assert!(is_ascending(pair.received()) && !pair.received().is_empty());
    }
}

#[test]
fn suspended_process_handles_its_messages_when_it_resumes() {
    let mut pair = pair(9, Network::default());
    pair.simulation.run_for(secs(10));
    let process = pair.b.address();
    pair.simulation.inject(Fault::Pause { process });
    pair.simulation.run_for(secs(10));
    assert!(pair.received().len() <= 11);
    pair.simulation.inject(Fault::Resume { process });
    pair.simulation.run_for(secs(1));
    assert!(pair.received().len() >= 20);
    assert!(pair.a().exited.is_empty());
    pair.simulation.inject(Fault::Pause { process: pair.a.address() });
    pair.simulation.run_for(secs(30));
    assert_eq!(pair.b().exited.len(), 1, "a long suspension counts as silence");
    assert!(pair.a().sent <= 22, "a suspended process does not tick");
    pair.simulation.inject(Fault::HealAll);
    pair.simulation.run_for(secs(10));
    assert_eq!(pair.a().exited.len(), 1);
    assert!(is_ascending(pair.received()));
}

#[test]
fn killed_child_is_reported_to_its_parent() {
    let mut simulation = Simulation::new(1, Network::default());
    let parent = pid("parent@10.0.0.1:1");
    let other = pid("other@10.0.0.2:1");
    simulation.add(&parent, Box::new(|_| Box::new(TestHost { has_child: true, ..TestHost::default() })));
    simulation.run_for(secs(1));
    let child = simulation.host::<TestHost>(&parent).unwrap().links[0].clone();
    assert!(simulation.host::<TestHost>(&child).is_some());
    simulation.add(&other, {
        let parent = parent.clone();
        Box::new(move |_| Box::new(Sender { to: parent.clone(), message: KILL }))
    });
    simulation.run_for(secs(1));
    let host: &TestHost = simulation.host(&parent).unwrap();
    assert_eq!(host.children, [(child.clone(), 137)]);
    assert_eq!(host.exited.len(), 1);
    assert!(simulation.host::<TestHost>(&child).is_none());
}

#[test]
fn stopped_actor_ends_its_links_but_not_its_process() {
    let mut simulation = Simulation::new(1, Network::default());
    let a = pid("a@10.0.0.1:1");
    let b = pid("b@10.0.0.2:1");
    let c = pid("c@10.0.0.2:1");
    simulation.add(&b, Box::new(|_| Box::new(TestHost::default())));
    simulation.add(&c, Box::new(|_| Box::new(TestHost::default())));
    let targets = vec![b.clone(), c.clone()];
    simulation
        .add(&a, Box::new(move |_| Box::new(TestHost { links: targets.clone(), ..TestHost::default() })));
    simulation.run_for(secs(1));
    let to = b.clone();
    simulation
        .add(&pid("s@10.0.0.3:1"), Box::new(move |_| Box::new(Sender { to: to.clone(), message: STOP })));
    simulation.run_for(secs(1));
    let exited = &simulation.host::<TestHost>(&a).unwrap().exited;
    assert_eq!(exited.iter().map(|(_, pid)| pid.clone()).collect::<Vec<_>>(), [b]);
    assert!(simulation.host::<TestHost>(&c).is_some());
}

#[test]
fn restarted_actor_ends_its_links_and_runs() {
    for seed in 0..20 {
        let mut pair = pair(seed, Network::default());
        pair.simulation.run_for(secs(10));
        let to = pair.b.clone();
        let message = move |_| -> Box<dyn Host<Message = u64>> {
            Box::new(Sender { to: to.clone(), message: RESTART })
        };
        pair.simulation.add(&pid("s@10.0.0.3:1"), Box::new(message));
        pair.simulation.run_for(secs(10));
        assert_eq!(pair.a().exited.len(), 1, "the actor was linked");
        let received = pair.received();
        assert!(
            (110..=111).contains(&received[0]) && is_ascending(received),
            "another incarnation has received {received:?}"
        );
        assert!(pair.b().exited.is_empty());
        pair.simulation.inject(Fault::Crash { process: pair.a.address() });
        pair.simulation.run_for(secs(10));
        assert_eq!(pair.b().exited.len(), 1, "the new incarnation has linked again");
    }
}

#[test]
fn only_actor_of_a_process_can_restart() {
    let mut simulation = Simulation::new(1, Network::default());
    let b = pid("b@10.0.0.2:1");
    simulation.add(&b, Box::new(|_| Box::new(TestHost::default())));
    let to = b.clone();
    simulation
        .add(&pid("s@10.0.0.3:1"), Box::new(move |_| Box::new(Sender { to: to.clone(), message: RESTART })));
    simulation.run_for(secs(1));
    assert!(simulation.host::<TestHost>(&b).is_some_and(|host| host.received.is_empty()));
}

#[test]
fn clock_offset_applies_from_the_next_incarnation_on() {
    const HOUR: i64 = 3_600_000_000_000;
    let mut pair = pair(1, Network::default());
    pair.simulation.run_for(secs(10));
    let a = pair.a.clone();
    for (offset, expected_start) in [(HOUR, secs(3610)), (-HOUR, secs(0))] {
        pair.simulation.set_clock_offset(ip(&a), offset);
        let before = pair.received().len();
        pair.simulation.run_for(secs(100));
        assert_eq!(pair.received().len(), before + 100, "an incarnation keeps its clock");
        pair.simulation.inject(Fault::Crash { process: a.address() });
        pair.simulation.inject(Fault::Restart { process: a.address() });
        pair.simulation.run_for(secs(100));
        let received = pair.received();
        let ticks = received.iter().rev().take_while(|number| **number != 100).count();
        assert!((98..=100).contains(&ticks), "a second is the same on every clock: {ticks}");
        let next = pair.a().next;
        assert!(next >= START_TIME + expected_start || offset < 0 && next < START_TIME, "{next:?}");
    }
}

/// Sends one message at the start.
struct Sender {
    to: Pid,
    message: u64,
}

impl Host for Sender {
    type Message = u64;
    fn start(&mut self, _now: Time, _me: &Pid, cx: &mut Context<u64>) {
        cx.send(&self.to, self.message);
    }
    fn message(&mut self, _now: Time, _from: Pid, _message: u64, _cx: &mut Context<u64>) {}
    fn exited(&mut self, _now: Time, _pid: Pid, _cx: &mut Context<u64>) {}
    fn deadline(&self) -> Option<Time> {
        None
    }
    fn tick(&mut self, _now: Time, _cx: &mut Context<u64>) {}
}

#[test]
fn message_faults_drop_duplicate_and_reorder() {
    let hostile = MessageFaults { drop_thousandths: 50, duplicate_thousandths: 50, reorder_thousandths: 50 };
    let mut network = Network { message_faults: hostile, ..Network::default() };
    network.delay = Delay::even(Duration::from_millis(1), secs(3));
    let mut pair = pair(11, network);
    pair.simulation.run_for(secs(3600));
    let received = pair.received();
    let distinct: std::collections::BTreeSet<u64> = received.iter().copied().collect();
    assert!(distinct.len() < received.len(), "doubled");
    assert!(distinct.len() < 3500, "lost");
    assert!(received.windows(2).any(|pair| pair[0] > pair[1]), "out of order");
}

fn stormy(seed: u64) -> (u64, u64) {
    let mut pair = pair(seed, Network::default());
    let ingredients = FaultProfile {
        processes: vec![pair.a.address(), pair.b.address()],
        machines: vec![ip(&pair.a), ip(&pair.b)],
        mean_interval: secs(20),
        max_duration: secs(60),
        weights: [3, 3, 2, 2, 1],
        message_faults: MessageFaults::default(),
    };
    let plan = FaultPlan::generate(seed, pair.simulation.now() + secs(5), secs(1800), &ingredients);
    assert!(plan.faults.len() > 50);
    let calm_at = plan.healed_at().unwrap();
    let seen = Rc::new(RefCell::new(0));
    let count = seen.clone();
    pair.simulation.observe(Box::new(move |_, seen| {
        if matches!(seen, SimEvent::Delivered { .. }) {
            *count.borrow_mut() += 1;
        }
    }));
    pair.simulation.schedule(plan);
    pair.simulation.run_until(calm_at + secs(60));
    let before = pair.received().len();
    pair.simulation.run_for(secs(60));
    assert_eq!(pair.received().len(), before + 60, "the cluster recovers after the faults");
    assert!(*seen.borrow() > 100);
    let lives = pair.received().windows(2).filter(|pair| pair[0] > pair[1]).count();
    assert!(lives < 100, "messages are only reordered by restarts");
    (pair.simulation.trace().hash(), pair.simulation.trace().events())
}

#[test]
fn trace_depends_on_the_seed_alone() {
    let runs: Vec<_> = (0..20).map(stormy).collect();
    assert_eq!(runs, (0..20).map(stormy).collect::<Vec<_>>());
    let distinct: std::collections::BTreeSet<_> = runs.iter().collect();
    assert_eq!(distinct.len(), runs.len());
}

#[test]
fn trace_keeps_its_last_lines() {
    let mut pair = pair(1, Network::default());
    pair.simulation.run_for(secs(60));
    let lines: Vec<&str> = pair.simulation.trace().lines().collect();
    assert_eq!(lines.len(), 10);
    assert!(lines.last().unwrap().contains("a@10.0.0.1:1"), "{lines:?}");
    assert!(pair.simulation.trace().events() > 100);
}
