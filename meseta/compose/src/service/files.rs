//! The secrets and the configs of a service.

use std::collections::BTreeMap;
use std::path::Path;

use api::application::SecretOrigin;
use api::job_file::{JobFileEntry, TaskTemplate, VolumeSpec};
use protocol::private_text::mark;

use super::ComposeService;
use super::binds::relative;
use super::mounts::container_path;
use crate::document::read_bytes;
use crate::key::ComposeKey;
use crate::remarks::is_private_file;

/// Maximum size of a config that is part of its job, in bytes. A larger one is uploaded.
const MAX_INLINE_BYTES: usize = 32 << 10;

/// A secret or a config that a service uses.
struct GrantedFile<'a> {
    name: String,
    definition: ComposeKey<'a>,
    /// The file in the container. It has a source only if the definition is external.
    file: JobFileEntry,
}

impl<'a> ComposeService<'a> {
    pub(super) fn read_files(&mut self, secrets: &mut BTreeMap<String, SecretOrigin>) {
        let mut files = BTreeMap::new();
        for item in self.key.get("secrets").items() {
            let file = self
                .grant("secrets", "/run/secrets", &item)
                .and_then(|granted| self.secret(granted, secrets));
            files.extend(file.map(|file| (file.path.clone(), file)));
        }
        for item in self.key.get("configs").items() {
            let file = self.grant("configs", "/", &item).and_then(|granted| self.config(granted, &item));
            files.extend(file.map(|file| (file.path.clone(), file)));
        }
        self.job.task.files.extend(files.into_values());
    }

    fn grant(
        &self,
        section: &'static str,
        directory: &str,
        item: &ComposeKey<'a>,
    ) -> Option<GrantedFile<'a>> {
        let target = item.long("target").text();
        let mut file = JobFileEntry {
            uid: item.long("uid").number(),
            gid: item.long("gid").number(),
            mode: item.long("mode").mode().map(|bits| format!("{bits:o}")),
            ..JobFileEntry::default()
        };
        let name = item.short_or("source").required()?;
        file.path = container_path(&Path::new(directory).join(target.unwrap_or(name)).to_string_lossy());
        self.define(section, name, item, file)
    }

    /// Adds the secrets of the project that only `x-meseta` uses, such as a certificate.
    pub(super) fn read_further_secrets(
        &self,
        task: &TaskTemplate,
        secrets: &mut BTreeMap<String, SecretOrigin>,
    ) {
        let mut names = task.file_needs().secrets;
        names.extend(task.certificate_secrets());
        names.extend(task.startup_secrets().chain(&task.pull_secret).cloned());
        names.retain(|name| !secrets.contains_key(name));
        let defined = self.project.root.get("secrets");
        for name in names.iter().filter(|name| defined.entry(name).is_some()) {
            if let Some(granted) = self.define("secrets", name, &self.key, JobFileEntry::default()) {
                self.secret(granted, secrets);
            }
        }
    }

    fn define(
        &self,
        section: &'static str,
        name: &str,
        user: &ComposeKey<'a>,
        mut file: JobFileEntry,
    ) -> Option<GrantedFile<'a>> {
        let definition = self.project.definition(section, name, user)?;
        definition.unsupported(
            &["driver", "driver_opts"],
            "store the value with 'meseta secret set', and write 'external: true'",
        );
        definition.unsupported(&["template_driver"], "use 'files' with a template in 'x-meseta'");
        let external = definition.get("external");
        if external.is_used() {
            file.secret =
                Some(definition.get("name").or(external.long("name")).text().unwrap_or(name).to_owned());
        } else {
            definition.without_effect(&["name"], "the value belongs to this application");
        }
        let sources =
            ["file", "environment", "content"].into_iter().filter(|key| definition.get(key).is_set());
        if sources.count() + usize::from(external.is_used()) != 1 {
            return definition
                .fail("needs one source: set either 'file', 'environment', 'content' or 'external'");
        }
        Some(GrantedFile { name: name.to_owned(), definition, file })
    }

    fn secret(
        &self,
        granted: GrantedFile<'_>,
        secrets: &mut BTreeMap<String, SecretOrigin>,
    ) -> Option<JobFileEntry> {
        let GrantedFile { name, definition, file } = granted;
        if file.secret.is_some() {
            return Some(file);
        }
        let origin = if definition.get("file").is_set() {
            SecretOrigin::File(relative(&definition.get("file").existing_file()?, self.project.directory()))
        } else {
            SecretOrigin::Value(inline_text(&definition)?)
        };
        secrets.insert(name.clone(), origin);
        Some(JobFileEntry { secret: Some(name), ..file })
    }

    fn config(&mut self, granted: GrantedFile<'_>, item: &ComposeKey<'_>) -> Option<JobFileEntry> {
        let GrantedFile { definition, file, .. } = granted;
        if file.secret.is_some() {
            return Some(file);
        }
        let source = definition.get("file");
        if !source.is_set() {
            let text = inline_text(&definition)?;
            let content = definition.get("content").marked().unwrap_or_else(|| mark(&text));
            return Some(JobFileEntry { content: Some(content), ..file });
        }
        let path = source.path().filter(|path| path.is_dir()).or_else(|| source.existing_file())?;
        if file.mode.is_some() || file.uid.or(file.gid).is_some() {
            // The upload below reports a file that cannot be read.
            let bytes = read_bytes(&path, item.log).ok().filter(|bytes| bytes.len() <= MAX_INLINE_BYTES);
            if let Some(content) = bytes.and_then(|bytes| String::from_utf8(bytes).ok()) {
                item.log.charge(&path, content.len())?;
                let content = if is_private_file(&path) { mark(&content) } else { content };
                return Some(JobFileEntry { content: Some(content), ..file });
            }
            item.without_effect(&["uid", "gid", "mode"], "a large or binary file is uploaded as it is");
        }
        let local = Some(relative(&path, self.project.directory()).display().to_string());
        self.job.task.volumes.retain(|volume| volume.path != file.path);
        self.job.task.volumes.push(VolumeSpec {
            path: file.path,
            local,
            read_only: true,
            ..VolumeSpec::default()
        });
        None
    }
}

fn inline_text(definition: &ComposeKey<'_>) -> Option<String> {
    if let Some(content) = definition.get("content").raw() {
        definition.log.charge(&definition.file().path, content.len())?;
        return Some(content.to_owned());
    }
    definition.get("environment").required()?;
    definition.get("environment").variable()
}
