//! Extensions of persistent volumes. Not in Mesos.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::resources::{ClaimKind, VolumeTag};
use crate::validate::Invalid;
use crate::{Resource, Resources, Role, Scalar, TaskInfo};

/// The name of a user or a group in the archive of a volume that stands for the account of the volume's tasks.
pub const ACCOUNT_IN_ARCHIVE: &str = "meseta-account";
/// The name of a user or a group in such an archive whose number is an ID within an image.
pub const IMAGE_USER_IN_ARCHIVE: &str = "meseta-image";

/// Returns the name of the attribute with an agent's node ID in a CSI plugin. The attributes with the node's topology
/// have this name, a slash, and the key of a segment.
pub fn node_attribute(plugin: &str) -> String {
    format!("csi/{plugin}")
}

/// A volume that a task mounts without having it among its resources. Another task may use the volume meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BorrowedVolume {
    /// The role of the volume, which must be the role of the task.
    pub role: Role,
    /// The ID of the volume.
    pub id: String,
    /// The path at which the task sees the volume.
    pub container_path: String,
    /// Whether the task can only read the volume.
    pub read_only: bool,
    /// Whether another container of the pod gives the named volume its owner and its first content. A guest starts after
    /// the containers that precede it.
    pub is_guest: bool,
}

impl BorrowedVolume {
    /// Returns the volumes that a task borrows from the `total` resources of its agent, as its container mounts them.
    ///
    /// # Errors
    /// A volume is missing or named twice, or the task has a custom executor.
    pub fn resolve(task: &TaskInfo, total: &Resources) -> Result<Resources, Invalid> {
        let mut mounted = Resources::new();
        for volume in &task.needs.borrowed_volumes {
            let Self { role, id, .. } = volume;
            if task.executor.as_ref().is_some_and(|executor| !executor.is_default()) {
                return Err(volume.refusal("the task has a custom executor"));
            }
            if mounted.find_volume(role, id).or(task.resources.find_volume(role, id)).is_some() {
                return Err(volume.refusal("the task names it twice"));
            }
            mounted += volume.mount_from(total)?;
        }
        Ok(mounted)
    }

    /// Returns this volume of `total` as a container mounts it.
    ///
    /// # Errors
    /// The volume is missing, or its path is invalid.
    pub fn mount_from(&self, total: &Resources) -> Result<Resources, Invalid> {
        let found = total.find_volume(&self.role, &self.id);
        let mut resource = found.ok_or_else(|| self.refusal("the agent does not have it"))?.clone();
        if let Some(volume) = resource.disk.as_mut().and_then(|disk| Arc::make_mut(disk).volume.as_mut()) {
            volume.shared = true;
            volume.container_path.clone_from(&self.container_path);
            volume.read_only = self.read_only;
        }
        resource.value = crate::resources::Value::Scalar(total.volume_size(&self.role, &self.id));
        resource.check()?;
        Ok(resource.into())
    }

    fn refusal(&self, reason: &str) -> Invalid {
        Invalid(format!("cannot borrow the volume '{:.200}': {reason}", self.id))
    }
}

impl Resource {
    /// Reports whether this is a named volume without a size.
    pub fn is_unlimited_volume(&self) -> bool {
        self.volume_tag().is_some_and(|tag| tag.kind == ClaimKind::Unlimited)
    }

    /// Reports whether this is a named volume, with or without a size.
    pub fn is_named_volume(&self) -> bool {
        self.volume_tag().is_some_and(|tag| tag.kind != ClaimKind::Instance)
    }

    /// Returns the tag of the innermost reservation.
    pub fn volume_tag(&self) -> Option<&VolumeTag> {
        self.reservations.last()?.volume.as_deref()
    }
}

impl Resources {
    /// Returns a persistent volume. An ID is unique only within a role and an agent.
    pub fn find_volume(&self, role: &Role, id: &str) -> Option<&Resource> {
        self.iter().find(|one| {
            one.role_name() == role.as_str() && one.volume().is_some_and(|volume| volume.id == id)
        })
    }

    /// Returns a persistent volume together with its [additions](VolumeTag::adds_to).
    #[must_use]
    pub fn volume_parts(&self, role: &Role, id: &str) -> Resources {
        self.filtered(|one| {
            let own_id = one.volume().map(|volume| volume.id.as_str());
            one.role_name() == role.as_str()
                && own_id.or_else(|| one.volume_tag()?.adds_to.as_deref()) == Some(id)
        })
    }

    /// Returns the size of a persistent volume with its additions, in MB.
    pub fn volume_size(&self, role: &Role, id: &str) -> Scalar {
        self.volume_parts(role, id).disk()
    }
}
