//! The key with which an agent signs tickets and the tokens of executors. It survives restarts, because executors do.
//!
//! The registry has only the time at which the agents' signing keys were last rotated. An agent that sees a new time
//! generates a key. The token of an executor cannot change, so the agent keeps each old key with the list of
//! containers that ran then, and accepts it for nothing else.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use access::AccessState;
use access::login::{JwtKey, RetiredSecret, random_secret};
use agent::core::RegistrationPhase;
use agent::shell::AgentHandle;
use anyhow::{Context as _, Result};
use libactor::Clock;
use libactor::security::write_private;
use linux::if_present;
use protocol::UnixTime;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const CURRENT_FILE: &str = "executor.key";
const RETIRED_FILE: &str = "retired_executor_keys.json";
/// Length of a generated secret, in bytes.
const SECRET_BYTES: usize = 32;
/// Pause before a rotation is attempted again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The content of [`RETIRED_FILE`].
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SigningHistory {
    /// Time of the last rotation of the cluster that this agent has completed.
    rotated: Option<UnixTime>,
    retired: Vec<RetiredSecret>,
}

/// The current signing key of an agent, and the retired ones that running executors need.
pub struct SigningKeys {
    key: JwtKey,
    current: Vec<u8>,
    history: SigningHistory,
    /// Absent if the operator manages the key.
    directory: Option<PathBuf>,
}

impl SigningKeys {
    /// Uses the secret of `--jwt_secret_key`.
    pub(super) fn supplied(current: Vec<u8>) -> Self {
        Self { key: JwtKey::new(&current), current, history: SigningHistory::default(), directory: None }
    }

    /// Reads the keys in a private directory, or creates the first one.
    pub(super) fn open(directory: &Path) -> Result<Self> {
        let stored = read(&directory.join(CURRENT_FILE))?.filter(|secret| secret.len() >= SECRET_BYTES);
        let mut keys = Self::supplied(stored.map_or_else(|| create(directory), Ok)?);
        let path = directory.join(RETIRED_FILE);
        if let Some(json) = read(&path)? {
            keys.history = serde_json::from_slice(&json).with_context(|| path.display().to_string())?;
        }
        keys.directory = Some(directory.to_owned());
        keys.apply();
        Ok(keys)
    }

    pub(super) fn key(&self) -> JwtKey {
        self.key.clone()
    }

    /// Replaces the key after each rotation of the cluster, until the agent ends.
    pub(super) async fn follow(
        mut self,
        mut access: watch::Receiver<Arc<AccessState>>,
        agent: AgentHandle,
        clock: Clock,
    ) {
        let mut done = self.history.rotated;
        while access
            .wait_for(|state| state.keys.signing_rotated.is_some_and(|at| Some(at) != done))
            .await
            .is_ok()
        {
            let wanted = access.borrow().keys.signing_rotated;
            match self.rotate(wanted, &agent).await {
                Ok(true) => done = wanted,
                Ok(false) => clock.sleep(RETRY_INTERVAL).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot replace the signing key; trying again");
                    clock.sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Returns `false` if the executors are not known yet. After a crash at any point, all their tokens are still valid.
    async fn rotate(&mut self, rotation: Option<UnixTime>, agent: &AgentHandle) -> Result<bool> {
        let Some(directory) = self.directory.clone() else {
            tracing::warn!("signing key not replaced: it comes from --jwt_secret_key");
            return Ok(true);
        };
        if running_containers(agent).await.is_none() {
            return Ok(false);
        }
        self.history.retired.retain(|retired| retired.secret != self.current);
        self.history.retired.push(RetiredSecret { secret: self.current.clone(), containers: None });
        self.write_history(&directory)?;
        self.current = create(&directory)?;
        self.apply();
        // Listed after the switch, so that no further executor gets a token of a retired key.
        let Some(running) = running_containers(agent).await else { return Ok(false) };
        self.history.retired.retain_mut(|retired| {
            let containers = retired.containers.get_or_insert_with(|| running.clone());
            containers.retain(|id| running.contains(id));
            !containers.is_empty()
        });
        self.history.rotated = rotation;
        self.apply();
        self.write_history(&directory)?;
        tracing::info!("signing key replaced");
        Ok(true)
    }

    fn apply(&self) {
        self.key.replace(self.current.clone(), self.history.retired.clone());
    }

    fn write_history(&self, directory: &Path) -> Result<()> {
        Ok(write_private(&directory.join(RETIRED_FILE), &serde_json::to_vec(&self.history)?)?)
    }
}

async fn running_containers(agent: &AgentHandle) -> Option<BTreeSet<String>> {
    let snapshot =
        agent.snapshot().await.filter(|snapshot| snapshot.phase != RegistrationPhase::Recovering)?;
    let executors = snapshot.frameworks.values().flat_map(|framework| framework.executors.values());
    Some(executors.map(|executor| executor.container_id.as_str().to_owned()).collect())
}

fn create(directory: &Path) -> Result<Vec<u8>> {
    let secret = random_secret().context("the system provides no random numbers")?;
    write_private(&directory.join(CURRENT_FILE), &secret)?;
    Ok(secret)
}

fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    if_present(std::fs::read(path)).with_context(|| path.display().to_string())
}
