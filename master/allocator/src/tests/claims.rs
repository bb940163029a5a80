//! Claims of gangs against frameworks with lower shares.

use super::*;
use protocol::{Amounts, Quota};

const IDLE: [&str; 4] = ["idle", "r", "b", "cpus:4"];

/// Returns an allocator in which a gang holds one agent, and a framework with a lower share has an offer of the other.
fn half_complete_gang() -> Bench {
    let mut bench = Bench::new();
    bench.framework("gang", &["g"]);
    bench.agent("a", "cpus:4");
    assert_eq!(bench.allocate(0), ["gang g a cpus:4"]);
    bench.framework("idle", &["r"]);
    bench.agent("b", "cpus:4");
    assert_eq!(plan_and_allocate(&mut bench), [IDLE.join(" ")]);
    bench
}

/// The master repeats the claims before each regular allocation.
fn plan_and_allocate(bench: &mut Bench) -> Vec<String> {
    bench.0.set_claims(&"gang".into(), &"g".into(), Some([("b".into(), res("cpus:3"))].into()));
    bench.allocate(0)
}

fn decline_three_times(bench: &mut Bench) {
    for _ in 0..2 {
        bench.recover(0, IDLE, Some(0));
        assert_eq!(plan_and_allocate(bench), [IDLE.join(" ")]);
    }
    bench.recover(0, IDLE, Some(0));
}

#[test]
fn claim_comes_first_after_three_declines_but_not_after_uses() {
    let mut bench = half_complete_gang();
    for _ in 0..5 {
        bench.recover(0, IDLE, None);
        assert_eq!(plan_and_allocate(&mut bench), [IDLE.join(" ")]);
    }
    decline_three_times(&mut bench);
    assert_eq!(plan_and_allocate(&mut bench), ["gang g b cpus:3", "idle r b cpus:1"]);
}

#[test]
fn declined_parts_go_to_the_claim_without_a_precedence_for_the_rest() {
    let mut bench = half_complete_gang();
    let part = ["idle", "r", "b", "cpus:1"];
    for _ in 0..2 {
        bench.recover(0, part, Some(0));
        assert_eq!(plan_and_allocate(&mut bench), [part.join(" ")]);
    }
    bench.recover(0, part, Some(0));
    assert_eq!(plan_and_allocate(&mut bench), ["gang g b cpus:1"]);
    bench.recover(0, ["idle", "r", "b", "cpus:3"], Some(0));
    assert_eq!(plan_and_allocate(&mut bench), ["idle r b cpus:3"]);
}

#[test]
fn declined_claim_stays_within_the_limit_of_its_role() {
    let mut bench = half_complete_gang();
    decline_three_times(&mut bench);
    let limits = Amounts::from([("cpus".to_owned(), protocol::Scalar::from_units(5))]);
    bench.0.set_quotas(&[("g".into(), Quota { limits, ..Quota::default() })].into());
    assert_eq!(plan_and_allocate(&mut bench), ["gang g b cpus:1", "idle r b cpus:3"]);
}

#[test]
fn declined_claim_gets_no_agent_that_is_inactive_or_removed() {
    let mut bench = half_complete_gang();
    decline_three_times(&mut bench);
    bench.0.set_agent_active(&"b".into(), false);
    assert_eq!(plan_and_allocate(&mut bench), [""; 0]);
    let mut bench = half_complete_gang();
    decline_three_times(&mut bench);
    bench.0.remove_agent(&"b".into());
    assert_eq!(plan_and_allocate(&mut bench), [""; 0]);
}
