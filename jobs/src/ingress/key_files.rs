//! The certificates of a copy. They are files in memory, so no private key reaches the disk of an agent.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use api::ingress::CertificateBundle;

use super::process::{ProxyError, check, in_memory};
use super::sockets::make_inheritable;

/// The name in the certificate for clients that ask for an unknown host. No team's certificate may serve them.
const UNKNOWN_HOST: &str = "unknown.invalid";

/// A file that HAProxy can open.
struct InheritedFile {
    text: String,
    file: File,
}

impl InheritedFile {
    fn new(text: String) -> io::Result<Self> {
        let file = in_memory(&text)?;
        make_inheritable(&file)?;
        Ok(Self { text, file })
    }

    fn path(&self) -> String {
        format!("/proc/self/fd/{}", self.file.as_raw_fd())
    }
}

/// The certificates that HAProxy accepts, by their names.
pub(super) struct KeyFiles {
    files: BTreeMap<String, InheritedFile>,
    placeholder: InheritedFile,
    list: InheritedFile,
    /// Increases when a file changes. The paths alone do not show that, because descriptors are reused.
    generation: u64,
    /// The texts that HAProxy has rejected, by their names.
    pub(super) rejected: BTreeMap<String, String>,
    pub(super) revision: Option<u64>,
}

/// Returns the paths of the files that HAProxy cannot load. One such file would prevent the reloads for all teams.
fn unusable(program: &str, paths: &[String]) -> Result<Vec<String>, ProxyError> {
    if paths.is_empty() {
        return Ok(Vec::new());
    }
    let list = InheritedFile::new(paths.join("\n") + "\n")?;
    match check(program, &format!("frontend check\n  bind 127.0.0.1:1 ssl crt-list {}\n", list.path())) {
        Ok(()) => Ok(Vec::new()),
        Err(ProxyError::Rejected(reason)) if paths.len() == 1 => {
            tracing::warn!(reason, "certificate rejected");
            Ok(paths.to_vec())
        }
        Err(ProxyError::Rejected(_)) => {
            let (first, second) = paths.split_at(paths.len() / 2);
            Ok([unusable(program, first)?, unusable(program, second)?].concat())
        }
        Err(error) => Err(error),
    }
}

impl KeyFiles {
    pub(super) fn new() -> io::Result<Self> {
        let own = rcgen::generate_simple_self_signed([UNKNOWN_HOST.to_owned()]).map_err(io::Error::other)?;
        let placeholder = InheritedFile::new(own.cert.pem() + &own.signing_key.serialize_pem())?;
        let list = InheritedFile::new(placeholder.path() + "\n")?;
        Ok(Self {
            files: BTreeMap::new(),
            placeholder,
            list,
            generation: 0,
            rejected: BTreeMap::new(),
            revision: None,
        })
    }

    /// Adopts the usable certificates of a bundle. The other names retain their previous ones.
    pub(super) fn update(&mut self, program: &str, bundle: &CertificateBundle) -> Result<(), ProxyError> {
        if self.revision == Some(bundle.revision) {
            return Ok(());
        }
        self.rejected.retain(|name, text| bundle.entries.get(name).and_then(Option::as_ref) == Some(&*text));
        let mut changed = BTreeMap::new();
        for (name, text) in &bundle.entries {
            let Some(text) = text else { continue };
            if !self.rejected.contains_key(name) && self.files.get(name).is_none_or(|file| file.text != *text)
            {
                changed.insert(name.clone(), InheritedFile::new(text.clone())?);
            }
        }
        let rejected = unusable(program, &changed.values().map(InheritedFile::path).collect::<Vec<_>>())?;
        for (name, file) in changed {
            if rejected.contains(&file.path()) {
                self.rejected.insert(name, file.text);
            } else {
                self.files.insert(name, file);
                self.generation += 1;
            }
        }
        self.files.retain(|name, _| bundle.entries.contains_key(name));
        // Each line names its host, so a certificate with further names cannot capture the clients of another team.
        let mut list = self.placeholder.path() + "\n";
        let of_hosts = self.files.iter().filter(|(name, _)| !name.starts_with(':'));
        list.extend(of_hosts.map(|(host, file)| format!("{} {host}\n", file.path())));
        if list != self.list.text {
            self.list = InheritedFile::new(list)?;
            self.generation += 1;
        }
        self.revision = Some(bundle.revision);
        Ok(())
    }

    /// Returns the end of the line `bind` for all host names.
    pub(super) fn for_sites(&self) -> String {
        format!(" ssl crt-list {} alpn h2,http/1.1 # generation {}", self.list.path(), self.generation)
    }

    /// Returns the end of the line `bind` for a service port with TLS.
    pub(super) fn for_port(&self, port: u16) -> String {
        let file = self.files.get(&super::port_certificate_name(port)).unwrap_or(&self.placeholder);
        format!(" ssl crt {} # generation {}", file.path(), self.generation)
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.files.keys().cloned().collect()
    }
}
