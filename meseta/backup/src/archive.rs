//! The format of a backup: a tar archive, compressed by gzip and encrypted by age.
//!
//! age authenticates each block and the end of the file, so a reader that reaches the end has verified every byte.
//!
//! The archive has `manifest.json`, `registry` (encoded as in a snapshot), the files of `security/`, and
//! `accounting.db`. The public key is never published, so somebody who can write to the bucket cannot forge a backup.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, Encryptor};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use registry::codec::{StateDecoder, StateReader};
use registry::replication::limits::{MAX_SNAPSHOT_BYTES, PIECE_BYTES};
use registry::{DataFormat, State};
use serde::{Deserialize, Serialize};

use crate::error::failed;
use crate::limits::MAX_SMALL_FILES_BYTES;
use crate::{BackupError, BackupKeys};

/// The format of the backups of a running cluster.
pub(crate) const FORMAT: u32 = DataFormat::CURRENT.0;
const MANIFEST: &str = "manifest.json";
const REGISTRY: &str = "registry";
const SECURITY: &str = "security/";
const HISTORY: &str = "accounting.db";

/// The first file of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupManifest {
    /// The [`DataFormat`] of the content.
    pub format: u32,
    /// Version of the program that wrote the backup.
    pub version: String,
    /// Time of the backup, in seconds since 1970.
    pub created_at: u64,
    /// Size of the accounting database; 0 if the backup has none.
    pub history_bytes: u64,
    /// Sentences about content that is missing.
    pub warnings: Vec<String>,
}

/// The content of a backup, apart from the accounting database, which can be too large for the memory.
pub struct Archive {
    /// Description of the backup.
    pub manifest: BackupManifest,
    /// The registry, with jobs, teams and encrypted secrets.
    pub state: Arc<State>,
    /// The files of a master's directory `security`, by name.
    pub security: BTreeMap<String, Vec<u8>>,
}

fn damaged(reason: impl Display) -> BackupError {
    BackupError::Damaged(reason.to_string())
}

pub(crate) fn encrypt<W: Write>(keys: &BackupKeys, output: W) -> io::Result<StreamWriter<W>> {
    let recipient = keys.recipient();
    Encryptor::with_recipients(std::iter::once(&recipient as _))
        .map_err(io::Error::other)?
        .wrap_output(output)
}

pub(crate) fn decrypt<R: Read>(keys: &BackupKeys, input: R) -> Result<StreamReader<R>, BackupError> {
    match Decryptor::new(input).map_err(damaged)?.decrypt(keys.0.iter().map(|key| key as _)) {
        Err(DecryptError::NoMatchingKeys) => Err(BackupError::WrongKey),
        result => result.map_err(damaged),
    }
}

impl Archive {
    /// Writes the backup. `history` has as many bytes as the manifest states.
    pub(crate) fn write(
        &self,
        history: &mut dyn Read,
        keys: &BackupKeys,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        let mut tar = tar::Builder::new(GzEncoder::new(encrypt(keys, output)?, Compression::fast()));
        let mut append = |name: &str, bytes: u64, content: &mut dyn Read| {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes);
            header.set_mode(0o600);
            header.set_mtime(self.manifest.created_at);
            tar.append_data(&mut header, name, content)
        };
        let manifest = serde_json::to_vec_pretty(&self.manifest)?;
        append(MANIFEST, manifest.len() as u64, &mut manifest.as_slice())?;
        append(REGISTRY, StateReader::size_of(&self.state), &mut StateReader::new(&self.state))?;
        for (name, content) in &self.security {
            append(&format!("{SECURITY}{name}"), content.len() as u64, &mut content.as_slice())?;
        }
        if self.manifest.history_bytes > 0 {
            append(HISTORY, self.manifest.history_bytes, history)?;
        }
        tar.into_inner()?.finish()?.finish()?.flush()
    }

    /// Reads and verifies a whole backup. With `history`, writes its accounting database to that file.
    ///
    /// # Errors
    /// No key fits, or the backup is damaged or has another format. The file `history` must not be used then.
    pub fn read(
        input: &mut dyn Read,
        keys: &BackupKeys,
        history: Option<&Path>,
    ) -> Result<Self, BackupError> {
        Self::read_with(input, keys, history, StateDecoder::default)
    }

    /// Verifies a whole backup, without a second copy of the store in memory.
    pub(crate) fn verify(input: &mut dyn Read, keys: &BackupKeys) -> Result<(), BackupError> {
        Self::read_with(input, keys, None, StateDecoder::without_store).map(drop)
    }

    fn read_with(
        input: &mut dyn Read,
        keys: &BackupKeys,
        history: Option<&Path>,
        new_decoder: fn() -> StateDecoder,
    ) -> Result<Self, BackupError> {
        let mut tar = tar::Archive::new(GzDecoder::new(decrypt(keys, input)?));
        let mut manifest = None;
        let mut state = None;
        let mut security = BTreeMap::new();
        let mut room = MAX_SMALL_FILES_BYTES;
        for entry in tar.entries().map_err(damaged)? {
            let mut entry = entry.map_err(damaged)?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if name == MANIFEST {
                manifest = Some(parse_manifest(&read_entry(&mut entry, room)?)?);
            } else if name == REGISTRY {
                state = Some(read_state(&mut entry, new_decoder())?);
            } else if let Some(file) = name.strip_prefix(SECURITY).filter(|file| is_file_name(file)) {
                let content = read_entry(&mut entry, room)?;
                room -= content.len() as u64;
                security.insert(file.to_owned(), content);
            } else if name != HISTORY {
                return Err(damaged(format_args!("it has the unknown file {name:?}")));
            } else if let Some(path) = history {
                let mut file = File::create(path).map_err(failed("create", path))?;
                io::copy(&mut entry, &mut file).map_err(failed("extract", path))?;
                file.sync_all().map_err(failed("sync", path))?;
            }
        }
        // Each layer checks its end only when it is read that far.
        let mut decompressed = tar.into_inner();
        io::copy(&mut decompressed, &mut io::sink()).map_err(damaged)?;
        io::copy(&mut decompressed.into_inner(), &mut io::sink()).map_err(damaged)?;
        let (manifest, state) =
            manifest.zip(state).ok_or_else(|| damaged("it lacks the manifest or the registry"))?;
        Ok(Self { manifest, state: Arc::new(state), security })
    }
}

fn is_file_name(name: &str) -> bool {
    Path::new(name).file_name() == Some(name.as_ref())
}

fn read_entry(entry: &mut tar::Entry<'_, impl Read>, max_bytes: u64) -> Result<Vec<u8>, BackupError> {
    if entry.size() > max_bytes {
        return Err(damaged("one of its files is too large"));
    }
    let mut content = Vec::new();
    entry.read_to_end(&mut content).map_err(damaged)?;
    Ok(content)
}

fn read_state(
    entry: &mut tar::Entry<'_, impl Read>,
    mut decoder: StateDecoder,
) -> Result<State, BackupError> {
    if entry.size() > MAX_SNAPSHOT_BYTES {
        return Err(damaged("its registry is too large"));
    }
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let length = entry.read(&mut piece).map_err(damaged)?;
        if length == 0 {
            return Ok(decoder.finish()?);
        }
        decoder.push(&piece[..length])?;
    }
}

fn parse_manifest(json: &[u8]) -> Result<BackupManifest, BackupError> {
    let manifest: BackupManifest = serde_json::from_slice(json).map_err(damaged)?;
    if manifest.format < DataFormat::OLDEST.0 {
        return Err(BackupError::Earlier);
    }
    if manifest.format > FORMAT {
        return Err(BackupError::Newer(manifest.version));
    }
    Ok(manifest)
}

/// Lists the formats of a backup, for the tests of compatibility.
pub fn formats(list: &mut impl libactor::codec::FormatList) {
    list.constant("files of a backup", &format!("{MANIFEST} {REGISTRY} {SECURITY} {HISTORY}"));
    list.json::<BackupManifest>("backup: manifest");
}
