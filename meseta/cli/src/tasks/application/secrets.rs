//! The secrets that an application gets from the machine of its submitter.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use api::application::SecretOrigin;
use api::job_file::JobFile;
use api::secrets::SecretName;
use client::Client;
use compose::LocalReads;
use protocol::TeamName;

use super::source::LoadedApplication;
use crate::commands::secret::{MAX_INPUT_BYTES, request};
use crate::exit::usage;

/// The values of an application's secrets, by their whole names.
pub(super) struct LocalSecrets(BTreeMap<String, Vec<u8>>);

fn read_value(origin: &SecretOrigin, directory: &Path, reads: &mut LocalReads) -> anyhow::Result<Vec<u8>> {
    let value = match origin {
        SecretOrigin::Value(text) => text.clone().into_bytes(),
        SecretOrigin::Env(name) => {
            reads.variables.insert(name.clone());
            let value = std::env::var_os(name);
            value.with_context(|| format!("the environment variable {name} is not set"))?.into_vec()
        }
        SecretOrigin::File(path) => {
            reads.paths.insert(directory.join(path));
            let mut content = Vec::new();
            File::open(directory.join(path))
                .and_then(|file| file.take(MAX_INPUT_BYTES).read_to_end(&mut content))
                .with_context(|| path.display().to_string())?;
            content
        }
    };
    ensure!(!value.is_empty(), "its value is empty");
    Ok(value)
}

impl LocalSecrets {
    pub(super) fn read(loaded: &mut LoadedApplication) -> anyhow::Result<Self> {
        let mut values = BTreeMap::new();
        for (name, origin) in &loaded.application.secrets {
            let value = read_value(origin, &loaded.directory, &mut loaded.reads)
                .map_err(|error| usage(format!("cannot read the secret '{name}': {error:#}")))?;
            values.insert(loaded.application.whole_name(name), value);
        }
        Ok(Self(values))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Returns a line of a plan for each secret. No request reveals whether a stored value differs.
    pub(super) fn preview(&self, client: &Client, team: &TeamName) -> anyhow::Result<Vec<String>> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let stored = client.secrets().context("cannot list the secrets")?.secrets;
        let describe = |name: &String| {
            if stored.iter().any(|secret| secret.name == *name && secret.team == team.as_str()) {
                format!("secret {name} exists; a plan does not compare its value")
            } else {
                format!("secret {name} would be created")
            }
        };
        Ok(self.names().map(describe).collect())
    }

    /// Removes and returns the secrets with which these jobs pull their images.
    pub(super) fn take_logins(&mut self, jobs: &[JobFile]) -> Self {
        Self(jobs.iter().filter_map(|job| self.0.remove_entry(job.pull_secret.as_ref()?)).collect())
    }

    /// Stores the secrets. The master ignores a value that it already has.
    pub(super) fn store(self, client: &Client, team: &TeamName) -> anyhow::Result<()> {
        for (name, value) in self.0 {
            let secret = request(SecretName { name, team: Some(team.to_string()) }, value, None);
            client.set_secret(&secret).with_context(|| format!("cannot set the secret {}", secret.name))?;
        }
        Ok(())
    }
}
