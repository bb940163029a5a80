//! The agent's client for the daemon of Docker or Podman.

use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use linux::if_present;
use protocol::ContainerId;
use serde::Deserialize;
use serde_json::Value;

use super::api::{self, DockerLimits, ImageDetails, ListFilters, PullEvent, Summary};
use crate::downloads::http::{MAX_DOCUMENT_BYTES, SocketClient, escape};
use crate::downloads::retry::{RETRY_TIME, Retries, Trouble};
use crate::host::files;
use crate::host::os::boot_id;
use crate::host::owner::Owner;
use crate::host::process_tree::identity;
use crate::provisioner::image::digest::Digest;
use crate::provisioner::image::login::Logins;
use crate::provisioner::image::manifest::RuntimeDefaults;
use crate::provisioner::image::reference::{DOCKER_HUB, ImageName};

/// Label with the [`address`] of a container. Unlike the name, it cannot change.
pub(super) const AGENT_LABEL: &str = "meseta.agent";

/// File in which the proxy records the first process of the container.
pub(super) const PROCESS_FILE: &str = "docker-process.json";

/// A daemon may be silent for this many timeouts during a pull, while it unpacks a large layer.
const PULL_PATIENCE: u32 = 10;

/// Parts of the messages with which Docker and Podman report passing errors of a registry. Their API has no codes for these.
const PASSING_ERRORS: [(&str, Trouble); 12] = [
    ("toomanyrequests", Trouble::Busy(None)),
    ("too many requests", Trouble::Busy(None)),
    (" 429 ", Trouble::Busy(None)),
    ("status: 50", Trouble::Busy(None)),
    ("bad gateway", Trouble::Busy(None)),
    ("service unavailable", Trouble::Busy(None)),
    ("gateway time", Trouble::Busy(None)),
    ("unexpected eof", Trouble::Interrupted),
    ("connection reset", Trouble::Interrupted),
    ("connection refused", Trouble::Unreachable),
    ("i/o timeout", Trouble::Silent),
    ("handshake timeout", Trouble::Silent),
];

/// The cases in which the daemon asks the registry for an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PullPolicy {
    IfMissing,
    /// Unless the operator has built or loaded the image. The daemon does not record whose login has pulled an image.
    UnlessLocal,
    Always,
}

/// An image that the daemon has.
pub(crate) struct DockerImage {
    pub(crate) defaults: RuntimeDefaults,
    /// Digest by which its registry serves it. Absent if the daemon names none, or several.
    pub(crate) digest: Option<Digest>,
    is_from_registry: bool,
}

/// Marks the error of a pull as passing if the registry has caused it. A daemon that hangs is not asked again.
fn classify(error: io::Error) -> io::Error {
    let message = error.to_string();
    let lowercase = message.to_lowercase();
    let passing = PASSING_ERRORS.iter().find(|(part, _)| lowercase.contains(part));
    match passing {
        Some((_, trouble)) if error.kind() == io::ErrorKind::Other => trouble.error(message),
        _ => io::Error::other(message),
    }
}

#[derive(Clone, Debug)]
pub struct DockerSettings {
    /// `--docker_socket`: the socket of Docker or Podman.
    pub socket: PathBuf,
    /// `--docker_timeout`: time for the daemon to respond.
    pub timeout: Duration,
    /// `--docker_kill_orphans`: whether to remove containers of this agent of which it has no record.
    pub kill_orphans: bool,
    /// `--docker_remove_delay`: time for which a container stays in Docker after its exit.
    pub remove_delay: Duration,
    /// `--docker_for_teams`: whether the daemon also runs the containers of other teams than `default`. No isolator
    /// applies to its containers.
    pub admits_teams: bool,
}

/// The agent's client for the daemon. All methods may block.
#[derive(Clone, Debug, serde::Serialize, Deserialize)]
pub(crate) struct DockerDaemon {
    pub(super) client: SocketClient,
    /// The [`Owner`] of the containers that this agent creates.
    pub(super) owner: String,
}

/// A container in Docker that this agent has created.
pub(crate) struct OwnContainer {
    pub(crate) container_id: ContainerId,
    pub(crate) docker_id: String,
}

/// Returns the name of a container in Docker. A Mesos agent on the same host would remove names that start with `mesos-`.
pub(crate) fn container_name(container_id: &ContainerId) -> String {
    format!("meseta-{container_id}")
}

/// Returns the identity of the agent that creates a container, followed by its ID for the container.
pub(super) fn address(owner: &str, container_id: &ContainerId) -> String {
    format!("{owner}/{container_id}")
}

/// Returns the ID in an [`address`], unless the container belongs to another agent.
fn own_id(owner: &str, address: &str) -> Option<ContainerId> {
    Some(address.strip_prefix(owner)?.strip_prefix('/')?.into())
}

/// Returns the first process of a running container, given the provisioner's directory for it.
pub(crate) fn first_process(directory: &Path) -> Option<i32> {
    let (pid, start_time, boot): (i32, u64, String) = files::read_json(&directory.join(PROCESS_FILE)).ok()?;
    (boot == boot_id() && identity::is_running(pid, start_time)).then_some(pid)
}

impl DockerDaemon {
    pub(crate) fn new(settings: &DockerSettings, owner: Owner) -> Self {
        let client = SocketClient { socket: settings.socket.clone(), timeout: settings.timeout };
        Self { client, owner: owner.to_string() }
    }

    /// Pulls an image if the policy demands it, while `report` returns true.
    pub(crate) fn pull(
        &self,
        name: &str,
        policy: PullPolicy,
        logins: &Logins,
        report: impl Fn(String) -> bool,
    ) -> io::Result<DockerImage> {
        let image = ImageName::parse(name).map_err(io::Error::other)?;
        match self.inspect(name, &image) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(_) if policy == PullPolicy::Always => {}
            Ok(found) if policy == PullPolicy::UnlessLocal && found.is_from_registry => {}
            found => return found,
        }
        let report = |state: String| {
            if report(state) { Ok(()) } else { Err(io::Error::other("the pull was cancelled")) }
        };
        let mut retries = Retries::new(RETRY_TIME);
        while let Err(error) = self.download(&image, logins, report) {
            retries.wait(classify(error), |message| report(format!("retrying after: {message}")))?;
        }
        self.inspect(name, &image)
    }

    fn inspect(&self, name: &str, image: &ImageName) -> io::Result<DockerImage> {
        let details: ImageDetails = api::decode(self.client.get(&format!("/images/{name}/json"))?)?;
        let names = details.repo_digests.iter().flatten();
        let is_from_registry = details.is_from_registry();
        let mut digests: Vec<Digest> = names.filter_map(|other| image.digest_in(other)).collect();
        // With several digests, one may be that of this host's architecture, which other hosts cannot run.
        let digest = digests.pop().filter(|_| digests.is_empty());
        Ok(DockerImage { defaults: details.config.unwrap_or_default(), digest, is_from_registry })
    }

    fn download(
        &self,
        image: &ImageName,
        logins: &Logins,
        report: impl Fn(String) -> io::Result<()>,
    ) -> io::Result<()> {
        let login = logins.for_docker(image.registry.as_deref().unwrap_or(DOCKER_HUB[0]))?;
        let login = login.as_deref().map(|login| ("x-registry-auth", login));
        let patient = SocketClient {
            timeout: self.client.timeout.saturating_mul(PULL_PATIENCE),
            ..self.client.clone()
        };
        let path = format!("/images/create?fromImage={}", escape(&image.to_string()));
        let mut events =
            BufReader::new(patient.send("POST", &path, login.as_slice(), &Value::Null)?.into_reader());
        let mut line = String::new();
        while events.by_ref().take(MAX_DOCUMENT_BYTES).read_line(&mut line)? > 0 {
            let event: PullEvent =
                serde_json::from_slice(std::mem::take(&mut line).as_bytes()).unwrap_or_default();
            if let Some(error) = event.error {
                return Err(io::Error::other(format!("{error:.500}")));
            }
            let amount = event
                .progress_detail
                .and_then(|detail| detail.current)
                .map(|bytes| format!(", {} MB", bytes >> 20));
            let status = event.status.unwrap_or_default();
            report(format!("{status:.100}{}", amount.unwrap_or_default()))?;
        }
        Ok(())
    }

    /// Changes the limits of a container.
    pub(crate) fn update(&self, container_id: &ContainerId, limits: &DockerLimits) -> io::Result<()> {
        self.client
            .post(&format!("/containers/{}/update", container_name(container_id)), &api::encode(limits)?)
            .map(drop)
    }

    /// Returns whether a container has run and exited. Waits for a daemon that has not noticed the exit yet.
    pub(crate) fn has_exited(&self, name: &str) -> io::Result<bool> {
        let status = || {
            let details: api::ContainerDetails =
                api::decode(self.client.get(&format!("/containers/{name}/json"))?)?;
            io::Result::Ok(details.state.status.unwrap_or_default())
        };
        if status()? == "running" {
            self.client.post(&format!("/containers/{name}/wait"), &Value::Null)?;
        }
        Ok(status()? == "exited")
    }

    /// Removes a container with its anonymous volumes, if it exists. `name` is its name or its ID in Docker.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let path = format!("/containers/{}?force=true&v=true", escape(name));
        if_present(self.client.send("DELETE", &path, &[], &Value::Null)).map(drop)
    }

    /// Lists the containers that agents in this very work directory have created.
    pub(crate) fn own_containers(&self) -> io::Result<Vec<OwnContainer>> {
        let filter = api::encode(&ListFilters { label: vec![AGENT_LABEL.to_owned()] })?;
        let all =
            self.client.get(&format!("/containers/json?all=true&filters={}", escape(&filter.to_string())))?;
        let describe = |one: Summary| {
            let container_id = own_id(&self.owner, one.labels?.get(AGENT_LABEL)?)?;
            Some(OwnContainer { container_id, docker_id: one.id })
        };
        let all: Option<Vec<Summary>> = api::decode(all)?;
        Ok(all.into_iter().flatten().filter_map(describe).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_addresses_lead_back_to_ids() {
        let id = ContainerId::from("a-1");
        for other in ["other", "owner2", "own", ""] {
            assert_eq!(own_id("owner", &address(other, &id)), None, "{other}");
        }
        assert_eq!(own_id("owner", "owner"), None);
        assert_eq!(own_id("owner", &address("owner", &id)), Some(id));
    }
}
