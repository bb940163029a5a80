//! The content of a backup or a registry, for operators. It has names, but no secret values.

use std::fmt;

use cli::output::{single_line, units};
use registry::{ADMINISTRATORS, ClusterId, JOBS, State};
use serde::Serialize;

use super::source::OpenedBackup;

/// Number of names in a line. JSON has all of them.
const SHOWN_NAMES: usize = 8;

/// The objects in a registry.
#[derive(Debug, Serialize)]
pub struct RegistrySummary {
    cluster: Option<ClusterId>,
    masters: Vec<String>,
    agents: Vec<String>,
    jobs: Vec<String>,
    teams: Vec<String>,
    secrets: Vec<String>,
    tokens: usize,
    store_keys: usize,
}

impl RegistrySummary {
    /// Lists the objects in a registry.
    pub fn of(state: &State) -> Self {
        Self {
            cluster: state.cluster,
            masters: state.masters.iter().map(|(id, member)| format!("{id}={}", member.address)).collect(),
            agents: state.admitted.values().map(|agent| agent.info.hostname.to_string()).collect(),
            jobs: job_names(state),
            teams: state.access.policy.directory.teams.keys().map(ToString::to_string).collect(),
            secrets: state.secrets.0.keys().cloned().collect(),
            tokens: state.access.tokens.len(),
            store_keys: state.store.values().map(|keys| keys.key_count()).sum(),
        }
    }
}

fn job_names(state: &State) -> Vec<String> {
    let mut names = Vec::new();
    let Some(keys) = state.store.get(ADMINISTRATORS) else { return names };
    let mut page = keys.list(JOBS, "");
    while let Some(last) = page.entries.last() {
        names.extend(page.entries.iter().map(|entry| entry.key[JOBS.len()..].to_owned()));
        page = keys.list(JOBS, &last.key);
    }
    names
}

fn counted(names: &[String]) -> String {
    match names.len() {
        0 => "none".to_owned(),
        count @ 1..=SHOWN_NAMES => format!("{count} ({})", single_line(&names.join(", "))),
        count => format!("{count} ({}, ...)", single_line(&names[..SHOWN_NAMES].join(", "))),
    }
}

impl fmt::Display for RegistrySummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Cluster:   {}", units::optional(self.cluster))?;
        writeln!(f, "Masters:   {}", counted(&self.masters))?;
        writeln!(f, "Agents:    {}", counted(&self.agents))?;
        writeln!(f, "Jobs:      {}", counted(&self.jobs))?;
        writeln!(f, "Teams:     {}", counted(&self.teams))?;
        writeln!(f, "Secrets:   {}", counted(&self.secrets))?;
        writeln!(f, "Tokens:    {}", self.tokens)?;
        writeln!(f, "Store:     {} keys", self.store_keys)
    }
}

/// The content of a backup.
#[derive(Debug, Serialize)]
pub struct BackupSummary {
    location: String,
    manifest: backup::BackupManifest,
    registry: RegistrySummary,
    key_files: Vec<String>,
}

impl OpenedBackup {
    /// Lists the content of the backup.
    pub fn summary(&self) -> BackupSummary {
        BackupSummary {
            location: self.location.clone(),
            manifest: self.archive.manifest.clone(),
            registry: RegistrySummary::of(&self.archive.state),
            key_files: self.archive.security.keys().cloned().collect(),
        }
    }
}

impl fmt::Display for BackupSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let created = Some(self.manifest.created_at as f64);
        writeln!(f, "Backup:    {} (verified)", self.location)?;
        writeln!(
            f,
            "Written:   {}, {} ago, by Meseta {}",
            units::date(created),
            units::age(created),
            self.manifest.version
        )?;
        write!(f, "{}", self.registry)?;
        writeln!(f, "Key files: {}", counted(&self.key_files))?;
        writeln!(f, "History:   {}", units::size(self.manifest.history_bytes))?;
        self.manifest.warnings.iter().try_for_each(|warning| writeln!(f, "Warning:   {warning}"))
    }
}
