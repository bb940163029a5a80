//! The start of a master from the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use allocator::Hierarchical;
use master::core::{Master, MasterConfig};
use protocol::{Role, UnixTime};
use registry::State;

#[test]
fn next_master_starts_with_the_decisions_of_operators() {
    let state = State {
        gone: BTreeMap::from([("S0".into(), UnixTime(7))]),
        weights: BTreeMap::from([(Role::from("a"), 2500), (Role::from("b"), 2)]),
        ..State::default()
    };
    let weights_of_flags = BTreeMap::from([(Role::from("c"), 3)]);
    let config = MasterConfig { weights: weights_of_flags.clone(), ..MasterConfig::default() };
    let allocator = Hierarchical::new(Default::default(), 1);
    let mut master = Master::new(config, 1, Default::default(), Box::new(allocator));
    assert_eq!(master.weights(), weights_of_flags);
    master.recover(Default::default(), Arc::new(state.clone()));
    assert_eq!(master.weights(), state.weights);
    assert_eq!(master.gone_agents().count(), 1);
}
