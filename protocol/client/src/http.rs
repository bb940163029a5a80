//! HTTP requests to masters and agents.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::oneshot;
use ureq::config::ConfigBuilder;
use ureq::http::header;
use ureq::typestate::{AgentScope, WithBody, WithoutBody};
use ureq::{Body, Error, RequestBuilder, Timeout};

use super::login::{self, Server};

/// Time to look up a master's name and to connect to it.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Largest response that is read, in bytes: the state of many thousand agents is far smaller.
const MAX_RESPONSE_BYTES: u64 = 1 << 30;
/// Largest response with a part of a file, in bytes. Agents return less than this.
const MAX_PART_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Get(&'static str),
    /// Requests a path with parameters, as [`query`] returns it.
    Query(String),
    /// Posts a JSON document.
    Post {
        path: &'static str,
        body: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: String,
}

/// Reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// This user has no valid token, or the server has another authority than the token names.
    #[error("{0}")]
    Login(String),
    /// The server requires a login, and this user has no token.
    #[error(
        "a login is required; set MESETA_TOKEN, store a token with 'meseta context add', or run the command as root on the host of a master"
    )]
    NoLogin,
    /// The connection can't be opened, or was closed before the response.
    #[error("{0}")]
    Disconnected(String),
    /// The server has responded with 503, for example because it is starting.
    #[error("{0}")]
    Unavailable(String),
    #[error("no response within {} s", .0.as_secs_f64())]
    Timeout(Duration),
    #[error("the server does not speak HTTP; is it a master?")]
    NotHttp,
}

/// Client that keeps its connections open between requests. Its methods block.
#[derive(Debug)]
pub struct BlockingClient {
    timeout: Duration,
    /// Connections by the address of the server.
    connections: Mutex<BTreeMap<String, ServerConnection>>,
}

/// Connections to a server.
#[derive(Clone, Debug)]
pub(super) struct ServerConnection {
    agent: ureq::Agent,
    /// Start of all URLs.
    origin: String,
    /// The server as `host:port`, for the header `Host`. With TLS, the URLs have the name in the certificate instead.
    address: String,
    /// Value of the header `Authorization`.
    authorization: Option<String>,
}

impl ServerConnection {
    /// Prepares connections to the server at `host:port`. They use TLS if this process has a token or a certificate.
    pub(super) fn new(
        address: &str,
        server: Server,
        accept: &str,
        timeout: Duration,
    ) -> Result<Self, HttpError> {
        let config = config(accept, timeout);
        let (agent, origin) = match login::tls_for(address)? {
            None => (ureq::Agent::new_with_config(config.build()), format!("http://{address}")),
            Some(tls) => login::connect(address, server, config.tls_config(tls).build()),
        };
        let authorization = login::token()?.map(|token| format!("Bearer {token}"));
        Ok(Self { agent, origin, address: address.to_owned(), authorization })
    }

    fn get(&self, path: &str) -> RequestBuilder<WithoutBody> {
        self.with_headers(self.agent.get(format!("{}{path}", self.origin)))
    }

    pub(super) fn post(&self, path: &str) -> RequestBuilder<WithBody> {
        self.with_headers(self.agent.post(format!("{}{path}", self.origin)))
    }

    fn with_headers<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        let request = request.header(header::HOST, &self.address);
        match &self.authorization {
            Some(authorization) => request.header(header::AUTHORIZATION, authorization),
            None => request,
        }
    }
}

impl BlockingClient {
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, connections: Mutex::default() }
    }

    fn connection(&self, address: &str, server: Server) -> Result<ServerConnection, HttpError> {
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(connection) = connections.get(address) {
            return Ok(connection.clone());
        }
        let connection = ServerConnection::new(address, server, "application/x-protobuf", self.timeout)?;
        connections.insert(address.to_owned(), connection.clone());
        Ok(connection)
    }

    /// Posts a message in protobuf format to the agent at `host:port`. Returns the status code and the body of the response.
    ///
    /// # Errors
    /// See [`HttpError`].
    pub fn post_protobuf(&self, address: &str, path: &str, body: &[u8]) -> Result<(u16, Vec<u8>), HttpError> {
        let connection = self.connection(address, Server::Agent)?;
        let request = connection.post(path).content_type("application/x-protobuf");
        self.read(request.send(body), MAX_PART_BYTES)
    }

    /// Requests a page of an agent, and returns the status and the body.
    ///
    /// # Errors
    /// The agent does not respond.
    pub fn get(&self, address: &str, path: &str) -> Result<(u16, Vec<u8>), HttpError> {
        self.read(self.connection(address, Server::Agent)?.get(path).call(), MAX_PART_BYTES)
    }

    /// Requests a page of the server at `host:port`. Its body must be read within `timeout`.
    ///
    /// # Errors
    /// See [`HttpError`].
    pub(super) fn open(
        &self,
        address: &str,
        server: Server,
        path: &str,
        timeout: Duration,
    ) -> Result<ureq::http::Response<Body>, HttpError> {
        let request = self.connection(address, server)?.get(path);
        request
            .config()
            .timeout_global(Some(timeout))
            .build()
            .call()
            .map_err(|error| describe(error, timeout))
    }

    fn read(
        &self,
        response: Result<ureq::http::Response<Body>, Error>,
        max_bytes: u64,
    ) -> Result<(u16, Vec<u8>), HttpError> {
        let read = |mut response: ureq::http::Response<Body>| {
            let body = response.body_mut().with_config().limit(max_bytes).read_to_vec()?;
            Ok((response.status().as_u16(), body))
        };
        response.and_then(read).map_err(|error| describe(error, self.timeout))
    }
}

/// Returns a path with encoded parameters.
pub fn query(path: &str, parameters: &[(&str, &str)]) -> String {
    let encode =
        |(name, value): &(&str, &str)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
    format!("{path}?{}", parameters.iter().map(encode).collect::<Vec<_>>().join("&"))
}

/// Does not follow redirects, because the caller must know which master answers, and does not use the proxies of the
/// environment.
fn config(accept: &str, timeout: Duration) -> ConfigBuilder<AgentScope> {
    let connect_timeout = Some(CONNECT_TIMEOUT.min(timeout));
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .user_agent(concat!("meseta/", env!("CARGO_PKG_VERSION")))
        .accept(accept)
        .timeout_resolve(connect_timeout)
        .timeout_connect(connect_timeout)
        .timeout_global(Some(timeout))
}

/// Sends a request to the master at `host:port`, over a connection of its own, and returns its response.
///
/// # Errors
/// See [`HttpError`]. The master may have executed the request all the same.
///
/// # Cancel safety
/// If the future is dropped, a thread waits for the response or the timeout. It does not delay the end of the process.
pub async fn send(address: &str, request: &Request, timeout: Duration) -> Result<Response, HttpError> {
    let address = address.to_owned();
    send_on_thread(
        move || ServerConnection::new(&address, Server::Master, "application/json", timeout),
        request,
        timeout,
    )
    .await
}

/// Sends a request to `meseta jobs`, without the token: that server has no certificate of a master, and could not verify it.
pub async fn send_to_scheduler(address: &str, request: &Request) -> Result<Response, HttpError> {
    let agent = ureq::Agent::new_with_config(config("application/json", super::REQUEST_TIMEOUT).build());
    let connection = ServerConnection {
        agent,
        origin: format!("http://{address}"),
        address: address.to_owned(),
        authorization: None,
    };
    send_on_thread(|| Ok(connection), request, super::REQUEST_TIMEOUT).await
}

async fn send_on_thread(
    connect: impl FnOnce() -> Result<ServerConnection, HttpError> + Send + 'static,
    request: &Request,
    timeout: Duration,
) -> Result<Response, HttpError> {
    let request = request.clone();
    let (sender, receiver) = oneshot::channel();
    // Tokio's blocking threads would delay the end of the process until they have a response.
    let thread = std::thread::Builder::new().name("http".into()).spawn(move || {
        let response = connect()
            .and_then(|connection| exchange(&connection, &request).map_err(|error| describe(error, timeout)));
        // The receiver is gone if the future was dropped.
        let _ = sender.send(response);
    });
    thread.map_err(|error| HttpError::Disconnected(format!("cannot start a thread: {error}")))?;
    receiver.await.unwrap_or_else(|_| Err(HttpError::Disconnected("the HTTP thread has panicked".into())))
}

fn exchange(connection: &ServerConnection, request: &Request) -> Result<Response, Error> {
    let response = match request {
        Request::Get(path) => connection.get(path).header(header::CONNECTION, "close").call(),
        Request::Query(path) => connection.get(path).header(header::CONNECTION, "close").call(),
        Request::Post { path, body } => connection
            .post(path)
            .header(header::CONNECTION, "close")
            .content_type("application/json")
            .send(body),
    };
    read(response?, MAX_RESPONSE_BYTES)
}

fn read(mut response: ureq::http::Response<Body>, max_bytes: u64) -> Result<Response, Error> {
    let body = response.body_mut().with_config().limit(max_bytes).read_to_string()?;
    Ok(Response { status: response.status().as_u16(), body })
}

pub(super) fn describe(error: Error, timeout: Duration) -> HttpError {
    match error {
        Error::Timeout(Timeout::Resolve | Timeout::Connect) if timeout > CONNECT_TIMEOUT => {
            HttpError::Disconnected("connection timed out".to_owned())
        }
        Error::Timeout(_) => HttpError::Timeout(timeout),
        Error::Protocol(_) | Error::LargeResponseHeader(..) => HttpError::NotHttp,
        // The body is not text, or incomplete.
        Error::Io(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
            HttpError::NotHttp
        }
        Error::Io(error) => HttpError::Disconnected(error.to_string()),
        Error::HostNotFound => HttpError::Disconnected("unknown host".to_owned()),
        other => HttpError::Disconnected(other.to_string()),
    }
}

#[cfg(test)]
mod tests;
