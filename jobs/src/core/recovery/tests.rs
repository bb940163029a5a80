//! Tests of the hold, with records and reports alone.

use api::recovery::Confirmation;
use protocol::UnixTime;
use protocol::recovery::{HoldCause, RecoveryHold, RecoveryUpdate};

use super::{JobFate, RecoveryMemory, RecoveryView};
use crate::core::placement::Sites;
use crate::core::queue::QueueInputs;
use crate::core::reconcile::tests::SampleState;

impl<'v> RecoveryView<'v> {
    pub(in crate::core) fn sample(
        memory: &'v RecoveryMemory,
        sites: Sites<'v>,
        inputs: QueueInputs<'v>,
    ) -> Self {
        let Sites { tables, fleet, volumes, .. } = sites;
        let QueueInputs { policy, subscription, now, .. } = inputs;
        Self { memory, tables, fleet, volumes, policy, subscription, framework: None, now }
    }
}

#[test]
fn missing_agent_makes_a_batch_job_uncertain_and_prevents_the_confirmation() {
    let hold = RecoveryHold { cause: HoldCause::Backup, restored_at: UnixTime(1), state_at: None };
    for (missing_agents, fate) in [(0, JobFate::Continues), (1, JobFate::Uncertain)] {
        let mut memory = RecoveryMemory::default();
        memory.follow(&RecoveryUpdate { last: Some(hold), missing_agents, ..RecoveryUpdate::default() });
        SampleState::new("type='batch'").with_queue(|queue, inputs| {
            let view = RecoveryView::sample(&memory, queue.sites, inputs);
            assert!(view.suspends(&"sample".into()));
            assert_eq!(view.findings(&"sample".into(), true).fate, fate);
            assert_eq!(view.check_confirmation(Confirmation::default()).is_ok(), missing_agents == 0);
        });
    }
}
