//! The configuration files of a job, and its reaction to their changes.

use std::collections::{BTreeMap, BTreeSet};

use protocol::task_files::TemplateNeeds;
use serde::{Deserialize, Serialize};

use super::limits::{MAX_LIST_ITEMS, MAX_PATH_BYTES};
use super::validate::{Validity, require, require_at_most};
use super::{JobSpec, SpecError, TaskTemplate};

/// The permission bits of a file without a mode. Many images switch to another user after their start.
const DEFAULT_MODE: u32 = 0o444;

/// A file that each task gets. Set exactly one of `content`, `source` and `secret`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct JobFileEntry {
    /// Required. A path in the sandbox, or an absolute path in the job's image.
    pub path: String,
    /// The text of the file.
    pub content: Option<String>,
    /// A local text file, relative to the job file. The command line sends it as `content`.
    pub source: Option<String>,
    /// The name of a secret whose value is the content.
    pub secret: Option<String>,
    /// Render the text as a Jinja template, which can use secrets, variables and the addresses of services.
    pub template: bool,
    /// Values that the template reads as var.NAME. An application adds its own variables.
    pub variables: BTreeMap<String, String>,
    /// The permissions in octal, such as "600" or "755". Default: "444".
    pub mode: Option<String>,
    /// The numeric owner of the file in the image. Default: the task's user.
    pub uid: Option<u32>,
    /// The numeric group of the file in the image. Default: the group of the task's user.
    pub gid: Option<u32>,
}

crate::share_defaults!(Vec<JobFileEntry>);

/// The reaction of a service to a change of its files, or of their secrets and addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ChangeReaction {
    /// Replace the instances in a rolling update.
    #[default]
    Update,
    /// Give new secrets and addresses only to the instances that start later.
    Ignore,
    /// Rewrite the files of the running instances.
    Rewrite,
    /// Rewrite the files, and send SIGHUP.
    #[serde(rename = "SIGHUP")]
    Hangup,
    /// Rewrite the files, and send SIGUSR1.
    #[serde(rename = "SIGUSR1")]
    User1,
    /// Rewrite the files, and send SIGUSR2.
    #[serde(rename = "SIGUSR2")]
    User2,
}

impl ChangeReaction {
    /// Reports whether running instances get new files.
    pub fn rewrites(self) -> bool {
        !matches!(self, Self::Update | Self::Ignore)
    }

    /// Returns the name of the signal that follows new files.
    pub fn signal(self) -> Option<&'static str> {
        match self {
            Self::Update | Self::Ignore | Self::Rewrite => None,
            Self::Hangup => Some("SIGHUP"),
            Self::User1 => Some("SIGUSR1"),
            Self::User2 => Some("SIGUSR2"),
        }
    }
}

impl JobFileEntry {
    /// Returns the permission bits, unless the mode is invalid.
    pub fn mode_bits(&self) -> Option<u32> {
        let Some(text) = &self.mode else { return Some(DEFAULT_MODE) };
        u32::from_str_radix(text, 8).ok().filter(|bits| (0o400..=0o777).contains(bits))
    }

    /// Changes the name of each secret that the file uses.
    pub fn rename_secrets(&mut self, rename: impl Fn(&mut String)) {
        if let Some(name) = &mut self.secret {
            rename(name);
        }
        if let Some(text) = self.template_text() {
            self.content = Some(protocol::task_files::rename_template_secrets(text, rename));
        }
    }

    fn template_text(&self) -> Option<&str> {
        self.content.as_deref().filter(|_| self.template)
    }

    /// Returns the inputs that the file names.
    ///
    /// # Errors
    /// The template has a mistake.
    pub fn needs(&self) -> Result<TemplateNeeds, SpecError> {
        let mut needs = TemplateNeeds::default();
        needs.secrets.extend(self.secret.clone());
        if let Some(text) = self.template_text() {
            needs.add(text).map_err(|error| SpecError {
                field: "files.content".to_owned(),
                problem: format!("of '{:.100}' has a mistake in its {error}", self.path),
            })?;
        }
        Ok(needs)
    }

    fn validate(&self, has_image: bool) -> Validity {
        let is_plain = |part: &str| !["", ".", ".."].contains(&part) && !part.contains('\0');
        let relative = self.path.strip_prefix('/').unwrap_or(&self.path);
        require(
            self.path.len() <= MAX_PATH_BYTES && relative.split('/').all(is_plain),
            "files.path",
            "must name a file, without '.' and '..'",
        )?;
        require(
            !["stdout", "stderr"].contains(&self.path.as_str()),
            "files.path",
            "names the output of the task: choose another one",
        )?;
        require(
            has_image || !self.path.starts_with('/'),
            "files.path",
            "can be absolute only in an image: use a path in the sandbox, such as \"app.conf\"",
        )?;
        let origins = [&self.content, &self.source, &self.secret].into_iter().flatten().count();
        require(origins == 1, "files", "need exactly one of content, source and secret")?;
        require(!self.template || self.secret.is_none(), "files.template", "needs content or source")?;
        require(
            self.template || self.variables.is_empty(),
            "files.variables",
            "have no effect without template = true",
        )?;
        require(self.mode_bits().is_some(), "files.mode", "must be an octal number from \"400\" to \"777\"")?;
        require(has_image || self.uid.or(self.gid).is_none(), "files.uid", "and 'gid' need an image")?;
        self.needs().map(drop)
    }
}

impl TaskTemplate {
    /// Returns the secrets and the services that the files of a valid job name.
    pub fn file_needs(&self) -> TemplateNeeds {
        let mut all = TemplateNeeds::default();
        for needs in self.files.iter().flat_map(JobFileEntry::needs) {
            all.secrets.extend(needs.secrets);
            all.services.extend(needs.services);
            all.instances.extend(needs.instances);
        }
        all
    }

    /// Returns the secrets of variables and volumes, which a task gets only at its start.
    pub fn startup_secrets(&self) -> impl Iterator<Item = &String> {
        let of_sidecars = self.sidecars.iter().flat_map(|sidecar| sidecar.secrets.values());
        let volumes = self.all_volumes();
        self.secrets.values().chain(of_sidecars).chain(volumes.filter_map(|volume| volume.secret.as_ref()))
    }
}

impl JobSpec {
    /// Reports whether running tasks get new contents for their files.
    pub fn rewrites_files(&self) -> bool {
        self.service().is_some_and(|service| service.on_change.rewrites())
    }

    pub(super) fn validate_files(&self) -> Validity {
        if self.task.files.is_empty() {
            return require(
                self.service().is_none_or(|service| !service.on_change.rewrites()),
                "on_change",
                "has no files to rewrite: add 'files', or remove it",
            );
        }
        require_at_most(self.task.files.len(), MAX_LIST_ITEMS, "files")?;
        let mut paths: BTreeSet<&String> =
            self.task.volumes.iter().map(|volume| &volume.path).chain(self.task.scripts.keys()).collect();
        for file in self.task.files.iter() {
            file.validate(self.task.image.is_some())?;
            require(
                paths.insert(&file.path),
                "files.path",
                "must differ from the other files, the scripts and the volumes",
            )?;
        }
        let needs = self.task.file_needs();
        require(
            needs.secrets.len() + needs.services.len() + needs.instances.len() <= MAX_LIST_ITEMS,
            "files",
            &format!("can use at most {MAX_LIST_ITEMS} secrets and services"),
        )?;
        require(
            needs.services.is_empty() || self.task.joins_cluster_network(),
            "files",
            "can use service() only with network = \"cluster\": use instances() instead",
        )
    }
}
