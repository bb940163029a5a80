//! The flags for the files that travel with a job, and their upload.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use api::job_file::{FetchSpec, JobFile, VolumeSpec};
use api::jobs::SubmitRequest;
use api::uploads::UploadQuery;
use clap::Args;
use client::{ChunkSender, Client, SentUpload, UploadTarget};
use protocol::TeamName;
use protocol::notation::ByteSize;
use protocol::private_text::is_private_mode;
use protocol::sealed_upload::{UploadKeys, UploadSecret};
use protocol::upload::ChunkHash;

use super::workplace::WORKPLACE;
use super::{TaskFlags, files};
use crate::exit::invalid_flag;
use crate::output::{Progress, print_note, units};
use crate::tasks::project::{FileTree, ReadFlags, ReadPermission, ResultPatterns, TreeKind, scan_mount};

/// Size above which an upload is probably a mistake.
const DEFAULT_LIMIT: ByteSize = ByteSize::from_megabytes(500);

/// The way in which a command uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tasks) enum UploadMode {
    /// It prints a line for each upload.
    Verbose,
    /// It prints only warnings.
    Quiet,
    /// It only computes the hashes.
    Preview,
}

/// The flags for uploads and results.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct UploadFlags {
    /// Bring this file, directory or pattern back into the current directory when the job ends; may be repeated
    #[arg(long, value_name = "PATH|GLOB", help_heading = WORKPLACE)]
    results: Vec<String>,
    /// Refuse to upload a project or a --file that is larger than this (default: 500MB)
    #[arg(long, value_name = "SIZE", help_heading = WORKPLACE)]
    upload_limit: Option<ByteSize>,
    #[command(flatten, next_help_heading = WORKPLACE)]
    reading: ReadFlags,
}

impl UploadFlags {
    pub(super) fn apply(&self, spec: &mut JobFile) -> anyhow::Result<()> {
        spec.results.extend_from_slice(&self.results);
        ResultPatterns::parse(&spec.results).map(drop)
    }
}

impl TaskFlags {
    /// Uploads the project and the files of a [completed](Self::complete) job, and adds their hashes and keys to its request.
    ///
    /// # Errors
    /// The files are unreadable or too large, or the masters reject them.
    pub(in crate::tasks) fn upload(
        &self,
        request: &mut SubmitRequest,
        client: &Client,
        mode: UploadMode,
    ) -> anyhow::Result<()> {
        let spec = &mut request.job;
        let mut uploader = Uploader::new(client, spec.named_team(), mode, self.transfer.upload_limit);
        if let Some(path) = &self.job_file {
            let permission = self.transfer.reading.permission(path.parent().unwrap_or(Path::new(".")))?;
            let mut reads = self.reads.take();
            let uploads_directory = spec.project.is_none() && spec.draft().task.works_in_upload();
            if uploads_directory && !self.place.is_chosen() {
                let current = Path::new(".").canonicalize().context("cannot find the current directory")?;
                // A user who submits a file from below the current directory means that directory as its project.
                if !permission.is_enclosed_by(&current) {
                    reads.paths.insert(current);
                }
            }
            permission.check(&reads, client)?;
            uploader.send_mounts(spec, &permission)?;
        }
        let task = spec.draft().task;
        if task.is_shared() && !spec.results.is_empty() {
            print_note("the job works in your directory, so its results need not be copied");
            spec.results.clear();
        }
        if spec.project.is_some() && self.is_update {
            print_note(
                "the job keeps its uploaded code; add --workplace=upload to send the current directory",
            );
        } else if spec.project.is_some() {
            print_note(
                "the job uses an earlier upload; remove 'project' from its file to upload your changes",
            );
        } else if task.works_in_upload() {
            spec.project = Some(Box::new(uploader.send_project(spec)?));
            add_output_files(spec);
        }
        // Only flags can name any local file. A job file from somebody else must not be able to collect them.
        for path in &self.file {
            let of_sidecars = spec.sidecars.iter_mut().flat_map(|sidecar| &mut sidecar.fetch);
            let mut pending = spec
                .fetch
                .iter_mut()
                .chain(of_sidecars)
                .filter(|fetch| fetch.uri == files::pending_uri(path));
            // A pipe can be read only once.
            let Some(first) = pending.next() else { continue };
            uploader.send_attachment(path, first)?;
            for other in pending {
                other.clone_from(first);
            }
        }
        // This comes last, because the earlier steps read the job's command.
        if self.job_file.as_deref().is_some_and(files::note_if_private) {
            spec.mark_as_private();
        }
        request.upload_keys = uploader.into_keys();
        Ok(())
    }
}

/// Uploads the files of one request, and keeps the earlier ones from expiring meanwhile.
pub(in crate::tasks) struct Uploader<'a> {
    client: &'a Client,
    owner: UploadQuery,
    target: Option<UploadTarget<'a>>,
    /// Absent until the first upload with private files.
    salt: Option<UploadSecret>,
    keys: UploadKeys,
    mode: UploadMode,
    limit: ByteSize,
}

impl<'a> Uploader<'a> {
    /// Prepares uploads for a team, or else for the selected one.
    pub(in crate::tasks) fn new(
        client: &'a Client,
        team: Option<TeamName>,
        mode: UploadMode,
        limit: Option<ByteSize>,
    ) -> Self {
        let owner = UploadQuery { team: team.or_else(|| client.selected_team().cloned()) };
        Self {
            target: (mode != UploadMode::Preview)
                .then(|| UploadTarget::new(client, owner.clone(), print_note)),
            client,
            owner,
            salt: None,
            keys: UploadKeys::new(),
            mode,
            limit: limit.unwrap_or(DEFAULT_LIMIT),
        }
    }

    /// Returns the keys that the request must bring along.
    pub(in crate::tasks) fn into_keys(self) -> UploadKeys {
        self.keys
    }

    /// Uploads the `local` files of a job's volumes, and adds their hashes.
    pub(in crate::tasks) fn send_mounts(
        &mut self,
        spec: &mut JobFile,
        permission: &ReadPermission,
    ) -> anyhow::Result<()> {
        self.send_volumes(&mut spec.volumes, permission)?;
        spec.sidecars.iter_mut().try_for_each(|sidecar| self.send_volumes(&mut sidecar.volumes, permission))
    }

    fn send_volumes(
        &mut self,
        volumes: &mut [VolumeSpec],
        permission: &ReadPermission,
    ) -> anyhow::Result<()> {
        let all = volumes.to_vec();
        for volume in volumes {
            let Some(local) = volume.local.as_deref() else { continue };
            if volume.upload.is_some() {
                print_note(&format!(
                    "'{local}' uses an earlier upload; remove 'upload' to send your changes"
                ));
                continue;
            }
            let tree = scan_mount(permission, volume, &all, self.limit)?;
            let hash = self.send_tree(&format!("'{local}'"), &tree, Path::new(&volume.upload_path()))?;
            volume.upload = Some(Box::new(hash));
        }
        Ok(())
    }

    /// Uploads an archive of `docker save` or an OCI archive. Returns the name by which a job runs the image.
    pub(in crate::tasks) fn send_image(&mut self, label: &str, archive: &Path) -> anyhow::Result<String> {
        let step = || format!("cannot read the image {}", archive.display());
        let mut file = File::open(archive).with_context(step)?;
        let bytes = file.metadata().with_context(step)?.len();
        let sent =
            self.send(bytes, None, |output| io::copy(&mut file, output).map(drop).with_context(step))?;
        self.report(&format!("the image of '{label}' has {}", units::size(bytes)), sent.sent_bytes);
        Ok(sent.hash.to_uri())
    }

    fn send_project(&mut self, spec: &JobFile) -> anyhow::Result<ChunkHash> {
        let tree = FileTree::scan(Path::new("."), TreeKind::Project, self.limit)?;
        warn_of_omissions(spec, &tree);
        self.send_tree("the project", &tree, Path::new(""))
    }

    fn send_tree(&mut self, subject: &str, tree: &FileTree, base: &Path) -> anyhow::Result<ChunkHash> {
        tree.notes.print();
        let salt = self.salt_if(tree.has_private_entries())?;
        let sent = self.send(tree.bytes(), salt, |output| tree.write_archive(base, output))?;
        self.report(&format!("{subject} has {}", tree.describe()), sent.sent_bytes);
        Ok(sent.hash)
    }

    fn send_attachment(&mut self, path: &str, fetch: &mut FetchSpec) -> anyhow::Result<()> {
        let invalid = |error: io::Error| invalid_flag("file", path, error);
        let file = File::open(path).map_err(invalid)?;
        let metadata = file.metadata().map_err(invalid)?;
        fetch.cache = true;
        if metadata.is_dir() {
            let tree = FileTree::scan(Path::new(path), TreeKind::Attachment, self.limit)?;
            let base = PathBuf::from(fetch.output_file.take().unwrap_or_else(|| ".".to_owned()));
            fetch.uri = self.send_tree(&format!("'{path}'"), &tree, &base)?.to_uri();
            fetch.output_file = Some(directory_archive(&base.to_string_lossy()));
            return Ok(());
        }
        let limit = self.limit;
        let check_size = |bytes: u64| {
            let problem = format!("it exceeds --upload-limit={limit}; raise that limit, or give a URL");
            if bytes > limit.bytes() { Err(invalid_flag("file", path, problem)) } else { Ok(()) }
        };
        let mut bytes = metadata.len();
        check_size(bytes)?;
        let salt = self.salt_if(is_private_mode(metadata.mode()))?;
        let sent = self.send(metadata.len(), salt, |output| {
            // A pipe has no size in advance.
            bytes = io::copy(&mut file.take(limit.bytes().saturating_add(1)), output).map_err(invalid)?;
            check_size(bytes)
        })?;
        self.report(&format!("'{path}' has {}", units::size(bytes)), sent.sent_bytes);
        fetch.uri = sent.hash.to_uri();
        Ok(())
    }

    fn salt_if(&mut self, is_private: bool) -> anyhow::Result<Option<UploadSecret>> {
        if is_private && self.salt.is_none() {
            let salt = self.client.patiently(print_note, |client| client.upload_salt(&self.owner));
            self.salt = Some(salt.context("cannot upload the job's private files")?);
        }
        Ok(self.salt.filter(|_| is_private))
    }

    /// Uploads whatever `produce` writes, and seals it if there is a salt. The expected size only serves the progress bar.
    fn send(
        &mut self,
        expected_bytes: u64,
        salt: Option<UploadSecret>,
        produce: impl FnOnce(&mut dyn io::Write) -> anyhow::Result<()>,
    ) -> anyhow::Result<SentUpload> {
        let text = format!("uploading {}", units::size(expected_bytes));
        let mut progress = Progress::transient();
        let mut show = |bytes: u64| progress.update(&text, bytes.min(expected_bytes), expected_bytes);
        let mut sender = ChunkSender::new(self.target.as_mut(), &mut show).sealed_with(salt);
        let produced = produce(&mut sender);
        if !sender.has_failed() {
            produced?;
        }
        let sent = sender.finish().context("cannot upload the job's files")?;
        self.keys.extend(sent.key.map(|key| (sent.hash, key)));
        Ok(sent)
    }

    fn report(&self, description: &str, sent_bytes: u64) {
        match self.mode {
            UploadMode::Quiet => {}
            UploadMode::Preview => print_note(description),
            UploadMode::Verbose if sent_bytes == 0 => {
                print_note(&format!("{description}; nothing has changed"))
            }
            UploadMode::Verbose => {
                print_note(&format!("{description}; uploaded {}", units::size(sent_bytes)))
            }
        }
    }
}

/// Returns the name of the archive of a directory. An update finds the earlier copy of that directory by this name.
pub(super) fn directory_archive(name: &str) -> String {
    format!(".meseta-directory-{:.16}.tar", ChunkHash::of(name.as_bytes()).to_string())
}

/// Makes results of the output files inside the project, which would otherwise stay on the agents.
fn add_output_files(spec: &mut JobFile) {
    let Some(streams) = spec.streams.as_deref() else { return };
    let directory = PathBuf::from(globset::escape(spec.cwd.as_deref().unwrap_or_default()));
    for pattern in streams.stdout.iter().chain(&streams.stderr) {
        let glob = directory.join(pattern.to_glob(globset::escape)).display().to_string();
        if !glob.starts_with(['/', '~']) && !glob.contains("../") && !spec.results.contains(&glob) {
            spec.results.push(glob);
        }
    }
}

/// Warns of a command that works here only because of files that the job does not get.
fn warn_of_omissions(spec: &JobFile, tree: &FileTree) {
    let words = spec.command.as_ref().map(files::words_of).unwrap_or_default();
    let directory = Path::new(spec.cwd.as_deref().unwrap_or("."));
    let mut values = words.iter().filter_map(|word| word.rsplit('=').next());
    if spec.fetch.is_empty()
        && let Some(file) = values.find(|value| tree.omits(&directory.join(value)))
    {
        print_note(&format!("the job does not get '{file}', which is ignored or outside the project"));
    }
    let Some(program) = words.first().filter(|program| !program.contains('/')) else { return };
    let mut environments = ["VIRTUAL_ENV", "CONDA_PREFIX"].into_iter().filter_map(std::env::var_os);
    let is_of_environment = environments.any(|root| Path::new(&root).join("bin").join(program).exists());
    if is_of_environment && spec.image.is_none() && !spec.env.contains_key("PATH") {
        let remedy = "use --image, or install your packages in the job, for example with 'uv run'";
        print_note(&format!(
            "your virtual environment is not uploaded, so the job uses the host's '{program}'; {remedy}"
        ));
    }
}
