//! Tests of claims, with records and agents alone.

use access::{AccessPolicy, Acls};
use libactor::{Random, Time};

use super::VolumeEffect::{NeedRole, ReconsiderAgents, RequestPass};
use super::{VolumeEditor, named_keys};
use crate::core::fleet::Fleet;
use crate::core::store::{JobVersion, Tables};

#[test]
fn named_volume_binds_its_job_until_its_creation_is_refused() {
    let version = JobVersion::sample("type='service';volumes=[{path='data',name='shared',size=5}]");
    let mut editor = VolumeEditor {
        volumes: &mut Default::default(),
        disks: &mut Default::default(),
        tables: &mut Tables::with_job(&version),
        timers: &mut Default::default(),
        random: &mut Random::new(1),
        fleet: &Fleet::sample(&[1, 1]),
        policy: &AccessPolicy::mesos(Acls::default()),
        subscription: &Default::default(),
        now: Time::default(),
        reading: Time::default(),
        effects: &mut Vec::new(),
    };
    let group = editor.view().volume_group(&version.spec);
    assert_eq!(editor.claim_named_volumes(&version, &"a1".into()).len(), 2);
    assert_eq!(group.anchor(editor.tables).unwrap().host, "a1");
    editor.release_missing_volume(&named_keys(&version.spec)[0]);
    assert!(group.anchor(editor.tables).is_none());
    assert_eq!(editor.tables.released_volumes().count(), 1);
    assert!(matches!(editor.effects[..], [NeedRole(_), ReconsiderAgents, RequestPass]));
}
