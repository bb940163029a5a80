//! Reads a volume from its agent, with the calls of `meseta exec` and `meseta volume export`. All functions block.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Component, Path};
use std::process::ExitStatus;
use std::sync::Arc;

use access::Subject;
use access::messages::AGENT;
use api::volumes::ExportOptions;
use bytes::Bytes;
use jobs::core::{BackupCommand, DueBackup};
use libactor::http::{HeaderMap, HttpBody, HttpRequest, Method, RelayTarget, relay};
use libactor::{Node, Pid, Time};
use protocol::CommandInfo;
use protocol::wire::v1::ContainerId;
use protocol::wire::v1::agent::process_io::data;
use protocol::wire::v1::agent::{Call, ProcessIo, Response, call};
use protocol::wire::{self, Format, convert, recordio};
use registry::replication::Leadership;
use tar::{EntryType, Header};

use super::bridge::NodeBridge;
use super::shelf::ChunkReader;
use crate::limits::{
    ARCHIVE_ALLOWANCE_BYTES, MAX_ARCHIVE_FACTOR, MAX_BACKUP_TIME, MAX_COMMAND_OUTPUT, PART_BYTES,
};

/// Length of the reasons that are taken from an agent or a command, in bytes.
const REASON_BYTES: usize = 200;
/// Size of a block of a tar archive. Source: POSIX.
const TAR_BLOCK_BYTES: u64 = 512;
/// Size of a read, in bytes.
const READ_BYTES: usize = 64 << 10;

/// The volume of a backup that is in progress.
pub(super) struct BackupSource {
    pub(super) bridge: NodeBridge,
    pub(super) backup: DueBackup,
    pub(super) agent: Pid,
    /// The container of the task that runs the command.
    pub(super) container: Option<ContainerId>,
    pub(super) started: Time,
    pub(super) leadership: tokio::sync::watch::Receiver<Leadership>,
}

impl BackupSource {
    /// Writes a tar archive of the volume.
    pub(super) fn copy_to(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(command) = &self.backup.command {
            self.run(command, out)?;
            if command.archive_owners.is_some() {
                return Ok(());
            }
        }
        let volume = serde_urlencoded::to_string(&self.backup.address).map_err(io::Error::other)?;
        let options = ExportOptions { live: self.backup.is_live, prepared: self.backup.command.is_some() };
        let options = serde_urlencoded::to_string(options).map_err(io::Error::other)?;
        let path = format!("{}?{volume}&{options}", api::volumes::EXPORT);
        // An export fills the holes of sparse files, so it can exceed its volume too.
        io::copy(&mut limited(self.post(&path, Bytes::new())?, self.backup.capacity_bytes), out).map(drop)
    }

    fn run(&self, command: &BackupCommand, out: &mut dyn Write) -> io::Result<()> {
        let parent = self.container.clone().ok_or_else(|| io::Error::other("the task is not running"))?;
        let value = format!("backup-{}", self.started.as_nanos());
        let container_id = ContainerId { value, parent: Some(Box::new(parent)) };
        let line = CommandInfo::shell(format!("exec </dev/null; {}", command.text));
        let session = call::LaunchNestedContainerSession {
            container_id: container_id.clone(),
            command: Some(convert::command_to_wire(&line)),
            container: None,
        };
        let launch = Call { launch_nested_container_session: Some(session), ..Call::default() };
        let mut errors = Vec::new();
        let mut output =
            standard_output(self.call(call::Type::LaunchNestedContainerSession, launch)?, &mut errors);
        let copied = match command.archive_owners {
            Some(owners) => copy_archive(&mut limited(&mut output, self.backup.capacity_bytes), owners, out),
            None => discard_remarks(&mut output),
        };
        // If the command has ended, its failure explains an incomplete archive.
        if copied.is_err() && !matches!(output.read(&mut [0]), Ok(0)) {
            return copied;
        }
        drop(output);
        let status = self.exit_status(container_id)?;
        if !status.success() {
            let errors = String::from_utf8_lossy(&errors).replace(char::is_control, " ");
            return Err(io::Error::other(format!("the command has failed ({status}): {}", errors.trim())));
        }
        copied
    }

    fn exit_status(&self, container_id: ContainerId) -> io::Result<ExitStatus> {
        let wait = Call { wait_container: Some(call::WaitContainer { container_id }), ..Call::default() };
        let mut body = Vec::new();
        self.call(call::Type::WaitContainer, wait)?.take(PART_BYTES).read_to_end(&mut body)?;
        let response: Response = wire::decode(Format::Protobuf, &body).map_err(io::Error::other)?;
        let status = response.wait_container.and_then(|result| result.exit_status);
        status.map(ExitStatus::from_raw).ok_or_else(|| io::Error::other("the command was interrupted"))
    }

    fn call(&self, kind: call::Type, call: Call) -> io::Result<impl Read + use<'_>> {
        self.post(
            "/api/v1",
            wire::encode(Format::Protobuf, &Call { r#type: Some(kind.into()), ..call }).into(),
        )
    }

    /// Sends a request in the name of the backup's subject, and returns the body of a successful response.
    fn post<'a>(&'a self, path: &str, body: Bytes) -> io::Result<impl Read + use<'a>> {
        let mut headers = HeaderMap::new();
        let subject = self.backup.subject.to_header();
        let format = Format::Protobuf.content_type();
        for (name, value) in
            [(Subject::RELAY_HEADER, subject.as_str()), ("content-type", format), ("accept", format)]
        {
            headers.insert(name, value.try_into().map_err(io::Error::other)?);
        }
        let node = self.bridge.node.clone();
        let address = self.agent.address();
        let path = format!("/{}{path}", self.agent.name());
        let response = self.bridge.wait(async move {
            let request = post_of(body, &node);
            relay(&node, RelayTarget { address, role: AGENT, path: &path, headers }, request).await
        })??;
        let HttpBody::Interactive(chunks) = response.body else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        let chunks = Arc::new(tokio::sync::Mutex::new(chunks));
        let body = ChunkReader::new(move || {
            if self.bridge.node.clock().now().since(self.started) > MAX_BACKUP_TIME {
                return Err(io::Error::other("the backup takes too long"));
            }
            let chunks = chunks.clone();
            let chunk = self.bridge.wait(async move { chunks.lock().await.recv().await })?;
            // The next leader runs the command again, which may change the files during this copy.
            if *self.leadership.borrow() != Leadership::Leading {
                return Err(io::Error::other("this master no longer leads"));
            }
            chunk.transpose().map_err(|error| {
                io::Error::other(format!("the agent has stopped sending; see its log: {error}"))
            })
        });
        if response.status.is_success() {
            return Ok(body);
        }
        let mut reason = Vec::new();
        body.take(REASON_BYTES as u64).read_to_end(&mut reason)?;
        Err(io::Error::other(format!("the agent has refused: {}", String::from_utf8_lossy(&reason))))
    }
}

/// Returns an archive that fails when it becomes much larger than its volume.
pub(super) fn limited(mut archive: impl Read, capacity_bytes: u64) -> impl Read {
    let max_bytes = capacity_bytes.saturating_mul(MAX_ARCHIVE_FACTOR).saturating_add(ARCHIVE_ALLOWANCE_BYTES);
    let mut total_bytes = 0;
    let mut buffer = vec![0; READ_BYTES];
    ChunkReader::new(move || {
        let count = archive.read(&mut buffer)?;
        total_bytes += count as u64;
        if total_bytes > max_bytes {
            return Err(io::Error::other(format!(
                "the archive is more than {MAX_ARCHIVE_FACTOR} times as large as the volume can be; enlarge the volume, \
                 or back up less data"
            )));
        }
        Ok((count > 0).then(|| Bytes::copy_from_slice(&buffer[..count])))
    })
}

/// Returns a request for [`relay`], which passes on only the method and the body.
fn post_of(body: Bytes, node: &Node) -> HttpRequest {
    HttpRequest {
        method: Method::POST,
        body,
        stream: None,
        peer: node.address(),
        target: String::new(),
        actor: String::new(),
        path: String::new(),
        rest: String::new(),
        query: Default::default(),
        headers: HeaderMap::new(),
        identity: Default::default(),
        call: Default::default(),
        reporter: Default::default(),
        parts: Default::default(),
    }
}

/// Returns the standard output among the records of a session. `errors` gets the end of the standard error.
fn standard_output(mut records: impl Read, errors: &mut Vec<u8>) -> impl Read {
    let mut decoder = recordio::Decoder::new(PART_BYTES as usize);
    let mut buffer = vec![0; READ_BYTES];
    ChunkReader::new(move || {
        let count = records.read(&mut buffer)?;
        let mut output = Vec::new();
        for record in decoder.feed(&buffer[..count]).map_err(io::Error::other)? {
            let message: ProcessIo = wire::decode(Format::Protobuf, &record).map_err(io::Error::other)?;
            match message.data {
                Some(chunk) if chunk.r#type() == data::Type::Stderr => errors.extend(chunk.data()),
                Some(chunk) => output.extend_from_slice(chunk.data()),
                None => {}
            }
        }
        errors.drain(..errors.len().saturating_sub(REASON_BYTES));
        Ok((count > 0).then(|| output.into()))
    })
}

/// Reads the output of a command that prepares the volume. A long or binary output is probably a dump, which would be lost.
pub(super) fn discard_remarks(output: &mut dyn Read) -> io::Result<()> {
    let mut start = Vec::new();
    output.take(MAX_COMMAND_OUTPUT).read_to_end(&mut start)?;
    if (start.len() as u64) < MAX_COMMAND_OUTPUT && !start.contains(&0) {
        return Ok(());
    }
    Err(io::Error::other(
        "the output of 'command' is not stored; redirect it into the volume or to /dev/null, or use 'archive'",
    ))
}

/// Copies a complete tar archive with at least one entry, and marks the owners of its files by a name.
pub(super) fn copy_archive(input: &mut dyn Read, owners: &str, out: &mut dyn Write) -> io::Result<()> {
    // The crate `tar` would accept an archive that is cut between two entries, and headers of any size.
    let cut = ChunkReader::new(|| Err(io::Error::other("the command has written no complete tar archive")));
    let ration = Cell::new(PART_BYTES);
    let rationed = ChunkReader::new(|| {
        let mut block = Vec::with_capacity(TAR_BLOCK_BYTES as usize);
        (&mut *input).take(TAR_BLOCK_BYTES.min(ration.get())).read_to_end(&mut block)?;
        ration.set(ration.get() - block.len() as u64);
        Ok((!block.is_empty()).then(|| block.into()))
    });
    let mut copy = tar::Builder::new(io::BufWriter::with_capacity(READ_BYTES, out));
    let mut is_first = true;
    for entry in tar::Archive::new(rationed.chain(cut)).entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_pax_global_extensions() {
            continue;
        }
        let mut header = importable_header(&mut entry, owners)?;
        ration.set(entry.size().saturating_add(TAR_BLOCK_BYTES));
        if std::mem::take(&mut is_first) {
            // Some programs omit the top directory, which must belong to the owner of their files.
            let mut top = header.clone();
            top.set_entry_type(EntryType::Directory);
            top.set_mode(0o750);
            top.set_size(0);
            copy.append_data(&mut top, "./", io::empty())?;
        }
        copy_attributes(&mut entry, &mut copy)?;
        let path = entry.path()?.into_owned();
        match entry.link_name()?.map(|target| target.into_owned()).filter(|_| entry.size() == 0) {
            Some(target) => copy.append_link(&mut header, path, target)?,
            None => copy.append_data(&mut header, path, &mut entry)?,
        }
        ration.set(PART_BYTES);
    }
    let mut padding = Vec::new();
    input.take(PART_BYTES).read_to_end(&mut padding)?;
    if is_first || padding.iter().any(|byte| *byte != 0) {
        return Err(io::Error::other("the archive of the command is empty, or is followed by further data"));
    }
    copy.into_inner()?.flush()
}

/// Passes on the pax records with the extended attributes of an entry. The crate `tar` cannot read records with line
/// breaks, such as the ACLs of GNU tar, so these are left out.
fn copy_attributes(
    entry: &mut tar::Entry<'_, impl Read>,
    copy: &mut tar::Builder<impl Write>,
) -> io::Result<()> {
    let mut attributes = Vec::new();
    for record in entry.pax_extensions()?.into_iter().flatten().flatten() {
        let Ok(key) = record.key() else { continue };
        if key.starts_with("SCHILY.xattr.") || key.starts_with("LIBARCHIVE.xattr.") {
            attributes.push((key, record.value_bytes()));
        }
    }
    copy.append_pax_extensions(attributes)
}

/// Returns a plain header for an entry, unless an import would reject that entry.
fn importable_header(entry: &mut tar::Entry<'_, impl Read>, owners: &str) -> io::Result<Header> {
    let mut extensions = entry.pax_extensions()?.into_iter().flatten().flatten();
    let is_sparse = extensions.any(|extension| extension.key_bytes().starts_with(b"GNU.sparse."));
    let old = entry.header();
    let kind = old.entry_type();
    let is_inside =
        |path: &Path| path.components().all(|name| matches!(name, Component::Normal(_) | Component::CurDir));
    let is_link = kind.is_hard_link() && entry.link_name()?.is_some_and(|target| is_inside(&target));
    if is_sparse
        || !is_inside(&entry.path()?)
        || !(kind.is_file() || kind.is_dir() || kind.is_symlink() || is_link)
    {
        let path = entry.path()?.display().to_string();
        return Err(io::Error::other(format!(
            "'{path:.200}' in the archive is sparse, special, or outside of the volume"
        )));
    }
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(entry.size());
    header.set_mode(old.mode()?);
    header.set_mtime(old.mtime()?);
    header.set_uid(old.uid()?);
    header.set_gid(old.gid()?);
    header.set_username(owners)?;
    header.set_groupname(owners)?;
    Ok(header)
}
