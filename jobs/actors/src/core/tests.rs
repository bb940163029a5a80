//! Runs the supervisor in libactor's simulation, with a scheduler and tasks that crash, hang and lose their network.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use libactor::sim::{Context, Fault, FaultPlan, FaultProfile, Host, MessageFaults, Network, Simulation};
use libactor::{Pid, Random};

use super::*;
use crate::limits::{SILENCE, START_TIMEOUT, WATCH_INTERVAL};

const HOSTS: u8 = 3;
const FAULTY_PERIOD: Duration = Duration::from_secs(200);

#[derive(Clone, Debug)]
enum Packet {
    Watch {
        size: u32,
        lost: Vec<TaskId>,
    },
    Job {
        version: u64,
        size: u32,
        tasks: Vec<ModelTask>,
    },
    Greet(RunKey, TaskId),
    Greeted(RunKey),
    Update(RunKey, ChangeBatch),
    /// Confirms a batch, and reports the ends of the actors that it has stopped.
    Applied(RunKey, ChangeBatch),
    Refused(RunKey),
}

#[derive(Clone, Debug)]
struct ModelTask {
    id: TaskId,
    index: u32,
    host: Pid,
    stage: TaskStage,
    /// Whether the task continues beside its replacement, as during a drain.
    is_moving: bool,
}

impl ModelTask {
    fn has_ended(&self) -> bool {
        matches!(self.stage, TaskStage::Ended { .. })
    }
}

/// The actors that each run has, by its number, as the hosts record them.
type StartedActors = Rc<RefCell<BTreeMap<u64, BTreeSet<ActorId>>>>;

fn pid(machine: u8) -> Pid {
    format!("actor@10.0.0.{machine}:1").parse().unwrap()
}

fn scheduler() -> Pid {
    pid(100)
}

fn owner() -> Pid {
    pid(200)
}

/// Replaces the tasks that the owner gives up, and for some time also disturbs others. It repeats all its reports.
struct ModelScheduler {
    random: Random,
    busy_until: Time,
    version: u64,
    size: u32,
    tasks: Vec<ModelTask>,
}

impl Host for ModelScheduler {
    type Message = Packet;

    fn message(&mut self, now: Time, from: Pid, packet: Packet, cx: &mut Context<Packet>) {
        let Packet::Watch { size, lost } = packet else { panic!("unexpected {packet:?}") };
        self.version += u64::from(self.size != size);
        self.size = size;
        let ended = |has_failed| TaskStage::Ended { has_failed, reason: String::new() };
        for task in self.tasks.iter_mut().filter(|task| !task.has_ended()) {
            match (now < self.busy_until).then(|| self.random.below(150)) {
                _ if task.index >= size || lost.contains(&task.id) => task.stage = ended(false),
                Some(0) => task.stage = ended(true),
                Some(1) => task.stage = TaskStage::Unreachable,
                Some(2..5) => task.is_moving = true,
                Some(5..100) => {}
                Some(_) | None => task.stage = TaskStage::Running,
            }
        }
        for index in 0..size {
            if self.tasks.iter().all(|task| task.index != index || task.has_ended() || task.is_moving) {
                let serial = self.tasks.len();
                let host = pid(1 + (serial % usize::from(HOSTS)) as u8);
                self.tasks.push(ModelTask {
                    id: serial.to_string().into(),
                    index,
                    host,
                    stage: TaskStage::Starting,
                    is_moving: false,
                });
            }
        }
        cx.send(&from, Packet::Job { version: self.version, size, tasks: self.tasks.clone() });
    }
}

/// The tasks of one host, which crash together.
struct ModelHost {
    serials: BTreeMap<RunKey, u64>,
    greeted: BTreeSet<TaskId>,
    started: StartedActors,
}

impl Host for ModelHost {
    type Message = Packet;

    fn message(&mut self, _: Time, from: Pid, packet: Packet, cx: &mut Context<Packet>) {
        match packet {
            Packet::Greet(run, task) => {
                assert!(self.greeted.insert(task), "one task is used for two runs");
                self.serials.insert(run, 0);
                cx.send(&from, Packet::Greeted(run));
            }
            Packet::Update(run, batch) => {
                let Some(applied) = self.serials.get_mut(&run) else {
                    return cx.send(&from, Packet::Refused(run));
                };
                let mut started = self.started.borrow_mut();
                let actors = started.entry(run.number).or_default();
                assert!(batch.serial <= *applied + 1, "a batch was skipped");
                for change in batch.changes.iter().filter(|_| batch.serial > *applied) {
                    match change {
                        ActorChange::Start(spec) => assert!(actors.insert(spec.id), "an actor starts twice"),
                        ActorChange::Stop(id) => drop(actors.remove(id)),
                    }
                }
                *applied = batch.serial.max(*applied);
                cx.send(&from, Packet::Applied(run, batch));
            }
            other => panic!("unexpected {other:?}"),
        }
    }
}

/// The supervisor, with a program that starts and stops actors and resizes its pool.
struct ModelOwner {
    machine: PoolSupervisor<ActorId>,
    random: Random,
    started: StartedActors,
    hosts: BTreeMap<TaskId, Pid>,
    newest_tasks: BTreeMap<u32, u64>,
    runs: BTreeMap<RunKey, Pid>,
    greetings: BTreeMap<RunKey, Time>,
    size: u32,
    /// The actors of which the program has a handle, with their indices.
    handles: BTreeMap<ActorId, u32>,
    unanswered: BTreeSet<ActorId>,
    busy_until: Time,
    next_step: Time,
}

impl ModelOwner {
    fn feed(&mut self, now: Time, input: Input<ActorId>, cx: &mut Context<Packet>) {
        let mut out = Vec::new();
        self.machine.handle(now, input, &mut out);
        self.execute(now, out, cx);
    }

    fn execute(&mut self, now: Time, out: Vec<Output<ActorId>>, cx: &mut Context<Packet>) {
        for output in out {
            match output {
                Output::Greet { run, task, .. } => {
                    let serial: u64 = task.as_str().parse().unwrap();
                    assert!(
                        self.newest_tasks.insert(run.index, serial) < Some(serial),
                        "an older task displaces a newer one"
                    );
                    self.runs.insert(run, self.hosts[&task].clone());
                    self.greetings.insert(run, now + START_TIMEOUT);
                    cx.send(&self.runs[&run], Packet::Greet(run, task));
                }
                Output::Update { run, batch, .. } => {
                    cx.link(&self.runs[&run]);
                    cx.send(&self.runs[&run], Packet::Update(run, batch));
                }
                Output::Discard(run) => assert!(self.runs.remove(&run).is_some()),
                Output::Answer(id, answer) => {
                    assert!(self.unanswered.remove(&id), "a request has two answers");
                    self.handles.extend(answer.ok().flatten().map(|place| (id, place.index)));
                }
                Output::Note(text) => cx.note(text),
            }
        }
    }

    fn act(&mut self, now: Time, cx: &mut Context<Packet>) {
        if self.random.chance(20) {
            self.size = 1 + self.random.below(5) as u32;
        }
        let stopped = if self.random.chance(300) { self.handles.pop_first() } else { None };
        let id = stopped.map_or(ActorId(self.random.next_u64()), |(id, _)| id);
        // A few of these states fill a batch.
        let spec = ActorSpec {
            id,
            kind: 0,
            name: Some(id.name_in(0)),
            state: bytes::Bytes::from_static(&[0; 100_000]),
        };
        let request = if stopped.is_some() {
            ActorRequest::Stop(id)
        } else {
            ActorRequest::Start { spec, index: None }
        };
        self.unanswered.insert(id);
        self.feed(now, Input::Request { request, waiter: id }, cx);
    }

    fn disconnect(&mut self, now: Time, pid: &Pid, cause: Disconnection, cx: &mut Context<Packet>) {
        for (run, host) in self.runs.clone() {
            if host == *pid && !self.greetings.contains_key(&run) {
                self.feed(now, Input::Disconnected { run, cause }, cx);
            }
        }
    }
}

impl Host for ModelOwner {
    type Message = Packet;

    fn message(&mut self, now: Time, from: Pid, packet: Packet, cx: &mut Context<Packet>) {
        match packet {
            Packet::Job { version, size, tasks } => {
                self.feed(now, Input::Job { version, size, waiting: None }, cx);
                self.handles.retain(|_, index| *index < size);
                for ModelTask { id, index, host, stage, .. } in tasks {
                    self.hosts.insert(id.clone(), host);
                    self.feed(now, Input::Task { id, index, stage }, cx);
                }
            }
            Packet::Greeted(run) => {
                self.greetings.remove(&run);
                self.feed(now, Input::Greeted { run, address: Ok(from.address()) }, cx);
            }
            Packet::Applied(run, ChangeBatch { serial, changes }) => {
                self.feed(now, Input::Applied { run, serial }, cx);
                for change in changes {
                    if let ActorChange::Stop(id) = change {
                        let waiter = ActorId(!id.0);
                        self.unanswered.insert(waiter);
                        self.feed(now, Input::Request { request: ActorRequest::Ended(id), waiter }, cx);
                    }
                }
            }
            Packet::Refused(run) => {
                self.feed(now, Input::Disconnected { run, cause: Disconnection::Refused }, cx)
            }
            other => panic!("unexpected {other:?}"),
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Packet>) {
        self.disconnect(now, &pid, Disconnection::Closed, cx);
    }

    fn unresponsive(&mut self, now: Time, pid: Pid, cx: &mut Context<Packet>) {
        self.disconnect(now, &pid, Disconnection::Silent, cx);
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.machine.deadline().map_or(self.next_step, |due| due.min(self.next_step)))
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Packet>) {
        let mut out = Vec::new();
        self.machine.tick(now, &mut out);
        self.execute(now, out, cx);
        if now < self.next_step {
            return;
        }
        self.next_step = now + WATCH_INTERVAL;
        cx.send(
            &scheduler(),
            Packet::Watch { size: self.size, lost: self.machine.lost_tasks().cloned().collect() },
        );
        for (run, _) in self.greetings.clone().into_iter().filter(|(_, due)| *due <= now) {
            self.greetings.remove(&run);
            self.feed(now, Input::Greeted { run, address: Err("no response".to_owned()) }, cx);
        }
        if now < self.busy_until {
            self.act(now, cx);
        }
    }

    fn check(&self) {
        self.machine.check();
        for (id, index) in &self.handles {
            if let Some(route) = self.machine.view().runs[*index as usize] {
                assert!(
                    self.started.borrow()[&route.number].contains(id),
                    "a handle leads to a run without its actor"
                );
            }
        }
    }
}

fn simulation(seed: u64, busy: Duration) -> Simulation<Packet> {
    let mut simulation = Simulation::new(seed, Network::default());
    let started = StartedActors::default();
    for machine in 1..=HOSTS {
        let started = started.clone();
        let host = move || ModelHost {
            serials: BTreeMap::new(),
            greeted: BTreeSet::new(),
            started: started.clone(),
        };
        simulation.add(&pid(machine), Box::new(move |_| Box::new(host())));
    }
    let busy_until = simulation.now() + busy;
    let model = move || ModelScheduler {
        random: Random::new(!seed),
        busy_until,
        version: 0,
        size: 0,
        tasks: Vec::new(),
    };
    simulation.add(&scheduler(), Box::new(move |_| Box::new(model())));
    let model = move |now: Time| ModelOwner {
        machine: PoolSupervisor::new("pool".to_owned(), 0, SILENCE),
        random: Random::new(seed),
        started: started.clone(),
        hosts: BTreeMap::new(),
        newest_tasks: BTreeMap::new(),
        runs: BTreeMap::new(),
        greetings: BTreeMap::new(),
        size: HOSTS.into(),
        handles: BTreeMap::new(),
        unanswered: BTreeSet::new(),
        busy_until,
        next_step: now,
    };
    simulation.add(&owner(), Box::new(move |start| Box::new(model(start.started_at))));
    simulation
}

/// Checks that all requests are answered, and that the live runs have exactly the actors of the program's handles.
fn assert_settled(simulation: &Simulation<Packet>) -> &ModelOwner {
    let model = simulation.host::<ModelOwner>(&owner()).unwrap();
    assert_eq!(model.unanswered, BTreeSet::new());
    assert_eq!(model.machine.lost_tasks().count(), 0);
    assert_eq!(model.runs.len(), model.size as usize);
    assert!(model.machine.view().runs.iter().all(|route| route.is_some_and(|route| route.is_connected)));
    let mut running = BTreeMap::new();
    for (run, host) in &model.runs {
        assert!(simulation.host::<ModelHost>(host).unwrap().serials.contains_key(run), "{run:?} is dead");
        running.extend(model.started.borrow()[&run.number].iter().map(|id| (*id, run.index)));
    }
    assert_eq!(running, model.handles);
    model
}

#[test]
fn every_actor_runs_once_after_any_faults() {
    let seeds = std::env::var("MESETA_SIM_SEEDS").map_or(20, |count| count.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut simulation = simulation(seed, FAULTY_PERIOD);
        let processes: Vec<_> = (1..=HOSTS).map(|machine| pid(machine).address()).collect();
        let mut profile = FaultProfile {
            machines: processes.iter().map(SocketAddr::ip).collect(),
            processes,
            mean_interval: Duration::from_secs(15),
            max_duration: Duration::from_secs(60),
            weights: [2, 1, 0, 0, 1],
            message_faults: MessageFaults::default(),
        };
        simulation.schedule(FaultPlan::generate(seed, simulation.now(), FAULTY_PERIOD, &profile));
        profile.machines.extend([owner().address().ip(), scheduler().address().ip()]);
        profile.weights = [0, 0, 1, 1, 0];
        simulation.schedule(FaultPlan::generate(!seed, simulation.now(), FAULTY_PERIOD, &profile));
        simulation.run_for(FAULTY_PERIOD + 2 * START_TIMEOUT);
        assert_settled(&simulation);
    }
}

#[test]
fn owner_without_a_network_gives_up_no_run() {
    let mut simulation = simulation(1, Duration::ZERO);
    simulation.run_for(2 * SILENCE);
    for other in (1..=HOSTS).map(pid).chain([scheduler()]) {
        simulation.inject(Fault::Block { from: other.address().ip(), to: owner().address().ip() });
    }
    simulation.run_for(3 * SILENCE);
    simulation.inject(Fault::HealAll);
    simulation.run_for(2 * SILENCE);
    assert_eq!(assert_settled(&simulation).machine.last_run, u64::from(HOSTS));
}

#[test]
fn run_on_a_silent_host_is_replaced_after_the_silence() {
    let mut simulation = simulation(1, Duration::ZERO);
    simulation.run_for(2 * SILENCE);
    simulation.inject(Fault::PowerOff { machine: pid(2).address().ip() });
    simulation.run_for(SILENCE + 5 * WATCH_INTERVAL);
    assert_eq!(assert_settled(&simulation).machine.last_run, u64::from(HOSTS) + 1);
}

#[test]
fn start_of_an_actor_fails_if_its_task_keeps_failing() {
    let now = Time::default();
    let mut machine = PoolSupervisor::new("pool".to_owned(), 0, SILENCE);
    let mut out = Vec::new();
    machine.handle(now, Input::Job { version: 1, size: 1, waiting: None }, &mut out);
    let spec = ActorSpec { id: ActorId(1), kind: 0, name: None, state: bytes::Bytes::new() };
    machine.handle(
        now,
        Input::Request { request: ActorRequest::Start { spec, index: None }, waiter: () },
        &mut out,
    );
    for attempt in 0..MAX_FAILED_STARTS {
        assert!(out.is_empty() && machine.view().failed_start.is_none());
        let stage = TaskStage::Ended { has_failed: true, reason: "no memory".to_owned() };
        machine.handle(now, Input::Task { id: attempt.to_string().into(), index: 0, stage }, &mut out);
    }
    assert!(
        matches!(&out[..], [Output::Answer((), Err(Denial::Ended(reason)))] if reason.ends_with("no memory"))
    );
    assert!(machine.view().failed_start.is_some());
}
