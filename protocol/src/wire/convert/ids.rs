//! Conversion of IDs.

use crate::validate::Invalid;
use bytes::Bytes;

use crate::wire::v1;
use crate::{AgentId, ContainerId, ExecutorId, FrameworkId, OfferId, OperationId, Role, TaskId, Uuid};

macro_rules! both_ways {
    ($($ours:ident),*) => {$(
        impl From<&$ours> for v1::$ours {
            fn from(id: &$ours) -> Self {
                Self { value: id.as_str().to_owned() }
            }
        }

        impl From<v1::$ours> for $ours {
            fn from(id: v1::$ours) -> Self {
                Self::from(id.value)
            }
        }
    )*};
}

both_ways!(FrameworkId, AgentId, TaskId, ExecutorId, OfferId, OperationId);

impl From<&ContainerId> for v1::ContainerId {
    fn from(id: &ContainerId) -> Self {
        Self { value: id.name().to_owned(), parent: id.parent().map(|parent| Box::new((&parent).into())) }
    }
}

impl From<v1::ContainerId> for ContainerId {
    fn from(id: v1::ContainerId) -> Self {
        match id.parent {
            Some(parent) => Self::from(*parent).child(&id.value),
            None => Self::from(id.value),
        }
    }
}

/// Converts an ID. An empty one counts as missing.
pub(super) fn present<T: From<String>>(value: Option<String>) -> Option<T> {
    value.filter(|value| !value.is_empty()).map(T::from)
}

/// Converts role names, without duplicates.
pub(super) fn roles<C: FromIterator<Role>>(names: Vec<String>) -> C {
    names.into_iter().map(Role::from).collect()
}

/// Converts 16 bytes to a UUID, whose version must be one of RFC 4122, as in Mesos.
///
/// # Errors
/// The bytes are not a UUID. The text is that of Mesos.
pub(super) fn uuid(bytes: &[u8]) -> Result<Uuid, Invalid> {
    match <[u8; 16]>::try_from(bytes) {
        Ok(bytes) if matches!(bytes[6] >> 4, 1..=5) => Ok(Uuid(bytes)),
        _ => Err(Invalid("Not a valid UUID".to_owned())),
    }
}

/// Returns the 16 bytes of a UUID.
pub(super) fn uuid_to_wire(uuid: Uuid) -> Bytes {
    Bytes::copy_from_slice(&uuid.0)
}
