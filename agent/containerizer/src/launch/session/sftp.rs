//! Serves version 3 of SFTP on the standard streams, for `scp`, `sftp` and editors.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions, ReadDir};
use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown, symlink,
};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use linux::own_files::reject_own_file;
use nix::fcntl::OFlag;
use nix::sys::stat::{Mode, utimes};
use nix::sys::time::TimeVal;
use russh_sftp::protocol::{self as sftp, FileAttributes, OpenFlags, Packet, SftpHandle, StatusCode};

/// Maximum size of a request, in bytes. Source: OpenSSH.
const MAX_PACKET_BYTES: u32 = 256 << 10;
/// Maximum size of the data in a response, in bytes.
const MAX_READ_BYTES: u32 = MAX_PACKET_BYTES - 1024;
/// Number of directory entries in a response.
const NAMES_PER_RESPONSE: usize = 100;

/// The open files of a client, by their handles. The limit of the process's descriptors bounds them.
#[derive(Default)]
struct FileServer {
    files: BTreeMap<SftpHandle, File>,
    directories: BTreeMap<SftpHandle, ReadDir>,
    last_handle: u64,
}

pub(super) fn serve() -> io::Result<()> {
    let mut server = FileServer::default();
    let mut input = io::stdin().lock();
    let mut output = io::stdout().lock();
    while !input.fill_buf()?.is_empty() {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length);
        if length > MAX_PACKET_BYTES {
            return Err(io::Error::other("the SFTP request is too large"));
        }
        let mut body = vec![0; length as usize];
        input.read_exact(&mut body)?;
        let request = Packet::try_from(&mut Bytes::from(body)).map_err(io::Error::other)?;
        let id = request.get_request_id();
        let response = server.respond(id, request).unwrap_or_else(|error| failure(id, &error));
        output.write_all(&Bytes::try_from(response).map_err(io::Error::other)?)?;
        output.flush()?;
    }
    Ok(())
}

impl FileServer {
    fn respond(&mut self, id: u32, request: Packet) -> io::Result<Packet> {
        let describe = |metadata: Metadata| Packet::Attrs(sftp::Attrs { id, attrs: attributes(&metadata) });
        let name = |path: PathBuf| {
            Packet::Name(sftp::Name { id, files: vec![sftp::File::dummy(path.to_string_lossy())] })
        };
        match request {
            Packet::Init(_) => Ok(Packet::Version(sftp::Version::new())),
            Packet::Open(request) => {
                let handle = self.new_handle();
                self.files.insert(handle.clone(), reject_own_file(open(&request)?)?);
                Ok(Packet::Handle(sftp::Handle { id, handle }))
            }
            Packet::OpenDir(request) => {
                let handle = self.new_handle();
                self.directories.insert(handle.clone(), fs::read_dir(request.path)?);
                Ok(Packet::Handle(sftp::Handle { id, handle }))
            }
            Packet::Read(request) => self.read(&request),
            Packet::ReadDir(request) => self.list(&request),
            Packet::Stat(request) => fs::metadata(request.path).map(describe),
            Packet::Lstat(request) => fs::symlink_metadata(request.path).map(describe),
            Packet::Fstat(request) => self.file(&request.handle)?.metadata().map(describe),
            Packet::RealPath(request) => resolve(&Path::new(".").join(request.path)).map(name),
            Packet::ReadLink(request) => fs::read_link(request.path).map(name),
            other => self.change(other).map(|()| Packet::status(id, StatusCode::Ok, "", "en")),
        }
    }

    /// Carries out a request whose response is only a status.
    fn change(&mut self, request: Packet) -> io::Result<()> {
        match request {
            Packet::Close(request) => {
                self.directories.remove(&request.handle);
                // NFS may report a full disk only now.
                Ok(self.files.remove(&request.handle).map_or(Ok(()), nix::unistd::close)?)
            }
            Packet::Write(request) => self.file(&request.handle)?.write_all_at(&request.data, request.offset),
            Packet::SetStat(request) => {
                let file = File::from(nix::fcntl::open(request.path.as_str(), OFlag::O_PATH, Mode::empty())?);
                set_attributes(&reject_own_file(file)?, &request.attrs)
            }
            Packet::FSetStat(mut request) => {
                let file = self.file(&request.handle)?;
                // The file may be read-only, except through this descriptor.
                if let Some(size) = request.attrs.size.take() {
                    file.set_len(size)?;
                }
                set_attributes(file, &request.attrs)
            }
            Packet::MkDir(request) => {
                DirBuilder::new().mode(request.attrs.permissions.unwrap_or(0o777)).create(request.path)
            }
            Packet::Remove(request) => fs::remove_file(request.filename),
            Packet::RmDir(request) => fs::remove_dir(request.path),
            Packet::Rename(request) => fs::rename(request.oldpath, request.newpath),
            // Clients follow OpenSSH, which has swapped the two fields of the specification.
            Packet::Symlink(request) => symlink(request.linkpath, request.targetpath),
            _ => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn new_handle(&mut self) -> SftpHandle {
        self.last_handle += 1;
        self.last_handle.to_string().into()
    }

    fn file(&self, handle: &SftpHandle) -> io::Result<&File> {
        Ok(self.files.get(handle).ok_or(ErrorKind::InvalidInput)?)
    }

    fn read(&self, request: &sftp::Read) -> io::Result<Packet> {
        let mut data = vec![0; request.len.min(MAX_READ_BYTES) as usize];
        let count = self.file(&request.handle)?.read_at(&mut data, request.offset)?;
        if count == 0 {
            return Ok(Packet::error(request.id, StatusCode::Eof));
        }
        data.truncate(count);
        Ok(Packet::Data(sftp::Data { id: request.id, data }))
    }

    fn list(&mut self, request: &sftp::ReadDir) -> io::Result<Packet> {
        let entries = self.directories.get_mut(&request.handle).ok_or(ErrorKind::InvalidInput)?;
        let mut files = Vec::new();
        for entry in entries.take(NAMES_PER_RESPONSE) {
            let entry = entry?;
            // Attributes are optional, and the file may have been removed by now.
            let known = entry.metadata().map(|metadata| attributes(&metadata)).unwrap_or_default();
            files.push(sftp::File::new(entry.file_name().to_string_lossy(), known));
        }
        if files.is_empty() {
            return Ok(Packet::error(request.id, StatusCode::Eof));
        }
        Ok(Packet::Name(sftp::Name { id: request.id, files }))
    }
}

fn open(request: &sftp::Open) -> io::Result<File> {
    // The standard library rejects this combination, which clients use.
    let flags = if request.pflags.contains(OpenFlags::TRUNCATE) {
        request.pflags - OpenFlags::APPEND
    } else {
        request.pflags
    };
    OpenOptions::from(flags).mode(request.attrs.permissions.unwrap_or(0o666)).open(&request.filename)
}

/// Returns an absolute path without links. Its last part need not exist: `scp -r` resolves a directory before it creates it.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(path).or_else(|error| {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(error)?;
        Ok(fs::canonicalize(parent)?.join(name))
    })
}

fn attributes(metadata: &Metadata) -> FileAttributes {
    // The library's conversion describes devices and pipes as regular files.
    FileAttributes { permissions: Some(metadata.mode()), ..FileAttributes::from(metadata) }
}

fn set_attributes(file: &File, wanted: &FileAttributes) -> io::Result<()> {
    let path = &PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    if let Some(size) = wanted.size {
        OpenOptions::new().write(true).open(path)?.set_len(size)?;
    }
    if let Some(mode) = wanted.permissions {
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    if let Some((accessed, modified)) = wanted.atime.zip(wanted.mtime) {
        utimes(path, &TimeVal::new(accessed.into(), 0), &TimeVal::new(modified.into(), 0))?;
    }
    if wanted.uid.is_some() {
        chown(path, wanted.uid, wanted.gid)?;
    }
    Ok(())
}

fn failure(id: u32, error: &io::Error) -> Packet {
    let code = match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => StatusCode::NoSuchFile,
        ErrorKind::PermissionDenied => StatusCode::PermissionDenied,
        ErrorKind::Unsupported => StatusCode::OpUnsupported,
        _ => StatusCode::Failure,
    };
    Packet::status(id, code, &error.to_string(), "en")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_reaches_neither_the_program_nor_the_memory_of_the_server() {
        let mut server = FileServer::default();
        for path in ["/proc/self/exe", "/proc/self/mem"] {
            let open = sftp::Open {
                id: 1,
                filename: path.to_owned(),
                pflags: OpenFlags::READ,
                attrs: FileAttributes::empty(),
            };
            let change = sftp::SetStat { id: 1, path: path.to_owned(), attrs: FileAttributes::empty() };
            for request in [Packet::Open(open), Packet::SetStat(change)] {
                assert_eq!(
                    server.respond(1, request).unwrap_err().kind(),
                    ErrorKind::PermissionDenied,
                    "{path}"
                );
            }
        }
    }
}
