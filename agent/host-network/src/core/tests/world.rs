//! Several machines on a network that loses, delays, reorders and repeats datagrams, in virtual time.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use libactor::{Machine, Random, Time};
use protocol::ContainerId;
use protocol::directory::NetworkDirectory;
use protocol::serving::Serving;

use super::{DB_ADDRESS, catalog, host_of, instance, subnet};
use crate::core::{Input, LocalContainer, NetworkMachine, NetworkView, Output, ServingReport};

const STEP_MILLIS: u64 = 20;
/// Time until the executors have connected to a new process, in milliseconds.
const RECONNECT_MILLIS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostCondition {
    Running,
    /// The kernel runs, but the process does not.
    Stalled,
    /// The process runs, but no packet arrives or leaves.
    CutOff,
    Dead,
}

pub(super) struct SimulatedNetworkHost {
    pub(super) condition: HostCondition,
    pub(super) machine: NetworkMachine,
    /// The start of this process's clock, which is unrelated to all others.
    pub(super) epoch: Time,
    pub(super) started_millis: u64,
    containers: BTreeMap<ContainerId, LocalContainer>,
    pub(super) states: BTreeMap<Ipv4Addr, Serving>,
    /// Inputs by the time of their arrival.
    inbox: BTreeMap<u64, Vec<Input>>,
    pub(super) view: Arc<NetworkView>,
    /// The destinations of the service's virtual address in the kernel.
    pub(super) backends: Vec<Ipv4Addr>,
    /// Whether changes of the kernel fail.
    pub(super) rejects_rules: bool,
}

pub(super) struct NetworkWorld {
    pub(super) hosts: Vec<SimulatedNetworkHost>,
    pub(super) random: Random,
    pub(super) millis: u64,
    /// The share of lost packets, in thousandths.
    pub(super) loss: u64,
    /// The share of datagrams that arrive up to ten seconds later, whether they were lost or not, in thousandths.
    pub(super) replays: u64,
    pub(super) datagrams: usize,
    /// The number of published views, plus their containers and virtual addresses.
    pub(super) entries: usize,
}

fn container_id(address: Ipv4Addr) -> ContainerId {
    address.to_bits().to_string().as_str().into()
}

impl NetworkWorld {
    pub(super) fn new(seed: u64, directory: &NetworkDirectory) -> Self {
        Self::with_directories(seed, directory.hosts.len(), |_| directory.clone())
    }

    pub(super) fn with_directories(
        seed: u64,
        count: usize,
        directory_of: impl Fn(usize) -> NetworkDirectory,
    ) -> Self {
        let host = |number| {
            let machine = NetworkMachine::new(Time::default(), 0, catalog(number, directory_of(number)));
            SimulatedNetworkHost {
                condition: HostCondition::Running,
                view: machine.view(),
                machine,
                epoch: Time::default(),
                started_millis: 0,
                containers: BTreeMap::new(),
                states: BTreeMap::new(),
                inbox: BTreeMap::new(),
                backends: Vec::new(),
                rejects_rules: false,
            }
        };
        let hosts = (0..count).map(host).collect();
        let mut world = Self {
            hosts,
            random: Random::new(seed),
            millis: 0,
            loss: 0,
            replays: 0,
            datagrams: 0,
            entries: 0,
        };
        (0..count).for_each(|number| world.restart(number));
        world
    }

    /// Replaces the process of a host. Its kernel and its containers remain.
    pub(super) fn restart(&mut self, number: usize) {
        let catalog = self.hosts[number].machine.catalog.clone();
        let host = &mut self.hosts[number];
        host.condition = HostCondition::Running;
        host.epoch = Time::default() + Duration::from_secs(1000 + self.random.below(1000));
        host.started_millis = self.millis;
        host.machine = NetworkMachine::new(host.now(self.millis), self.random.next_u64(), catalog);
        for inputs in host.inbox.values_mut() {
            inputs.retain(|input| matches!(input, Input::Received { .. } | Input::Directory(_)));
        }
        host.report(self.millis);
    }

    pub(super) fn set_directory(&mut self, directory: &NetworkDirectory) {
        for (number, host) in self.hosts.iter_mut().enumerate() {
            host.deliver(self.millis, Input::Directory(catalog(number, directory.clone())));
        }
    }

    pub(super) fn set(&mut self, host: usize, index: u8, serving: Serving) {
        self.attach(host, instance(host, index), serving);
    }

    pub(super) fn attach(&mut self, number: usize, container: LocalContainer, serving: Serving) {
        let host = &mut self.hosts[number];
        host.states.insert(container.address, serving);
        host.containers.insert(container_id(container.address), container);
        host.report(self.millis);
    }

    pub(super) fn detach(&mut self, number: usize, address: Ipv4Addr) {
        let host = &mut self.hosts[number];
        host.states.remove(&address);
        host.containers.remove(&container_id(address));
        host.report(self.millis);
    }

    /// Lets changes of a host's kernel succeed again, and repeats the last one.
    pub(super) fn repair_kernel(&mut self, number: usize) {
        self.hosts[number].rejects_rules = false;
        self.execute(number, Output::Publish(self.hosts[number].view.clone()));
    }

    pub(super) fn run(&mut self, millis: u64) {
        self.run_checking(millis, |_| {});
    }

    /// Lets time pass, and calls `check` after each step.
    pub(super) fn run_checking(&mut self, millis: u64, mut check: impl FnMut(&Self)) {
        for _ in 0..millis / STEP_MILLIS {
            self.millis += STEP_MILLIS;
            for number in 0..self.hosts.len() {
                for output in self.hosts[number].step(self.millis) {
                    self.execute(number, output);
                }
            }
            check(self);
        }
    }

    fn execute(&mut self, from: usize, output: Output) {
        let arrival = self.millis + self.random.below(2 * STEP_MILLIS);
        match output {
            Output::Send { to, announcement } => {
                let to = host_of(to.network());
                let input = Input::Received { from: subnet(from), announcement };
                self.datagrams += 1;
                if self.hosts[from].is_reachable() && self.random.chance(self.replays) {
                    let later = arrival + self.random.below(10_000);
                    self.hosts[to].deliver(later, input.clone());
                }
                if self.transmits(from, to) {
                    self.hosts[to].deliver(arrival, input);
                }
            }
            Output::Probe { host, at, .. } => {
                if self.transmits(from, host_of(host.network())) {
                    self.hosts[from].deliver(arrival, Input::Responded { host, at });
                }
            }
            Output::Publish(view) => {
                if view.serial.is_some() && !self.hosts[from].rejects_rules {
                    self.hosts[from].deliver(self.millis, Input::Applied { revision: view.revision });
                    let desired = view.desired_state([0; 32], Default::default()).unwrap();
                    self.hosts[from].backends =
                        desired.virtual_addresses.get(&DB_ADDRESS).cloned().unwrap_or_default();
                    self.entries += 1 + desired.members.len() + desired.virtual_addresses.len();
                }
                self.hosts[from].view = view;
            }
        }
    }

    fn transmits(&mut self, from: usize, to: usize) -> bool {
        self.hosts[from].is_reachable() && self.hosts[to].is_reachable() && !self.random.chance(self.loss)
    }
}

impl SimulatedNetworkHost {
    pub(super) fn is_reachable(&self) -> bool {
        matches!(self.condition, HostCondition::Running | HostCondition::Stalled)
    }

    pub(super) fn process_runs(&self) -> bool {
        matches!(self.condition, HostCondition::Running | HostCondition::CutOff)
    }

    pub(super) fn deliver(&mut self, millis: u64, input: Input) {
        self.inbox.entry(millis).or_default().push(input);
    }

    fn now(&self, millis: u64) -> Time {
        self.epoch + Duration::from_millis(millis)
    }

    fn report(&mut self, millis: u64) {
        self.deliver(millis, Input::Attached { serial: millis, containers: self.containers.clone() });
        for (address, serving) in self.states.clone() {
            let input = Input::Reported {
                container_id: container_id(address),
                report: ServingReport::State(serving),
            };
            self.deliver(millis.max(self.started_millis + RECONNECT_MILLIS), input);
        }
    }

    fn step(&mut self, millis: u64) -> Vec<Output> {
        let mut out = Vec::new();
        if !self.process_runs() {
            return out;
        }
        let now = self.now(millis);
        // After a stall, the timer may fire before the waiting datagrams are read.
        self.machine.tick(now, &mut out);
        let later = self.inbox.split_off(&millis);
        for input in std::mem::replace(&mut self.inbox, later).into_values().flatten() {
            self.machine.handle(now, input, &mut out);
        }
        self.machine.check();
        out
    }
}
