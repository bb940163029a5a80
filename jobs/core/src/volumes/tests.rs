//! Tests of claims and disks, with records and agents alone.

use std::sync::Arc;

use access::{AccessPolicy, Acls};
use libactor::{Random, Time};

use super::VolumeEffect::{NeedRole, ReconsiderAgents, RequestPass};
use super::{DiskReply, DiskStep, VolumeEditor, VolumeEffect, named_keys};
use crate::fleet::Fleet;
use crate::framework::Subscription;
use crate::store::{Attempt, JobVersion, Tables, TaskKey, VolumeKey};

const WITH_DISK: &str = "type='service';volumes=[{path='data',size=100,profile='plain'}]";

fn with_editor(version: &Arc<JobVersion>, test: impl FnOnce(&mut VolumeEditor<'_>)) {
    let mut subscription = Subscription::new(Some("framework".into()));
    subscription.connect();
    let mut editor = VolumeEditor {
        volumes: &mut Default::default(),
        tables: &mut Tables::with_job(version),
        timers: &mut Default::default(),
        random: &mut Random::new(1),
        fleet: &Fleet::sample(&[1, 1]),
        policy: &AccessPolicy::mesos(Acls::default()),
        subscription: &subscription,
        now: Time::default(),
        reading: Time::default(),
        effects: &mut Vec::new(),
    };
    let profiles = serde_json::json!({ "plain": { "plugin": "cloud", "controller": "", "team_quota": 300 } });
    editor.volumes.disks.configure(editor.tables, serde::Deserialize::deserialize(&profiles).unwrap());
    test(&mut editor);
}

/// Records a task on an agent, whose launch waits for the disk.
fn launch_on(editor: &mut VolumeEditor<'_>, agent: &str) -> TaskKey {
    let job = editor.tables.jobs.edit(&"sample".into());
    job.launched += 1;
    let key = TaskKey { job: "sample".into(), serial: job.launched };
    let task = Attempt::new(agent.into(), "framework".into(), agent.into(), editor.tables.current(&key.job));
    editor.tables.add_task(key.clone(), task);
    editor.defer_launch(&key.job, Vec::new(), Vec::new());
    key
}

fn next_effect(editor: &mut VolumeEditor<'_>) -> Option<VolumeEffect> {
    editor.effects.clear();
    editor.advance_disk(VolumeKey::of_instance(&"sample".into(), 0), false);
    editor.effects.pop()
}

/// Gives a reply to the next call of the plugin, and returns the step of that call.
fn answer(editor: &mut VolumeEditor<'_>, reply: DiskReply) -> DiskStep {
    let Some(VolumeEffect::CallPlugin(call)) = next_effect(editor) else { panic!("no call is due") };
    editor.record_reply(&call, reply);
    call.step
}

#[test]
fn named_volume_binds_its_job_until_its_creation_is_refused() {
    let version = JobVersion::sample("type='service';volumes=[{path='data',name='shared',size=5}]");
    with_editor(&version, |editor| {
        let group = editor.view().volume_group(&version.spec);
        assert_eq!(editor.claim_named_volumes(&version, &"a1".into()).len(), 2);
        assert_eq!(group.anchor(editor.tables).unwrap().host, "a1");
        editor.release_missing_volume(&named_keys(&version.spec)[0]);
        assert!(group.anchor(editor.tables).is_none());
        assert_eq!(editor.tables.released_volumes().count(), 1);
        assert!(matches!(editor.effects[..], [ReconsiderAgents, RequestPass, NeedRole(_)]));
    });
}

#[test]
fn disk_moves_only_after_the_end_of_its_task_and_a_confirmed_detachment() {
    with_editor(&JobVersion::sample(WITH_DISK), |editor| {
        let attached = || DiskReply::Attached(Default::default());
        let first = launch_on(editor, "a0");
        answer(editor, DiskReply::Created(Default::default(), Vec::new()));
        assert!(matches!(answer(editor, attached()), DiskStep::Attach { node, .. } if node.id == "a0"));
        assert!(matches!(next_effect(editor), Some(VolumeEffect::Send(_))));
        launch_on(editor, "a1");
        assert!(next_effect(editor).is_none());
        editor.tables.remove_task(&first);
        for reply in [DiskReply::Failed("timeout".into()), DiskReply::Detached] {
            assert!(matches!(answer(editor, reply), DiskStep::Detach { node, .. } if node.id == "a0"));
            editor.volumes.disks.resume_disk(VolumeKey::of_instance(&first.job, 0));
        }
        assert!(matches!(answer(editor, attached()), DiskStep::Attach { node, .. } if node.id == "a1"));
        assert!(matches!(next_effect(editor), Some(VolumeEffect::Send(_))));
    });
}

#[test]
fn rejected_creation_cancels_the_launch_and_leaves_no_claim() {
    with_editor(&JobVersion::sample(WITH_DISK), |editor| {
        let key = launch_on(editor, "a0");
        assert!(matches!(answer(editor, DiskReply::Rejected("too small".into())), DiskStep::Create { .. }));
        assert!(matches!(editor.effects.last(), Some(VolumeEffect::CancelLaunch(_))));
        assert_eq!(editor.tables.tasks[&key].message, "cannot create its disk: too small");
        assert!(editor.tables.disks.is_empty());
    });
}
