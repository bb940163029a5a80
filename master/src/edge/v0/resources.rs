//! Resources as one value per name.

use std::collections::BTreeMap;

use api::mesos::{Amounts, NumberOrText};
use protocol::resources::Value;
use protocol::wire::v0;
use protocol::{Resources, Scalar};
use serde::ser::{Serialize, Serializer};

/// Returns the sums by name, as Meseta's own API reports them.
pub(crate) fn amounts(resources: &Resources) -> Amounts {
    let shown = |sum: Value| match sum {
        Value::Scalar(amount) => NumberOrText::Number(amount.as_f64()),
        Value::Ranges(_) | Value::Set(_) => NumberOrText::Text(v0::text(&sum)),
    };
    Amounts(v0::sums(resources).map(|(name, sum)| (name.into_owned(), shown(sum))).collect())
}

/// Sums of scalar resources, without names whose sum is zero.
pub(crate) struct Quantities<'a>(pub(crate) &'a Resources);

impl Serialize for Quantities<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut amounts: BTreeMap<&str, u64> = BTreeMap::new();
        for resource in self.0 {
            if let Value::Scalar(amount) = &resource.value {
                *amounts.entry(&resource.name).or_default() += amount.millis();
            }
        }
        let shown = amounts.into_iter().filter(|(_, millis)| *millis > 0);
        serializer.collect_map(shown.map(|(name, millis)| (name, Scalar::from_millis(millis).as_f64())))
    }
}

#[cfg(test)]
mod tests {
    use protocol::Resource;

    use super::*;

    #[test]
    fn resources_are_summed_by_name() {
        let mut resources: Resources =
            "cpus:1.5;cpus(prod):2;mem:64;ports:[1-3];ports(prod):[4-4,9-9];zones:{b,a}".parse().unwrap();
        let revocable = Resource { revocable: true, ..Resource::scalar("cpus", Scalar::from_units(1)) };
        resources += &Resources::from(revocable);
        assert_eq!(
            serde_json::to_string(&v0::V0Resources(&resources)).unwrap(),
            r#"{"disk":0.0,"mem":64.0,"gpus":0.0,"cpus":3.5,"cpus_revocable":1.0,"ports":"[1-4, 9-9]","zones":"{a, b}"}"#
        );
        assert_eq!(serde_json::to_string(&Quantities(&resources)).unwrap(), r#"{"cpus":4.5,"mem":64.0}"#);
        assert_eq!(
            serde_json::to_string(&v0::V0Resources(&Resources::new())).unwrap(),
            r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":0.0}"#
        );
    }
}
