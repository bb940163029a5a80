//! The configuration files of a task. Not in Mesos.
//!
//! The scheduler of jobs describes the files, the leading master adds the values of their secrets, and the task's executor
//! renders them. A template thus has the rights and the limits of its task, and no daemon ever evaluates one.

mod inspect;
mod render;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use inspect::{TemplateError, TemplateNeeds, rename_template_secrets};
pub use render::RenderError;

use crate::invalid::Invalid;
use crate::private_text::digest_of;
use crate::{MissingSecret, TaskId};

/// The receiver of the framework messages that are a [`FilesOrder`] in JSON. No real executor has a slash in its ID.
pub const FILES_EXECUTOR: &str = "meseta/files";
/// Maximum size of a rendered file, in bytes.
pub const MAX_RENDERED_BYTES: usize = 1 << 20;

/// The files of a task, with the inputs of their templates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskFiles {
    /// The files in the order of the job file.
    pub files: Vec<ConfiguredFile>,
    /// Whether the container has an empty file in memory at each path. Otherwise, the executor creates the files.
    pub are_mounted: bool,
    /// The secrets by name. The values are absent in records, and until a master has added them.
    pub secrets: BTreeMap<String, Option<SecretBytes>>,
    /// The results of the function `service`.
    pub services: BTreeMap<String, TemplateService>,
    /// The results of the function `instances`.
    pub instances: BTreeMap<String, Vec<TemplateInstance>>,
}

/// A file of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfiguredFile {
    /// An absolute path, or one in the sandbox.
    pub path: String,
    /// The origin of the content.
    pub body: FileBody,
    /// The values of `var` in the template.
    pub variables: BTreeMap<String, String>,
    /// The permission bits.
    pub mode: u32,
    /// The owner in the container, unless it is the task's user.
    pub uid: Option<u32>,
    /// The group in the container, unless it is that of the task's user.
    pub gid: Option<u32>,
}

/// The origin of a file's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileBody {
    /// Exactly this text.
    Literal(String),
    /// The result of this template.
    Template(String),
    /// The value of the secret with this name.
    Secret(String),
}

/// The value of a secret. Messages between nodes contain it, but `Debug` does not.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretBytes(pub Bytes);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretBytes(..)")
    }
}

/// A service in the network `cluster`, as a template sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateService {
    /// The full name in DNS.
    pub host: String,
    /// The virtual address.
    pub ip: String,
    /// The first port.
    pub port: Option<u16>,
    /// The named ports.
    pub ports: BTreeMap<String, u16>,
}

/// A ready instance of a service, as a template sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TemplateInstance {
    /// The number of the instance.
    pub index: u32,
    /// The instance's name in the network `cluster`, or else the address of its agent.
    pub host: String,
    /// The first port.
    pub port: Option<u16>,
    /// The named ports.
    pub ports: BTreeMap<String, u16>,
}

/// New files for a running task. The scheduler repeats the order until it gets a [`FilesReceipt`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesOrder {
    /// A task of the command executor.
    pub task_id: TaskId,
    /// Identifies the order in its receipt.
    pub digest: u64,
    /// The new description. The executor retains the secrets for which it has no value.
    pub files: TaskFiles,
    /// The signal, such as `SIGHUP`, that the command gets if the content of a file changes.
    pub signal: Option<String>,
}

/// An executor's answer to a [`FilesOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesReceipt {
    /// The digest of the order.
    pub files_digest: u64,
    /// The reason why the task does not have the new files.
    pub failure: Option<String>,
}

impl ConfiguredFile {
    /// Replaces the references to [private texts](crate::private_text), and reports whether there were any. If `reveal`
    /// lacks a text, the file cannot be rendered.
    pub fn reveal_private_texts<'a>(&mut self, reveal: impl Fn(&str) -> Option<&'a str>) -> bool {
        let (FileBody::Literal(body) | FileBody::Template(body)) = &mut self.body else { return false };
        let texts = self.variables.values_mut().chain([body]);
        let mut is_private = false;
        let mut lost = None;
        for text in texts.filter(|text| digest_of(text).is_some()) {
            is_private = true;
            match reveal(text) {
                Some(revealed) => revealed.clone_into(text),
                None => lost = Some(text.clone()),
            }
        }
        if let Some(reference) = lost {
            self.body = FileBody::Secret(reference);
        }
        is_private
    }
}

impl TaskFiles {
    pub(crate) fn reveal_secrets(
        &mut self,
        reveal: &mut impl FnMut(&str) -> Result<Bytes, Invalid>,
    ) -> Result<(), Invalid> {
        for (name, value) in &mut self.secrets {
            *value = Some(SecretBytes(reveal(name)?));
        }
        Ok(())
    }

    pub(crate) fn remove_secret_values(&mut self) {
        for value in self.secrets.values_mut() {
            *value = None;
        }
    }

    pub(crate) fn check_secret_values(&self) -> Result<(), MissingSecret> {
        if self.secrets.values().all(Option::is_some) {
            Ok(())
        } else {
            Err(MissingSecret("a file".to_owned()))
        }
    }

    /// Estimates the size in a message, in bytes.
    pub(crate) fn size(&self) -> usize {
        serde_json::to_vec(self).expect("the files must have only textual keys").len()
    }
}
