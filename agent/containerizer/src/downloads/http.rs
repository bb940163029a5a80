//! Blocking HTTP clients: for registries, and for daemons with a Unix socket.

use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use net_client::blocking::{HttpOptions, Timeouts};
use net_client::services::{ServiceClient, ServiceOptions};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket};
use nix::unistd::setfsuid;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::unversioned::resolver::Resolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};

use super::min_rate::MinRate;
use super::retry::Trouble;
use crate::host::namespace::NOBODY;

/// Maximum size of a document that is read into memory, in bytes. Source: twice the limit of registries for manifests.
pub(crate) const MAX_DOCUMENT_BYTES: u64 = 8 << 20;
/// Maximum length of an error message of a server, in characters.
const MAX_ERROR_CHARS: usize = 500;

/// The body of a failed request. Each kind of server has its own field for the message.
#[derive(Default, Deserialize)]
struct FailureBody {
    /// Set by Docker, and within the `errors` of a registry.
    message: Option<String>,
    errors: Option<Vec<Self>>,
    /// Set by the token server of a registry. Other servers put any JSON there.
    details: Option<serde_json::Value>,
    #[serde(rename = "Err")]
    of_plugin: Option<String>,
}

/// A response with any status.
pub(crate) struct Reply(http::Response<ureq::Body>);

impl Reply {
    pub(crate) fn status(&self) -> u16 {
        self.0.status().as_u16()
    }

    /// Returns the challenge of a refusal. A server may send a line for each scheme, of which `Bearer` is preferred.
    pub(crate) fn challenge(&self) -> Option<&str> {
        if self.status() != 401 {
            return None;
        }
        let lines = self.0.headers().get_all("www-authenticate");
        let is_bearer =
            |line: &str| line.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer "));
        lines.into_iter().filter_map(|line| line.to_str().ok()).min_by_key(|line| !is_bearer(line))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    /// Returns the URL that has responded, after all redirects.
    pub(crate) fn url(&self) -> &http::Uri {
        ureq::ResponseExt::get_uri(&self.0)
    }

    pub(crate) fn into_reader(self) -> impl Read + Send + 'static {
        self.0.into_body().into_reader()
    }

    /// Returns the body as JSON, or null if it is empty.
    pub(crate) fn json(self) -> io::Result<Value> {
        self.decode()
    }

    /// Decodes the body as JSON. An empty body gives the default value.
    pub(crate) fn decode<T: DeserializeOwned + Default>(self) -> io::Result<T> {
        let bytes = read_document(MinRate::new(self.into_reader()))?;
        Ok(if bytes.is_empty() { T::default() } else { serde_json::from_slice(&bytes)? })
    }

    /// Turns the response of an overloaded or failing server into a passing error.
    pub(crate) fn unless_busy(self) -> io::Result<Self> {
        match Trouble::of_response(self.0.status(), self.0.headers()) {
            Some(trouble) => self.success().map_err(|error| trouble.error(error)),
            None => Ok(self),
        }
    }

    /// Turns a failure into an error with the message of a registry, Docker or a volume plugin.
    pub(crate) fn success(self) -> io::Result<Self> {
        let status = self.0.status();
        let kind = match status.as_u16() {
            200..300 => return Ok(self),
            404 => io::ErrorKind::NotFound,
            401 | 403 => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        let body: FailureBody = self.decode().unwrap_or_default();
        let of_registry = body.errors.into_iter().flatten().next().and_then(|error| error.message);
        let of_token_server = body.details.and_then(|details| details.as_str().map(str::to_owned));
        let message = body.message.or(of_registry).or(of_token_server).or(body.of_plugin);
        let message: String =
            message.as_deref().unwrap_or("the request has failed").chars().take(MAX_ERROR_CHARS).collect();
        Err(io::Error::new(kind, format!("{message} ({status})")))
    }
}

/// Reads at most [`MAX_DOCUMENT_BYTES`]; more is an error.
pub(crate) fn read_document(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match reader.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut bytes)? as u64 {
        ..=MAX_DOCUMENT_BYTES => Ok(bytes),
        _ => Err(io::Error::other(format!("the document is larger than {MAX_DOCUMENT_BYTES} bytes"))),
    }
}

/// Escapes a value for the query of a URL.
pub(crate) fn escape(value: &str) -> String {
    let escape = |byte: u8| {
        let is_safe = byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if is_safe { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };
    value.bytes().map(escape).collect()
}

/// The part of a response that a request asks for.
#[derive(Clone, Copy)]
pub(crate) enum Fetch {
    Content,
    Headers,
}

/// Client for servers that a framework names.
pub(crate) struct WebClient(ServiceClient);

impl WebClient {
    /// Creates a client with the proxies and the certificates of the agent. It accepts any certificate of `unverified_host`.
    pub(crate) fn new(
        stall_timeout: Duration,
        unverified_host: Option<String>,
        resolver: impl Resolver,
    ) -> Self {
        let options = ServiceOptions::new(Timeouts::Stall(stall_timeout));
        Self(ServiceOptions { unverified_host, ..options }.client_with_resolver(resolver))
    }

    /// Sends a request and follows redirects. Other servers get no `Authorization`.
    pub(crate) fn get(&self, url: &str, headers: &[(&str, &str)]) -> io::Result<Reply> {
        self.send(Fetch::Content, url, headers)
    }

    /// Like [`Self::get`], but may omit the body.
    pub(crate) fn send(&self, fetch: Fetch, url: &str, headers: &[(&str, &str)]) -> io::Result<Reply> {
        let request = match fetch {
            Fetch::Content => http::Request::get(url),
            Fetch::Headers => http::Request::head(url),
        };
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(()).map_err(io::Error::other)?;
        // The URL may lead to a daemon of this host, which takes the owner of a socket for its administrator if that is root.
        let own = setfsuid(NOBODY.into());
        crate::host::rootless::stay_visible();
        let response = self.0.fetch(request);
        setfsuid(own);
        crate::host::rootless::stay_visible();
        response.map(Reply).map_err(ureq::Error::into_io)
    }
}

/// Connects to a Unix socket. The timeout applies to the connection and to each read and write.
pub(crate) fn connect_unix(path: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let stream =
        UnixStream::from(socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?);
    stream.set_write_timeout(Some(timeout))?;
    stream.set_read_timeout(Some(timeout))?;
    let address = UnixAddr::new(path)?;
    uninterrupted(|| Ok(connect(stream.as_raw_fd(), &address)?)).map_err(|error| {
        io::Error::new(io::ErrorKind::NotConnected, format!("cannot connect to {}: {error}", path.display()))
    })?;
    Ok(stream)
}

/// Repeats a call on a socket with a timeout, which the kernel does not restart after a signal.
fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the daemon does not respond"));
            }
            result => return result,
        }
    }
}

/// Client for a daemon with a Unix socket.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct SocketClient {
    pub(crate) socket: PathBuf,
    /// Longest time for which the daemon may be silent.
    pub(crate) timeout: Duration,
}

impl SocketClient {
    /// Sends a JSON document, unless it is null. A response that reports a failure is an error.
    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> io::Result<Reply> {
        let client = HttpOptions::new(Timeouts::OfConnector).agent_with_connector(self.clone());
        let request = http::Request::builder().method(method).uri(format!("http://127.0.0.1{path}"));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let response = match method {
            "POST" => {
                let body = if body.is_null() { String::new() } else { body.to_string() };
                client.run(
                    request
                        .header("content-type", "application/json")
                        .body(body)
                        .map_err(io::Error::other)?,
                )
            }
            _ => client.run(request.body(()).map_err(io::Error::other)?),
        };
        Reply(response.map_err(ureq::Error::into_io)?).success()
    }

    pub(crate) fn get(&self, path: &str) -> io::Result<Value> {
        self.send("GET", path, &[], &Value::Null)?.json()
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> io::Result<Value> {
        self.send("POST", path, &[], body)?.json()
    }
}

impl Connector for SocketClient {
    type Out = SocketTransport;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(SocketTransport { stream: connect_unix(&self.socket, self.timeout)?, buffers }))
    }
}

/// A connection for one request.
#[derive(Debug)]
pub(crate) struct SocketTransport {
    stream: UnixStream,
    buffers: LazyBuffers,
}

impl Transport for SocketTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        let count = uninterrupted(|| self.stream.read(self.buffers.input_append_buf()))?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        false
    }
}
