//! The types of this crate that later releases read.

use api::job_file::JobSpec;
use libactor::codec::FormatList;
use protocol::recovery::{TaskOrigin, Work};

use crate::core::StoredRecord;
use crate::core::Tables;
use crate::core::TaskKey;
use crate::core::VersionKey;
use crate::core::VolumeKey;
use crate::storage::PREFIX;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    list.json::<StoredRecord>("jobs: record");
    for table in Tables::NAMES {
        list.constant(&format!("jobs: table {table}"), &format!("{PREFIX}{table}/"));
    }
    let spec = JobSpec::parse("name='web'\ntype='service'\ncommand='serve'\nports=[{}]")
        .expect("the example must be valid");
    let work = Work {
        job: "web".into(),
        tag: "a".into(),
        version: 2,
        template: 1,
        fingerprint: crate::launch::fingerprint(&spec),
        ..Work::default()
    };
    let origin = TaskOrigin { work, position: 3, serial: 4, ports: vec![5, 6], ..TaskOrigin::default() };
    list.constant("jobs: origin of a task", &protocol::wire::convert::origin_text(&origin));
    let job = "web".into();
    list.constant("jobs: key of a version", &VersionKey::new(&job, 7).to_string());
    list.constant("jobs: key of a task", &TaskKey { job: job.clone(), serial: 7 }.to_string());
    list.constant("jobs: key of a volume", &VolumeKey::Instance { job, position: 7 }.to_string());
    list.constant("jobs: key of a released volume", &VolumeKey::Released("claim".to_owned()).to_string());
}
