//! Tests of the reactions to load and secrets, with the records of one service.

use std::sync::Arc;

use super::autoscaler::Autoscaler;
use super::configuration::ConfigurationMemory;
use super::{ScalingView, SecretIndex};
use crate::tests::sample::SampleState;

#[test]
fn idle_service_shrinks_only_after_all_instances_are_measured() {
    for (measured, expected) in [(1, None), (2, Some(1))] {
        let mut state = SampleState::new("type='service';autoscale={min=1,max=4,cpu_percent=50}");
        let mut scaler = Autoscaler::default();
        for key in &[state.run(0), state.run(1)][..measured] {
            scaler.record_sample(state.tables.tasks[key].id.clone(), Default::default(), state.now);
        }
        let resize = state.with_queue(|queue, _| {
            let view = ScalingView { job: state.job(), queue, may_scale: true, reading: state.now };
            scaler.next_size(&view, view.job.spec.autoscale().unwrap(), 2)
        });
        assert_eq!(resize.map(|resize| resize.size), expected);
    }
}

#[test]
fn only_a_new_value_of_a_secret_wakes_its_service() {
    let mut state = SampleState::new("type='service';secrets={TOKEN='db'}");
    let version = state.job().version.clone();
    let mut memory = ConfigurationMemory::default();
    assert!(memory.watch_inputs(&mut state.tables, &version).is_some());
    let woken = [1, 1, 2].map(|stamp| {
        let mut secrets = SecretIndex::default();
        secrets.insert(Default::default(), "db", stamp, Default::default());
        memory.replace_secrets(&Arc::new(secrets)).len()
    });
    assert_eq!(woken, [1, 0, 1]);
}
