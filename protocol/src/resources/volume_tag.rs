//! The facts that the built-in scheduler attaches to the reservation of a volume. Not in Mesos.

use serde::{Deserialize, Serialize};

use crate::Label;

/// The label that stands for a [`VolumeTag`] in formats that have only Mesos's fields. Its value has the form
/// `kind=KIND/claim=ID[/adds_to=ID]/key=KEY`. Slashes separate the fields, because no ID of a volume contains one.
const VOLUME_LABEL: &str = "meseta.volume";

/// Marks reserved disk space as that of a job's volume. Resources with different tags are different resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct VolumeTag {
    /// The key of the scheduler's record, by which a job finds the volume after a recovery.
    pub key: String,
    /// The ID of the scheduler's claim. The IDs of its volumes start with it.
    pub claim_id: String,
    /// The way in which jobs use the volume.
    pub kind: ClaimKind,
    /// The ID of a volume of the same role, if this space is an addition to that volume.
    pub adds_to: Option<String>,
}

/// The way in which jobs use a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ClaimKind {
    /// The volume belongs to one instance of a service.
    Instance,
    /// Jobs share the volume by its name.
    Named,
    /// A named volume without a size. It reserves only a token amount.
    Unlimited,
}

impl VolumeTag {
    pub(super) fn to_label(&self) -> Label {
        let Self { key, claim_id, kind, adds_to } = self;
        let kind = match kind {
            ClaimKind::Instance => "instance",
            ClaimKind::Named => "named",
            ClaimKind::Unlimited => "unlimited",
        };
        let addition = adds_to.as_ref().map(|id| format!("/adds_to={id}")).unwrap_or_default();
        let value = format!("kind={kind}/claim={claim_id}{addition}/key={key}");
        Label { key: VOLUME_LABEL.to_owned(), value: Some(value) }
    }

    pub(super) fn from_label(label: &Label) -> Option<Self> {
        let value = label.value.as_deref().filter(|_| label.key == VOLUME_LABEL)?;
        let (kind, rest) = value.strip_prefix("kind=")?.split_once("/claim=")?;
        let (ids, key) = rest.split_once("/key=")?;
        let addition = ids.split_once("/adds_to=");
        Some(Self {
            key: key.to_owned(),
            claim_id: addition.map_or(ids, |(claim_id, _)| claim_id).to_owned(),
            kind: match kind {
                "instance" => ClaimKind::Instance,
                "named" => ClaimKind::Named,
                "unlimited" => ClaimKind::Unlimited,
                _ => return None,
            },
            adds_to: addition.map(|(_, id)| id.to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::{Reservation, ReservationKind};
    use crate::wire::convert;
    use crate::wire::v0::V0Full;
    use crate::{Resource, Resources, Scalar};

    fn tag() -> VolumeTag {
        VolumeTag {
            key: "shop/key=db".into(),
            claim_id: "db-1".into(),
            kind: ClaimKind::Named,
            adds_to: None,
        }
    }

    fn space(tag: VolumeTag) -> Resource {
        let reservation = Reservation {
            kind: ReservationKind::Dynamic,
            volume: Some(tag.into()),
            ..Reservation::fixed("db".into())
        };
        Resource { reservations: vec![reservation], ..Resource::scalar("disk", Scalar::from_units(1)) }
    }

    #[test]
    fn tags_survive_all_formats_of_mesos() {
        let tags = [
            tag(),
            VolumeTag { kind: ClaimKind::Unlimited, ..tag() },
            VolumeTag { kind: ClaimKind::Instance, adds_to: Some("db-1-0".into()), ..tag() },
        ];
        let all: Resources = tags.into_iter().map(space).collect();
        for refined in [false, true] {
            assert_eq!(convert::resources(&convert::resources_to_wire(&all, None, refined)).unwrap(), all);
        }
        assert_eq!(convert::resources(&convert::resources_to_endpoint(&all, None)).unwrap(), all);
        assert_eq!(Resources::from_json(&serde_json::to_string(&V0Full::of(&all)).unwrap()).unwrap(), all);
    }

    #[test]
    fn reservation_that_would_change_in_a_message_of_mesos_is_invalid() {
        assert!(space(VolumeTag { claim_id: "a/key=b".into(), ..tag() }).check().is_err());
        let mut ambiguous = space(tag());
        ambiguous.reservations[0].labels.push(tag().to_label());
        assert!(ambiguous.check().is_err());
    }
}
