//! Random calls against a master. Its invariants must hold after every input, and the schedulers must get consistent
//! offers.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use protocol::Resources;

use crate::script::Script;

/// A random step. Numbers select among the existing objects.
#[derive(Clone, Debug)]
enum Step {
    Accept { choice: usize, more: usize, tasks: Vec<(u8, u8)>, executor: bool },
    Decline { choice: usize, refuse: u8 },
    Stale { choice: usize },
    Revive(u8),
    Suppress(u8),
    Resubscribe(u8),
    SchedulerExits(u8),
    Report { choice: usize, state: usize },
    Acknowledge { choice: usize },
    Kill { choice: usize },
    AgentExits(u8),
    Reregister(u8, u8),
    Resources(u8, u8),
    Register(u8),
    Unregister(u8),
    Group { choice: usize, tasks: Vec<(u8, u8)> },
    Reserve { choice: usize, by_operator: bool },
    Unreserve { choice: usize },
    OperationResult { choice: usize, finished: bool },
    Update { actor: u8, roles: u8, suppressed: bool },
    Teardown(u8),
    MarkGone(u8),
    Weigh(u8, u16),
    SetAgent(u8, &'static str, &'static str),
    Maintain(&'static str),
    Wait(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let choice = any::<usize>;
    let few = || 0_u8..3;
    let step = prop_oneof![
        6 => (choice(), choice(), prop::collection::vec((1_u8..30, 1_u8..60), 0..4), any::<bool>())
            .prop_map(|(choice, more, tasks, executor)| Step::Accept { choice, more, tasks, executor }),
        3 => (choice(), 0_u8..9).prop_map(|(choice, refuse)| Step::Decline { choice, refuse }),
        1 => choice().prop_map(|choice| Step::Stale { choice }),
        1 => few().prop_map(Step::Revive),
        1 => few().prop_map(Step::Suppress),
        1 => few().prop_map(Step::Resubscribe),
        1 => few().prop_map(Step::SchedulerExits),
        5 => (choice(), 0_usize..5).prop_map(|(choice, state)| Step::Report { choice, state }),
        3 => choice().prop_map(|choice| Step::Acknowledge { choice }),
        1 => choice().prop_map(|choice| Step::Kill { choice }),
        1 => few().prop_map(Step::AgentExits),
        2 => (few(), 0_u8..6).prop_map(|(actor, total)| Step::Reregister(actor, total)),
        2 => (few(), 0_u8..6).prop_map(|(actor, total)| Step::Resources(actor, total)),
        1 => few().prop_map(Step::Register),
        1 => few().prop_map(Step::Unregister),
        2 => (choice(), prop::collection::vec((1_u8..20, 1_u8..40), 1..3))
            .prop_map(|(choice, tasks)| Step::Group { choice, tasks }),
        3 => (choice(), any::<bool>()).prop_map(|(choice, by_operator)| Step::Reserve { choice, by_operator }),
        1 => choice().prop_map(|choice| Step::Unreserve { choice }),
        3 => (choice(), any::<bool>())
            .prop_map(|(choice, finished)| Step::OperationResult { choice, finished }),
        1 => (few(), 0_u8..3, any::<bool>())
            .prop_map(|(actor, roles, suppressed)| Step::Update { actor, roles, suppressed }),
        1 => few().prop_map(Step::Teardown),
        1 => few().prop_map(Step::MarkGone),
        1 => (few(), 0_u16..5000).prop_map(|(role, weight)| Step::Weigh(role, weight)),
        1 => few().prop_map(|actor| Step::SetAgent(actor, "drain", "")),
        1 => few().prop_map(|actor| Step::SetAgent(actor, "drain", " gone")),
        1 => few().prop_map(|actor| Step::SetAgent(actor, "deactivate", "")),
        3 => few().prop_map(|actor| Step::SetAgent(actor, "reactivate", "")),
        1 => Just(Step::Maintain("schedule")),
        1 => Just(Step::Maintain("down")),
        1 => Just(Step::Maintain("up")),
        4 => (0_u8..20).prop_map(Step::Wait),
    ];
    prop::collection::vec(step, 1..60)
}

/// State that the schedulers have observed.
#[derive(Default)]
struct Observed {
    /// Open offers, with their scheduler.
    open: BTreeMap<String, String>,
    /// All offers that were ever made.
    ever: BTreeSet<String>,
    tasks: usize,
    updates: u8,
}

/// Three schedulers. The last one uses HTTP, with a new stream for each subscription. Their frameworks are removed now
/// and then, after which the next subscription is for a new framework.
struct Simulation {
    script: Script,
    observed: Observed,
    frameworks: [u16; 3],
    next_framework: u16,
    streams: usize,
}

const TOTAL: &str = "cpus:4;mem:256;disk:100;ports:[1-20]";
/// Usually the same as before.
fn other_total(choice: u8) -> &'static str {
    match choice {
        0 => "cpus:1;mem:64;ports:[5-8]",
        1 => "cpus:6;mem:256;disk:200;ports:[1-30];gpus:1",
        2 => "cpus(r):2;cpus:2;mem:256;ports:[1-20]",
        _ => TOTAL,
    }
}

/// Prints resources as one word of a script.
fn word(resources: &Resources) -> String {
    resources.to_string().replace(", ", ",")
}

const FRAMEWORK_OPTIONS: [&str; 3] =
    ["partition_aware checkpoint", "roles=r", "roles=r,q multi_role partition_aware"];

impl Simulation {
    fn new() -> Self {
        let script = Script::new();
        let mut simulation =
            Self { script, observed: Observed::default(), frameworks: [0; 3], next_framework: 0, streams: 0 };
        (0..3).for_each(|actor| simulation.subscribe(actor, false));
        for agent in 0..3 {
            simulation.feed(&format!("a{agent} register h{agent} {TOTAL}"));
        }
        simulation
    }

    /// Returns the name of a scheduler's actor, or of its newest stream.
    fn name(&self, actor: u8) -> String {
        if actor == 2 { format!("h2-{}", self.streams) } else { format!("s{actor}") }
    }

    fn framework(&self, actor: u8) -> String {
        format!("{:04}", self.frameworks[usize::from(actor)])
    }

    fn subscribe(&mut self, actor: u8, again: bool) {
        let id = if again {
            format!("id={}", self.framework(actor))
        } else {
            self.frameworks[usize::from(actor)] = self.next_framework;
            self.next_framework += 1;
            String::new()
        };
        self.streams += usize::from(actor == 2);
        let name = self.name(actor);
        self.feed(&format!("{name} subscribe {id} failover=20s {}", FRAMEWORK_OPTIONS[usize::from(actor)]));
    }

    fn call(&mut self, actor: u8, words: &str) -> Vec<String> {
        let over = if actor == 2 { "call " } else { "" };
        let line = format!("{over}{} {} {words}", self.name(actor), self.framework(actor));
        self.feed(&line)
    }

    fn feed(&mut self, line: &str) -> Vec<String> {
        let lines = self.script.feed(line).expect("a valid line");
        for line in &lines {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                [to, "<-", "offer", id, ..] => {
                    assert!(self.observed.ever.insert((*id).to_owned()), "the offer {id} is made only once");
                    self.observed.open.insert((*id).to_owned(), (*to).to_owned());
                }
                [to, "<-", "rescind", id] => {
                    let was = self.observed.open.remove(*id);
                    assert_eq!(was.as_deref(), Some(*to), "the offer {id} was open when it was rescinded");
                }
                _ => {}
            }
        }
        // Offers of a disconnected or replaced scheduler become invalid without notice.
        let known = self.script.master.offers();
        self.observed
            .open
            .retain(|id, _| known.keys().any(|offer| offer.as_str().ends_with(&format!("-{id}"))));
        assert_eq!(self.observed.open.len(), known.len(), "every offer is known to its scheduler");
        lines
    }

    /// Returns an open offer and its scheduler.
    fn open(&self, choice: usize) -> Option<(String, u8)> {
        let all: Vec<_> = self.observed.open.iter().collect();
        let (id, to) = all.get(choice % all.len().max(1))?;
        Some(((*id).clone(), to.as_bytes()[1] - b'0'))
    }

    fn agent_of(&self, offer_id: &str) -> String {
        let short = format!("-{offer_id}");
        let mut offers = self.script.master.offers().iter();
        let offer = offers.find(|(id, _)| id.as_str().ends_with(&short)).expect("the offer is open");
        offer.1.agent_id.to_string()
    }

    /// Returns the abbreviated IDs of a task, its framework and its agent, and the agent's address.
    fn task(&self, choice: usize) -> Option<(String, String, String, String)> {
        let short = |text: &str| text.rsplit('-').next().unwrap_or_default().to_owned();
        let frameworks = self.script.master.frameworks().values();
        let tasks: Vec<_> = frameworks.flat_map(|framework| framework.tasks.values()).collect();
        let task = &tasks.get(choice % tasks.len().max(1))?.task;
        let pid = &self.script.master.agents()[&task.agent_id].pid;
        let names = (short(task.task_id.as_str()), short(task.framework_id.as_str()));
        Some((names.0, names.1, short(task.agent_id.as_str()), pid.name().to_owned()))
    }

    /// Accepts an offer that is no longer open.
    fn accept_stale(&mut self, choice: usize) {
        let is_stale = |id: &&String| !self.observed.open.contains_key(*id);
        let stale: Vec<_> = self.observed.ever.iter().filter(is_stale).cloned().collect();
        if let Some(id) = stale.get(choice % stale.len().max(1)) {
            let lines = self.call(0, &format!("accept {id} stale@S0{{cpus:0.1}}"));
            assert!(!lines.iter().any(|line| line.contains("<- run")), "an offer is used once: {lines:?}");
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Accept { choice, more, tasks, executor } => self.accept(choice, more, &tasks, executor),
            Step::Decline { choice, refuse } => {
                if let Some((id, actor)) = self.open(choice) {
                    self.call(actor, &format!("decline {id} refuse={refuse}s"));
                    assert!(!self.observed.open.contains_key(&id), "a declined offer is removed");
                }
            }
            Step::Stale { choice } => self.accept_stale(choice),
            Step::Revive(actor) => drop(self.call(actor, "revive")),
            Step::Suppress(actor) => drop(self.call(actor, "suppress")),
            Step::Resubscribe(actor) => self.subscribe(actor, true),
            Step::SchedulerExits(actor) => drop(self.feed(&format!("exit {}", self.name(actor)))),
            Step::Report { choice, state } => self.report(choice, state),
            Step::Acknowledge { choice } => {
                if let Some((task, framework, agent, _)) = self.task(choice) {
                    let uuid = self.observed.updates;
                    if let Some(actor) = self.actor(&framework) {
                        self.call(actor, &format!("ack {agent} {task} u{uuid}"));
                    }
                }
            }
            Step::Kill { choice } => {
                if let Some((task, framework, ..)) = self.task(choice)
                    && let Some(actor) = self.actor(&framework)
                {
                    self.call(actor, &format!("kill {task}"));
                }
            }
            Step::AgentExits(actor) => drop(self.feed(&format!("exit a{actor}"))),
            Step::Reregister(actor, total) => self.reregister(actor, total),
            Step::Resources(actor, total) => {
                drop(self.feed(&format!("a{actor} resources {}", other_total(total))))
            }
            Step::Register(actor) => drop(self.feed(&format!("a{actor} register h{actor} {TOTAL}"))),
            Step::Unregister(actor) => drop(self.feed(&format!("a{actor} unregister"))),
            Step::Group { choice, tasks } => self.group(choice, &tasks),
            Step::Reserve { choice, by_operator } => self.reserve(choice, by_operator),
            Step::Unreserve { choice } => self.unreserve(choice),
            Step::OperationResult { choice, finished } => self.operation_result(choice, finished),
            Step::Update { actor, roles, suppressed } => {
                let roles = ["*", "q,r", "r"][usize::from(roles)];
                let suppressed = if suppressed { format!("suppressed={roles}") } else { String::new() };
                let checkpoint = if actor == 0 { "checkpoint" } else { "" };
                let words = format!("update roles={roles} multi_role {suppressed} {checkpoint} failover=20s");
                self.call(actor, &words);
            }
            Step::Teardown(actor) => {
                let line = format!("operator teardown {}", self.framework(actor));
                self.feed(&line);
                self.subscribe(actor, false);
            }
            Step::MarkGone(actor) => self.mark_gone(actor),
            Step::Weigh(role, weight) => {
                let role = ["*", "r", "z"][usize::from(role)];
                self.feed(&format!("operator weights {role}={weight}"));
            }
            Step::SetAgent(actor, what, how) => self.set_agent(actor, what, how),
            Step::Maintain(how) => drop(self.feed(&format!("operator {how} h1"))),
            Step::Wait(seconds) => drop(self.feed(&format!("+{seconds}s"))),
        }
    }

    /// Sends an operator's request for an agent. `choice` counts the registered agents first, then the unreachable
    /// ones.
    fn set_agent(&mut self, choice: u8, what: &str, how: &str) {
        let master = &self.script.master;
        let ids = master.agents().keys().chain(master.unreachable_agents().map(|(id, _)| id));
        let ids: Vec<_> = ids.cloned().collect();
        if let Some(id) = ids.get(usize::from(choice)) {
            self.feed(&format!("operator {what} ={id}{how}"));
        }
        for actor in 0..3 {
            let name = format!("a{actor}");
            // An agent that is drained for good is replaced by another one.
            if !self.script.master.agents().values().any(|agent| agent.pid.name() == name) {
                self.feed(&format!("{name} register h{actor} {TOTAL}"));
            }
        }
    }

    /// Marks an agent as gone, preferably a registered one, and adds another one.
    fn mark_gone(&mut self, actor: u8) {
        let name = format!("a{actor}");
        let mut agents = self.script.master.agents().values();
        let registered = agents.find(|agent| agent.pid.name() == name).map(|agent| agent.id.clone());
        let mut unreachable = self.script.master.unreachable_agents().map(|(id, _)| id.clone());
        if let Some(id) = registered.or_else(|| unreachable.next()) {
            drop(unreachable);
            self.feed(&format!("operator gone ={id}"));
            self.feed(&format!("a{actor} register h{actor} {TOTAL}"));
        }
    }

    fn actor(&self, framework: &str) -> Option<u8> {
        (0..3).find(|actor| self.framework(*actor) == framework)
    }

    fn accept(&mut self, choice: usize, more: usize, tasks: &[(u8, u8)], executor: bool) {
        let Some((id, actor)) = self.open(choice) else { return };
        let mut ids = id.clone();
        if let Some((other, owner)) = self.open(more)
            && owner == actor
            && other != id
            && more.is_multiple_of(3)
        {
            ids = format!("{id},{other}");
        }
        let agent = self.agent_of(&id);
        let mut words = format!("accept {ids} refuse=1s");
        for (cpus, mem) in tasks {
            self.observed.tasks += 1;
            let number = self.observed.tasks;
            let port = number % 20 + 1;
            words += &format!(" t{number}@={agent}{{cpus:0.{cpus};mem:{mem};ports:[{port}-{port}]}}");
            if executor {
                words += "+e1{cpus:0.2;mem:8}";
            }
        }
        self.call(actor, &words);
        assert!(!self.observed.open.contains_key(&id), "an accepted offer is removed");
    }

    /// Launches a task group. Either all of its tasks are launched, or all are rejected.
    fn group(&mut self, choice: usize, tasks: &[(u8, u8)]) {
        let Some((id, actor)) = self.open(choice) else { return };
        let agent = self.agent_of(&id);
        let mut words = format!("accept {id} refuse=1s group+g1{{cpus:0.3;mem:32;disk:1}}");
        for (cpus, mem) in tasks {
            self.observed.tasks += 1;
            words += &format!(" t{}@={agent}{{cpus:0.{cpus};mem:{mem}}}", self.observed.tasks);
        }
        let lines = self.call(actor, &words);
        let launched = lines.iter().filter(|line| line.contains("<- run group")).count();
        let rejected = lines.iter().filter(|line| line.contains("REASON_TASK_GROUP_INVALID")).count();
        assert!(
            matches!((launched, rejected), (1, 0)) || (launched, rejected) == (0, tasks.len()),
            "{lines:?}"
        );
    }

    /// Reserves resources, creates a volume, and launches a task that uses it.
    fn reserve(&mut self, choice: usize, by_operator: bool) {
        let Some((id, actor)) = self.open(choice) else { return };
        let agent = self.agent_of(&id);
        self.observed.tasks += 1;
        let number = self.observed.tasks;
        let role = if choice.is_multiple_of(4) { "q" } else { "r" };
        let reserve = format!("reserve{{cpus({role},DYNAMIC):1;disk({role},DYNAMIC):10}}");
        if by_operator {
            return drop(self.feed(&format!("operator change ={agent} {reserve}")));
        }
        let volume = |path: &str| format!("disk({role},DYNAMIC)[v{number}:{path}]:5");
        let task = format!("t{number}@={agent}{{cpus:0.1;{}}}", volume("other"));
        let words =
            format!("accept {id} refuse=1s {reserve} create/c{number}{{{}}} launch {task}", volume("path"));
        self.call(actor, &words);
    }

    /// Destroys the volumes in an offer, and removes its dynamic reservations.
    fn unreserve(&mut self, choice: usize) {
        let Some((id, actor)) = self.open(choice) else { return };
        let offers = self.script.master.offers().iter();
        let mut offers = offers.filter(|(offer, _)| offer.as_str().ends_with(&format!("-{id}")));
        let dynamic = offers
            .next()
            .expect("the offer is open")
            .1
            .resources
            .filtered(|one| one.is_dynamically_reserved());
        let volumes = dynamic.filtered(|one| one.volume().is_some());
        let rest = word(&(dynamic - volumes.clone()));
        self.call(
            actor,
            &format!("accept {id} refuse=1s unreserve/u{{{rest}}} destroy{{{}}}", word(&volumes)),
        );
    }

    /// Reports the result of an operation. A failed one may have changed all resources of the agent.
    fn operation_result(&mut self, choice: usize, finished: bool) {
        let agents = self.script.master.agents().values();
        let all: Vec<_> =
            agents.flat_map(|agent| agent.operations.iter().map(move |one| (agent, one))).collect();
        let Some((agent, operation)) = all.get(choice % all.len().max(1)) else { return };
        let id = match (&operation.framework_id, &operation.operation_id) {
            (Some(framework_id), Some(id)) => format!("={framework_id}/{id}"),
            _ => "-".to_owned(),
        };
        let (outcome, total) = if finished {
            ("finished", word(&agent.info.resources))
        } else {
            ("failed", other_total(choice as u8 % 9).to_owned())
        };
        let line = format!("{} operation u{} {outcome} {id} {total}", agent.pid.name(), operation.uuid.0[15]);
        self.feed(&line);
    }

    fn report(&mut self, choice: usize, state: usize) {
        let Some((task, framework, _, agent)) = self.task(choice) else { return };
        let state = ["STARTING", "RUNNING", "FINISHED", "FAILED", "KILLED"][state];
        self.observed.updates = self.observed.updates.wrapping_add(1);
        let uuid = self.observed.updates;
        self.feed(&format!("{agent} update {framework} {task} {state} u{uuid}"));
    }

    /// Lets an agent reregister with every second of its tasks, and sometimes with other resources.
    fn reregister(&mut self, actor: u8, total: u8) {
        let name = format!("a{actor}");
        let agents = self.script.master.agents();
        let Some(agent) = agents.values().find(|agent| agent.pid.name() == name) else { return };
        let mut line = format!("{name} reregister ={} h{actor} {}", agent.id, other_total(total));
        for (number, (owner, task_id)) in agent.tasks.iter().enumerate() {
            let task = &self.script.master.frameworks()[owner].tasks[task_id].task;
            if number % 2 == 0 {
                let state = task.state.name().trim_start_matches("TASK_").to_owned();
                line += &format!(" task=={owner}/{task_id}:{state}{{{}}}", word(&task.resources));
            }
        }
        for (owner, executor) in agent.executors.keys() {
            let own = if executor.as_str() == "g1" { "cpus:0.3;mem:32;disk:1" } else { "cpus:0.2;mem:8" };
            line += &format!(" executor=={owner}/{executor}{{{own}}}");
        }
        self.feed(&line);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_calls_keep_offers_consistent(steps in steps()) {
        let mut simulation = Simulation::new();
        for step in steps {
            simulation.step(step);
        }
    }
}
