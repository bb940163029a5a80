//! The archive for a bug report. All its content passes [`redact`].
//!
//! The command never requests job files, secrets, tokens, keys, sandboxes, the registry or the audit log for the
//! archive. Daemons must not log the environment, the arguments or the secrets of tasks. The test
//! `bundles_contain_no_planted_secret` checks this with an agent that logs at the level `TRACE`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Result;
use api::diagnosis::{DaemonDetails, DaemonQuery};
use api::tasks::TaskQuery;
use client::{ClientError, Request};
use flate2::Compression;
use flate2::write::GzEncoder;
use protocol::notation::counted;
use serde::Serialize;
use serde_json::Value;

use super::cluster::ExaminedCluster;
use super::findings::{Diagnosis, Severity};
use super::host::HostDaemon;
use super::logs::{RemoteDaemon, last_lines, select_agent};
use super::redact;
use crate::output::units::now;
use crate::output::{print_progress, printable};

/// Number of agents whose logs are collected unless the user names some.
const MAX_AGENTS: usize = 20;
/// Number of last lines that are collected of each log.
const LOG_LINES: u64 = 20_000;
/// Number of newest tasks that are collected.
const MAX_TASKS: usize = 10_000;

/// An archive that is being written.
pub struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    /// The parts that could not be collected, each with the reason.
    missing: Vec<String>,
}

impl Bundle {
    /// Writes a new file that only this user can read.
    ///
    /// # Errors
    /// The file exists already or cannot be written. No incomplete file remains.
    pub fn write(path: &Path, fill: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        let mut bundle = Self { archive, missing: Vec::new() };
        let result = fill(&mut bundle).and_then(|()| bundle.finish());
        if result.is_err() {
            fs::remove_file(path)?;
        }
        result
    }

    fn finish(mut self) -> Result<()> {
        if !self.missing.is_empty() {
            let parts = counted(self.missing.len(), "part");
            print_progress("doctor", &format!("the archive lacks {parts}; its file missing.txt says why"));
            self.add_text("missing.txt", &self.missing.concat())?;
        }
        Ok(self.archive.into_inner()?.finish()?.sync_all()?)
    }

    pub fn add_diagnosis(&mut self, diagnosis: &Diagnosis) -> Result<()> {
        self.add_text("doctor.txt", &diagnosis.text(false))?;
        self.add_json("doctor.json", &diagnosis.document())
    }

    pub fn add_host(&mut self, daemons: &[HostDaemon]) -> Result<()> {
        for (index, daemon) in daemons.iter().enumerate() {
            let folder = format!("host/{}-{}", index + 1, daemon.component);
            self.add_json(&format!("{folder}/report.json"), &daemon.report)?;
            self.add_daemon(&folder, &daemon.details, last_lines(LOG_LINES, &daemon.read_log))?;
        }
        Ok(())
    }

    /// Adds the state, all masters, and the agents with these names or else a selection.
    pub fn add_cluster(
        &mut self,
        cluster: &ExaminedCluster,
        diagnosis: &Diagnosis,
        agents: &[String],
    ) -> Result<()> {
        let ExaminedCluster { client, status, daemons, .. } = cluster;
        let mut agents = agents.iter().map(|name| select_agent(client, name)).collect::<Result<Vec<_>>>()?;
        if agents.is_empty() {
            agents = self.choose_agents(cluster, diagnosis);
        }
        self.add_json("daemons.json", daemons)?;
        self.add_state("cluster", client.get::<Value>("/state-summary"))?;
        self.add_state("roles", client.get::<Value>("/roles"))?;
        self.add_state("jobs", client.list_jobs())?;
        self.add_state("queue", client.job_queue())?;
        self.add_state(
            "tasks",
            client.find_tasks(&TaskQuery { all: true, limit: Some(MAX_TASKS), ..TaskQuery::default() }),
        )?;
        for (id, master) in &status.0 {
            self.add_json(&format!("masters/{id}/status.json"), master)?;
            let name = format!("masters/{id}/metrics.json");
            let metrics = client.send_to(&master.answered_at, &Request::get("/metrics/snapshot"));
            if let Some(metrics) =
                self.collected(&name, metrics.and_then(|response| response.json::<Value>()))
            {
                self.add_json(&name, &metrics)?;
            }
        }
        let members = status.newest().into_iter().flat_map(|newest| &newest.masters).map(|member| member.id);
        for id in members.filter(|id| !status.0.contains_key(id)).chain(status.0.keys().copied()) {
            let query = DaemonQuery { master_id: Some(id.0), agent: None };
            self.add_remote(&format!("masters/{id}"), &RemoteDaemon::new(client, status, &query))?;
        }
        for query in &agents {
            let id = query.agent.as_deref().unwrap_or_default();
            let name = id.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
            self.add_remote(&format!("agents/{name}"), &RemoteDaemon::new(client, status, query))?;
        }
        Ok(())
    }

    /// Returns the agents with the worst and the most findings.
    fn choose_agents(&mut self, cluster: &ExaminedCluster, diagnosis: &Diagnosis) -> Vec<DaemonQuery> {
        let mut findings = diagnosis.document().findings;
        findings.sort_by_key(|finding| Reverse(finding.status));
        let mut severities = BTreeMap::<&str, Vec<Severity>>::new();
        for finding in findings {
            severities.entry(&finding.subject).or_default().push(finding.status);
        }
        let mut agents: Vec<_> = cluster.agents.iter().collect();
        agents.sort_by_key(|agent| Reverse(severities.get(agent.name.as_str())));
        if agents.len() > MAX_AGENTS {
            self.missing.push(format!(
                "the logs of {} more agents: select them with --agent\n",
                agents.len() - MAX_AGENTS
            ));
        }
        agents
            .iter()
            .take(MAX_AGENTS)
            .map(|agent| DaemonQuery { master_id: None, agent: Some(agent.id.clone()) })
            .collect()
    }

    fn add_remote(&mut self, folder: &str, daemon: &RemoteDaemon<'_>) -> Result<()> {
        let Some(details) = self.collected(folder, daemon.details()) else { return Ok(()) };
        self.add_daemon(folder, &details, last_lines(LOG_LINES, |selection| daemon.log(selection)))
    }

    fn add_daemon(
        &mut self,
        folder: &str,
        details: &DaemonDetails,
        log: Result<String, impl Display>,
    ) -> Result<()> {
        let flags: Vec<String> =
            details.flags.iter().map(|(name, value)| format!("--{name}={value}\n")).collect();
        self.add_text(&format!("{folder}/flags.txt"), &flags.concat())?;
        if let Some(report) = &details.crash_report {
            self.add_text(&format!("{folder}/crash.txt"), report)?;
        }
        let name = format!("{folder}/log.txt");
        self.collected(&name, log).map_or(Ok(()), |log| self.add_text(&name, &log))
    }

    fn add_state(&mut self, name: &str, state: Result<impl Serialize, ClientError>) -> Result<()> {
        let name = format!("state/{name}.json");
        let Some(state) = self.collected(&name, state) else { return Ok(()) };
        let mut state = serde_json::to_value(state)?;
        redact::state("", &mut state);
        self.add_json(&name, &state)
    }

    /// Notes a part that is missing. A bug report is needed most when parts of the cluster fail.
    fn collected<T>(&mut self, name: &str, part: Result<T, impl Display>) -> Option<T> {
        part.map_err(|error| self.missing.push(format!("{name}: {error}\n"))).ok()
    }

    fn add_json(&mut self, name: &str, content: &impl Serialize) -> Result<()> {
        let mut document = serde_json::to_value(content)?;
        redact::document(&mut document);
        self.append(name, &format!("{document:#}\n"))
    }

    fn add_text(&mut self, name: &str, content: &str) -> Result<()> {
        self.append(name, &printable(&redact::text(content)))
    }

    fn append(&mut self, name: &str, redacted: &str) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(redacted.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now() as u64);
        header.set_uid(0);
        header.set_gid(0);
        Ok(self.archive.append_data(&mut header, format!("meseta-doctor/{name}"), redacted.as_bytes())?)
    }
}
