//! The network disk of a task, which is added to its launch after the attachment.

use std::collections::BTreeMap;

use protocol::Operation;
use protocol::task::DiskAttachment;
use protocol::wire::v1::Volume;
use protocol::wire::v1::volume::source::csi_volume::volume_capability::{
    AccessMode, MountVolume, Value, access_mode,
};
use protocol::wire::v1::volume::source::csi_volume::{StaticProvisioning, VolumeCapability};
use protocol::wire::v1::volume::source::{CsiVolume, Type};
use protocol::wire::v1::volume::{Mode, Source};

use super::container::{plain_container, source_of};
use crate::{DiskProfile, PluginVolume};

impl DiskProfile {
    /// Returns the way in which disks are used. Mesos's message has the same encoding as that of CSI.
    pub fn capability(&self) -> VolumeCapability {
        let mount = MountVolume { fs_type: self.fs_type.clone(), mount_flags: self.mount_flags.clone() };
        VolumeCapability {
            access_mode: AccessMode { mode: access_mode::Mode::SingleNodeWriter.into() },
            value: Some(Value::Mount(mount)),
        }
    }
}

/// A disk that the agent of a task can mount.
pub(crate) struct AttachedDisk<'a> {
    pub(crate) path: &'a str,
    pub(crate) profile: &'a DiskProfile,
    pub(crate) volume: &'a PluginVolume,
    pub(crate) publish_context: &'a BTreeMap<String, String>,
}

impl AttachedDisk<'_> {
    /// Adds the disk to the job's own container in a launch.
    pub(crate) fn add_to(&self, operation: &mut Operation) {
        let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation else { return };
        if let Some(task) = tasks.first_mut() {
            let mut details = task.details();
            details.container.get_or_insert_with(plain_container).volumes.insert(0, self.to_volume());
            task.set_details(details);
            task.needs.disk = Some(DiskAttachment { publish_context: self.publish_context.clone() });
        }
    }

    fn to_volume(&self) -> Volume {
        let details = StaticProvisioning {
            volume_id: self.volume.id.clone(),
            volume_capability: self.profile.capability(),
            volume_context: self.volume.context.clone(),
            ..StaticProvisioning::default()
        };
        let csi_volume =
            CsiVolume { plugin_name: self.profile.plugin.clone(), static_provisioning: Some(details) };
        Volume {
            mode: Mode::Rw.into(),
            container_path: self.path.to_owned(),
            source: Some(Source { csi_volume: Some(csi_volume), ..source_of(Type::CsiVolume) }),
            ..Volume::default()
        }
    }
}
