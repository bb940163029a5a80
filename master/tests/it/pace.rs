//! Limits of the allocations between the regular ones.

use master::core::limits::MAX_UNUSED_DEMANDS;

use crate::script::Script;

/// Executes a line, and returns the IDs of the offers that it causes.
fn offers(script: &mut Script, line: &str) -> Vec<String> {
    let output = script.feed(line).expect("a valid line");
    let offers = output.iter().filter_map(|line| line.split_once(" <- offer ")?.1.split(' ').next());
    offers.map(str::to_owned).collect()
}

#[test]
fn framework_that_declines_and_revives_causes_no_loop() {
    let mut script = Script::new();
    offers(&mut script, "s1 subscribe");
    let mut outstanding = offers(&mut script, "a1 register h1 cpus:4;mem:1024");
    for _ in 0..2 {
        let mut rounds = 0;
        while let Some(offer) = outstanding.pop() {
            rounds += 1;
            assert!(rounds < 100);
            outstanding.extend(offers(&mut script, &format!("s1 0000 decline {offer} refuse=0s")));
            outstanding.extend(offers(&mut script, "s1 0000 revive"));
        }
        assert_eq!(rounds, 1 + MAX_UNUSED_DEMANDS);
        outstanding = offers(&mut script, "+1s");
    }
}

#[test]
fn framework_that_uses_its_offers_may_revive_without_limit() {
    let mut script = Script::new();
    offers(&mut script, "s1 subscribe");
    let mut outstanding = offers(&mut script, "a1 register h1 cpus:100;mem:10000");
    for task in 0..3 * MAX_UNUSED_DEMANDS {
        offers(&mut script, &format!("s1 0000 accept {} t{task}@S0{{cpus:1;mem:32}}", outstanding[0]));
        outstanding = offers(&mut script, "s1 0000 revive");
        assert_eq!(outstanding.len(), 1);
    }
}

#[test]
fn busy_master_pauses_between_allocations() {
    const AGENTS: usize = 50;
    let mut script = Script::new();
    for agent in 0..AGENTS {
        offers(&mut script, &format!("a{agent} register h{agent} cpus:1;mem:64"));
    }
    offers(&mut script, "+1s");
    // Each framework is offered all agents, and leaves at once.
    let mut served = 0;
    while offers(&mut script, &format!("s{served} subscribe")).len() == AGENTS {
        offers(&mut script, &format!("operator teardown {served:04}"));
        served += 1;
        assert!(served < 100, "allocations must not take all the time");
    }
    assert!(served > 10, "{served}");
    assert_eq!(offers(&mut script, "+0.01s").len(), AGENTS);
}
