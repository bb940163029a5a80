//! Shared persistent volumes.
//!
//! Each task and each offer has a copy of a shared volume. A sum counts the copies instead of adding their sizes, so that
//! the volume counts once, and remains in the sum until its last copy is subtracted. Source: Mesos.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Resource, Resources};

impl Resource {
    /// Whether the resource is a volume that several tasks can use at the same time.
    #[inline]
    pub fn is_shared(&self) -> bool {
        self.volume().is_some_and(|volume| volume.shared)
    }

    pub(super) fn extra_copies(&self) -> u32 {
        self.volume().map_or(0, |volume| volume.extra_copies)
    }

    pub(super) fn with_extra_copies(mut self, copies: u32) -> Self {
        self.set_extra_copies(copies);
        self
    }

    fn set_extra_copies(&mut self, copies: u32) {
        if self.extra_copies() != copies
            && let Some(volume) = self.disk.as_mut().and_then(|disk| Arc::make_mut(disk).volume.as_mut())
        {
            volume.extra_copies = copies;
        }
    }

    /// Compares the disks of two entries. The size of a shared volume is a part of its identity, the number of copies is not.
    #[inline]
    pub(super) fn compare_disks(&self, other: &Resource) -> Ordering {
        if !self.is_shared() || !other.is_shared() {
            return self.disk.cmp(&other.disk);
        }
        let [mine, theirs] = [self, other].map(|one| {
            (one.disk.as_ref().map(|disk| &disk.source), one.volume().map(|volume| &volume.id), &one.value)
        });
        mine.cmp(&theirs)
    }

    /// Adds an entry with the same identity.
    #[inline]
    pub(super) fn merge(&mut self, other: &Resource) {
        if self.is_shared() {
            self.set_extra_copies(self.extra_copies().saturating_add(other.extra_copies()).saturating_add(1));
        } else {
            self.value.add(&other.value);
        }
    }

    /// Subtracts an entry with the same identity. Returns whether anything is left.
    #[inline]
    pub(super) fn reduce(&mut self, other: &Resource) -> bool {
        if self.is_shared() {
            let left = self.extra_copies().saturating_sub(other.extra_copies());
            self.set_extra_copies(left.saturating_sub(1));
            return left > 0;
        }
        self.value.subtract(&other.value);
        !self.value.is_empty()
    }
}

impl Resources {
    /// Returns one copy of each shared volume.
    #[must_use]
    pub fn shared(&self) -> Resources {
        Resources(
            self.iter().filter(|one| one.is_shared()).map(|one| one.clone().with_extra_copies(0)).collect(),
        )
    }

    /// Returns the part of these resources that further tasks can have while some are used. Shared volumes remain.
    #[must_use]
    pub fn available_besides(&self, used: &Resources) -> Resources {
        let mut rest = self.clone();
        rest -= used;
        if self.iter().any(Resource::is_shared) {
            rest.filtered(|one| !one.is_shared()) + self.shared()
        } else {
            rest
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::v0::V0Full;
    use crate::{ResourceChange, Scalar};

    const VOLUME: &str = "disk(db)[a:p]<SHARED>:64";

    fn parse(text: &str) -> Resources {
        text.parse().unwrap()
    }

    fn copies(count: usize) -> Resources {
        std::iter::repeat_n(parse(VOLUME), count).sum()
    }

    #[test]
    fn sums_count_the_copies_of_shared_volumes() {
        for (a, b) in (0..4).flat_map(|a| (0..4).map(move |b| (a, b))) {
            assert_eq!(copies(a) + copies(b), copies(a + b));
            assert_eq!(copies(a).into_iter().chain(copies(b)).collect::<Resources>(), copies(a + b));
            assert_eq!(copies(a) - copies(b), copies(a.saturating_sub(b)));
            assert_eq!(copies(a) == copies(b), a == b);
            assert_eq!(copies(a).contains(&copies(b)), a > 0 || b == 0);
            assert_eq!(copies(a).describe(copies(b)), copies(b));
        }
        assert_eq!(copies(3).disk(), Scalar::from_units(64));
        assert_eq!((copies(3) + parse("cpus:1")).shared(), copies(1));
        for other in ["disk(db)[a:p]:64", "disk(db)[b:p]<SHARED>:64", "disk(db)[a:p]<SHARED>:1"] {
            assert_eq!(copies(1) - parse(other), copies(1), "{other}");
            assert!(!copies(1).contains(&(copies(1) + parse(other))), "{other}");
        }
    }

    #[test]
    fn shared_and_revocable_resources_are_printed_and_parsed_back() {
        for text in [VOLUME, "cpus:1;cpus{REV}:2;cpus(db){REV}:3"] {
            assert_eq!(
                Resources::parse(&serde_json::json!(V0Full::of(&parse(text))).to_string())
                    .unwrap()
                    .to_string(),
                text
            );
        }
        assert!("disk[PATH:/d]<SHARED>:1".parse::<Resources>().is_err());
    }

    #[test]
    fn shared_volume_is_destroyed_only_with_its_last_copy() {
        let space = parse("disk(db):64");
        assert_eq!(ResourceChange::Create { volumes: copies(1) }.apply(&space), Ok(copies(1)));
        let destroy = ResourceChange::Destroy { volumes: copies(1) };
        assert!(destroy.apply(&copies(2)).unwrap_err().0.contains("additional shared copies"));
        assert_eq!(destroy.apply(&copies(1)), Ok(space));
        let volume = copies(1).into_iter().next().unwrap();
        assert!(ResourceChange::Shrink { volume, subtract: Scalar::from_units(1) }.conversion().is_err());
    }
}
