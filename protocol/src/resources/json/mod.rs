//! The JSON format: a list of Mesos's `Resource` objects, which `--resources` accepts and `/state` prints.
//!
//! ```json
//! [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 4.0}, "role": "*"},
//!  {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 32000}]},
//!   "reservations": [{"type": "STATIC", "role": "prod"}]},
//!  {"name": "zones", "type": "SET", "set": {"item": ["a", "b"]}}]
//! ```

mod disk;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::invalid::Invalid;
use serde_json::{Map, Value as Json};

use super::{
    Ranges, Reservation, ReservationKind, Resource, Resources, ResourcesBuilder, Scalar, Value, name,
};
use crate::Role;
use crate::limits::{MAX_RANGES, MAX_RESERVATIONS, MAX_SET_ITEMS};

/// The error for invalid resources in JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("resources in JSON: {problem}")]
pub struct ParseJsonResourcesError {
    /// The problem, with the resource that has it.
    pub problem: String,
}

type Object = Map<String, Json>;

impl Resources {
    /// Parses a list of Mesos's `Resource` objects, or a single one. Ignores unknown fields, but rejects
    /// `provider_id`, which would change the meaning of a resource.
    ///
    /// # Errors
    /// If a resource is invalid. The error contains its position in the list, from 1, and the field.
    pub fn from_json(text: &str) -> Result<Self, ParseJsonResourcesError> {
        parse(text).map_err(|Invalid(problem)| ParseJsonResourcesError { problem })
    }
}

/// Returns the names in a valid JSON text.
pub(super) fn names(text: &str) -> BTreeSet<String> {
    let json = serde_json::from_slice(text.as_bytes()).unwrap_or(Json::Null);
    let entries =
        if json.is_object() { vec![&json] } else { json.as_array().into_iter().flatten().collect() };
    entries.iter().filter_map(|entry| entry.get("name")?.as_str()).map(Into::into).collect()
}

fn parse(text: &str) -> Result<Resources, Invalid> {
    let json: Json = serde_json::from_slice(text.as_bytes()).map_err(|error| format!("not JSON: {error}"))?;
    let entries = match json {
        Json::Array(entries) => entries,
        object @ Json::Object(_) => vec![object],
        _ => return Err("expected a list of objects".into()),
    };
    let mut builder = ResourcesBuilder::default();
    for (index, entry) in entries.iter().enumerate() {
        let resource = parse_one(entry);
        resource.and_then(|resource| builder.push(resource)).map_err(|error| {
            let name = entry.get("name").and_then(Json::as_str).unwrap_or("?");
            let name: String = name.chars().take(80).flat_map(char::escape_debug).collect();
            format!("resource {} ('{name}'): {error}", index + 1)
        })?;
    }
    builder.finish()
}

fn parse_one(entry: &Json) -> Result<Resource, Invalid> {
    let entry = entry.as_object().ok_or("expected an object")?;
    if present(entry, "provider_id").is_some() {
        return Err("'provider_id' is not supported: there are no resource providers".into());
    }
    let name = text(entry, "name")?.ok_or("'name' is missing")?;
    name::check(name)?;
    let value = match text(entry, "type")?.ok_or("'type' is missing: expected SCALAR, RANGES or SET")? {
        "SCALAR" => Value::Scalar(parse_scalar(entry)?),
        "RANGES" => Value::Ranges(parse_ranges(entry)?),
        "SET" => Value::Set(parse_set(entry)?),
        other => {
            return Err(Invalid(format!(
                "'type' is '{}': expected SCALAR, RANGES or SET",
                other.escape_debug()
            )));
        }
    };
    Ok(Resource {
        name: name::intern(name),
        reservations: parse_reservations(entry)?,
        revocable: present(entry, "revocable").is_some(),
        disk: disk::parse_disk(entry)?.map(Arc::new),
        value,
    })
}

fn parse_scalar(entry: &Object) -> Result<Scalar, Invalid> {
    let value = object(entry, "scalar")?.and_then(|scalar| present(scalar, "value"));
    let number = value.ok_or("'scalar.value' is missing")?;
    let number = number.as_f64().ok_or("'scalar.value' is not a number")?;
    Scalar::from_f64(number).map_err(|error| Invalid(format!("'scalar.value': {error}")))
}

fn parse_ranges(entry: &Object) -> Result<Ranges, Invalid> {
    let ranges = object(entry, "ranges")?.ok_or("'ranges.range' is missing")?;
    let ranges = list(ranges, "range")?.ok_or("'ranges.range' is missing")?;
    if ranges.len() > MAX_RANGES {
        return Err(Invalid(format!("more than {MAX_RANGES} ranges")));
    }
    let mut parsed = Vec::with_capacity(ranges.len());
    for range in ranges {
        let number = |field: &str| {
            // Large numbers may be strings, because JavaScript has no 64-bit integers.
            let number = range.get(field)?;
            number.as_u64().or_else(|| number.as_str()?.parse().ok())
        };
        let (Some(begin), Some(end)) = (number("begin"), number("end")) else {
            return Err("each of 'ranges.range' needs whole numbers 'begin' and 'end'".into());
        };
        if begin > end {
            return Err(Invalid(format!("the range {begin}-{end} ends before it begins")));
        }
        parsed.push((begin, end));
    }
    Ok(parsed.into_iter().collect())
}

fn parse_set(entry: &Object) -> Result<BTreeSet<String>, Invalid> {
    let items = object(entry, "set")?.ok_or("'set.item' is missing")?;
    let items = list(items, "item")?.ok_or("'set.item' is missing")?;
    if items.len() > MAX_SET_ITEMS {
        return Err(Invalid(format!("more than {MAX_SET_ITEMS} items")));
    }
    let strings: Option<BTreeSet<String>> =
        items.iter().map(|item| Some(item.as_str()?.to_owned())).collect();
    strings.ok_or_else(|| "each of 'set.item' must be a string".into())
}

/// Reads `reservations`, or the older fields `role` and `reservation`. If both are set, they must agree.
fn parse_reservations(entry: &Object) -> Result<Vec<Reservation>, Invalid> {
    let role = text(entry, "role")?.unwrap_or(Role::DEFAULT);
    let mut reservations = Vec::new();
    for (index, one) in list(entry, "reservations")?.into_iter().flatten().enumerate() {
        let in_reservation = |error: Invalid| error.within(&format!("reservation {}", index + 1));
        if index >= MAX_RESERVATIONS {
            return Err(Invalid(format!("more than {MAX_RESERVATIONS} reservations")));
        }
        let one = one.as_object().ok_or_else(|| in_reservation("expected an object".into()))?;
        let kind = match text(one, "type").map_err(in_reservation)? {
            Some("STATIC") => ReservationKind::Static,
            Some("DYNAMIC") => ReservationKind::Dynamic,
            _ => return Err(Invalid(in_reservation("'type' must be STATIC or DYNAMIC".into()).0)),
        };
        let role = text(one, "role")
            .map_err(in_reservation)?
            .ok_or_else(|| in_reservation("'role' is missing".into()))?;
        reservations.push(reservation(kind, role, one).map_err(in_reservation)?);
    }
    if let Some(innermost) = reservations.last() {
        if role != Role::DEFAULT && role != innermost.role.as_str() {
            let innermost = &innermost.role;
            return Err(Invalid(format!(
                "'role' is '{}' but 'reservations' end with '{innermost}'",
                role.escape_debug()
            )));
        }
        for pair in reservations.windows(2) {
            if !pair[1].role.is_below(&pair[0].role) {
                return Err(Invalid(format!("the role '{}' is not below '{}'", pair[1].role, pair[0].role)));
            }
        }
        return Ok(reservations);
    }
    match (role, object(entry, "reservation")?) {
        (Role::DEFAULT, None) => Ok(Vec::new()),
        (Role::DEFAULT, Some(_)) => Err("a 'reservation' needs a 'role' other than '*'".into()),
        (role, None) => Ok(vec![reservation(ReservationKind::Static, role, &Object::new())?]),
        (role, Some(one)) => Ok(vec![reservation(ReservationKind::Dynamic, role, one)?]),
    }
}

fn reservation(kind: ReservationKind, role: &str, fields: &Object) -> Result<Reservation, Invalid> {
    let role = Role::from(role);
    crate::validate::role(&role).map_err(|error| error.to_string())?;
    if role.is_default() {
        return Err("resources can't be reserved for the role '*'".into());
    }
    let principal = text(fields, "principal")?.map(Into::into);
    Ok(Reservation::from_mesos(kind, role, principal, disk::parse_labels(fields)?))
}

/// Returns a field, unless it is null.
fn present<'a>(object: &'a Object, field: &str) -> Option<&'a Json> {
    object.get(field).filter(|value| !value.is_null())
}

fn text<'a>(object: &'a Object, field: &str) -> Result<Option<&'a str>, Invalid> {
    present(object, field)
        .map(|value| value.as_str().ok_or_else(|| Invalid(format!("'{field}' must be a string"))))
        .transpose()
}

fn list<'a>(object: &'a Object, field: &str) -> Result<Option<&'a Vec<Json>>, Invalid> {
    present(object, field)
        .map(|value| value.as_array().ok_or_else(|| Invalid(format!("'{field}' must be a list"))))
        .transpose()
}

fn object<'a>(entry: &'a Object, field: &str) -> Result<Option<&'a Object>, Invalid> {
    present(entry, field)
        .map(|value| value.as_object().ok_or_else(|| Invalid(format!("'{field}' must be an object"))))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::v0::{V0Full, V0Resources};

    const CPUS: &str = r#""name": "cpus", "type": "SCALAR", "scalar": {"value": 4}"#;

    #[test]
    fn resources_of_mesos_are_parsed() {
        let text = r#"[
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}, "role": "*", "allocation_info": {"role": "x"}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}, "ranges": null, "role": "prod"},
            {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 3, "end": "9"}, {"begin": 1, "end": 2}]}},
            {"name": "zones", "type": "SET", "set": {"item": ["b", "a"]}, "role": "prod", "reservation": {"principal": "ops"}},
            {"name": "disk", "type": "SCALAR", "scalar": {"value": 5}, "revocable": {}, "role": "a/b",
             "reservations": [{"type": "STATIC", "role": "a"}, {"type": "DYNAMIC", "role": "a/b", "principal": "ops"}]}
        ]"#;
        let resources = Resources::parse(text).unwrap();
        assert_eq!(
            resources.to_string(),
            "cpus:0.1;disk(a/b, DYNAMIC, ops){REV}:5;mem(prod):32;ports:[1-9];zones(prod, DYNAMIC, ops):{a,b}"
        );
        let entries: Vec<&Resource> = resources.iter().collect();
        assert!(entries[1].revocable && entries[1].reservations.len() == 2);
        let zones = &entries[4].reservations[0];
        assert_eq!((zones.kind, zones.principal.as_deref()), (ReservationKind::Dynamic, Some("ops")));
        assert_eq!(
            Resources::from_json(&serde_json::to_string(&V0Full::of(&resources)).unwrap()),
            Ok(resources)
        );
        assert_eq!(Resources::parse(&format!(" {{{CPUS}}}")), Ok("cpus:4".parse().unwrap()));
        assert_eq!(Resources::from_json("[]"), Ok(Resources::new()));
    }

    #[test]
    fn names_include_those_of_empty_resources() {
        let zero = r#"{"name": "mem", "type": "SCALAR", "scalar": {"value": 0}}"#;
        for text in [format!("[{{{CPUS}}}, {zero}]"), "cpus(a):4; mem : 0;".to_owned()] {
            let (resources, names) = Resources::parse_with_names(&text).unwrap();
            assert_eq!(resources.len(), 1);
            assert_eq!(names.into_iter().collect::<Vec<_>>(), ["cpus", "mem"]);
        }
    }

    #[test]
    fn resources_are_printed_like_mesos() {
        let resources: Resources = "cpus:4;mem(prod):32;ports:[1-2];zones:{a}".parse().unwrap();
        let expected = r#"[
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 4.0}, "role": "*"},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 32.0}, "role": "prod",
             "reservations": [{"type": "STATIC", "role": "prod"}]},
            {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 1, "end": 2}]}, "role": "*"},
            {"name": "zones", "type": "SET", "set": {"item": ["a"]}, "role": "*"}
        ]"#;
        assert_eq!(
            serde_json::to_value(V0Full::of(&resources)).unwrap(),
            serde_json::from_str::<Json>(expected).unwrap()
        );
        let more = resources + "cpus(prod):0.5;ports(prod):[4-4];zones(prod):{b}".parse().unwrap();
        let expected = r#"{"cpus": 4.5, "disk": 0.0, "gpus": 0.0, "mem": 32.0, "ports": "[1-2, 4-4]", "zones": "{a, b}"}"#;
        assert_eq!(
            serde_json::to_value(V0Resources(&more)).unwrap(),
            serde_json::from_str::<Json>(expected).unwrap()
        );
    }

    fn assert_problem(text: &str, problem: &str) {
        let error = Resources::from_json(text).unwrap_err().to_string();
        assert!(error.starts_with("resources in JSON: ") && error.contains(problem), "{text}: {error}");
    }

    #[test]
    fn errors_name_invalid_disks_and_reservations() {
        let cpus_and = |fields: &str| format!("[{{{CPUS}}}, {{{CPUS}, {fields}}}]");
        for (text, problem) in [
            (
                cpus_and(r#""disk": {"source": {"type": "PATH", "path": {"root": "/d"}}}"#),
                "DiskInfo should not be set for cpus",
            ),
            (cpus_and(r#""disk": {"persistence": {"id": "x"}}"#), "Expecting 'volume' to be set"),
            (cpus_and(r#""disk": {"volume": {}}"#), "Non-persistent volume not supported"),
            (cpus_and(r#""disk": {"source": {"type": "RAW"}}"#), "'source.type' must be PATH or MOUNT"),
            (cpus_and(r#""disk": {"source": {"type": "MOUNT"}}"#), "'source.mount.root' is missing"),
            (cpus_and(r#""shared": {}"#), "only persistent volumes can be shared"),
            (cpus_and(r#""provider_id": {"value": "x"}"#), "'provider_id' is not supported"),
            (cpus_and(r#""role": "-x""#), "starts with a dash"),
            (cpus_and(r#""reservation": {}"#), "a 'reservation' needs a 'role' other than '*'"),
            (
                cpus_and(r#""reservations": [{"role": "a"}]"#),
                "reservation 1: 'type' must be STATIC or DYNAMIC",
            ),
            (cpus_and(r#""reservations": [{"type": "STATIC"}]"#), "reservation 1: 'role' is missing"),
            (
                cpus_and(r#""reservations": [{"type": "STATIC", "role": "*"}]"#),
                "can't be reserved for the role '*'",
            ),
            (
                cpus_and(r#""role": "b", "reservations": [{"type": "STATIC", "role": "a"}]"#),
                "'role' is 'b' but 'reservations' end with 'a'",
            ),
            (
                cpus_and(
                    r#""reservations": [{"type": "STATIC", "role": "a"}, {"type": "DYNAMIC", "role": "ab"}]"#,
                ),
                "the role 'ab' is not below 'a'",
            ),
        ] {
            assert_problem(&text, problem);
        }
    }

    #[test]
    fn errors_name_the_resource_and_the_field() {
        let entry = |fields: &str| format!("[{{{CPUS}}}, {{{fields}}}]");
        for (text, problem) in [
            ("[".into(), "not JSON: EOF"),
            ("4".into(), "expected a list of objects"),
            ("[4]".into(), "resource 1 ('?'): expected an object"),
            (entry(r#""type": "SCALAR""#), "resource 2 ('?'): 'name' is missing"),
            (entry(r#""name": 4"#), "'name' must be a string"),
            (entry(r#""name": "a b""#), "resource 2 ('a b'): 'a b' is not a valid name"),
            (entry(r#""name": "a""#), "'type' is missing"),
            (entry(r#""name": "a", "type": "TEXT""#), "'type' is 'TEXT': expected SCALAR, RANGES or SET"),
            (entry(r#""name": "a", "type": "SCALAR""#), "'scalar.value' is missing"),
            (entry(r#""name": "a", "type": "SCALAR", "scalar": 4"#), "'scalar' must be an object"),
            (
                entry(r#""name": "a", "type": "SCALAR", "scalar": {"value": "4"}"#),
                "'scalar.value' is not a number",
            ),
            (
                entry(r#""name": "a", "type": "SCALAR", "scalar": {"value": -4}"#),
                "'-4' is not a valid scalar",
            ),
            (entry(r#""name": "a", "type": "RANGES", "ranges": {}"#), "'ranges.range' is missing"),
            (
                entry(r#""name": "a", "type": "RANGES", "ranges": {"range": [{"begin": 1}]}"#),
                "'begin' and 'end'",
            ),
            (
                entry(r#""name": "a", "type": "RANGES", "ranges": {"range": [{"begin": 2, "end": 1}]}"#),
                "the range 2-1 ends before it begins",
            ),
            (
                entry(r#""name": "a", "type": "SET", "set": {"item": [1]}"#),
                "each of 'set.item' must be a string",
            ),
            (
                entry(r#""name": "cpus", "type": "SET", "set": {"item": ["x"]}"#),
                "resource 2 ('cpus'): the name is used with another type of value",
            ),
        ] {
            assert_problem(&text, problem);
        }
        let many = format!("[{}]", vec![format!("{{{CPUS}}}"); crate::limits::MAX_RESOURCES + 1].join(","));
        assert!(Resources::from_json(&many).unwrap_err().problem.contains("more than 10000 resources"));
        let deep = format!("[{{\"name\": {}", "[".repeat(100_000));
        assert!(Resources::from_json(&deep).unwrap_err().problem.contains("recursion limit"));
    }
}
