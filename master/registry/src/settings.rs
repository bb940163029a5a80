//! The settings of the cluster. They are one key of the store.

use protocol::store::{StoreEntry, Transaction};

use crate::recovery::MASTERS;
use crate::{State, StoreWrite};

const SETTINGS_KEY: &str = "settings";

impl State {
    /// Returns the version of the stored settings, or 0 if there are none yet.
    pub fn settings_version(&self) -> u64 {
        self.store.get(MASTERS).map_or(0, |keys| keys.version(SETTINGS_KEY))
    }

    /// Returns the stored settings, whose value is a JSON object of texts.
    pub fn cluster_settings(&self) -> Option<StoreEntry> {
        self.store.get(MASTERS)?.entry(SETTINGS_KEY)
    }
}

impl StoreWrite {
    /// Returns the write that replaces this version of the settings.
    pub fn of_settings(replaced_version: u64, json: Vec<u8>) -> Self {
        let transaction =
            Transaction::default().if_version(SETTINGS_KEY, replaced_version).put(SETTINGS_KEY, json);
        Self { owner: MASTERS.to_owned(), quota: u64::MAX, transaction }
    }
}
