//! The certificates of a copy. They are files in memory, so no private key reaches the disk of an agent.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;

use api::ingress::CertificateBundle;
use libactor::Time;
use protocol::TeamName;

use super::limits::{MAX_CERTIFICATE_CHECKS, REJECTION_PAUSE};
use super::process::{ProxyError, check, in_memory};
use super::sockets::make_inheritable;

/// The name in the certificate for clients that ask for an unknown host. No team's certificate may serve them.
const UNKNOWN_HOST: &str = "unknown.invalid";

/// A file that HAProxy can open.
pub(super) struct InheritedFile {
    pub(super) text: String,
    file: File,
}

impl InheritedFile {
    pub(super) fn new(text: String) -> io::Result<Self> {
        let file = in_memory(&text)?;
        make_inheritable(&file)?;
        Ok(Self { text, file })
    }

    pub(super) fn path(&self) -> String {
        format!("/proc/self/fd/{}", self.file.as_raw_fd())
    }
}

/// A text that HAProxy has not checked yet.
struct NewCertificate<'a> {
    file: Arc<InheritedFile>,
    names: Vec<&'a str>,
    /// Absent if this copy serves none of the names.
    team: Option<&'a TeamName>,
}

/// The certificates that HAProxy accepts, by their names.
pub(super) struct KeyFiles {
    /// Names with the same text share a file.
    files: BTreeMap<String, Arc<InheritedFile>>,
    placeholder: InheritedFile,
    list: InheritedFile,
    /// Increases when a file changes. The paths alone do not show that, because descriptors are reused.
    generation: u64,
    /// The texts that HAProxy has rejected, by their names.
    pub(super) rejected: BTreeMap<String, String>,
    /// The time of each team's last rejection, while certificates wait for their checks.
    rejected_at: BTreeMap<Option<TeamName>, Time>,
    has_unchecked: bool,
    pub(super) revision: Option<u64>,
}

/// Lets HAProxy load some files. One file that it cannot load would prevent the reloads for all teams.
pub(super) fn check_files(program: &str, paths: &[String]) -> Result<(), ProxyError> {
    let list = InheritedFile::new(paths.join("\n") + "\n")?;
    check(program, &format!("frontend check\n  bind 127.0.0.1:1 ssl crt-list {}\n", list.path()))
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
            rejected_at: BTreeMap::new(),
            has_unchecked: false,
            revision: None,
        })
    }

    /// Adopts the usable certificates of a bundle. The other names retain their previous ones. `teams` has the
    /// owners of the names. If the checks of one call do not suffice, the next call continues.
    pub(super) fn update(
        &mut self,
        bundle: &CertificateBundle,
        teams: &BTreeMap<String, TeamName>,
        now: Time,
        check: impl FnMut(&[String]) -> Result<(), ProxyError>,
    ) -> Result<(), ProxyError> {
        if self.revision == Some(bundle.revision) && !self.has_unchecked {
            return Ok(());
        }
        self.rejected.retain(|name, text| bundle.entries.get(name).and_then(Option::as_ref) == Some(&*text));
        let mut waiting = self.new_certificates(bundle, teams)?;
        self.has_unchecked = !waiting.is_empty();
        self.rejected_at.retain(|_, at| self.has_unchecked || now < *at + REJECTION_PAUSE);
        let rejected_at = |new: &NewCertificate<'_>| self.rejected_at.get(&new.team.cloned()).copied();
        waiting.retain(|new| rejected_at(new).is_none_or(|at| now >= at + REJECTION_PAUSE));
        waiting.sort_by_cached_key(rejected_at);
        self.check_in_order(waiting, now, check)?;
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

    /// Returns each text of a bundle once that some name neither uses nor has been refused.
    fn new_certificates<'a>(
        &self,
        bundle: &'a CertificateBundle,
        teams: &'a BTreeMap<String, TeamName>,
    ) -> io::Result<Vec<NewCertificate<'a>>> {
        let mut by_text: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, text) in &bundle.entries {
            let Some(text) = text else { continue };
            if !self.rejected.contains_key(name) && self.text(name) != Some(text) {
                by_text.entry(text).or_default().push(name);
            }
        }
        let mut found = Vec::new();
        for (text, names) in by_text {
            let team = names.iter().find_map(|name| teams.get(*name));
            found.push(NewCertificate { file: Arc::new(InheritedFile::new(text.to_owned())?), names, team });
        }
        Ok(found)
    }

    /// Checks all certificates at once, and bisects after a failure. A rejection ends the turn of its team.
    fn check_in_order(
        &mut self,
        mut waiting: Vec<NewCertificate<'_>>,
        now: Time,
        mut check: impl FnMut(&[String]) -> Result<(), ProxyError>,
    ) -> Result<(), ProxyError> {
        let mut count = waiting.len();
        for _ in 0..MAX_CERTIFICATE_CHECKS {
            let paths: Vec<String> = waiting.iter().take(count).map(|new| new.file.path()).collect();
            if paths.is_empty() {
                break;
            }
            count = paths.len().div_ceil(2);
            match check(&paths) {
                Ok(()) => {
                    for NewCertificate { file, names, .. } in waiting.drain(..paths.len()) {
                        self.files.extend(names.into_iter().map(|name| (name.to_owned(), file.clone())));
                    }
                    self.generation += 1;
                }
                Err(ProxyError::Rejected(reason)) if paths.len() == 1 => {
                    let NewCertificate { file, names, team } = waiting.remove(0);
                    tracing::warn!(name = names[0], reason, "certificate rejected");
                    self.rejected.extend(names.into_iter().map(|name| (name.to_owned(), file.text.clone())));
                    self.rejected_at.insert(team.cloned(), now);
                    waiting.retain(|new| new.team != team);
                    count = waiting.len();
                }
                Err(ProxyError::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the certificate and the key that a name uses.
    pub(super) fn text(&self, name: &str) -> Option<&String> {
        self.files.get(name).map(|file| &file.text)
    }

    /// Returns the end of the line `bind` for all host names.
    pub(super) fn for_sites(&self) -> String {
        format!(" ssl crt-list {} alpn h2,http/1.1 # generation {}", self.list.path(), self.generation)
    }

    /// Returns the end of the line `bind` for a service port with TLS.
    pub(super) fn for_port(&self, port: u16) -> String {
        let file = self.files.get(&super::port_certificate_name(port)).map_or(&self.placeholder, Arc::as_ref);
        format!(" ssl crt {} # generation {}", file.path(), self.generation)
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.files.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one round in which HAProxy rejects the texts that start with `bad`. Returns the number of its runs.
    fn round(keys: &mut KeyFiles, entries: &[(String, String)], now: Time) -> usize {
        let team = |name: &String| name.rsplit('.').next().unwrap().parse().unwrap();
        let teams = entries.iter().map(|(name, _)| (name.clone(), team(name))).collect();
        let entries = entries.iter().map(|(name, text)| (name.clone(), Some(text.clone()))).collect();
        let mut runs = 0;
        let check = |paths: &[String]| {
            runs += 1;
            let is_bad = |path| std::fs::read_to_string(path).unwrap().starts_with("bad");
            if paths.iter().any(is_bad) { Err(ProxyError::Rejected(String::new())) } else { Ok(()) }
        };
        keys.update(&CertificateBundle { entries, ..CertificateBundle::default() }, &teams, now, check)
            .unwrap();
        runs
    }

    #[test]
    fn text_of_many_names_is_checked_once() {
        let mut keys = KeyFiles::new().unwrap();
        let entries: Vec<_> = (0..1000).map(|number| (format!("{number}.eve"), "bad".to_owned())).collect();
        assert_eq!(round(&mut keys, &entries, Time::default()), 1);
        assert_eq!(keys.rejected.len(), 1000);
        assert_eq!(round(&mut keys, &entries, Time::default() + REJECTION_PAUSE), 0);
    }

    #[test]
    fn rejected_certificates_delay_only_their_own_team() {
        let mut keys = KeyFiles::new().unwrap();
        let mut entries: Vec<_> =
            (0..100).map(|number| (format!("{number}.eve"), format!("bad{number}"))).collect();
        entries.extend(["shop.bob", "shop.eve"].map(|name| (name.to_owned(), format!("good {name}"))));
        let mut now = Time::default();
        assert!(round(&mut keys, &entries, now) <= MAX_CERTIFICATE_CHECKS);
        assert_eq!(keys.names(), ["shop.bob".to_owned()].into());
        assert_eq!(round(&mut keys, &entries, now), 0);
        for _ in 0..100 {
            now = now + REJECTION_PAUSE;
            round(&mut keys, &entries, now);
        }
        assert_eq!([keys.names().len(), keys.rejected.len()], [2, 100]);
    }
}
