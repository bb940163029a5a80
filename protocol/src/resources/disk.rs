//! Disks and persistent volumes, which distinguish entries of the resource `disk`.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use crate::invalid::Invalid;
use serde::{Deserialize, Serialize};

use super::{Reservation, Resource, Value};
use crate::limits::MAX_RESERVATIONS;
use crate::validate;

/// Properties of a `disk` resource besides its size. At least one field is set: plain disk space has no `Disk`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Disk {
    /// The disk that provides the space. Absent for the file system of the agent's work directory.
    pub source: Option<DiskSource>,
    /// The persistent volume that was created from the space.
    pub volume: Option<PersistentVolume>,
}

/// A disk of an agent besides the one of its work directory. Source: Mesos `Resource.DiskInfo.Source`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DiskSource {
    /// A directory. Several volumes can share its space.
    Path {
        /// The directory. A relative path starts at the agent's work directory.
        root: String,
    },
    /// A mounted file system, which is only used as a whole.
    Mount {
        /// The mount point. A relative path starts at the agent's work directory.
        root: String,
    },
}

/// Disk space whose files remain when the tasks that use it terminate.
///
/// Volumes with the same ID and number of copies are equal, as in Mesos: neither their principal nor the way in which a
/// container uses them makes a difference.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PersistentVolume {
    /// The ID, which is unique among the volumes of a role on an agent. It becomes the name of a directory.
    pub id: String,
    /// Whether several tasks can use the volume at the same time.
    pub shared: bool,
    /// Number of further copies of a shared volume in a sum of resources. Messages and records contain a single copy.
    #[serde(skip)]
    pub extra_copies: u32,
    /// The principal that created the volume.
    pub principal: Option<String>,
    /// The path at which containers see the volume. Each task can choose another one.
    pub container_path: String,
    /// Whether containers can only read the volume. Each task can choose.
    pub read_only: bool,
}

impl PersistentVolume {
    fn identity(&self) -> (&str, bool, u32) {
        (&self.id, self.shared, self.extra_copies)
    }
}

impl PartialEq for PersistentVolume {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for PersistentVolume {}

impl PartialOrd for PersistentVolume {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PersistentVolume {
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl Hash for PersistentVolume {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl Disk {
    /// Whether the space is only used as a whole.
    pub fn is_indivisible(&self) -> bool {
        self.volume.is_some() || matches!(self.source, Some(DiskSource::Mount { .. }))
    }

    /// Checks the rules for the `disk` of a resource.
    ///
    /// # Errors
    /// The reason why the resource is invalid. Source: Mesos `validateDiskInfo`, except for the checks of paths.
    pub(super) fn check(&self, resource: &Resource) -> Result<(), Invalid> {
        if &*resource.name != "disk" || !matches!(resource.value, Value::Scalar(_)) {
            return Err(Invalid(format!(
                "DiskInfo should not be set for {} resource",
                validate::excerpt(&resource.name)
            )));
        }
        if let Some(DiskSource::Path { root } | DiskSource::Mount { root }) = &self.source {
            validate::disk_path("the root of a disk", root)?;
        }
        let Some(volume) = &self.volume else {
            return match self.source {
                Some(_) => Ok(()),
                None => Err(Invalid("DiskInfo is set but empty".to_owned())),
            };
        };
        if resource.revocable {
            return Err(Invalid("Persistent volumes cannot be created from revocable resources".to_owned()));
        }
        if resource.reservations.is_empty() {
            return Err(Invalid("Persistent volumes cannot be created from unreserved resources".to_owned()));
        }
        validate::id("volume", &volume.id)
            .map_err(|error| format!("Invalid persistence ID for persistent volume: {error}"))?;
        validate::disk_path("'container_path' of a persistent volume", &volume.container_path)
    }
}

/// Prints a disk as Mesos does, such as `MOUNT:/mnt/a,id:path`.
impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Some(DiskSource::Path { root }) => write!(f, "PATH:{root}")?,
            Some(DiskSource::Mount { root }) => write!(f, "MOUNT:{root}")?,
            None => {}
        }
        match &self.volume {
            Some(PersistentVolume { id, container_path, .. }) => {
                write!(f, "{}{id}:{container_path}", if self.source.is_some() { "," } else { "" })
            }
            None => Ok(()),
        }
    }
}

impl Resource {
    /// Returns the persistent volume that the resource is, if it is one.
    pub fn volume(&self) -> Option<&PersistentVolume> {
        self.disk.as_ref()?.volume.as_ref()
    }

    /// Checks the rules that serialized resources must follow.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.reservations.len() > MAX_RESERVATIONS {
            return Err(Invalid(format!("more than {MAX_RESERVATIONS} reservations")));
        }
        self.reservations.iter().try_for_each(Reservation::check)?;
        if self.reservations.iter().any(|one| one.role.is_default()) {
            return Err(Invalid("a resource is reserved for the role '*'".to_owned()));
        }
        if let Some(pair) = self.reservations.windows(2).find(|pair| !pair[1].role.is_below(&pair[0].role)) {
            return Err(Invalid(format!("the role '{}' is not below '{}'", pair[1].role, pair[0].role)));
        }
        self.disk.as_ref().map_or(Ok(()), |disk| disk.check(self))
    }
}

/// Checks that no indivisible disk or volume occurs twice, because a sum would turn them into a larger one.
pub(crate) fn check_unique(resources: &[Resource]) -> Result<(), Invalid> {
    let is_indivisible = |one: &&Resource| one.disk.as_ref().is_some_and(|disk| disk.is_indivisible());
    let mut all: Vec<&Resource> = resources.iter().filter(is_indivisible).collect();
    all.sort_by(|a, b| a.compare_identity(b));
    match all.windows(2).find(|pair| pair[0].compare_identity(pair[1]).is_eq()) {
        Some([first, ..]) => Err(match first.volume() {
            Some(volume) => {
                Invalid(format!("Persistence ID '{}' is not unique", validate::excerpt(&volume.id)))
            }
            None => Invalid("a MOUNT disk occurs twice".to_owned()),
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::Resources;
    use crate::wire::v0::V0Full;

    fn parse(text: &str) -> Resources {
        text.parse().unwrap()
    }

    #[test]
    fn disks_are_printed_and_parsed_back() {
        for text in [
            "disk[PATH:/d]:64",
            "disk(db)[MOUNT:/m]:64",
            "disk(db, DYNAMIC)[id:path]:64",
            "disk(db, DYNAMIC, ops)[MOUNT:/m,id:data/x]:64.5",
            "cpus(db, DYNAMIC, ops):1;disk:1;disk(db):2;disk(db)[a:p]:3",
        ] {
            let resources = parse(text);
            assert_eq!(resources.to_string(), text);
            let from_json = Resources::parse(&serde_json::json!(V0Full::of(&resources)).to_string()).unwrap();
            assert_eq!((from_json.to_string().as_str(), &from_json), (text, &resources));
        }
    }

    #[test]
    fn indivisible_disks_are_contained_only_as_a_whole() {
        let total = parse("disk(db)[a:p]:64;disk(db)[PATH:/d]:64;disk[MOUNT:/m]:64;disk(db):64");
        for (part, contained) in [
            ("disk(db)[a:p]:64", true),
            ("disk(db)[a:other path]:64", true),
            ("disk(db)[a:p]:63", false),
            ("disk(db)[a:p]:65", false),
            ("disk(db)[b:p]:64", false),
            ("disk(db)[PATH:/d]:63", true),
            ("disk(db)[PATH:/d,a:p]:64", false),
            ("disk[MOUNT:/m]:64", true),
            ("disk[MOUNT:/m]:63", false),
            ("disk(db):65", false),
            ("disk:1", false),
        ] {
            assert_eq!(total.contains(&parse(part)), contained, "{part}");
            let found = total.find(&parse(part), &"db".into()).map(|found| found.to_string());
            // Space without reservations is also found in reserved entries.
            let expected = if part == "disk:1" {
                Some("disk(db):1".to_owned())
            } else {
                contained.then(|| part.to_owned())
            };
            assert_eq!(found, expected, "{part}");
        }
        assert_eq!(total.find(&parse("disk:65"), &"db".into()), None);
    }

    #[test]
    fn parts_are_described_like_the_whole() {
        let total = parse("cpus:1;disk(db)[PATH:/d]:9;disk(db)[a:p]:64");
        let part = parse("disk(db)[PATH:/d]:1;disk(db)[a:other]:64");
        assert_eq!(total.describe(part).to_string(), "disk(db)[a:p]:64;disk(db)[PATH:/d]:1");
    }

    #[test]
    fn errors_name_the_problem_of_a_disk() {
        for (text, problem) in [
            ("cpus[PATH:/d]:1", "DiskInfo should not be set for cpus resource"),
            ("disk[a:p]:1", "cannot be created from unreserved resources"),
            ("disk(db)[..:p]:1", "Invalid persistence ID for persistent volume: The volume id can't be '..'"),
            ("disk(db)[a/b:p]:1", "must not contain '/'"),
            ("disk(db)[a:]:1", "'container_path' of a persistent volume must be a path"),
            ("disk[PATH:]:1", "the root of a disk must be a path"),
            ("disk[PATH]:1", "a disk must have the form"),
            ("disk[PATH:/d:1", "no ']'"),
            ("disk(db)[a:p]:1;disk(db)[a:q]:1", "Persistence ID 'a' is not unique"),
            ("disk[MOUNT:/m]:1;disk[MOUNT:/m]:1", "a MOUNT disk occurs twice"),
            ("disk(db, STATIC):1", "expected (role) or (role, DYNAMIC)"),
        ] {
            let error = text.parse::<Resources>().unwrap_err();
            assert!(error.problem.contains(problem), "{text}: {error}");
        }
    }
}
