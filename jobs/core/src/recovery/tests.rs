//! Tests of the hold and of adoptions, with records and reports alone.

use api::recovery::Confirmation;
use protocol::UnixTime;
use protocol::recovery::{
    AgentInventory, HoldCause, RecoveryHold, RecoveryUpdate, SurvivingTask, TaskOrigin, Work,
};

use super::adoption::UNKNOWN_TEMPLATE;
use super::{JobFate, RecoveryMemory, RecoveryView};
use crate::placement::Sites;
use crate::queue::QueueInputs;
use crate::tests::sample::SampleState;

impl<'v> RecoveryView<'v> {
    pub(crate) fn sample(memory: &'v RecoveryMemory, sites: Sites<'v>, inputs: QueueInputs<'v>) -> Self {
        let Sites { tables, fleet, volumes, .. } = sites;
        let QueueInputs { policy, subscription, now, .. } = inputs;
        let job_numbers = const { &std::collections::BTreeMap::new() };
        Self { memory, tables, job_numbers, fleet, volumes, policy, subscription, framework: None, now }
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

#[test]
fn stray_gets_a_free_key_and_only_the_template_of_an_equal_description() {
    let mut state = SampleState::new("type='service';instances=2");
    let recorded = state.run(0);
    let name = &recorded.job;
    let own = crate::launch::fingerprint(state.job().spec);
    for (fingerprint, template) in [(own, 1), (!own, UNKNOWN_TEMPLATE)] {
        let work =
            Work { job: "sample".into(), version: 1, fingerprint, is_service: true, ..Work::default() };
        let stray = SurvivingTask {
            id: "stray".into(),
            framework_id: "framework".into(),
            origin: TaskOrigin {
                work,
                position: 1,
                serial: recorded.serial,
                ports: vec![31000],
                ..TaskOrigin::default()
            },
            gpus: None,
            resources: Default::default(),
            since: None,
            is_cancelled: false,
        };
        let known = SurvivingTask { id: state.tables.tasks[&recorded].id.clone(), ..stray.clone() };
        let inventory = AgentInventory { tasks: vec![known, stray], ..AgentInventory::default() };
        let host = state.fleet.all().next().unwrap();
        let mut memory = RecoveryMemory::default();
        memory.insert(&host.id, host.capacity.clone(), inventory);
        state.with_queue(|queue, inputs| {
            let view = RecoveryView::sample(&memory, queue.sites, inputs);
            let mut strays = view.strays(name);
            assert_eq!(strays.len(), 1);
            let adopted = view.record_for(name, strays.remove(0));
            assert_eq!(adopted.key.serial, recorded.serial + 1);
            assert_eq!(adopted.attempt.template, template);
            assert_eq!(adopted.attempt.ports, [31000]);
            assert!(!adopted.attempt.confirmed);
        });
        memory.remove_agent(&host.id);
        assert_eq!(memory.jobs().count(), 0);
    }
}
