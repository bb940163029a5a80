//! Explanations are exact and complete, and frameworks that hoard offers lose them.

use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::script::Script;

const CAUSES: [&str; 12] = [
    "SUPPRESSED",
    "AGENT_DEACTIVATED",
    "NOT_LISTED",
    "GPU_CAPABILITY",
    "OTHER_REGION",
    "OFFER_CONSTRAINTS",
    "RESERVED",
    "IN_USE",
    "OFFERED_TO_ANOTHER",
    "ROLE_LIMIT",
    "GUARANTEES",
    "FILTERED",
];

/// One agent, the framework 0000 that needs all of its CPUs, and the rival 0001.
struct Scene {
    script: Script,
    causes: BTreeSet<&'static str>,
}

impl Scene {
    fn feed(&mut self, line: &str) -> Vec<String> {
        self.script.feed(line).expect("a valid line")
    }

    fn feed_if(&mut self, cause: &str, line: &str) {
        if self.causes.contains(cause) {
            self.feed(line);
        }
    }

    /// Answers all offers of a framework.
    fn answer(&mut self, number: usize, call: &str, rest: &str) {
        for id in self.script.master.frameworks().values().nth(number).expect("a framework").offers.clone() {
            self.feed(&format!("s{number} 000{number} {call} ={id} {rest}"));
        }
    }

    /// Leaves the framework 0000 without offers, and without the filter that each decline sets until the next regular
    /// allocation. A revive removes that filter, and causes no allocation once the framework has repeated it often enough.
    fn return_offers_without_a_filter(&mut self) {
        self.feed("+1s");
        while self.script.master.frameworks().values().next().is_some_and(|first| !first.offers.is_empty()) {
            self.answer(0, "decline", "refuse=0s");
            self.feed("s0 0000 revive");
        }
    }

    fn update_framework(&mut self) {
        let word = |cause, with, without| if self.causes.contains(cause) { with } else { without };
        let words = [
            word("SUPPRESSED", "suppressed=a/b", ""),
            word("GPU_CAPABILITY", "", "gpus"),
            word("OTHER_REGION", "", "region_aware"),
            word("OFFER_CONSTRAINTS", "constraints=a/b:ssd", ""),
        ];
        self.feed(&format!("s0 0000 update roles=a/b {}", words.join(" ")));
    }

    fn new(causes: BTreeSet<&'static str>) -> Self {
        let mut scene = Self { script: Script::new(), causes };
        scene.feed("set domain=home/z");
        scene.feed("a1 register h1 cpus:8;gpus:1 domain=away/z");
        scene.feed("s0 subscribe roles=a/b gpus region_aware");
        scene.answer(
            0,
            "decline",
            if scene.causes.contains("FILTERED") { "refuse=999s" } else { "refuse=0s" },
        );
        scene.feed("s0 0000 suppress");
        scene.feed_if("RESERVED", "operator change S0 reserve{cpus(x,DYNAMIC):1}");
        scene.feed_if("ROLE_LIMIT", "operator quota a limit=cpus:7");
        scene.feed_if("GUARANTEES", "operator quota g guarantee=cpus:1");
        scene.feed("s1 subscribe roles=r gpus region_aware");
        // Otherwise the rival is offered the rest at once.
        scene.feed("s1 0001 suppress");
        scene.answer(
            1,
            "accept",
            if scene.causes.contains("IN_USE") { "t@S0{cpus:1} refuse=0s" } else { "refuse=0s" },
        );
        scene.feed_if("OFFERED_TO_ANOTHER", "s1 0001 revive");
        scene.feed("s1 0001 suppress");
        scene.feed_if("AGENT_DEACTIVATED", "operator deactivate S0");
        scene.feed_if("NOT_LISTED", "whitelist other");
        scene.update_framework();
        scene
    }

    fn remove(&mut self, cause: &str) {
        assert!(self.causes.remove(cause), "{cause} is named, but the causes are {:?}", self.causes);
        let line = match cause {
            "AGENT_DEACTIVATED" => "operator reactivate S0",
            "NOT_LISTED" => "whitelist h1",
            "RESERVED" => "operator change S0 unreserve{cpus(x,DYNAMIC):1}",
            "IN_USE" => "a1 update 0001 t FINISHED u1",
            "ROLE_LIMIT" => "operator quota a",
            "GUARANTEES" => "operator quota g",
            "FILTERED" => "s0 0000 revive",
            "OFFERED_TO_ANOTHER" => return self.answer(1, "decline", "refuse=0s"),
            _ => return self.update_framework(),
        };
        self.feed(line);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 30, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn removing_the_named_causes_places_the_task(causes in prop::sample::subsequence(CAUSES.to_vec(), 0..=CAUSES.len())) {
        let mut scene = Scene::new(causes.into_iter().collect());
        loop {
            scene.return_offers_without_a_filter();
            let line = scene.feed("why 0000 cpus:8").remove(0);
            let cause = line.split_whitespace().nth(4).expect("a cause");
            scene.feed("+1s");
            scene.answer(0, "accept", "big@S0{cpus:8} refuse=0s");
            let is_placed = scene.feed("show").concat().contains("task big");
            assert_eq!(is_placed, cause == "NEXT_ALLOCATION", "{line}");
            if is_placed {
                break;
            }
            scene.remove(cause);
        }
    }
}

#[test]
fn frameworks_that_never_answer_keep_only_their_share() {
    let mut scene = Scene { script: Script::new(), causes: BTreeSet::new() };
    scene.feed("operator quota paid guarantee=cpus:8 force");
    scene.feed("s0 subscribe name=silent roles=silent gpus");
    for agent in 0..8 {
        scene.feed(&format!("a{agent} register h{agent} cpus:4"));
    }
    for (number, role) in [(1, "greedy"), (2, "late"), (3, "paid")] {
        scene.feed(&format!("s{number} subscribe roles={role}"));
    }
    scene.feed("+40s");
    let answer = scene.feed("why late").remove(0);
    assert!(answer.contains("6 OFFERED_TO_ANOTHER 40s An offer to the framework 0000 (silent)"), "{answer}");
    assert!(
        scene
            .script
            .master
            .counters()
            .withheld()
            .any(|(cause, count)| cause == "OFFERED_TO_ANOTHER" && count > 0)
    );
    scene.feed("+20s");
    let offers: Vec<usize> = scene.script.master.frameworks().values().map(|one| one.offers.len()).collect();
    assert_eq!(offers, [2, 2, 2, 2]);
}

#[test]
fn framework_whose_tasks_use_the_resources_is_named() {
    let answer = Scene::new(["IN_USE"].into()).feed("why 0000 cpus:8").remove(0);
    assert!(answer.contains("enough cpus. The largest user is the framework 0001"), "{answer}");
}
