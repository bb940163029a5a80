//! Images in files: those of `docker save`, and OCI layouts as tar archives.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;
use tar::EntryType;

use super::digest::Digest;
use super::layer::clean;
use super::manifest;
use super::puller::Puller;
use super::reference::{ImageName, normalize};
use crate::downloads::download_program::{ProgramOutput, hadoop_client};
use crate::downloads::http::read_document;
use crate::host::syscalls;
use agent_base::archive::{decompress, is_compressed};

/// Maximum number of files in an archive.
const MAX_MEMBERS: usize = 10_000;

pub(super) struct ImageArchive {
    file: File,
    /// Offset and size of each file.
    members: BTreeMap<PathBuf, (u64, u64)>,
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<PathBuf>>,
}

impl ImageArchive {
    /// Opens `REPOSITORY:TAG.tar` in a directory; the tag `latest` may be left out. Source: Mesos.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(super) fn find(directory: &Path, image: &ImageName, puller: &Puller<'_>) -> io::Result<Self> {
        let named = format!("{image}.tar");
        let mut file = File::open(directory.join(&named))
            .or_else(|_| File::open(directory.join(named.replace(":latest.tar", ".tar"))))
            .map_err(|error| io::Error::other(format!("cannot open '{named}': {error}")))?;
        let mut magic = [0; 4];
        file.read_exact(&mut magic)?;
        file.rewind()?;
        if is_compressed(&magic) { Self::receive(file, puller) } else { Self::open(file) }
    }

    /// Downloads `REPOSITORY+TAG.tar` from a directory in HDFS, which allows no colons, or `REPOSITORY.tar` for the tag
    /// `latest`. The operator has chosen the directory, so the client runs with the identity of the agent.
    pub(super) fn from_hdfs(directory: &str, image: &ImageName, puller: &Puller<'_>) -> io::Result<Self> {
        let settings = &puller.store.settings;
        let name = format!("{}.tar", image.to_string().trim_end_matches(":latest").replace(':', "+"));
        let mut command = Command::new(hadoop_client(settings.hadoop_home.as_deref()));
        command.args(["fs", "-cat", &format!("{}/{name}", directory.strip_suffix('/').unwrap_or(directory))]);
        syscalls::start_in_new_session(&mut command);
        Self::receive(ProgramOutput::start(command, "", settings.stall_timeout)?, puller)
    }

    /// Stores an archive in a file without a name, on the disk of the store.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(super) fn receive(reader: impl Read + Send, puller: &Puller<'_>) -> io::Result<Self> {
        use std::os::unix::fs::OpenOptionsExt;
        let mut file = File::options()
            .read(true)
            .write(true)
            .custom_flags(nix::libc::O_TMPFILE)
            .open(puller.store.path("staging"))?;
        puller.copy(decompress(reader)?, &file, |count| puller.progress.add(count))?;
        file.rewind()?;
        Self::open(file)
    }

    fn open(file: File) -> io::Result<Self> {
        let mut members = BTreeMap::new();
        let mut links = Vec::new();
        // Raw entries, because the names are short, and extended headers would be read without a limit.
        for entry in tar::Archive::new(&file).entries_with_seek()?.raw(true).take(MAX_MEMBERS) {
            let entry = entry?;
            let name = clean(&entry.path()?);
            match (entry.header().entry_type(), entry.link_name()?) {
                // Docker stores equal layers once.
                (EntryType::Symlink, Some(target)) => {
                    links.push((clean(&name.with_file_name(&*target)), name))
                }
                _ => drop(members.insert(name, (entry.raw_file_position(), entry.size()))),
            }
        }
        for (target, name) in links {
            members.extend(members.get(&target).map(|place| (name, *place)));
        }
        Ok(Self { file, members })
    }

    /// Returns a reader of a file, which is valid until the next call.
    pub(super) fn member(&self, name: &Path) -> io::Result<io::Take<&File>> {
        let missing = || io::Error::other(format!("the archive has no '{}'", name.display()));
        let (offset, size) = self.members.get(&clean(name)).ok_or_else(missing)?;
        (&self.file).seek(SeekFrom::Start(*offset))?;
        Ok((&self.file).take(*size))
    }

    /// Returns the configuration and the files of the layers. The name selects one of several images.
    pub(super) fn resolve(&self, name: &str) -> io::Result<(Vec<u8>, Vec<PathBuf>)> {
        let document = |name: &Path| read_document(self.member(name)?);
        if self.members.contains_key(Path::new("manifest.json")) {
            let all: Vec<SavedImage> = serde_json::from_slice(&document(Path::new("manifest.json"))?)?;
            let only = all.len() == 1;
            let is_named = |image: &SavedImage| {
                only || image.repo_tags.iter().flatten().any(|tag| normalize(tag).as_deref() == Ok(name))
            };
            let image = all
                .into_iter()
                .find(is_named)
                .ok_or_else(|| io::Error::other("no image of the archive has this name"))?;
            return Ok((document(&image.config)?, image.layers.unwrap_or_default()));
        }
        let blob = |digest: &Digest| Path::new("blobs/sha256").join(digest.hex());
        let (digest, layers) =
            manifest::select(document(Path::new("index.json"))?, |digest| document(&blob(digest)))?;
        let config = document(&blob(&digest))?;
        digest.verify(&Digest::of(&config))?;
        Ok((config, layers.iter().map(|layer| blob(&layer.digest)).collect()))
    }
}
