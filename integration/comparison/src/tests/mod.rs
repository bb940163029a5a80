//! Tests of the comparison itself. The simulation runs it against a cluster.

mod costs;
mod fields;
mod rules;

use std::collections::BTreeSet;

use crate::{Encounter, Scenario};

#[test]
fn consecutive_seeds_aim_at_every_pair_of_a_feature_and_a_fault() {
    let count = Encounter::all().len();
    let aims: BTreeSet<_> = (1000..).take(count).map(|seed| Scenario::draw(seed).aim).collect();
    let features: BTreeSet<_> = aims.iter().map(|aim| aim.feature).collect();
    let mishaps: BTreeSet<_> = aims.iter().map(|aim| aim.mishap).collect();
    assert_eq!(aims.len(), count);
    assert_eq!(features.len() * mishaps.len(), count);
}
