//! The keys of the cluster in one state of the registry, and the progress of their rotation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use access::keyring::{KeyError, Keyring};
use access::master_keys::MasterKeys;
use access::record_keys::{RecordKeys, SealOrigin};
use libactor::security::join;
use protocol::store::StoreEntry;
use registry::{AccessChange, KeyChange, ResealedSecret, SealedValue, State};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Time for another master to show its certificate.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A state of the registry, with its keyring.
pub(crate) struct CurrentKeys {
    pub(crate) registry: Arc<State>,
    pub(crate) keyring: Keyring,
}

/// The secrets that the newest key has not encrypted.
#[derive(Default)]
pub(crate) struct SecretScan {
    /// Stored names of the secrets that an older key decrypts.
    pub(crate) outdated: Vec<String>,
    /// The secrets that no key decrypts, as `NAME@TEAM`.
    pub(crate) unreadable: Vec<String>,
}

impl CurrentKeys {
    pub(crate) fn new(keys: &MasterKeys, registry: Arc<State>) -> Result<Self, KeyError> {
        keys.restore_files()?;
        keys.follow(&registry.access)?;
        Ok(Self { registry, keyring: keys.keyring() })
    }

    /// Returns the change that replaces the keyring.
    pub(crate) fn change_to(&self, next: Keyring) -> Result<AccessChange, KeyError> {
        let stored = &self.registry.access.keys;
        let keys = Some(self.keyring.hand_over(next, stored)?);
        Ok(AccessChange::Keys(Box::new(KeyChange {
            generation: stored.generation,
            keys,
            secrets: Vec::new(),
        })))
    }

    pub(crate) async fn scan_secrets(&self) -> SecretScan {
        let keys = self.keyring.sealing_keys();
        let mut scan = SecretScan::default();
        for (name, (id, secret)) in self.registry.secrets.0.keys().zip(self.registry.secrets.iter()) {
            match keys.iter().position(|key| key.open(name, &secret.value.0).is_some()) {
                Some(0) => {}
                Some(_) => scan.outdated.push(name.clone()),
                None => scan.unreadable.push(id.to_string()),
            }
            tokio::task::coop::consume_budget().await;
        }
        scan
    }

    /// Seals those of some private records that lack the newest key. A record that no key opens is left alone.
    pub(crate) fn reseal_records(&self, records: Vec<StoreEntry>) -> Result<Vec<StoreEntry>, KeyError> {
        let keys = RecordKeys(self.keyring.sealing_keys());
        let mut resealed = Vec::new();
        for entry in records.into_iter().filter(|entry| !keys.is_current(&entry.key, &entry.value)) {
            let Some(content) = keys.open(&entry.key, &entry.value) else { continue };
            let value = keys.seal(&entry.key, &content, SealOrigin::Leader)?.into();
            resealed.push(StoreEntry { value, ..entry });
        }
        Ok(resealed)
    }

    /// Returns the addresses of the members for which the rotation waits.
    pub(crate) async fn lagging_masters(&self) -> Vec<String> {
        let Some(rotation) = &self.keyring.history.rotation else { return Vec::new() };
        let leader = self.registry.leader.as_ref().map(|leader| leader.id);
        let others = self.registry.masters.iter().filter(|(id, _)| Some(**id) != leader);
        let mut lagging: BTreeSet<_> = others.map(|(_, member)| member.address.clone()).collect();
        lagging.retain(|address| rotation.masters.contains(address));
        let mut probes = JoinSet::new();
        for address in lagging.clone() {
            let fingerprint = self.keyring.authority.fingerprint();
            probes.spawn(timeout(PROBE_TIMEOUT, async move {
                for resolved in tokio::net::lookup_host(address.clone()).await.ok()? {
                    if join::authority_of(resolved, &fingerprint).await.is_ok() {
                        return Some(address);
                    }
                }
                None
            }));
        }
        while let Some(probe) = probes.join_next().await {
            if let Ok(Ok(Some(current))) = probe {
                lagging.remove(&current);
            }
        }
        lagging.into_iter().collect()
    }

    /// Returns the change that encrypts outdated secrets with the newest key.
    pub(crate) fn reseal(&self, names: &[String]) -> Result<AccessChange, KeyError> {
        let keys = self.keyring.sealing_keys();
        let reseal = |name: &String| {
            let secret = self.registry.secrets.0.get(name)?;
            let clear = keys.iter().find_map(|key| key.open(name, &secret.value.0))?;
            let value = SealedValue(keys.first()?.seal(name, &clear)?);
            Some(ResealedSecret {
                name: name.clone(),
                version: secret.version,
                changed: secret.changed,
                value,
            })
        };
        let secrets = names.iter().map(reseal).collect::<Option<_>>().ok_or(KeyError::NoRandomness)?;
        let generation = self.registry.access.keys.generation;
        Ok(AccessChange::Keys(Box::new(KeyChange { generation, keys: None, secrets })))
    }
}
