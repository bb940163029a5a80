//! HTTP requests to masters and agents.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::ApiError;
use libactor::login::Fingerprint;
use libactor::sync::lock;
use net_client::blocking::{HttpOptions, Timeouts};
use protocol::wire::{self, Format, WireMessage};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::http::{StatusCode, header};
use ureq::typestate::WithBody;
use ureq::unversioned::transport::{Connector, RustlsConnector, TcpConnector};
use ureq::{Body, Error, RequestBuilder, Timeout};

use crate::listeners::TrustedListeners;
use crate::login::{Login, Server};
use crate::patience::LateHandshake;
use crate::pinning::PinningConnector;
use crate::{ClientError, ConnectionError};

/// First time to look up a server's name, and to connect to it with a handshake. It also detects a frozen server.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time for the leader to execute a request, which may have to wait for the disks of a majority.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest response of a master, in bytes: the state of many thousand agents is far smaller.
const MAX_RESPONSE_BYTES: u64 = 1 << 30;
/// Largest response of an agent, and largest part of a file, in bytes. Agents return less than this.
pub(crate) const MAX_PART_BYTES: u64 = 1 << 20;

/// A response whose body has not been read.
pub(crate) type OpenResponse = ureq::http::Response<Body>;

/// A request that can be sent several times, to any server.
#[derive(Clone)]
pub struct Request {
    /// The path with its encoded parameters.
    pub(crate) target: String,
    /// Absent for `GET`.
    pub(crate) body: Option<Vec<u8>>,
    /// The format of the body, and of the response.
    format: Format,
    /// The type of a body that does not have this format.
    content_type: Option<&'static str>,
    pub(crate) timeout: Duration,
    /// Whether the timeout applies to each read and write, instead of the whole attempt.
    is_stream: bool,
    max_response_bytes: u64,
    /// The remark for the user if a leader has got the request, but none has answered it.
    pub(crate) possible_effect: Option<&'static str>,
}

impl Request {
    /// Creates a `GET` request.
    pub fn get(path: &str) -> Self {
        Self {
            target: path.to_owned(),
            body: None,
            format: Format::Json,
            content_type: None,
            timeout: REQUEST_TIMEOUT,
            is_stream: false,
            max_response_bytes: MAX_RESPONSE_BYTES,
            possible_effect: None,
        }
    }

    /// Creates a `POST` request with a JSON body.
    ///
    /// # Panics
    /// The type of the body has no JSON form, such as a map whose keys are not strings.
    pub fn post(path: &str, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("the types of the API must have a JSON form");
        Self { body: Some(body), ..Self::get(path) }
    }

    /// Creates a `POST` request with a binary body.
    pub(crate) fn post_bytes(path: &str, body: &[u8]) -> Self {
        Self { body: Some(body.to_vec()), content_type: Some("application/octet-stream"), ..Self::get(path) }
    }

    /// Creates a `POST` request with a message of Mesos's APIs, whose response is protobuf too.
    pub(crate) fn post_message(path: &str, message: &impl WireMessage) -> Self {
        Self { body: Some(wire::encode(Format::Protobuf, message)), ..Self::get(path).accepting_protobuf() }
    }

    /// Appends the fields of a struct or map as parameters. Fields that are `None` are omitted.
    ///
    /// # Panics
    /// A field is a list or a struct.
    pub fn with_query(mut self, query: &impl Serialize) -> Self {
        let encoded = serde_urlencoded::to_string(query).expect("parameters must be flat values");
        if !encoded.is_empty() {
            let separator = if self.target.contains('?') { '&' } else { '?' };
            self.target.push(separator);
            self.target.push_str(&encoded);
        }
        self
    }

    /// Sets the time for one attempt, including the whole response. The default is ten seconds.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Lets the response take any time, as long as it does not stall for this long.
    pub(crate) fn with_stall_timeout(self, timeout: Duration) -> Self {
        Self { timeout, is_stream: true, ..self }
    }

    pub(crate) fn with_possible_effect(self, remark: &'static str) -> Self {
        Self { possible_effect: Some(remark), ..self }
    }

    pub(crate) fn accepting_protobuf(self) -> Self {
        Self { format: Format::Protobuf, ..self }
    }

    pub(crate) fn with_max_response_bytes(self, max_response_bytes: u64) -> Self {
        Self { max_response_bytes, ..self }
    }

    /// Applies the timeouts to an attempt.
    fn limit<B>(&self, attempt: RequestBuilder<B>) -> RequestBuilder<B> {
        let timeout = Some(self.timeout);
        let limits = attempt.config();
        if self.is_stream {
            limits.timeout_per_write(timeout).timeout_recv_response(timeout).timeout_per_read(timeout).build()
        } else {
            limits.timeout_global(timeout).build()
        }
    }
}

// The body may contain a secret.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request").field("target", &self.target).finish_non_exhaustive()
    }
}

/// A response with its whole body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub(crate) status: StatusCode,
    pub(crate) body: Vec<u8>,
}

impl Response {
    /// Reads the body of a response, up to a limit.
    pub(crate) fn read(mut response: OpenResponse, max_bytes: u64) -> Result<Self, Error> {
        let body = response.body_mut().with_config().limit(max_bytes).read_to_vec()?;
        Ok(Self { status: response.status(), body })
    }

    /// Returns the body as it was received.
    pub fn into_bytes(self) -> Vec<u8> {
        self.body
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// The body does not have this type.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(ClientError::invalid_response)
    }

    /// Parses the body as a message of Mesos's APIs.
    pub(crate) fn message<M: WireMessage>(&self, format: Format) -> Result<M, ClientError> {
        wire::decode(format, &self.body).map_err(ClientError::invalid_response)
    }

    /// Returns the failure that the response reports.
    pub(crate) fn error(&self) -> ApiError {
        ApiError::from_response(self.status.as_u16(), &self.body)
    }

    /// Turns a response that reports a failure into an error.
    pub(crate) fn accepted(self) -> Result<Self, ClientError> {
        if self.status.is_success() { Ok(self) } else { Err(self.error().into()) }
    }

    /// As [`Self::accepted`], for a path that may belong to Meseta's own API. A server that has this API
    /// reports every 404 with a code, so a 404 without one comes from another program.
    pub(crate) fn accepted_for(self, request: &Request, server: Server) -> Result<Self, ClientError> {
        let is_unknown = self.status == StatusCode::NOT_FOUND
            && request.target.starts_with(api::PREFIX)
            && self.json::<ApiError>().is_err();
        if !is_unknown {
            return self.accepted();
        }
        let message = match server {
            Server::Master => "the server lacks Meseta's API; it may be a master of Mesos",
            Server::Agent => "the server lacks Meseta's API; it may be an agent of Mesos",
        };
        Err(ApiError::new(api::ErrorCode::UnknownEndpoint, message).into())
    }
}

/// Connections to one server. They stay open until the last clone is dropped.
///
/// They follow no redirects, because the caller must know which master answers, and do not use the proxies
/// of the environment.
#[derive(Clone)]
pub(crate) struct ServerConnection {
    pool: Arc<Mutex<ConnectionPool>>,
    login: Login,
    /// Start of all URLs.
    origin: String,
    /// The server as `host:port`, for the header `Host`. With TLS, the URLs have the name in the certificate
    /// instead.
    pub(crate) address: String,
    /// Value of the header `Authorization`.
    authorization: Option<String>,
    connect_timeout: Duration,
}

/// The connections to a server. They are replaced together with the authority of the cluster.
#[derive(Clone)]
struct ConnectionPool {
    agent: ureq::Agent,
    /// The authority that the connections trust, if they belong to a login.
    authority: Option<Fingerprint>,
}

// The header `Authorization` contains the token.
impl std::fmt::Debug for ServerConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerConnection").field("address", &self.address).finish_non_exhaustive()
    }
}

impl ServerConnection {
    /// Prepares connections to the server at `host:port`. They use TLS if the login has a token or a
    /// certificate. Only masters receive the token: an agent could use it everywhere.
    pub(crate) fn new(address: &str, server: Server, login: &Login) -> Result<Self, ConnectionError> {
        let Some(trust) = login.trust_for(address)? else {
            let sends_token = server == Server::Master && login.job_token().is_some();
            let authorization = login.authorization(address).filter(|_| sends_token);
            return Ok(Self { authorization, ..Self::without_login(address) });
        };
        let pool = ConnectionPool { agent: tls_agent(address, trust.tls), authority: Some(trust.authority) };
        Ok(Self::logged_in(address, server, login, pool))
    }

    /// Like [`Self::new`] for a master, but leaves the verification of the authority to the first request. Only
    /// [`Self::open`] and [`Self::exchange`] explain why that fails.
    pub(crate) fn to_master(address: &str, login: &Login) -> Result<Self, ConnectionError> {
        let Some(fingerprint) = login.unseen_authority() else {
            return Self::new(address, Server::Master, login);
        };
        let pinning = PinningConnector { fingerprint: fingerprint.clone(), login: login.clone() };
        let connector = ().chain(TcpConnector::default()).chain(LateHandshake(pinning));
        let agent = options().agent_with_connector_for_address(connector, address);
        let pool = ConnectionPool { agent, authority: Some(fingerprint) };
        Ok(Self::logged_in(address, Server::Master, login, pool))
    }

    /// Prepares connections without a token to the server at `host:port`, whose certificate must have a name.
    pub(crate) fn encrypted(address: &str, name: &str, tls: ureq::tls::TlsConfig) -> Self {
        let pool = ConnectionPool { agent: tls_agent(address, tls), authority: None };
        Self::anonymous(address, format!("https://{name}"), pool)
    }

    /// Prepares unencrypted connections to the server at `host:port`. On this host, a trusted user must own it.
    pub(crate) fn without_login(address: &str) -> Self {
        let pool = ConnectionPool { agent: options().agent_with_resolver(TrustedListeners), authority: None };
        Self::anonymous(address, format!("http://{address}"), pool)
    }

    /// Uses the encrypted connections of a login.
    fn logged_in(address: &str, server: Server, login: &Login, pool: ConnectionPool) -> Self {
        Self {
            login: login.clone(),
            authorization: login.authorization(address).filter(|_| server == Server::Master),
            ..Self::anonymous(address, format!("https://{}", server.name_in_certificates()), pool)
        }
    }

    fn anonymous(address: &str, origin: String, pool: ConnectionPool) -> Self {
        Self {
            pool: Arc::new(Mutex::new(pool)),
            login: Login::default(),
            origin,
            address: address.to_owned(),
            authorization: None,
            connect_timeout: CONNECT_TIMEOUT,
        }
    }

    pub(crate) fn with_connect_timeout(self, connect_timeout: Duration) -> Self {
        Self { connect_timeout, ..self }
    }

    /// Returns the same connections, with a ticket as their login.
    pub(crate) fn with_ticket(self, ticket: &str) -> Self {
        Self { authorization: Some(format!("{}{ticket}", access::login::ticket::SCHEME)), ..self }
    }

    /// Starts a `POST` request whose body is not known in advance.
    pub(crate) fn post(&self, target: &str, timeout: Option<Duration>) -> RequestBuilder<WithBody> {
        self.prepare(lock(&self.pool).agent.post(format!("{}{target}", self.origin)), timeout)
    }

    /// Sends a request, and returns when the head of the response has arrived.
    pub(crate) fn open(&self, request: &Request) -> Result<OpenResponse, ConnectionError> {
        let trusted = lock(&self.pool).authority.clone();
        let mut response = self.open_once(request);
        // A handshake has failed. Requests are idempotent, so it does no harm if an open connection was damaged instead.
        if matches!(&response, Err(Error::Io(error)) if error.kind() == ErrorKind::InvalidData)
            && let Some(failed) = trusted
            && let Some(next) = self.login.trust_after_failure(&self.address, &failed)?
        {
            *lock(&self.pool) =
                ConnectionPool { agent: tls_agent(&self.address, next.tls), authority: Some(next.authority) };
            response = self.open_once(request);
        }
        response.map_err(|error| describe(error, request.timeout))
    }

    fn open_once(&self, request: &Request) -> Result<OpenResponse, Error> {
        let format = request.format.content_type();
        match &request.body {
            None => {
                let get = lock(&self.pool).agent.get(format!("{}{}", self.origin, request.target));
                request.limit(self.prepare(get, None)).header(header::ACCEPT, format).call()
            }
            Some(body) => {
                let post = request.limit(self.post(&request.target, None));
                post.header(header::ACCEPT, format)
                    .content_type(request.content_type.unwrap_or(format))
                    .send(body.as_slice())
            }
        }
    }

    /// Sends a request, and returns its response with any status.
    pub(crate) fn exchange(&self, request: &Request) -> Result<Response, ConnectionError> {
        Response::read(self.open(request)?, request.max_response_bytes)
            .map_err(|error| describe(error, request.timeout))
    }

    fn prepare<B>(&self, request: RequestBuilder<B>, timeout: Option<Duration>) -> RequestBuilder<B> {
        let connect = Some(self.connect_timeout);
        let limits = request.config().timeout_resolve(connect).timeout_connect(connect);
        let request = limits.timeout_global(timeout).build().header(header::HOST, &self.address);
        match &self.authorization {
            Some(authorization) => request.header(header::AUTHORIZATION, authorization),
            None => request,
        }
    }
}

fn tls_agent(address: &str, tls: ureq::tls::TlsConfig) -> ureq::Agent {
    let connector = ().chain(TcpConnector::default()).chain(LateHandshake(RustlsConnector::default()));
    HttpOptions { tls: Some(tls), ..options() }.agent_with_connector_for_address(connector, address)
}

fn options() -> HttpOptions {
    let timeouts = Timeouts::Total { connect: CONNECT_TIMEOUT, total: REQUEST_TIMEOUT };
    HttpOptions { reuses_connections: true, ..HttpOptions::new(timeouts) }
}

/// Converts the error of a request with this total timeout.
pub(crate) fn describe(error: Error, timeout: Duration) -> ConnectionError {
    match error {
        Error::Timeout(Timeout::Resolve | Timeout::Connect) if timeout > CONNECT_TIMEOUT => {
            ConnectionError::Disconnected("connection timed out".to_owned())
        }
        Error::Timeout(_) => ConnectionError::Timeout(timeout),
        Error::Protocol(_) | Error::LargeResponseHeader(..) => ConnectionError::NotHttp,
        Error::Io(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
            ConnectionError::NotHttp
        }
        Error::Io(error) => ConnectionError::Disconnected(error.to_string()),
        Error::HostNotFound => ConnectionError::Disconnected("unknown host".to_owned()),
        Error::Other(error) => match error.downcast::<ConnectionError>() {
            Ok(own) => *own,
            Err(other) => ConnectionError::Disconnected(other.to_string()),
        },
        other => ConnectionError::Disconnected(other.to_string()),
    }
}

#[cfg(test)]
mod tests;
