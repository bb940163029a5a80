//! Planning frameworks that compete with a gang and an ordinary framework while agents, roles and quotas change.

use proptest::prelude::*;

use crate::script::Script;

const PLANNER: &str = "failover=999s multi_role partition_aware meseta.planning=true";

/// The frameworks 0000 and 0001 plan, on two agents with 4 CPUs.
struct Competition {
    script: Script,
    tasks: usize,
}

impl Competition {
    fn new() -> Self {
        let mut new = Self { script: Script::new(), tasks: 0 };
        new.feed("set preferred=high preemptible=low notice=2s hold=6s");
        for number in 0..2 {
            new.feed(&format!("s{number} subscribe roles=low,high suppressed=low,high {PLANNER}"));
            new.feed(&format!("a{number} register h{number} cpus:4"));
        }
        new.feed("s2 subscribe roles=high suppressed=high meseta.gangs=true");
        new.feed("s3 subscribe roles=low");
        new
    }

    fn feed(&mut self, line: &str) -> Vec<String> {
        self.script.feed(line).expect("a valid line")
    }

    /// Launches a task on both agents, and returns whether they start.
    fn launch(&mut self, number: usize, role: &str, cpus: u64) -> bool {
        self.tasks += 1;
        let tasks = format!("x{0}@S0{{cpus:{cpus}}} y{0}@S1{{cpus:{cpus}}}", self.tasks);
        let lines =
            self.feed(&format!("s{number} 000{number} accept direct:S0/{role},direct:S1/{role} {tasks}"));
        let counts =
            ["<- run", "conflict="].map(|text| lines.iter().filter(|line| line.contains(text)).count());
        assert!(counts == [2, 0] || counts == [0, 2], "{lines:?}");
        counts[0] == 2
    }

    fn end_tasks(&mut self, number: usize) {
        let agent = self.script.master.agents().values().nth(number).expect("a registered agent");
        for (framework, task) in agent.tasks.clone() {
            self.feed(&format!("a{number} update ={framework} {task} KILLED"));
        }
    }

    fn step(&mut self, kind: u8, number: usize, role: &str, cpus: u64) {
        let caller = format!("s{number} 000{number}");
        let line = match kind {
            0..3 => {
                self.launch(number, role, cpus);
                return;
            }
            3 | 4 => return self.end_tasks(number),
            5 | 6 => format!("{caller} request role={role} 1@S0{{cpus:{cpus}}} 1@S1{{cpus:{cpus}}}"),
            7 => format!("{caller} request role={role} 1@S{}{{cpus:4}}", cpus % 2),
            8 => format!("{caller} update roles={role} {PLANNER}"),
            9 => format!("s{number} subscribe id=000{number} roles=low,high {PLANNER}"),
            10 => format!("s2 0002 request 2{{cpus:{cpus}}}"),
            11 => format!("operator quota {role} limit=cpus:{} force", 2 * cpus),
            12 => format!("operator quota {role} guarantee=cpus:{cpus} force"),
            13 => format!("a{number} resources cpus:{}", cpus + 1),
            _ => format!("+{cpus}s"),
        };
        self.feed(&line);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 15, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn direct_launches_are_atomic_and_holders_never_deadlock(
        steps in prop::collection::vec((0..16_u8, 0..2_usize, "low|high", 1..5_u64), 1..40),
    ) {
        let mut cluster = Competition::new();
        for (kind, number, role, cpus) in steps {
            cluster.step(kind, number, &role, cpus);
        }
        for (number, role) in ["low", "high"].into_iter().enumerate() {
            cluster.feed(&format!("operator quota {role} force"));
            cluster.feed(&format!("a{number} resources cpus:4"));
            // New offers that nobody answers would keep the gang waiting.
            cluster.feed(&format!("s{number} 000{number} update roles=low,high suppressed=low,high {PLANNER}"));
            cluster.step(5, number, "low", 4);
            cluster.end_tasks(number);
        }
        // The gang can wait for its whole turn, and its offers are then protected.
        cluster.feed("+20s");
        assert!(cluster.launch(0, "low", 4) || cluster.launch(1, "low", 4));
    }
}
