//! Gangs that compete for a cluster while agents, schedulers and quotas change.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::script::Script;

const FRAMEWORKS: [&str; 4] = [
    "roles=low suppressed=low",
    "roles=low suppressed=low meseta.gang_placement=spread",
    "roles=high suppressed=high",
    "roles=plain suppressed=plain",
];

/// Schedulers that launch each gang as soon as it is offered, on three agents with 4 CPUs.
struct Competition {
    script: Script,
    /// Number of members and CPUs of each member, by framework.
    waiting: BTreeMap<usize, (u64, u64)>,
    tasks: usize,
}

impl Competition {
    fn new() -> Self {
        let mut new = Self { script: Script::new(), waiting: BTreeMap::new(), tasks: 0 };
        new.feed("set preferred=high preemptible=low notice=2s hold=6s");
        (0..FRAMEWORKS.len()).for_each(|number| new.subscribe(number, ""));
        (0..3).for_each(|agent| new.feed(&format!("a{agent} register h{agent} cpus:4")));
        new
    }

    fn subscribe(&mut self, number: usize, id: &str) {
        self.waiting.remove(&number);
        self.feed(&format!(
            "s{number} subscribe {id} failover=999s meseta.gangs=true {}",
            FRAMEWORKS[number]
        ));
    }

    fn feed(&mut self, line: &str) {
        for line in self.script.feed(line).expect("a valid line") {
            assert!(!line.contains("kill 0002") && !line.contains("kill 0003"), "not preemptible: {line}");
        }
        (0..FRAMEWORKS.len()).for_each(|number| self.launch(number));
    }

    fn launch(&mut self, number: usize) {
        let id = self.script.full(&format!("000{number}"));
        let offers = self.script.master.offers().iter();
        let offers: Vec<_> = offers.filter(|(_, one)| one.framework_id.as_str() == id && !one.held).collect();
        if offers.is_empty() {
            return;
        }
        let (members, cpus) = self.waiting.remove(&number).expect("only requested gangs are offered");
        let ids: Vec<_> = offers.iter().map(|(id, _)| format!("={id}")).collect();
        let mut line = format!("s{number} 000{number} accept {}", ids.join(","));
        for (_, offer) in offers {
            for _ in 0..offer.resources.cpus().millis().div_ceil(cpus * 1000) {
                self.tasks += 1;
                line += &format!(" t{}@={}{{cpus:{cpus}}}", self.tasks, offer.agent_id);
            }
        }
        let lines = self.script.feed(&line).expect("a valid line");
        assert_eq!(lines.iter().filter(|line| line.contains("<- run")).count() as u64, members, "{lines:?}");
    }

    /// Ends every n-th task.
    fn end_tasks(&mut self, every: usize) {
        let agents = self.script.master.agents().values();
        let tasks = agents
            .flat_map(|agent| agent.tasks.iter().map(|task| (agent.pid.name().to_owned(), task.clone())));
        for (agent, (framework, task)) in tasks.step_by(every).collect::<Vec<_>>() {
            self.feed(&format!("{agent} update ={framework} {task} KILLED"));
        }
    }

    fn step(&mut self, kind: u8, number: usize, size: u64) {
        let agent = number % 3;
        match kind {
            0..5 => {
                let (members, cpus) = [(1, 1), (5, 1), (2, 4), (2, 3), (4, 2), (3, 2)][size as usize];
                self.waiting.insert(number, (members, cpus));
                self.feed(&format!("s{number} 000{number} request {members}{{cpus:{cpus}}}"));
            }
            5..9 => (0..=size).for_each(|_| self.feed("+1s")),
            9..12 => self.end_tasks(size as usize + 1),
            12 => self.subscribe(number, &format!("id=000{number}")),
            13 => self.feed("operator quota low limit=cpus:8 force"),
            14 => self.feed("operator quota plain guarantee=cpus:2 force"),
            _ => {
                self.feed(&format!("a{agent} unregister"));
                self.feed(&format!("a{agent} register h{agent} cpus:4"));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn gangs_are_offered_whole_and_never_deadlock(steps in prop::collection::vec((0..16_u8, 0..4_usize, 0..6_u64), 1..40)) {
        let mut cluster = Competition::new();
        steps.into_iter().for_each(|(kind, number, size)| cluster.step(kind, number, size));
        for _ in 0..3 * FRAMEWORKS.len() {
            cluster.end_tasks(1);
            cluster.feed("+1s");
        }
        assert_eq!(cluster.waiting, BTreeMap::new());
    }
}
