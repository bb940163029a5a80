//! The ranges of user and group IDs that the images of each team have on this host.
//!
//! The team `default` has the first range. A range is never given to another team, because files in volumes and in paths
//! of the host may still have its IDs.
//!
//! A container with an image normally has a user namespace, which protects its processes, and the ranges separate the files
//! on the host. A range belongs to a team and not to a container, because volumes outlast containers. Layers are
//! stored with the IDs of the team `default`, so the store has no program of the real root, and other teams get
//! ID-mapped mounts. Tasks without an image keep their real accounts, which network file systems need.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use protocol::TeamName;

use super::image::digest::Digest;
use crate::host::files;
use crate::host::namespace::ID_COUNT;

/// The end of all ranges. Systemd reserves the next IDs, and some programs take those from 2^31 on for negative.
const END_OF_IDS: u32 = 0x7ffe_0000;

/// Reason why a team gets no range.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdRangeError {
    #[error(
        "this agent has no user IDs left for another team; remove former teams from {0} while the agent is stopped"
    )]
    Exhausted(PathBuf),
    #[error("cannot access the ranges of user IDs in {path}: {source}")]
    Record { path: PathBuf, source: io::Error },
}

/// Assigns the ranges, and persists them in the work directory.
pub(super) struct IdRanges {
    path: PathBuf,
    /// `--user_namespace_first_id`: the start of the first range.
    base: u32,
    /// The first ID of each team, as far as this process has read the file.
    known: BTreeMap<TeamName, u32>,
}

impl IdRanges {
    pub(super) fn new(work_dir: &Path, base: u32) -> Self {
        Self { path: work_dir.join("id-ranges.json"), base, known: BTreeMap::new() }
    }

    /// Returns the first ID of a team's range. A new range is durable before it is returned. May block.
    pub(super) fn first_id(&mut self, team: &TeamName) -> Result<u32, IdRangeError> {
        if team.is_default() {
            return Ok(self.base);
        }
        if let Some(first) = self.known.get(team) {
            return Ok(*first);
        }
        let failed = |source| IdRangeError::Record { path: self.path.clone(), source };
        let mut all: BTreeMap<TeamName, u32> =
            files::read_optional(&self.path).map_err(failed)?.unwrap_or_default();
        // The operator may have raised the base.
        all.retain(|_, first| (self.base + ID_COUNT..=END_OF_IDS - ID_COUNT).contains(first));
        if !all.contains_key(team) {
            let free = self.find_free(team, &all.values().copied().collect());
            all.insert(team.clone(), free.ok_or_else(|| IdRangeError::Exhausted(self.path.clone()))?);
            files::write_json(&self.path, &all).map_err(failed)?;
        }
        self.known = all;
        Ok(self.known[team])
    }

    /// The search starts at a hash of the name, so that a team usually has the same IDs on all agents.
    fn find_free(&self, team: &TeamName, used: &BTreeSet<u32>) -> Option<u32> {
        let count = (END_OF_IDS.saturating_sub(self.base) / ID_COUNT).saturating_sub(1);
        let start = Digest::of(team.as_str()).number().checked_rem(count.into())? as u32;
        (0..count)
            .map(|offset| self.base + (1 + (start + offset) % count) * ID_COUNT)
            .find(|first| used.range(first - ID_COUNT + 1..first + ID_COUNT).next().is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn teams_get_distinct_ranges_that_survive_a_restart_until_none_is_left() {
        let directory = tempfile::tempdir().unwrap();
        let base = END_OF_IDS - 4 * ID_COUNT;
        let after_restart =
            |team: &str| IdRanges::new(directory.path(), base).first_id(&team.parse().unwrap());
        let assign = || ["default", "a", "b", "c"].map(|team| after_restart(team).unwrap());
        let assigned = assign();
        assert_eq!(BTreeSet::from(assigned), (0..4).map(|index| base + index * ID_COUNT).collect());
        assert!(matches!(after_restart("d"), Err(IdRangeError::Exhausted(_))));
        assert_eq!(assign(), assigned);
    }

    #[test]
    fn damaged_record_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let mut ranges = IdRanges::new(directory.path(), ID_COUNT);
        files::write_json(&ranges.path, &"damaged").unwrap();
        assert!(matches!(ranges.first_id(&TeamName::personal("a")), Err(IdRangeError::Record { .. })));
    }
}
