//! Runs a bank, some counters, carts that are deleted, and actors in memory in libactor's simulation.
//!
//! | module | content |
//! |---|---|
//! | `stores` | the masters with the layout and the clock, and a separate store for the state |
//! | `tasks` | the real machine, with a model of the user's actors |
//! | `clients` | callers that repeat their requests as the library does, and record their results |
//! | `checks` | the invariants of such a history |
//! | `alone` | single cases, with one task and without a network |

mod alone;
mod checks;
mod clients;
mod stores;
mod tasks;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use libactor::sim::{FaultPlan, FaultProfile, MessageFaults, Network, START_TIME, Simulation};
use libactor::{Pid, Random, Time};

use self::checks::Violation;
use self::clients::{BankOperation, ClientRole, ModelClient};
use self::stores::{ModelMasters, ModelStore};
use self::tasks::{MeterRun, ModelMessage, ModelTask};
use super::{LayoutResponse, StoreRequest, StoreResponse, VersionedLayout};
use crate::service::limits::MAX_FAULTS;
use crate::service::messages::{Call, CallOutcome, PeerProbe, ProbeAnswer, Wake};
use crate::service::records::{Epoch, ShardId};

const TASKS: u8 = 3;
const CLIENTS: [ClientRole; 6] = [
    ClientRole::Bank,
    ClientRole::Bank,
    ClientRole::Bank,
    ClientRole::Bank,
    ClientRole::Shop,
    ClientRole::Shop,
];
const FAULTY_PERIOD: Duration = Duration::from_secs(60);
/// Time after the faults in which each call must succeed again.
const RECOVERY: Duration = Duration::from_secs(25);
/// Time in which calls are made after the recovery.
const CALM_PERIOD: Duration = Duration::from_secs(5);
/// Time for the stored messages after the last call. One may just have been postponed.
const LAST_DELIVERIES: Duration = Duration::from_secs(20);

/// A request or a response, with a number that relates the two.
#[derive(Clone)]
struct Packet(u64, Rc<PacketContent>);

enum PacketContent {
    Call(Call),
    Outcome(CallOutcome),
    Probe(PeerProbe),
    ProbeAnswer(ProbeAnswer),
    Wake(Wake),
    ReadLayout,
    WriteLayout(VersionedLayout),
    Layout(LayoutResponse),
    Store(StoreRequest),
    Stored(StoreResponse),
}

impl Packet {
    fn new(number: u64, content: PacketContent) -> Self {
        Self(number, Rc::new(content))
    }
}

// The trace formats each message.
impl std::fmt::Debug for Packet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The faults of a run, and the protections that it removes.
#[derive(Clone, Copy, Debug, Default)]
struct Scenario {
    /// Whether anything but drains and upgrades happens.
    has_faults: bool,
    /// Whether the masters' clock jumps during the faults. Keys for idempotence then expire, so no call has one.
    has_clock_jumps: bool,
    /// Whether one post ends each task that handles it. No task is drained then, because a new generation would try it again.
    has_poison: bool,
    ignores_epochs: bool,
    ignores_receipts: bool,
}

/// The disks of the stores, and the observations of the test.
#[derive(Default)]
struct World {
    scenario: Scenario,
    /// The time of the simulation. Hosts see it with the offsets of their clocks.
    now: Time,
    layout: VersionedLayout,
    clock_jump_ms: i64,
    keys: BTreeMap<String, Bytes>,
    epochs: BTreeMap<ShardId, Epoch>,
    generation: u64,
    history: Vec<BankOperation>,
    meter_runs: Vec<MeterRun>,
    /// The messages that were set aside at any time.
    set_aside: Vec<ModelMessage>,
    is_poisoned: bool,
    /// Number of tasks that the poison has ended.
    crashes: u32,
    /// Number of marks for trials that were stored.
    marks: u32,
    notes: BTreeSet<String>,
}

impl World {
    fn is_faulty(&self) -> bool {
        self.scenario.has_faults && self.now < START_TIME + FAULTY_PERIOD
    }
}

type SharedWorld = Rc<RefCell<World>>;

fn pid(machine: u8) -> Pid {
    Pid::new("host", SocketAddr::from(([10, 0, 0, machine], 1)))
}

fn masters() -> Pid {
    pid(100)
}

fn store() -> Pid {
    pid(101)
}

fn run(seed: u64, scenario: Scenario) -> SharedWorld {
    let world = Rc::new(RefCell::new(World { scenario, now: START_TIME, ..World::default() }));
    let mut simulation = Simulation::new(seed, Network::default());
    let mut random = Random::new(seed);
    let tasks = (1..=TASKS).map(pid);
    let clients = (51..=50 + CLIENTS.len() as u8).map(pid);
    let servers: Vec<Pid> = tasks.clone().chain([masters(), store()]).collect();
    let machines: Vec<IpAddr> =
        servers.iter().cloned().chain(clients.clone()).map(|host| host.address().ip()).collect();
    for machine in machines.iter().filter(|machine| **machine != masters().address().ip()) {
        let offset_ms = random.below(7_200_000) as i64 - 3_600_000;
        simulation.set_clock_offset(*machine, offset_ms * 1_000_000);
    }
    let shared = world.clone();
    simulation.add(&masters(), Box::new(move |life| Box::new(ModelMasters::new(shared.clone(), life.seed))));
    let shared = world.clone();
    simulation.add(&store(), Box::new(move |life| Box::new(ModelStore::new(shared.clone(), life.seed))));
    for task in tasks {
        let shared = world.clone();
        let address = task.address();
        simulation.add(
            &task,
            Box::new(move |life| {
                Box::new(ModelTask::new(shared.clone(), address, life.seed, life.started_at))
            }),
        );
    }
    for (client, role) in clients.zip(CLIENTS) {
        let shared = world.clone();
        simulation.add(
            &client,
            Box::new(move |life| {
                Box::new(ModelClient::new(shared.clone(), role, life.seed, life.started_at))
            }),
        );
    }
    if scenario.has_faults {
        let profile = FaultProfile {
            processes: servers.iter().map(Pid::address).collect(),
            machines,
            mean_interval: Duration::from_secs(3),
            max_duration: Duration::from_secs(25),
            weights: [2, 3, 3, 3, 0],
            message_faults: MessageFaults {
                drop_thousandths: 5,
                duplicate_thousandths: 0,
                reorder_thousandths: 20,
            },
        };
        simulation.schedule(FaultPlan::generate(seed, START_TIME, FAULTY_PERIOD, &profile));
    }
    let end = START_TIME + FAULTY_PERIOD + RECOVERY + CALM_PERIOD + LAST_DELIVERIES;
    // Each event sees the time of the one before it, so the order of calls and responses in the history is exact.
    while let Some(now) = simulation.step().filter(|now| *now < end) {
        world.borrow_mut().now = now;
    }
    world
}

fn seeds() -> std::ops::Range<u64> {
    let Ok(text) = std::env::var("MESETA_SIM_SEEDS") else { return 0..3 };
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    first.parse().unwrap()..end.parse().unwrap()
}

const WITH_FAULTS: Scenario = Scenario {
    has_faults: true,
    has_clock_jumps: true,
    has_poison: false,
    ignores_epochs: false,
    ignores_receipts: false,
};

#[test]
fn bank_and_counters_stay_correct_after_any_faults() {
    for seed in seeds() {
        let world = run(seed, Scenario { has_clock_jumps: !seed.is_multiple_of(3), ..WITH_FAULTS });
        checks::export(&world.borrow(), &format!("correct-{seed}"));
        assert_eq!(
            checks::check(&world.borrow()),
            Ok(()),
            "repeat with MESETA_SIM_SEEDS={seed}..{}",
            seed + 1
        );
    }
}

#[test]
fn no_call_fails_during_drains_and_upgrades() {
    let world = run(1, Scenario::default());
    let world = world.borrow();
    assert_eq!(checks::check(&world), Ok(()));
    assert!(world.generation > 3, "only {} tasks were replaced", world.generation);
    assert_eq!(world.marks, 0, "no task was lost, so no message needs a trial");
    let slowest = world.history.iter().map(|operation| operation.ended_at.since(operation.started_at)).max();
    assert!(
        world.history.iter().all(|operation| operation.result.is_ok())
            && slowest < Some(Duration::from_secs(4)),
        "{slowest:?}"
    );
}

#[test]
fn post_that_ends_its_tasks_is_named_and_set_aside_alone() {
    for seed in seeds().take(50) {
        let world = run(seed, Scenario { has_poison: true, ..Scenario::default() });
        let world = world.borrow();
        assert_eq!(checks::check(&world), Ok(()), "seed {seed}");
        assert_eq!(world.set_aside, [ModelMessage::Poison], "seed {seed}");
        // The first loss has no trial. Neither has a loss that the next owner learns of only after its first scan.
        assert!((MAX_FAULTS + 1..=MAX_FAULTS + 2).contains(&world.crashes), "seed {seed}: {}", world.crashes);
        assert!(
            world.notes.iter().any(|note| note.contains("in Model '0' seems to end the whole process")),
            "seed {seed}"
        );
    }
}

/// Asserts that the checks find lost or doubled changes within a few seeds.
fn assert_is_detected(name: &str, scenario: Scenario) {
    let is_detected = (0..20).any(|seed| {
        let world = run(seed, scenario);
        let is_wrong = matches!(checks::check(&world.borrow()), Err(Violation::NotLinearizable(_)));
        if is_wrong {
            checks::export(&world.borrow(), &format!("broken-{name}"));
        }
        is_wrong
    });
    assert!(is_detected, "the checks pass {name}");
}

#[test]
fn checks_fail_without_the_fencing() {
    assert_is_detected("without-epochs", Scenario { ignores_epochs: true, ..WITH_FAULTS });
}

#[test]
fn checks_fail_without_the_check_for_repeated_requests() {
    assert_is_detected("without-receipts", Scenario { ignores_receipts: true, ..WITH_FAULTS });
}
