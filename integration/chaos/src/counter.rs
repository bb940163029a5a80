//! The only client of a counter in the store. It must never read an older value than it has seen.

use anyhow::{Result, ensure};
use comparison::RequestFailure;
use ureq::http::Method;

use crate::cluster::LabCluster;

const COUNTER_PATH: &str = "/store/keys/chaos/counter";

#[derive(Default)]
pub(crate) struct StoreCounter {
    /// The last value that was read, or whose write was acknowledged.
    known: u64,
    attempted: u64,
    /// The known value at the last backup, or 0 without one.
    saved: u64,
    writes: usize,
}

impl StoreCounter {
    pub(crate) fn writes(&self) -> usize {
        self.writes
    }

    pub(crate) fn note_backup(&mut self) {
        self.saved = self.known;
    }

    /// Allows the store to return to the state of the last backup, but no further.
    pub(crate) fn note_restore(&mut self) {
        self.known = self.saved;
    }

    fn observe(&mut self, value: u64) -> Result<()> {
        let possible = std::mem::replace(&mut self.known, value)..=self.attempted;
        ensure!(possible.contains(&value), "the counter is {value} instead of {possible:?}");
        Ok(())
    }

    /// Tries to increment the counter through a master. Fails only if that master returns a wrong value.
    pub(crate) fn increment(&mut self, cluster: &LabCluster, master: usize) -> Result<()> {
        let (value, version) = match cluster.send_to(master, Method::GET, COUNTER_PATH, "") {
            Ok(answer) => (answer.parse()?, answer.version),
            Err(RequestFailure::NotFound) => (0, None),
            Err(RequestFailure::Unavailable | RequestFailure::Refused(_)) => return Ok(()),
        };
        self.observe(value)?;
        self.attempted = value + 1;
        let path = format!("{COUNTER_PATH}?version={}", version.as_deref().unwrap_or("0"));
        if cluster.send_to(master, Method::PUT, &path, &self.attempted.to_string()).is_ok() {
            self.known = self.attempted;
            self.writes += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_excuses_an_older_value() {
        let accepted = |is_restored: bool| {
            Vec::from_iter((0..9).filter(|value| {
                let mut counter = StoreCounter { known: 5, attempted: 6, saved: 3, writes: 5 };
                if is_restored {
                    counter.note_restore();
                }
                counter.observe(*value).is_ok()
            }))
        };
        assert_eq!(accepted(false), [5, 6]);
        assert_eq!(accepted(true), [3, 4, 5, 6]);
    }
}
