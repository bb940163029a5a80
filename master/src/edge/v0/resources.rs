//! Resources as one value per name.

use std::borrow::Cow;
use std::collections::BTreeMap;

use api::mesos::{Amounts, NumberOrText};
use protocol::resources::Value;
use protocol::{Ranges, Resources, Scalar};
use serde::ser::{Serialize, Serializer};

/// Names that are always present, in Mesos's order.
const ALWAYS: [&str; 4] = ["disk", "mem", "gpus", "cpus"];

/// Sums by name. `disk`, `mem`, `gpus` and `cpus` are always present, ranges and sets are text, and revocable resources
/// have separate names.
pub(crate) struct Summary<'a>(pub(crate) &'a Resources);

/// Returns the name under which a resource is shown.
fn shown_name(resource: &protocol::Resource) -> Cow<'_, str> {
    if resource.revocable { format!("{}_revocable", resource.name).into() } else { (*resource.name).into() }
}

impl<'a> Summary<'a> {
    /// Returns the sums as Meseta's own API reports them.
    pub(crate) fn amounts(&self) -> Amounts {
        Amounts(self.entries().map(|(name, sum)| (name.into_owned(), sum)).collect())
    }

    /// Returns names and sums in Mesos's order.
    fn entries(&self) -> impl Iterator<Item = (Cow<'a, str>, NumberOrText)> + use<'a> {
        let resources = self.0;
        let always = ALWAYS.into_iter().map(move |name| {
            let amounts = resources.named(name).iter().filter(|one| !one.revocable).map(|one| &one.value);
            (Cow::Borrowed(name), NumberOrText::Number(sum(amounts).as_f64()))
        });
        let mut others: BTreeMap<_, Vec<&Value>> = BTreeMap::new();
        for resource in resources.iter().filter(|one| !ALWAYS.contains(&&*one.name) || one.revocable) {
            others.entry(shown_name(resource)).or_default().push(&resource.value);
        }
        always.chain(others.into_iter().map(|(name, values)| {
            let total = match values[0] {
                Value::Scalar(_) => NumberOrText::Number(sum(values.into_iter()).as_f64()),
                Value::Ranges(_) => NumberOrText::Text(ranges(&values).to_string()),
                Value::Set(_) => NumberOrText::Text(set(&values)),
            };
            (name, total)
        }))
    }
}

impl Serialize for Summary<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.entries())
    }
}

fn sum<'a>(values: impl Iterator<Item = &'a Value>) -> Scalar {
    let millis = values.map(|value| if let Value::Scalar(amount) = value { amount.millis() } else { 0 });
    Scalar::from_millis(millis.sum())
}

fn ranges(values: &[&Value]) -> Ranges {
    let mut all = Ranges::default();
    for value in values {
        if let Value::Ranges(ranges) = value {
            all.add(ranges);
        }
    }
    all
}

fn set(values: &[&Value]) -> String {
    let mut items = std::collections::BTreeSet::new();
    for value in values {
        if let Value::Set(set) = value {
            items.extend(set.iter().map(String::as_str));
        }
    }
    format!("{{{}}}", items.into_iter().collect::<Vec<_>>().join(", "))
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
            serde_json::to_string(&Summary(&resources)).unwrap(),
            r#"{"disk":0.0,"mem":64.0,"gpus":0.0,"cpus":3.5,"cpus_revocable":1.0,"ports":"[1-4, 9-9]","zones":"{a, b}"}"#
        );
        assert_eq!(serde_json::to_string(&Quantities(&resources)).unwrap(), r#"{"cpus":4.5,"mem":64.0}"#);
        assert_eq!(
            serde_json::to_string(&Summary(&Resources::new())).unwrap(),
            r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":0.0}"#
        );
    }
}
