//! The text format: `cpus:4;cpus(prod):8;ports:[31000-32000, 33000-33000];zones:{a,b}`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::{
    Disk, DiskSource, PersistentVolume, Ranges, Reservation, ReservationKind, Resource, Resources,
    ResourcesBuilder, Scalar, Value, name,
};
use crate::Role;
use crate::invalid::Invalid;
use crate::limits::{MAX_RANGES, MAX_SET_ITEMS};

/// The error for invalid resources in the text format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{part}' in resources: {problem}; expected for example cpus:4;mem:2048;cpus(prod):8;ports:[31000-32000]"
)]
pub struct ParseResourcesError {
    /// The invalid part of the text.
    pub part: String,
    /// The reason error it is invalid.
    pub problem: String,
}

/// Follows the disk of a shared volume. Source: Mesos.
const SHARED: &str = "<SHARED>";
/// Precedes the value of a revocable resource. Source: Mesos.
const REVOCABLE: &str = "{REV}";

fn parse_error(part: &str, problem: impl Into<String>) -> ParseResourcesError {
    let part: String = part.chars().take(80).collect();
    ParseResourcesError { part, problem: problem.into() }
}

impl FromStr for Resources {
    type Err = ParseResourcesError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut builder = ResourcesBuilder::default();
        for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
            builder.push(parse_one(part)?).map_err(|error| parse_error(part, error))?;
        }
        builder.finish().map_err(|error| parse_error(text, error))
    }
}

/// Returns the names in a valid text.
pub(super) fn names(text: &str) -> BTreeSet<String> {
    let parts =
        text.split(';').map(|part| part.split([':', '(', '[', '{']).next().unwrap_or_default().trim());
    parts.filter(|name| !name.is_empty()).map(Into::into).collect()
}

fn parse_one(part: &str) -> Result<Resource, ParseResourcesError> {
    let end = part.find([':', '(', '[', '{']).ok_or_else(|| parse_error(part, "no ':'"))?;
    let name = part[..end].trim();
    let rest = &part[end..];
    let (role, value) = match rest.strip_prefix('(') {
        None => (None, rest),
        Some(rest) => {
            let (role, rest) =
                rest.split_once(')').ok_or_else(|| parse_error(part, "no ')' after the role"))?;
            (Some(role.trim()), rest.trim_start())
        }
    };
    let (disk, value) = match value.strip_prefix('[') {
        None => (None, value),
        Some(rest) => {
            let (disk, rest) =
                rest.split_once(']').ok_or_else(|| parse_error(part, "no ']' after the disk"))?;
            let mut disk = parse_disk(disk).ok_or_else(|| {
                parse_error(part, "a disk must have the form PATH:root, MOUNT:root or id:container_path")
            })?;
            let rest = match (rest.strip_prefix(SHARED), &mut disk.volume) {
                (Some(rest), Some(volume)) => {
                    volume.shared = true;
                    rest
                }
                _ => rest,
            };
            (Some(Arc::new(disk)), rest.trim_start())
        }
    };
    let (revocable, value) = value.strip_prefix(REVOCABLE).map_or((false, value), |rest| (true, rest));
    let value = value.strip_prefix(':').ok_or_else(|| parse_error(part, "no ':' before the value"))?;
    name::check(name).map_err(|error| parse_error(part, error))?;
    let reservations = match role {
        None | Some(Role::DEFAULT) => Vec::new(),
        Some(text) => vec![parse_reservation(text).map_err(|error| parse_error(part, error))?],
    };
    let value = parse_value(part, value.trim())?;
    Ok(Resource { name: name::intern(name), reservations, revocable, disk, value })
}

/// Parses `role`, `role, DYNAMIC` or `role, DYNAMIC, principal`.
fn parse_reservation(text: &str) -> Result<Reservation, Invalid> {
    // Names of roles can contain commas, but no spaces.
    let (role, kind) = text.split_once(", ").map_or((text, None), |(role, kind)| (role, Some(kind)));
    let role = Role::from(role);
    crate::validate::role(&role).map_err(|error| error.to_string())?;
    let fixed = Reservation::fixed(role);
    let principal = match kind.map(|kind| kind.split_once(", ").unwrap_or((kind, ""))) {
        None => return Ok(fixed),
        Some(("DYNAMIC", principal)) => Some(principal.to_owned()).filter(|name| !name.is_empty()),
        Some(_) => return Err("expected (role) or (role, DYNAMIC) or (role, DYNAMIC, principal)".into()),
    };
    Ok(Reservation { kind: ReservationKind::Dynamic, principal, ..fixed })
}

/// Parses the format in which disks are printed.
fn parse_disk(text: &str) -> Option<Disk> {
    let (source, volume) = match text.split_once(':')? {
        ("PATH" | "MOUNT", rest) => {
            let (root, volume) = rest.split_once(',').map_or((rest, None), |(root, rest)| (root, Some(rest)));
            let root = root.to_owned();
            let is_path = text.starts_with("PATH");
            (Some(if is_path { DiskSource::Path { root } } else { DiskSource::Mount { root } }), volume)
        }
        _ => (None, Some(text)),
    };
    let volume = match volume {
        None => None,
        Some(text) => {
            let (id, container_path) = text.split_once(':')?;
            Some(PersistentVolume {
                id: id.into(),
                shared: false,
                extra_copies: 0,
                principal: None,
                container_path: container_path.into(),
                read_only: false,
            })
        }
    };
    Some(Disk { source, volume })
}

fn parse_value(part: &str, text: &str) -> Result<Value, ParseResourcesError> {
    if let Some(inner) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return parse_ranges(inner).map(Value::Ranges).map_err(|error| parse_error(part, error));
    }
    if let Some(inner) = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        let items: BTreeSet<String> =
            inner.split(',').map(str::trim).filter(|item| !item.is_empty()).map(Into::into).collect();
        if items.len() > MAX_SET_ITEMS {
            return Err(parse_error(part, format!("more than {MAX_SET_ITEMS} items")));
        }
        return Ok(Value::Set(items));
    }
    text.parse::<Scalar>().map(Value::Scalar).map_err(|error| parse_error(part, error.to_string()))
}

/// Parses the content between the brackets of `[1-3, 5-5]`.
pub(crate) fn parse_ranges(inner: &str) -> Result<Ranges, Invalid> {
    let mut ranges = Vec::new();
    for range in inner.split(',').map(str::trim).filter(|range| !range.is_empty()) {
        let number = |text: &str| text.trim().parse::<u64>().ok();
        let (begin, end) = range
            .split_once('-')
            .and_then(|(begin, end)| Some((number(begin)?, number(end)?)))
            .ok_or("a range must have the form begin-end, such as [31000-32000]")?;
        if begin > end {
            return Err(Invalid(format!("the range {begin}-{end} ends before it begins")));
        }
        if ranges.len() >= MAX_RANGES {
            return Err(Invalid(format!("more than {MAX_RANGES} ranges")));
        }
        ranges.push((begin, end));
    }
    Ok(ranges.into_iter().collect())
}

/// Prints the text format. It contains only the innermost of the reservations, without its labels; the
/// JSON format is complete.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if let Some(reservation) = self.reservations.last() {
            write!(f, "({}", reservation.role)?;
            if reservation.kind == ReservationKind::Dynamic {
                f.write_str(", DYNAMIC")?;
            }
            if let Some(principal) = &reservation.principal {
                write!(f, ", {principal}")?;
            }
            f.write_str(")")?;
        }
        if let Some(disk) = &self.disk {
            write!(f, "[{disk}]")?;
        }
        if self.is_shared() {
            f.write_str(SHARED)?;
        }
        if self.revocable {
            f.write_str(REVOCABLE)?;
        }
        f.write_str(":")?;
        match &self.value {
            Value::Scalar(scalar) => write!(f, "{scalar}"),
            Value::Ranges(ranges) => write!(f, "{ranges}"),
            Value::Set(set) => {
                let items: Vec<&str> = set.iter().map(String::as_str).collect();
                write!(f, "{{{}}}", items.join(","))
            }
        }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, resource) in self.iter().enumerate() {
            write!(f, "{}{resource}", if index == 0 { "" } else { ";" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_printed_in_canonical_order() {
        for (text, printed) in [
            ("", ""),
            (" ; ", ""),
            ("mem:2048; cpus : 4 ;", "cpus:4;mem:2048"),
            ("cpus:1;cpus:0.5", "cpus:1.5"),
            ("cpus:0.0014", "cpus:0.001"),
            ("cpus:0", ""),
            ("cpus(*):1", "cpus:1"),
            ("cpus( prod ) : 8;cpus:4", "cpus:4;cpus(prod):8"),
            ("cpus(a:b/c):1", "cpus(a:b/c):1"),
            ("ports:[3-4, 1-2,9-9]", "ports:[1-4, 9-9]"),
            ("ports:[]", ""),
            ("zones:{b, a,,b}", "zones:{a,b}"),
            (
                "ports:[0-0,18446744073709551614-18446744073709551615]",
                "ports:[0-0, 18446744073709551614-18446744073709551615]",
            ),
        ] {
            let resources: Resources = text.parse().unwrap();
            assert_eq!(resources.to_string(), printed, "{text}");
        }
    }

    #[test]
    fn errors_name_the_part_and_the_problem() {
        for (text, part, problem) in [
            ("cpus:1;mem", "mem", "no ':'"),
            ("cpus(prod", "cpus(prod", "no ')' after the role"),
            ("cpus(prod)4", "cpus(prod)4", "no ':' before the value"),
            ("cpus(-x):4", "cpus(-x):4", "starts with a dash"),
            ("cpus():4", "cpus():4", "cannot be the empty string"),
            (":4", ":4", "the name is empty"),
            ("a b:4", "a b:4", "is not a valid name"),
            ("cpus:", "cpus:", "'' is not a valid scalar"),
            ("cpus:-1", "cpus:-1", "'-1' is not a valid scalar"),
            ("cpus:-0.0001", "cpus:-0.0001", "is not a valid scalar"),
            ("cpus:nan", "cpus:nan", "is not a valid scalar"),
            ("cpus:1e300", "cpus:1e300", "up to 8796093022"),
            ("cpus:8000000000;cpus:8000000000", "cpus:8000000000;cpus", "cpus: 16000000000 is more than"),
            ("ports:[1-2", "ports:[1-2", "is not a valid scalar"),
            ("ports:[2-1]", "ports:[2-1]", "the range 2-1 ends before it begins"),
            ("ports:[1]", "ports:[1]", "a range must have the form begin-end"),
            ("ports:[0-18446744073709551616]", "ports:[0-1844", "a range must have the form begin-end"),
            ("a:1;a:{x}", "a:{x}", "the name is used with another type of value"),
        ] {
            let error = text.parse::<Resources>().unwrap_err();
            assert!(error.part.contains(part) && error.problem.contains(problem), "{text}: {error:?}");
            assert!(error.to_string().contains("expected for example cpus:4"), "{error}");
        }
    }
}
