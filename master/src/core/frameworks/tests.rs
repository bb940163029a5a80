//! Random actions of schedulers, operators and masters while the registry is slow. A scheduler that receives
//! SUBSCRIBED is in the registry, and once everything is committed, the registry and the master agree.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use access::Subject;
use libactor::{Machine, Pid, Random, Time};
use protocol::messages::{Call, Event, SchedulerCall};
use protocol::{FrameworkId, FrameworkInfo, Label};

use super::Recorded;
use crate::core::{Input, Master, MasterConfig, OperatorRequest, Output, RequestId, Ticket};
use allocator::{AllocatorConfig, Hierarchical};
use registry::{Operation, State};

/// A master, its registry and the schedulers that it knows.
struct Harness {
    master: Master,
    now: Time,
    registry: State,
    /// Operations that are not committed yet.
    pending: VecDeque<(Ticket, Operation)>,
    /// Schedulers that have received SUBSCRIBED.
    subscribed: BTreeMap<Pid, FrameworkId>,
    ids: BTreeSet<FrameworkId>,
    removed: BTreeSet<FrameworkId>,
    last_request: u64,
    requests: BTreeSet<RequestId>,
    /// Number of events by kind, to detect a test that covers too little.
    events: BTreeMap<&'static str, usize>,
}

fn start_master(seed: u64, now: Time, registry: &State) -> Master {
    let allocator = Box::new(Hierarchical::new(AllocatorConfig::default(), seed));
    let mut master = Master::new(MasterConfig::default(), seed, now, allocator);
    master.recover(now, Arc::new(registry.clone()));
    master.check();
    master
}

fn subscribe(framework: FrameworkInfo) -> Call {
    Call::Subscribe { framework, suppressed_roles: BTreeSet::new(), offer_constraints: Default::default() }
}

impl Harness {
    fn new(seed: u64) -> Self {
        let now = Time::from_nanos(1_000_000_000_000);
        let registry = State::default();
        Self {
            master: start_master(seed, now, &registry),
            now,
            registry,
            pending: VecDeque::new(),
            subscribed: BTreeMap::new(),
            ids: BTreeSet::new(),
            removed: BTreeSet::new(),
            last_request: 0,
            requests: BTreeSet::new(),
            events: BTreeMap::new(),
        }
    }

    fn input(&mut self, input: Input) {
        let mut out = Vec::new();
        self.master.handle(self.now, input, &mut out);
        self.execute(out);
    }

    fn advance(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        let mut out = Vec::new();
        self.master.tick(self.now, &mut out);
        self.execute(out);
    }

    fn execute(&mut self, out: Vec<Output>) {
        self.master.check();
        for output in out {
            match output {
                Output::Apply { ticket, operation } => self.pending.push_back((ticket, operation)),
                Output::ToScheduler { to, event: Event::Subscribed { framework_id, .. } } => {
                    let stored = &self.registry.frameworks[&framework_id];
                    assert_eq!(*stored.info, self.master.frameworks()[&framework_id].info);
                    assert!(!self.removed.contains(&framework_id), "{framework_id} was removed");
                    *self.events.entry("subscribed").or_default() += 1;
                    self.ids.insert(framework_id.clone());
                    self.subscribed.insert(to, framework_id);
                }
                Output::ToScheduler { event: Event::Error(reason), .. } => {
                    let kind = if reason.contains("failed over") { "failed over" } else { "rejected" };
                    *self.events.entry(kind).or_default() += 1;
                }
                Output::Unlink { pid } => drop(self.subscribed.remove(&pid)),
                Output::Respond { request_id, .. } => {
                    assert!(self.requests.remove(&request_id), "{request_id:?} got a second response")
                }
                _ => {}
            }
        }
    }

    fn commit(&mut self) {
        let Some((ticket, operation)) = self.pending.pop_front() else { return };
        self.registry.apply(&operation);
        if let Operation::RemoveFramework { framework_id, .. } = &operation {
            *self.events.entry("removed").or_default() += 1;
            self.removed.insert(framework_id.clone());
        }
        self.input(Input::Applied { ticket, operation });
    }

    fn new_request(&mut self) -> RequestId {
        self.last_request += 1;
        self.requests.insert(RequestId(self.last_request));
        RequestId(self.last_request)
    }

    fn pick(&self, random: &mut Random) -> Option<FrameworkId> {
        let ids: Vec<_> = self.ids.iter().cloned().collect();
        random.pick(&ids)
    }

    fn step(&mut self, random: &mut Random) {
        let number = random.below(5);
        let pid: Pid = match number % 2 {
            0 => format!("s{number}@10.0.0.1:5051").parse().unwrap(),
            _ => Pid::stream(&format!("h{number}"), "10.0.0.1:5050".parse().unwrap()),
        };
        let info = |id: Option<FrameworkId>, random: &mut Random| FrameworkInfo {
            id,
            failover_timeout: Duration::from_secs([0, 20, 20, 60][random.below(4) as usize]),
            user: ["u", "v"][random.below(2) as usize].to_owned(),
            ..FrameworkInfo::new("f")
        };
        match random.below(20) {
            0..=5 => {
                let id = match random.below(8) {
                    0 => None,
                    1 => Some(FrameworkId::from(format!("F{}", random.below(40)))),
                    _ => self.subscribed.get(&pid).cloned().or_else(|| self.pick(random)),
                };
                let framework = info(id.clone(), random);
                let call = SchedulerCall { framework_id: id, call: subscribe(framework) };
                self.input(Input::Scheduler { from: pid, subject: Subject::ADMIN, call });
            }
            6..=8 => {
                self.subscribed.remove(&pid);
                self.input(Input::Exited { pid });
            }
            9 | 10 => {
                let Some(framework_id) = self.subscribed.get(&pid).cloned() else { return };
                let user = self.master.frameworks().get(&framework_id).map(|one| one.info.user.clone());
                let framework = FrameworkInfo { user: user.unwrap_or_default(), ..info(None, random) };
                let call = Call::UpdateFramework {
                    framework,
                    suppressed_roles: BTreeSet::new(),
                    offer_constraints: Default::default(),
                };
                match pid.stream_id().map(str::to_owned) {
                    Some(stream_id) => {
                        let request_id = self.new_request();
                        let stream_id = Some(stream_id);
                        self.input(Input::Call {
                            request_id,
                            subject: Subject::ADMIN,
                            framework_id,
                            stream_id,
                            call,
                        });
                    }
                    None => {
                        let call = SchedulerCall { framework_id: Some(framework_id), call };
                        self.input(Input::Scheduler { from: pid, subject: Subject::ADMIN, call });
                    }
                }
            }
            11 if random.chance(300) => {
                if let Some(framework_id) = self.pick(random) {
                    let request_id = self.new_request();
                    let request = OperatorRequest::Teardown { framework_id };
                    self.input(Input::Operator { request_id, subject: Subject::ADMIN, request });
                }
            }
            11 if random.chance(200) => {
                *self.events.entry("masters").or_default() += 1;
                self.pending.clear();
                self.subscribed.clear();
                self.requests.clear();
                self.master = start_master(random.next_u64(), self.now, &self.registry);
            }
            11..=13 => self.advance(random.below(30)),
            _ => self.commit(),
        }
    }

    /// Commits everything, and compares the registry with the master.
    fn compare(&mut self) {
        while !self.pending.is_empty() {
            self.commit();
        }
        assert!(self.requests.is_empty(), "requests without a response: {:?}", self.requests);
        assert!(self.master.frameworks.pending.is_empty());
        let stored = self.registry.frameworks.iter();
        let stored = stored.map(|(id, one)| (id.clone(), (*one.info).clone(), one.disconnected.is_none()));
        let known = self.master.frameworks().values();
        let known = known.map(|one| (one.id.clone(), one.info.clone(), one.recorded == Recorded::Connected));
        assert!(stored.eq(known), "{:#?}\n{:#?}", self.registry.frameworks, self.master.frameworks());
        for framework in self.master.frameworks().values() {
            assert!(
                framework.pid.is_some() || framework.remove_at.is_some(),
                "{}: is neither connected nor waited for",
                framework.id
            );
            let connected = framework.recorded == Recorded::Connected && !framework.recovered;
            assert_eq!(
                framework.pid.is_some(),
                connected,
                "{}: connection differs from the registry's",
                framework.id
            );
        }
        let removed: BTreeSet<_> = self.registry.removed_frameworks.keys().cloned().collect();
        assert_eq!(removed, self.removed);
    }
}

/// Clients that subscribe with large descriptions and disappear do not fill the memory, however long their failover timeout.
#[test]
fn descriptions_of_abandoned_frameworks_are_limited() {
    let mut harness = Harness::new(1);
    let large = Label { key: "k".to_owned(), value: Some("x".repeat(250_000)) };
    for number in 0..240_u16 {
        let pid = Pid::stream(&format!("h{number}"), "10.0.0.1:5050".parse().unwrap());
        let framework = FrameworkInfo {
            user: "root".to_owned(),
            failover_timeout: Duration::from_secs(9_000_000_000),
            labels: vec![large.clone()],
            ..FrameworkInfo::new("f")
        };
        harness.input(Input::Scheduler {
            from: pid.clone(),
            subject: Subject::ADMIN,
            call: SchedulerCall { framework_id: None, call: subscribe(framework) },
        });
        while !harness.pending.is_empty() {
            harness.commit();
        }
        harness.advance(1);
        harness.input(Input::Exited { pid });
    }
    while !harness.pending.is_empty() {
        harness.commit();
    }
    let left = harness.registry.frameworks.len();
    assert!((50..=90).contains(&left), "{left} frameworks with 250 KB each");
    assert!(harness.registry.frameworks.contains_key(harness.ids.last().unwrap()), "the newest one remains");
}

#[test]
fn registry_agrees_with_the_master_once_all_is_committed() {
    let mut events: BTreeMap<&'static str, usize> = BTreeMap::new();
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let mut harness = Harness::new(random.next_u64());
        for number in 0..200 {
            harness.step(&mut random);
            if number % 50 == 49 {
                harness.compare();
            }
        }
        for (kind, count) in harness.events {
            *events.entry(kind).or_default() += count;
        }
    }
    assert_eq!(events.len(), 5, "{events:?}");
    assert!(events.values().all(|count| *count > 20), "{events:?}");
}
