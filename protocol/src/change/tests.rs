use proptest::prelude::*;

use super::*;
use crate::Label;

fn parse(text: &str) -> Resources {
    text.parse().unwrap()
}

fn volume(text: &str) -> Resource {
    parse(text).into_iter().next().unwrap()
}

/// Parses the name of a change and its resources.
fn change(text: &str) -> ResourceChange {
    let (kind, resources) = text.split_once(' ').unwrap();
    match kind {
        "reserve" => ResourceChange::Reserve { resources: parse(resources) },
        "unreserve" => ResourceChange::Unreserve { resources: parse(resources) },
        "create" => ResourceChange::Create { volumes: parse(resources) },
        "destroy" => ResourceChange::Destroy { volumes: parse(resources) },
        "grow" => {
            let (one, addition) = resources.split_once(" by ").unwrap();
            ResourceChange::Grow { volume: volume(one), addition: volume(addition) }
        }
        "shrink" => {
            let (one, subtract) = resources.split_once(" by ").unwrap();
            ResourceChange::Shrink { volume: volume(one), subtract: subtract.parse().unwrap() }
        }
        _ => panic!("unknown change: {kind}"),
    }
}

#[test]
fn changes_replace_a_part_of_the_resources() {
    for (total, text, result) in [
        ("cpus:4;mem:8", "reserve cpus(db, DYNAMIC):1", "cpus:3;cpus(db, DYNAMIC):1;mem:8"),
        ("cpus:3;cpus(db, DYNAMIC):1", "reserve cpus(db, DYNAMIC):3", "cpus(db, DYNAMIC):4"),
        ("cpus:3;cpus(db, DYNAMIC):1", "unreserve cpus(db, DYNAMIC):1", "cpus:4"),
        ("ports:[1-9]", "reserve ports(db, DYNAMIC):[3-4]", "ports:[1-2, 5-9];ports(db, DYNAMIC):[3-4]"),
        ("disk(db):9", "create disk(db)[a:p]:4", "disk(db):5;disk(db)[a:p]:4"),
        ("disk(db):5;disk(db)[a:p]:4", "destroy disk(db)[a:q]:4", "disk(db):9"),
        (
            "disk(db)[PATH:/d]:9",
            "create disk(db)[PATH:/d,a:p]:4",
            "disk(db)[PATH:/d]:5;disk(db)[PATH:/d,a:p]:4",
        ),
        ("disk(db)[MOUNT:/d]:9", "create disk(db)[MOUNT:/d,a:p]:9", "disk(db)[MOUNT:/d,a:p]:9"),
        ("disk(db):5;disk(db)[a:p]:4", "grow disk(db)[a:p]:4 by disk(db):2", "disk(db):3;disk(db)[a:p]:6"),
        ("disk(db)[a:p]:4", "shrink disk(db)[a:p]:4 by 1", "disk(db):1;disk(db)[a:p]:3"),
    ] {
        assert_eq!(
            change(text).apply(&parse(total)).map(|all| all.to_string()).as_deref(),
            Ok(result),
            "{text}"
        );
    }
}

#[test]
fn invalid_changes_are_rejected_in_the_words_of_mesos() {
    for (total, text, error) in [
        ("cpus:4", "reserve cpus(db, DYNAMIC):5", "cpus:4 does not contain cpus:5"),
        ("cpus:4", "reserve cpus(db):1", "Resource cpus(db):1 is not dynamically reserved"),
        ("cpus:4", "reserve cpus:1", "Resource cpus:1 is not dynamically reserved"),
        ("cpus:4", "reserve mem:0", "The operation contains no resources"),
        ("cpus(db):4", "unreserve cpus(db):4", "Resource cpus(db):4 is not dynamically reserved"),
        (
            "disk(db, DYNAMIC)[a:p]:4",
            "unreserve disk(db, DYNAMIC)[a:p]:4",
            "Please destroy the persistent volume first",
        ),
        ("disk:4", "create disk(db)[a:p]:4", "disk:4 does not contain disk(db):4"),
        (
            "disk(db):4",
            "create disk(db):4",
            "Not a persistent volume: Resource disk(db):4 does not have DiskInfo",
        ),
        ("disk(db)[MOUNT:/d]:4", "create disk(db)[MOUNT:/d,a:p]:3", "does not contain disk(db)[MOUNT:/d]:3"),
        ("disk(db):4;disk(db)[a:p]:4", "create disk(db)[a:q]:4", "Persistence ID 'a' is not unique"),
        ("disk(db):4;disk(db)[a:p]:4", "destroy disk(db)[b:p]:4", "does not contain disk(db)[b:p]:4"),
        ("disk(db):4;disk(db)[a:p]:4", "destroy disk(db)[a:p]:3", "does not contain disk(db)[a:p]:3"),
        ("disk:4;disk(db)[a:p]:4", "grow disk(db)[a:p]:4 by disk:2", "Incompatible resources"),
        ("disk(db)[a:p]:4", "shrink disk(db)[a:p]:4 by 4", "must be greater than zero and smaller"),
        ("disk(db)[MOUNT:/d,a:p]:4", "shrink disk(db)[MOUNT:/d,a:p]:4 by 1", "on a MOUNT disk cannot change"),
    ] {
        let rejected = change(text).apply(&parse(total)).unwrap_err();
        assert!(rejected.0.contains(error), "{text}: {rejected}");
    }
}

#[test]
fn volume_ids_are_unique_for_each_role() {
    let total = parse("disk(a):4;disk(b):4;disk(b)[PATH:/d]:4");
    let total = change("create disk(a)[x:p]:1;disk(b)[x:p]:1").apply(&total).unwrap();
    let error = change("create disk(b)[PATH:/d,x:p]:1").apply(&total).unwrap_err();
    assert_eq!(error.0, "Persistence ID 'x' is not unique");
}

#[test]
fn principals_must_match_those_of_the_request() {
    for (text, principal, role, problem) in [
        ("reserve cpus(db, DYNAMIC, ops):1", Some("ops"), Some("db"), None),
        ("reserve cpus(db, DYNAMIC, ops):1", None, None, None),
        ("reserve cpus(db, DYNAMIC):1", Some("ops"), None, Some("with no principal set")),
        (
            "reserve cpus(db, DYNAMIC, x):1",
            Some("ops"),
            None,
            Some("which does not match a reserved resource"),
        ),
        ("reserve cpus(db, DYNAMIC):1", None, Some("web"), Some("the resource was allocated to role 'web'")),
        ("create disk(db)[a:p]:1", None, Some("db"), None),
        ("create disk(db)[a:p]:1", Some("ops"), Some("db"), Some("no principal set in 'disk.persistence'")),
        ("destroy disk(db)[a:p]:1", Some("ops"), Some("db"), None),
    ] {
        let result = change(text).validate(principal, role.map(Role::from).as_ref());
        match problem {
            None => assert_eq!(result, Ok(()), "{text}"),
            Some(problem) => assert!(result.unwrap_err().0.contains(problem), "{text}"),
        }
    }
}

#[test]
fn reservations_with_other_labels_are_other_resources() {
    let with = |key: &str| {
        let mut resource = volume("cpus(db, DYNAMIC):1");
        resource.reservations[0].labels.push(Label { key: key.into(), value: None });
        Resources::from(resource)
    };
    let total = ResourceChange::Reserve { resources: with("a") }.apply(&parse("cpus:2")).unwrap();
    assert_eq!(total.len(), 2);
    assert!(ResourceChange::Unreserve { resources: with("b") }.apply(&total).is_err());
    assert!(ResourceChange::Unreserve { resources: with("a") }.apply(&total).is_ok());
    let long = ResourceChange::Reserve { resources: with(&"x".repeat(MAX_CHANGED_RESOURCES_BYTES)) };
    assert!(long.apply(&total).unwrap_err().0.contains("use fewer or smaller reservations"));
}

/// Returns the resources without reservations and volumes.
fn amounts(resources: &Resources) -> Resources {
    let plain =
        |one: &Resource| Resource { reservations: Vec::new(), ..without_volume(one).unwrap_or(one.clone()) };
    resources.iter().map(plain).collect()
}

fn any_change() -> impl Strategy<Value = ResourceChange> {
    let amount = || 1..5u32;
    let disk = || prop::sample::select(vec!["", "[PATH:/d]"]);
    let volume = || {
        let disk = prop::sample::select(vec!["", "PATH:/d,"]);
        (disk, prop::sample::select(vec!["a", "b"]), amount())
            .prop_map(|(disk, id, size)| format!("disk(db, DYNAMIC)[{disk}{id}:p]:{size}"))
    };
    prop_oneof![
        (amount(), disk(), any::<bool>()).prop_map(|(amount, disk, reserve)| {
            let kind = if reserve { "reserve" } else { "unreserve" };
            change(&format!("{kind} cpus(db, DYNAMIC):{amount};disk(db, DYNAMIC){disk}:{amount}"))
        }),
        (volume(), any::<bool>()).prop_map(|(volume, create)| change(&format!(
            "{} {volume}",
            if create { "create" } else { "destroy" }
        ))),
        (volume(), amount())
            .prop_map(|(volume, by)| change(&format!("grow {volume} by disk(db, DYNAMIC):{by}"))),
        (volume(), amount()).prop_map(|(volume, by)| change(&format!("shrink {volume} by {by}"))),
    ]
}

proptest! {
    #![proptest_config(crate::testing::fixed_cases())]

    #[test]
    fn changes_conserve_amounts(changes in prop::collection::vec(any_change(), 1..30)) {
        let initial = parse("cpus:20;disk:20;disk[PATH:/d]:20");
        let mut total = initial.clone();
        for change in changes {
            if let Ok(next) = change.apply(&total) {
                prop_assert_eq!(amounts(&next), initial.clone());
                let Conversion { consumed, converted } = change.conversion().unwrap();
                prop_assert!(total.contains(&consumed) && next.contains(&converted));
                total = next;
            }
        }
    }
}

#[test]
fn reservations_are_replaced_in_steps() {
    let to = |target: &str| ResourceChange::between(&parse("cpus(a, DYNAMIC):2"), &parse(target));
    let removed = change("unreserve cpus(a, DYNAMIC):2");
    let added = change("reserve cpus(b, DYNAMIC):2");
    assert_eq!(to("cpus:2"), Ok(vec![removed.clone()]));
    assert_eq!(to("cpus(b, DYNAMIC):2"), Ok(vec![removed, added]));
    for invalid in ["cpus(a, DYNAMIC):2", "cpus(b, DYNAMIC):3", "cpus:1;cpus(b, DYNAMIC):1"] {
        assert!(to(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn large_reservation_is_rejected_before_it_is_copied_to_each_resource() {
    let mut reserved = volume("cpus(db, DYNAMIC):1");
    reserved.reservations[0].labels.push(Label { key: "x".repeat(MAX_CHANGED_RESOURCES_BYTES), value: None });
    let error = ResourceChange::between(&parse("cpus:1"), &reserved.into()).unwrap_err();
    assert!(error.0.contains("change fewer resources"), "{error}");
}
