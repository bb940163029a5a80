//! The extended attributes of files, which include their ACLs and capabilities, and their form in an archive.
//!
//! GNU tar stores an attribute as a pax record `SCHILY.xattr.NAME`. The crate `tar` cannot read such a record if it has
//! a line break, so these attributes get the encoded form of libarchive, `LIBARCHIVE.xattr.NAME`.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use rustix::buffer::spare_capacity;
use rustix::fs::{XattrFlags, getxattr, listxattr, setxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use tar::{Builder, Entry, PaxExtension};

use super::invalid;
use crate::host::acl::FileAcl;

/// Maximum size of a value, and of all names of a file, in bytes. Source: Linux.
const MAX_VALUE_BYTES: usize = 64 << 10;
/// Maximum size of all attributes of a file, in bytes. Encoded, they fit into the headers that an import accepts.
const MAX_TOTAL_BYTES: usize = 1 << 20;
const PLAIN_PREFIX: &str = "SCHILY.xattr.";
const ENCODED_PREFIX: &str = "LIBARCHIVE.xattr.";
const CAPABILITY: &[u8] = b"security.capability";
/// Position of the root user in a capability that applies only within a user namespace. Source: `linux/capability.h`.
const CAPABILITY_ROOT: std::ops::Range<usize> = 20..24;

#[derive(Clone, Copy, PartialEq, Eq)]
enum AttributeKind {
    User,
    Acl,
    Capability,
    /// Only root can read and write such an attribute.
    Trusted,
}

impl AttributeKind {
    /// Returns `None` for the attributes that belong to the host: those of the agent, of the file system, and of
    /// security modules such as SELinux.
    fn of(name: &[u8]) -> Option<Self> {
        let starts_with = |prefix: &str| name.starts_with(prefix.as_bytes());
        if ["user.meseta.", "trusted.meseta.", "trusted.SGI_"].into_iter().any(starts_with) {
            None
        } else if starts_with("user.") {
            Some(Self::User)
        } else if starts_with("system.posix_acl_") {
            Some(Self::Acl)
        } else if starts_with("trusted.") {
            Some(Self::Trusted)
        } else {
            (name == CAPABILITY).then_some(Self::Capability)
        }
    }
}

/// The values of a file's attributes by their names, without those that belong to the host.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct FileAttributes(BTreeMap<Vec<u8>, Vec<u8>>);

/// Returns a path to this very file. The calls for attributes reject a descriptor that only locates its file.
fn magic_link(file: impl AsFd) -> String {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())
}

impl FileAttributes {
    pub(super) fn read(file: impl AsFd, reads_as_root: bool) -> io::Result<Self> {
        let path = magic_link(&file);
        let mut attributes = BTreeMap::new();
        let mut names = Vec::with_capacity(MAX_VALUE_BYTES);
        match listxattr(&path, spare_capacity(&mut names)) {
            Ok(0) | Err(Errno::NOTSUP) => return Ok(Self(attributes)),
            listed => listed?,
        };
        let mut value = vec![0; MAX_VALUE_BYTES];
        let mut total_bytes = 0;
        for name in names.split(|byte| *byte == 0) {
            let Some(kind) = AttributeKind::of(name) else { continue };
            if kind == AttributeKind::Trusted && !reads_as_root {
                return Err(invalid("it has a trusted attribute, which only an administrator can export"));
            }
            let length = match getxattr(&path, name, &mut value[..]) {
                // A task has removed the attribute meanwhile.
                Err(Errno::NODATA) => continue,
                length => length?,
            };
            total_bytes += name.len() + length;
            if total_bytes > MAX_TOTAL_BYTES {
                return Err(invalid("its extended attributes are too large"));
            }
            attributes.insert(name.to_vec(), value[..length].to_vec());
        }
        Ok(Self(attributes))
    }

    /// Sets the attributes of a file that has its final owner: a new owner would remove the capabilities.
    pub(super) fn apply(&self, file: impl AsFd) -> io::Result<()> {
        // In this order, an ACL cannot take away the permission that the `user` attributes need.
        for (name, value) in self.0.iter().rev() {
            setxattr(magic_link(&file), &name[..], value, XattrFlags::empty()).map_err(|error| {
                invalid(&format!(
                    "cannot set its attribute '{:.100}': {error}",
                    name.escape_ascii().to_string()
                ))
            })?;
        }
        Ok(())
    }

    /// Appends the attributes to an archive, for the entry that follows.
    pub(super) fn append_to(&self, archive: &mut Builder<impl Write>) -> io::Result<()> {
        let mut records = Vec::new();
        for (name, value) in &self.0 {
            let escaped = escape(name);
            if escaped.as_bytes() == name && !value.contains(&b'\n') {
                records.push((format!("{PLAIN_PREFIX}{escaped}"), value.clone()));
            } else {
                records.push((format!("{ENCODED_PREFIX}{escaped}"), STANDARD_NO_PAD.encode(value).into()));
            }
        }
        archive.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), &value[..])))
    }

    /// Returns the attributes of an entry of an archive. Other programs write records with line breaks, such as the ACLs
    /// of GNU tar, so an unreadable record is an error only if the import `is_exact`.
    pub(super) fn of_entry(entry: &mut Entry<'_, impl Read>, is_exact: bool) -> io::Result<Self> {
        let mut attributes = BTreeMap::new();
        for record in entry.pax_extensions()?.into_iter().flatten() {
            match record.and_then(|record| decode_record(&record)) {
                Ok(attribute) => attributes.extend(attribute),
                Err(_) if is_exact => return Err(invalid("its pax header cannot be read")),
                Err(_) => {}
            }
        }
        attributes.retain(|name, _| AttributeKind::of(name).is_some());
        Ok(Self(attributes))
    }

    /// Replaces the IDs of users and groups in ACLs and capabilities.
    pub(super) fn map_ids(&mut self, map: impl Fn(u32) -> u32) {
        for (name, value) in &mut self.0 {
            if AttributeKind::of(name) == Some(AttributeKind::Acl) {
                *value = FileAcl::decode(value).map_ids(&map).encode();
            } else if name == CAPABILITY
                && let Some(root) = capability_root(value)
            {
                value[CAPABILITY_ROOT].copy_from_slice(&map(root).to_le_bytes());
            }
        }
    }

    /// Removes the attributes that need the rights of a user for whom `may_act_as` is false. Returns whether there were any.
    pub(super) fn remove_privileged(&mut self, may_act_as: impl Fn(u32) -> bool) -> bool {
        let count = self.0.len();
        self.0.retain(|name, value| match AttributeKind::of(name) {
            Some(AttributeKind::User | AttributeKind::Acl) => true,
            Some(AttributeKind::Capability) => may_act_as(capability_root(value).unwrap_or(0)),
            Some(AttributeKind::Trusted) | None => may_act_as(0),
        });
        self.0.len() < count
    }
}

/// Returns the name and the value of an attribute, if a pax record has one.
fn decode_record(record: &PaxExtension<'_>) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
    if let Some(name) = record.key_bytes().strip_prefix(PLAIN_PREFIX.as_bytes()) {
        return Ok(Some((name.to_vec(), record.value_bytes().to_vec())));
    }
    let Some(name) = record.key_bytes().strip_prefix(ENCODED_PREFIX.as_bytes()) else { return Ok(None) };
    let encoded = record.value().map_err(io::Error::other)?.trim_end_matches('=');
    let value = STANDARD_NO_PAD.decode(encoded).map_err(io::Error::other)?;
    Ok(Some((unescape(name).ok_or(io::ErrorKind::InvalidData)?, value)))
}

fn capability_root(value: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(value.get(CAPABILITY_ROOT)?.try_into().ok()?))
}

/// Writes the bytes that the key of a pax record cannot have as `%XX`.
fn escape(name: &[u8]) -> String {
    let mut escaped = String::new();
    for byte in name {
        if byte.is_ascii_graphic() && !b"%=".contains(byte) {
            escaped.push(char::from(*byte));
        } else {
            escaped += &format!("%{byte:02X}");
        }
    }
    escaped
}

fn unescape(escaped: &[u8]) -> Option<Vec<u8>> {
    let mut parts = escaped.split(|byte| *byte == b'%');
    let mut name = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        name.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?);
        name.extend(rest);
    }
    Some(name)
}
