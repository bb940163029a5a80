//! Clients that increment a counter in the store. None must read an older value than any had seen before its request.
//!
//! Each master has a client in a thread of its own. A frozen leader therefore finds a request when it continues, while
//! the other clients have written through its successor.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use comparison::RequestFailure;
use ureq::http::Method;

use crate::cluster::LabCluster;
use crate::requests::PlainClient;

const COUNTER_PATH: &str = "/store/keys/chaos/counter";
/// Time between the starts of two increments of one client.
const COUNTER_INTERVAL: Duration = Duration::from_secs(1);

/// The lower limit for the answer to a request.
#[derive(Clone, Copy, Default)]
pub(crate) struct CounterFloor {
    /// The highest value that was read, or whose write was acknowledged.
    value: u64,
    /// Rises with each restore. An answer to a request of an earlier era proves nothing.
    era: u64,
}

#[derive(Default)]
pub(crate) struct CounterHistory {
    pub(crate) floor: CounterFloor,
    attempted: u64,
    /// The floor before the last backup, or 0 without one.
    saved: u64,
    is_restoring: bool,
    pub(crate) writes: usize,
    /// The first wrong answer.
    pub(crate) breach: Option<String>,
}

impl CounterHistory {
    pub(crate) fn note_backup(&mut self, before: CounterFloor) {
        self.saved = before.value;
    }

    pub(crate) fn begin_restore(&mut self) {
        self.is_restoring = true;
    }

    /// Allows the store to return to the state of the last backup, but no further.
    pub(crate) fn finish_restore(&mut self) {
        self.floor = CounterFloor { value: self.saved, era: self.floor.era + 1 };
        self.is_restoring = false;
    }

    /// Checks an answer against the floor before its request. Returns whether the answer counts.
    fn observe(&mut self, before: CounterFloor, value: u64) -> Result<bool> {
        if self.is_restoring || before.era != self.floor.era {
            return Ok(false);
        }
        let possible = before.value..=self.attempted;
        ensure!(possible.contains(&value), "the counter is {value} instead of {possible:?}");
        self.floor.value = self.floor.value.max(value);
        Ok(true)
    }

    fn note_attempt(&mut self, value: u64) {
        self.attempted = self.attempted.max(value);
    }
}

/// The clients, which run until this value is dropped.
pub(crate) struct StoreCounter {
    history: Arc<Mutex<CounterHistory>>,
}

impl StoreCounter {
    pub(crate) fn start(cluster: &LabCluster) -> Self {
        let history = Arc::default();
        for master in cluster.masters() {
            let history = Arc::downgrade(&history);
            let client = cluster.host_of(master).client.clone();
            let url = format!("http://{}{COUNTER_PATH}", cluster.daemons[master].address);
            std::thread::spawn(move || {
                while let Some(counter) = history.upgrade().map(|history| Self { history }) {
                    let start = Instant::now();
                    if let Some(Err(error)) = client.get().map(|client| counter.increment(&client, &url)) {
                        counter
                            .history()
                            .breach
                            .get_or_insert(format!("{url} at {:.3}: {error}", jiff::Timestamp::now()));
                    }
                    drop(counter);
                    std::thread::sleep(COUNTER_INTERVAL.saturating_sub(start.elapsed()));
                }
            });
        }
        Self { history }
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, CounterHistory> {
        self.history.lock().expect("no thread must panic")
    }

    /// Tries to increment the counter through a master. Fails only if that master returns a wrong value.
    fn increment(&self, client: &PlainClient, url: &str) -> Result<()> {
        let before = self.history().floor;
        let (value, version) = match client.send(Method::GET, url, "") {
            Ok(answer) => (answer.parse()?, answer.version),
            Err(RequestFailure::NotFound) => (0, None),
            Err(RequestFailure::Unavailable | RequestFailure::Refused(_)) => return Ok(()),
        };
        if !self.history().observe(before, value)? {
            return Ok(());
        }
        let next = value + 1;
        self.history().note_attempt(next);
        let url = format!("{url}?version={}", version.as_deref().unwrap_or("0"));
        if client.send(Method::PUT, &url, &next.to_string()).is_ok() {
            self.history().observe(before, next)?;
            self.history().writes += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_or_an_earlier_request_excuses_an_older_value() {
        let mut history = CounterHistory { attempted: 6, saved: 3, ..CounterHistory::default() };
        let early = history.floor;
        assert!(history.observe(early, 5).unwrap());
        assert!(history.observe(early, 4).unwrap());
        assert!(history.observe(history.floor, 4).is_err());
        assert!(history.observe(history.floor, 7).is_err());
        history.begin_restore();
        history.finish_restore();
        assert!(!history.observe(early, 6).unwrap());
        assert!(history.observe(history.floor, 2).is_err());
        assert!(history.observe(history.floor, 3).unwrap());
    }
}
