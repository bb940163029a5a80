//! Sums and differences of resources.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::Arc;

use super::{Ranges, Resource, Resources, Value};

/// Minimum number of entries for which a sum sorts all entries once, instead of inserting them one by one.
const MERGE_FROM: usize = 16;
/// Number of entries that are scanned for a name before a binary search.
const MAX_SCANNED: usize = 8;

/// Returns the index of the entry with the same identity, or the index at which to insert it.
#[inline]
fn position(entries: &[Resource], resource: &Resource) -> Result<usize, usize> {
    // Most lists are short, and their names are shared.
    let has_name = |have: &Resource| Arc::ptr_eq(&have.name, &resource.name);
    match entries.iter().take(MAX_SCANNED).position(has_name) {
        Some(at) if entries[at].compare_identity(resource).is_eq() => Ok(at),
        _ => search(entries, resource),
    }
}

#[inline(never)]
fn search(entries: &[Resource], resource: &Resource) -> Result<usize, usize> {
    entries.binary_search_by(|have| have.compare_identity(resource))
}

/// Moves the ranges of entries with the same identity into the first one. Merging them one by one would copy the
/// growing sum for each entry.
fn gather_ranges(equal: &mut [Resource]) {
    if equal.len() < 3 || !matches!(equal[0].value, Value::Ranges(_)) {
        return;
    }
    let mut all = Vec::new();
    for entry in equal.iter_mut() {
        if let Value::Ranges(ranges) = &mut entry.value {
            all.extend(std::mem::take(ranges).iter());
        }
    }
    equal[0].value = Value::Ranges(Ranges::from_iter(all));
}

impl Resources {
    pub(super) fn entry(&self, resource: &Resource) -> Option<&Resource> {
        position(&self.0, resource).ok().map(|at| &self.0[at])
    }

    pub(super) fn add_one(&mut self, resource: Resource) {
        if resource.value.is_empty() {
            return;
        }
        match position(&self.0, &resource) {
            Ok(at) => self.0[at].merge(&resource),
            Err(at) => self.0.insert(at, resource),
        }
    }

    /// Creates the canonical form: sorts entries, merges those with the same identity, and removes empty ones.
    pub(super) fn canonical(mut entries: Vec<Resource>) -> Self {
        entries.retain(|entry| !entry.value.is_empty());
        entries.sort_by(Resource::compare_identity);
        if entries.len() >= MERGE_FROM {
            entries.chunk_by_mut(|one, next| one.compare_identity(next).is_eq()).for_each(gather_ranges);
        }
        entries.dedup_by(|next, merged| {
            let same = next.compare_identity(merged).is_eq();
            if same {
                merged.merge(next);
            }
            same
        });
        Self(entries.into())
    }
}

impl From<Resource> for Resources {
    fn from(resource: Resource) -> Self {
        if resource.value.is_empty() { Self::new() } else { Self(vec![resource].into()) }
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(entries: I) -> Self {
        Self::canonical(entries.into_iter().collect())
    }
}

impl Extend<Resource> for Resources {
    fn extend<I: IntoIterator<Item = Resource>>(&mut self, entries: I) {
        *self += Self::from_iter(entries);
    }
}

impl AddAssign<&Resources> for Resources {
    fn add_assign(&mut self, other: &Resources) {
        if self.0.is_empty() {
            self.0.clone_from(&other.0);
        } else if (1..MERGE_FROM).contains(&other.0.len()) {
            let entries = &mut *self.0;
            for resource in other {
                match position(entries, resource) {
                    Ok(at) => entries[at].merge(resource),
                    Err(at) => entries.insert(at, resource.clone()),
                }
            }
        } else if !other.is_empty() {
            let mut entries = std::mem::take(&mut self.0).into_vec();
            entries.extend_from_slice(&other.0);
            *self = Self::canonical(entries);
        }
    }
}

impl AddAssign for Resources {
    fn add_assign(&mut self, other: Resources) {
        *self += &other;
    }
}

/// Subtracts as much as there is: amounts do not become negative. Use [`Resources::contains`] to check before.
impl SubAssign<&Resources> for Resources {
    fn sub_assign(&mut self, other: &Resources) {
        // Avoids a copy of shared entries that would all be removed.
        if self == other {
            *self = Self::new();
            return;
        }
        let Some(first) = other.iter().position(|resource| self.entry(resource).is_some()) else { return };
        let entries = &mut *self.0;
        for resource in &other.0[first..] {
            if let Ok(at) = position(entries, resource)
                && !entries[at].reduce(resource)
            {
                entries.remove(at);
            }
        }
    }
}

impl Add for Resources {
    type Output = Resources;
    fn add(mut self, other: Resources) -> Resources {
        self += other;
        self
    }
}

impl Sub for Resources {
    type Output = Resources;
    fn sub(mut self, other: Resources) -> Resources {
        self -= &other;
        self
    }
}

impl std::iter::Sum for Resources {
    fn sum<I: Iterator<Item = Resources>>(iter: I) -> Self {
        iter.fold(Resources::new(), |sum, next| sum + next)
    }
}

impl<'a> std::iter::Sum<&'a Resources> for Resources {
    fn sum<I: Iterator<Item = &'a Resources>>(iter: I) -> Self {
        let mut sum = Resources::new();
        for next in iter {
            sum += next;
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Merging one by one would take 10^10 steps.
    #[test]
    fn many_entries_of_ranges_are_merged_at_once() {
        let ports: Resources = "ports:[1-1]".parse().unwrap();
        let template = ports.iter().next().unwrap().clone();
        let entry = move |first: u64| {
            let ranges = (first..first + 10).map(|number| (number * 2, number * 2)).collect();
            Resource { value: Value::Ranges(ranges), ..template.clone() }
        };
        let (sender, merged) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || {
            sender.send((0..50_000).map(|number| entry(number * 10)).collect()).is_ok()
        });
        let sum: Resources = merged.recv_timeout(std::time::Duration::from_secs(30)).unwrap();
        assert_eq!(sum.len(), 1);
        assert_eq!(sum.ranges("ports").len(), 500_000);
    }
}
