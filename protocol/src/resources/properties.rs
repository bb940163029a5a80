//! Property tests of resources, with a model that stores every number and item separately.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use serde::Serialize;

use super::*;
use crate::limits::{MAX_RANGES, MAX_SCALAR_MILLIS, MAX_SET_ITEMS};
use crate::wire::v0::V0Full;

/// Resources that are not in canonical form, as a malicious peer may send them.
#[derive(Clone, Debug, Serialize)]
struct Raw {
    name: String,
    reservations: Vec<Reservation>,
    revocable: bool,
    disk: Option<Disk>,
    value: RawValue,
}

#[derive(Clone, Debug, Serialize)]
enum RawValue {
    Scalar(u64),
    Ranges(Vec<(u64, u64)>),
    Set(Vec<String>),
}

type ResourceIdentity = (String, Vec<Reservation>, bool, u8, Option<Disk>);

/// The model: amounts and items by the identity of their entry.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    amounts: BTreeMap<ResourceIdentity, u64>,
    items: BTreeMap<ResourceIdentity, BTreeSet<String>>,
}

/// Expands a range into its numbers. The tests use only numbers near 0 and `u64::MAX`.
fn points((begin, end): (u64, u64)) -> impl Iterator<Item = String> {
    (0..64).chain(u64::MAX - 63..=u64::MAX).filter(move |n| (begin..=end).contains(n)).map(|n| n.to_string())
}

impl Model {
    fn add(&mut self, raw: &Raw) {
        let identity =
            |kind| (raw.name.clone(), raw.reservations.clone(), raw.revocable, kind, raw.disk.clone());
        match &raw.value {
            RawValue::Scalar(0) => {}
            RawValue::Scalar(millis) => *self.amounts.entry(identity(0)).or_default() += millis,
            RawValue::Ranges(ranges) => {
                let all = ranges.iter().copied().flat_map(points);
                self.items.entry(identity(1)).or_default().extend(all);
            }
            RawValue::Set(items) => {
                self.items.entry(identity(2)).or_default().extend(items.iter().cloned());
            }
        }
        self.items.retain(|_, items| !items.is_empty());
    }

    fn subtract(&mut self, other: &Model) {
        for (identity, millis) in &other.amounts {
            self.amounts.entry(identity.clone()).and_modify(|have| *have = have.saturating_sub(*millis));
        }
        for (identity, items) in &other.items {
            self.items.entry(identity.clone()).and_modify(|have| *have = &*have - items);
        }
        self.amounts.retain(|_, millis| *millis > 0);
        self.items.retain(|_, items| !items.is_empty());
    }

    fn contains(&self, other: &Model) -> bool {
        other.amounts.iter().all(|(identity, millis)| self.amounts.get(identity).is_some_and(|h| h >= millis))
            && other.items.iter().all(|(id, items)| self.items.get(id).is_some_and(|h| h.is_superset(items)))
    }
}

fn raw(resource: &Resource) -> Raw {
    Raw {
        name: resource.name.to_string(),
        reservations: resource.reservations.clone(),
        revocable: resource.revocable,
        disk: resource.disk.as_deref().cloned(),
        value: match &resource.value {
            Value::Scalar(scalar) => RawValue::Scalar(scalar.millis()),
            Value::Ranges(ranges) => RawValue::Ranges(ranges.iter().collect()),
            Value::Set(set) => RawValue::Set(set.iter().cloned().collect()),
        },
    }
}

fn model(resources: &Resources) -> Model {
    let mut model = Model::default();
    resources.iter().for_each(|resource| model.add(&raw(resource)));
    model
}

fn resource_from(raw: &Raw) -> Resource {
    let value = match &raw.value {
        RawValue::Scalar(millis) => Value::Scalar(Scalar::from_millis(*millis)),
        RawValue::Ranges(ranges) => Value::Ranges(ranges.iter().copied().collect()),
        RawValue::Set(items) => Value::Set(items.iter().cloned().collect()),
    };
    Resource {
        reservations: raw.reservations.clone(),
        revocable: raw.revocable,
        disk: raw.disk.clone().map(Arc::new),
        ..Resource::new(raw.name.as_str(), value)
    }
}

fn check_canonical(resources: &Resources) {
    for pair in resources.0.windows(2) {
        assert!(pair[0].compare_identity(&pair[1]).is_lt() && pair[0] < pair[1], "{resources}");
    }
    for resource in resources {
        assert!(!resource.value.is_empty());
        if let Value::Ranges(ranges) = &resource.value {
            check_ranges(ranges);
        }
    }
}

fn check_ranges(ranges: &Ranges) {
    let all: Vec<_> = ranges.iter().collect();
    assert!(all.iter().all(|(begin, end)| begin <= end));
    // Ranges that touch must be merged.
    assert!(all.windows(2).all(|pair| pair[0].1 < pair[1].0 && pair[1].0 - pair[0].1 > 1), "{ranges}");
}

fn any_number() -> impl Strategy<Value = u64> {
    prop_oneof![0u64..64, u64::MAX - 63..=u64::MAX]
}

fn any_ranges() -> impl Strategy<Value = Vec<(u64, u64)>> {
    let near = (any_number(), 0u64..8).prop_map(|(begin, more)| (begin, begin.saturating_add(more)));
    let far = (any_number(), any_number()).prop_map(|(a, b)| (a.min(b), a.max(b)));
    vec(prop_oneof![9 => near, 1 => far], 0..8)
}

fn reservation(kind: ReservationKind, role: &str) -> Reservation {
    Reservation {
        kind,
        role: role.into(),
        principal: (kind == ReservationKind::Dynamic).then(|| "ops".into()),
        labels: Vec::new(),
        volume: None,
    }
}

fn any_reservations() -> impl Strategy<Value = Vec<Reservation>> {
    use ReservationKind::*;
    prop_oneof![
        3 => Just(vec![]),
        1 => Just(vec![reservation(Static, "prod")]),
        1 => Just(vec![reservation(Dynamic, "prod/web")]),
        1 => Just(vec![reservation(Static, "prod"), reservation(Dynamic, "prod/web")]),
        1 => Just(vec![reservation(Static, "other")]),
    ]
}

fn any_raw() -> impl Strategy<Value = Raw> {
    let items = vec(prop::sample::select(vec!["a", "b", "c", "d"]).prop_map(String::from), 0..5);
    let named = prop_oneof![
        (prop::sample::select(vec!["cpus", "disk", "x"]), (0u64..5000).prop_map(RawValue::Scalar)),
        (prop::sample::select(vec!["ports", "numbers"]), any_ranges().prop_map(RawValue::Ranges)),
        (Just("zones"), items.prop_map(RawValue::Set)),
    ];
    let rest = (any_reservations(), prop::bool::weighted(0.1), prop::option::of(0..2u8));
    (named, rest).prop_map(|((name, value), (reservations, revocable, root))| Raw {
        name: name.into(),
        reservations,
        revocable,
        // Indivisible disks have tests of their own: sums of them have no meaning.
        disk: root
            .filter(|_| name == "disk")
            .map(|root| Disk { source: Some(DiskSource::Path { root: format!("/{root}") }), volume: None }),
        value,
    })
}

fn any_resources() -> impl Strategy<Value = Resources> {
    prop_oneof![4 => 0..8usize, 1 => 16..40usize]
        .prop_flat_map(|count| vec(any_raw(), count))
        .prop_map(|all| all.iter().map(resource_from).collect())
}

/// The limit is that of the runtime. Without a limit, bincode allocates whatever length a message claims.
const CONFIG: bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<{ 16 << 20 }>,
> = bincode::config::standard().with_limit();

fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, CONFIG).unwrap()
}

fn decode(bytes: &[u8]) -> Result<Resources, bincode::error::DecodeError> {
    bincode::serde::decode_from_slice(bytes, CONFIG).map(|(resources, _)| resources)
}

/// Returns the quantity and the items that may be allocated to a role, in reserved or unreserved resources or both.
fn allocatable(
    have: &Model,
    want: &ResourceIdentity,
    role: &Role,
    reserved: Option<bool>,
) -> (u64, BTreeSet<String>) {
    let candidate = |identity: &ResourceIdentity| {
        let belongs = resource_from(&Raw {
            name: String::new(),
            reservations: identity.1.clone(),
            revocable: false,
            disk: None,
            value: RawValue::Scalar(1),
        });
        (&identity.0, identity.2, identity.3, &identity.4) == (&want.0, want.2, want.3, &want.4)
            && belongs.allocatable_to(role)
            && reserved.is_none_or(|reserved| identity.1.is_empty() != reserved)
    };
    (
        have.amounts.iter().filter(|(identity, _)| candidate(identity)).map(|(_, millis)| millis).sum(),
        have.items.iter().filter(|(id, _)| candidate(id)).flat_map(|(_, items)| items.clone()).collect(),
    )
}

proptest! {
    #![proptest_config(crate::testing::fixed_cases())]

    #[test]
    fn arithmetic_matches_the_model(a in any_resources(), b in any_resources()) {
        let mut sum = model(&a);
        b.iter().for_each(|resource| sum.add(&raw(resource)));
        let mut by_ref = a.clone();
        by_ref += &b;
        let by_value = a.clone() + b.clone();
        check_canonical(&by_value);
        prop_assert_eq!(&by_ref, &by_value);
        prop_assert_eq!(model(&by_value), sum);
        prop_assert_eq!(&by_value, &(b.clone() + a.clone()));
        prop_assert!(by_value.contains(&a) && by_value.contains(&b));

        let mut rest = model(&a);
        rest.subtract(&model(&b));
        let difference = a.clone() - b.clone();
        check_canonical(&difference);
        prop_assert_eq!(model(&difference), rest);
        prop_assert!(a.contains(&difference));
        prop_assert_eq!(a.contains(&b), model(&a).contains(&model(&b)));
        if a.contains(&b) {
            prop_assert_eq!(difference + b, a.clone());
        }
        prop_assert!((a.clone() - a).is_empty());
    }

    #[test]
    fn subtraction_reverts_addition(a in any_resources(), b in any_resources()) {
        // Numbers and items that are in both sets are not duplicated by the addition.
        let b: Resources = b.iter().map(|one| {
            let mut one = one.clone();
            if let (Some(have), false) = (a.entry(&one), matches!(one.value, Value::Scalar(_))) {
                one.value.subtract(&have.value);
            }
            one
        }).collect();
        prop_assert_eq!((a.clone() + b.clone()) - b, a);
    }

    #[test]
    fn the_order_of_entries_is_irrelevant(all in vec(any_raw(), 0..20), offset in any::<prop::sample::Index>()) {
        let expected: Resources = all.iter().map(resource_from).collect();
        check_canonical(&expected);
        let mut shuffled = all.clone();
        if !shuffled.is_empty() {
            let at = offset.index(shuffled.len());
            shuffled.rotate_left(at);
            shuffled.reverse();
        }
        let mut one_by_one = Resources::new();
        shuffled.iter().for_each(|raw| one_by_one += Resources::from(resource_from(raw)));
        prop_assert_eq!(one_by_one, expected);
    }

    #[test]
    fn ranges_are_sets_of_numbers(a in any_ranges(), b in any_ranges()) {
        let numbers = |ranges: &Ranges| ranges.iter().flat_map(points).collect::<BTreeSet<_>>();
        let a: Ranges = a.into_iter().collect();
        let b: Ranges = b.into_iter().collect();
        let mut sum = a.clone();
        let mut rest = a.clone();
        let common = a.intersection(&b);
        sum.add(&b);
        rest.subtract(&b);
        [&a, &b, &sum, &rest, &common].into_iter().for_each(check_ranges);
        prop_assert_eq!(numbers(&sum), &numbers(&a) | &numbers(&b));
        prop_assert_eq!(numbers(&rest), &numbers(&a) - &numbers(&b));
        prop_assert_eq!(numbers(&common), &numbers(&a) & &numbers(&b));
        prop_assert_eq!(a.contains(&b), common == b);
        prop_assert!(sum.contains(&a) && a.contains(&rest));
    }

    #[test]
    fn all_formats_are_parsed_back(all in any_resources()) {
        prop_assert_eq!(&Resources::from_json(&serde_json::json!(V0Full::of(&all)).to_string()), &Ok(all.clone()));
        prop_assert_eq!(&Resources::parse(&serde_json::json!(V0Full::of(&all)).to_string()), &Ok(all.clone()));
        prop_assert_eq!(&decode(&encode(&all)).unwrap(), &all);
        let plain = all.filtered(|one| {
            !one.revocable && matches!(one.reservations.as_slice(), [] | [Reservation { kind: ReservationKind::Static, .. }])
        });
        prop_assert_eq!(&plain.to_string().parse(), &Ok(plain.clone()));
        prop_assert_eq!(&Resources::parse(&plain.to_string()), &Ok(plain));
    }

    #[test]
    fn found_resources_are_available_and_reserved_ones_come_first(
        have in any_resources(),
        wanted in any_resources(),
        role in prop::sample::select(vec!["prod/web", "prod", "other", "*", "production"]),
    ) {
        let role = Role::from(role);
        let wanted: Resources =
            wanted.iter().map(|one| Resource { reservations: vec![], ..one.clone() }).collect();
        let have_model = model(&have);
        let wanted_model = model(&wanted);
        let enough = wanted_model.amounts.iter().all(|(id, n)| allocatable(&have_model, id, &role, None).0 >= *n)
            && wanted_model.items.iter().all(|(id, n)| allocatable(&have_model, id, &role, None).1.is_superset(n));
        let found = have.find(&wanted, &role);
        prop_assert_eq!(found.is_some(), enough);
        if let Some(found) = found {
            check_canonical(&found);
            prop_assert!(have.contains(&found));
            let merged: Resources =
                found.iter().map(|one| Resource { reservations: vec![], ..one.clone() }).collect();
            prop_assert_eq!(&merged, &wanted);
            let found = model(&found);
            for id in wanted_model.amounts.keys() {
                if allocatable(&found, id, &role, Some(false)).0 > 0 {
                    let reserved = |of: &Model| allocatable(of, id, &role, Some(true));
                    prop_assert_eq!(reserved(&found), reserved(&have_model));
                }
            }
            for id in wanted_model.items.keys() {
                let free = allocatable(&found, id, &role, Some(false)).1;
                prop_assert!(free.is_disjoint(&allocatable(&have_model, id, &role, Some(true)).1));
            }
        }
    }

    #[test]
    fn received_resources_become_canonical(all in vec(any_raw(), 0..40)) {
        let resources = decode(&encode(&all)).unwrap();
        check_canonical(&resources);
        let mut expected = Model::default();
        all.iter().for_each(|raw| expected.add(raw));
        prop_assert_eq!(model(&resources), expected);
        let from_json: Resources = serde_json::from_value(serde_json::to_value(&all).unwrap()).unwrap();
        prop_assert_eq!(from_json, resources);
    }

    #[test]
    fn damaged_bytes_are_rejected_or_canonical(
        all in vec(any_raw(), 0..6),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = encode(&all);
        for (at, byte) in damage {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        for bytes in [&bytes[..], &bytes[..cut.index(bytes.len())]] {
            if let Ok(resources) = decode(bytes) {
                check_canonical(&resources);
                assert_eq!(resources.check_limits(), Ok(()));
                let _ = resources.clone() + resources.clone() - resources;
            }
        }
    }

    #[test]
    fn parsing_never_panics(text in "[a-z0-9:;,(){}\\[\\]*/. \"-]{0,40}") {
        let _ = Resources::parse(&text);
        let _ = text.parse::<crate::Attributes>();
        if let Ok(resources) = text.parse::<Resources>() {
            check_canonical(&resources);
            prop_assert_eq!(resources.to_string().parse(), Ok(resources));
        }
    }

    #[test]
    fn scalars_are_parsed_back(millis in 0..=MAX_SCALAR_MILLIS) {
        let scalar = Scalar::from_millis(millis);
        prop_assert_eq!(scalar.to_string().parse(), Ok(scalar));
        prop_assert_eq!(Scalar::from_f64(scalar.as_f64()), Ok(scalar));
    }
}

#[test]
fn resources_above_the_limits_are_rejected() {
    let one = |value| Raw { name: "x".into(), reservations: vec![], revocable: false, disk: None, value };
    let ranges = |count: u64| RawValue::Ranges((0..count).map(|n| (2 * n, 2 * n)).collect());
    let items = |count: usize| RawValue::Set((0..count).map(|n| n.to_string()).collect());
    for (raw, problem) in [
        (vec![one(ranges(MAX_RANGES as u64))], None),
        (vec![one(ranges(MAX_RANGES as u64 + 1))], Some("more than 32768 ranges")),
        // Two valid entries that are merged into one which is too large.
        (
            vec![one(ranges(MAX_RANGES as u64)), one(RawValue::Ranges(vec![(u64::MAX, u64::MAX)]))],
            Some("more than 32768 ranges"),
        ),
        (vec![one(items(MAX_SET_ITEMS))], None),
        (vec![one(items(MAX_SET_ITEMS + 1))], Some("more than 10000 items")),
        (vec![one(RawValue::Scalar(MAX_SCALAR_MILLIS))], None),
        (vec![one(RawValue::Scalar(MAX_SCALAR_MILLIS + 1))], Some("out of range")),
        (vec![one(RawValue::Scalar(MAX_SCALAR_MILLIS)); 2], Some("is more than 8796093022.208")),
        (vec![one(RawValue::Scalar(1)); MAX_RESOURCES], None),
        (vec![one(RawValue::Scalar(1)); MAX_RESOURCES + 1], Some("more than 10000 resources")),
        (vec![one(RawValue::Ranges(vec![(2, 1)]))], Some("ends before it begins")),
        (
            vec![Raw { reservations: vec![reservation(ReservationKind::Static, "*")], ..one(items(1)) }],
            Some("'*'"),
        ),
        (
            vec![Raw {
                reservations: vec![reservation(ReservationKind::Static, &"a".repeat(256))],
                ..one(items(1))
            }],
            Some("longer than 255 bytes"),
        ),
    ] {
        match (decode(&encode(&raw)), problem) {
            (Ok(resources), None) => check_canonical(&resources),
            (Err(error), Some(problem)) => assert!(error.to_string().contains(problem), "{error}"),
            (result, problem) => panic!("{:?}, expected {problem:?}", result.map(|r| r.len())),
        }
    }
}

#[test]
fn well_known_names_share_an_allocation() {
    let read: Resources = decode(&encode(&"cpus:1;x:1".parse::<Resources>().unwrap())).unwrap();
    assert!(Arc::ptr_eq(&read.0[0].name, &Resource::scalar("cpus", Scalar::ZERO).name));
    assert!(!Arc::ptr_eq(&read.0[1].name, &Resource::scalar("x", Scalar::ZERO).name));
}
