//! Layers with any content, and a registry that misbehaves on request.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use containerizer::image::Digest;
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use crate::agents::test_cluster::poll;

pub(super) struct TarLayer(Builder<Vec<u8>>);

impl TarLayer {
    pub(super) fn new() -> Self {
        Self(Builder::new(Vec::new()))
    }

    pub(super) fn busybox() -> Vec<u8> {
        let base = Self::new()
            .entry(EntryType::Directory, "bin", 0o755, b"")
            .entry(EntryType::Directory, "etc", 0o755, b"")
            .entry(EntryType::Regular, "bin/busybox", 0o755, &std::fs::read("/bin/busybox").unwrap())
            .entry(EntryType::Directory, "tmp", 0o1777, b"")
            .file("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n");
        let programs = super::shell("busybox --list");
        programs
            .lines()
            .filter(|name| *name != "busybox")
            .fold(base, |layer, name| layer.link(&format!("bin/{name}"), "busybox"))
            .finish()
    }

    /// Adds an extended header for the next entry.
    pub(super) fn extension(mut self, key: &str, value: &[u8]) -> Self {
        self.0.append_pax_extensions([(key, value)]).unwrap();
        self
    }

    /// Adds an entry without any check of its name. The content of a link is its target.
    pub(super) fn entry(mut self, kind: EntryType, name: &str, mode: u32, mut content: &[u8]) -> Self {
        let mut header = Header::new_ustar();
        match header.as_old_mut().name.get_mut(..name.len()) {
            Some(field) => field.copy_from_slice(name.as_bytes()),
            None => self = self.extension("path", name.as_bytes()),
        }
        if kind.is_symlink() || kind.is_hard_link() {
            header.set_link_name_literal(std::mem::take(&mut content)).unwrap();
        }
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    pub(super) fn file(self, name: &str, content: &str) -> Self {
        self.entry(EntryType::Regular, name, 0o644, content.as_bytes())
    }

    pub(super) fn link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, 0o777, target.as_bytes())
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

#[derive(Default)]
pub(super) struct Contents {
    /// Documents and layers by their digests; indexes also by the names of their images.
    pub(super) blobs: BTreeMap<String, Vec<u8>>,
    /// Heads of all requests, in lower case.
    pub(super) requests: Vec<String>,
    /// While set, downloads of large layers stop halfway. They break off afterwards.
    pub(super) stalls: bool,
    /// Failures that each affect the next request with a matching path.
    pub(super) faults: Vec<RegistryFault>,
}

#[derive(Clone)]
pub(super) struct RegistryFault {
    /// A part of the path.
    pub(super) path: String,
    /// The status of the response. Without one, the connection ends in the middle of the body.
    pub(super) status: Option<u16>,
}

/// A registry whose image `private` needs a token, for the user `a` with the password `b`.
#[derive(Clone)]
pub(super) struct FakeRegistry {
    pub(super) address: SocketAddr,
    contents: Arc<Mutex<Contents>>,
}

/// Reads a request. Returns its head in lower case, and its body.
pub(super) fn read_request(stream: impl Read) -> io::Result<(String, String)> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    let mut body = String::new();
    if !stream.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return Err(io::Error::other("the client tries TLS"));
    }
    while stream.read_line(&mut head)? > 2 {}
    head.make_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.take(length.unwrap_or(0)).read_to_string(&mut body)?;
    Ok((head, body))
}

impl FakeRegistry {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let registry = Self { address: listener.local_addr().unwrap(), contents: Arc::default() };
        let servers = std::iter::repeat(registry.clone());
        std::thread::spawn(move || {
            for (stream, server) in listener.incoming().flatten().zip(servers) {
                std::thread::spawn(move || server.serve(stream));
            }
        });
        registry
    }

    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap()
    }

    /// Returns the number of requests that contain a text.
    pub(super) fn requests(&self, text: &str) -> usize {
        self.contents().requests.iter().filter(|head| head.contains(text)).count()
    }

    fn store(&self, kind: &str, bytes: Vec<u8>) -> Value {
        let descriptor = json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": Digest::of(&bytes), "size": bytes.len()});
        self.contents().blobs.insert(Digest::of(&bytes).to_string(), bytes);
        descriptor
    }

    /// Stores an image behind an index that also lists another platform. Returns the digest of the index.
    pub(super) fn push(&self, name: &str, defaults: &Value, layers: &[Vec<u8>]) -> Digest {
        let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let rootfs = json!({"type": "layers", "diff_ids": Vec::from_iter(layers.iter().map(Digest::of))});
        let config =
            json!({"os": "linux", "architecture": architecture, "config": defaults, "rootfs": rootfs});
        let config = self.store("config.v1+json", config.to_string().into());
        let layers = Vec::from_iter(layers.iter().map(|layer| self.store("layer.v1.tar", layer.clone())));
        let manifest = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config, "layers": layers});
        let manifests = [("s390x", json!({})), (architecture, manifest)].map(|(architecture, manifest)| {
            let mut descriptor = self.store("manifest.v1+json", manifest.to_string().into());
            descriptor["platform"] = json!({"os": "linux", "architecture": architecture});
            descriptor
        });
        let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests}).to_string();
        self.store("index.v1+json", index.clone().into());
        self.contents().blobs.insert(name.to_owned(), index.clone().into());
        Digest::of(index)
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let (head, _) = read_request(&stream)?;
        self.contents().requests.push(head.clone());
        if head.starts_with("connect ") {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            return self.serve(stream);
        }
        // A request to a proxy has the whole URL.
        let target = head.split(' ').nth(1).unwrap();
        let path = target.strip_prefix("http://").map_or(target, |url| &url[url.find('/').unwrap()..]);
        let fault = self.contents().faults.extract_if(.., |fault| path.contains(&fault.path)).next();
        if let Some(status) = fault.as_ref().and_then(|fault| fault.status) {
            return write!(stream, "HTTP/1.1 {status} -\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n");
        }
        let key = path.trim_end_matches("/manifests/latest").rsplit('/').next().unwrap();
        let offset: Option<usize> =
            head.lines().find_map(|line| line.strip_prefix("range: bytes=")?.strip_suffix('-')?.parse().ok());
        let found = self.contents().blobs.get(key).cloned();
        let (status, body) = match found {
            _ if path.starts_with("/token") && head.contains("basic ytpi") => {
                (200, br#"{"token": "t"}"#.to_vec())
            }
            _ if path.contains("private") && !head.contains("bearer t") => (401, Vec::new()),
            Some(blob) => (if offset.is_some() { 206 } else { 200 }, blob[offset.unwrap_or(0)..].to_vec()),
            None if path == "/v2/" => (200, Vec::new()),
            None => (
                404,
                br#"{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}"#.to_vec(),
            ),
        };
        let document: Value = serde_json::from_slice(&body).unwrap_or_default();
        let kind = document["mediaType"].as_str().unwrap_or("application/json");
        let length = body.len();
        let own = self.address;
        write!(
            stream,
            "HTTP/1.1 {status} -\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n"
        )?;
        if status == 200 && path.contains("/manifests/") {
            write!(stream, "Docker-Content-Digest: {}\r\n", Digest::of(&body))?;
        }
        if status == 401 {
            write!(stream, "WWW-Authenticate: Bearer realm=\"http://{own}/token\",service=\"fake\"\r\n")?;
        }
        write!(stream, "\r\n")?;
        let stalls = self.contents().stalls && length > 100_000;
        stream.write_all(
            &body[..if head.starts_with("head ") {
                0
            } else if stalls || fault.is_some() {
                length / 2
            } else {
                length
            }],
        )?;
        poll("the test ends the stall", || (!stalls || !self.contents().stalls).then_some(()));
        Ok(())
    }
}
