//! Rules of the program about who may do what.

use std::net::{IpAddr, SocketAddr};

use super::{CertifiedIdentity, local};
#[cfg(feature = "http")]
use crate::http::{HeaderMap, HttpResponse, Method, StatusCode};
use crate::login::LoginError;
use crate::{Identity, Pid, Time};

/// The other end of a connection, as far as the node has verified it.
#[derive(Clone, Debug)]
pub struct RemoteClient {
    /// Address of the socket.
    pub address: SocketAddr,
    /// Identity in the client's certificate, if it has one.
    pub certificate: Option<CertifiedIdentity>,
    /// Whether the connection uses TLS, or a Unix socket, which nobody can overhear either.
    pub is_encrypted: bool,
    /// User who owns the socket. Known only for processes of this host.
    pub user: Option<u32>,
    /// Inode of the client's socket, by which its process can be found. Known if the user is.
    pub socket: Option<u32>,
    /// Whether the socket is one of the policy's [guests](Policy::guest_sockets).
    pub is_guest: bool,
}

/// The sockets of processes that have a trusted user, but act for others.
pub trait GuestSockets: Send + Sync {
    /// Reports whether such a process may have the socket with this inode.
    fn contains(&self, inode: u32) -> bool;
}

impl RemoteClient {
    /// Whether the client is a process of this host that belongs to root, or to the user of this process, and is no guest.
    pub fn is_trusted(&self) -> bool {
        !self.is_guest && self.user.is_some_and(local::is_trusted_user)
    }

    /// Returns the identity that the connection itself proves.
    pub fn identity(&self) -> Identity {
        match &self.certificate {
            Some(certified) => certified.into(),
            None if self.is_trusted() => Identity::Trusted,
            None => Identity::Anonymous,
        }
    }
}

/// Head of an HTTP request.
#[cfg(feature = "http")]
#[derive(Clone, Copy, Debug)]
pub struct HttpHead<'a> {
    /// Method of the request.
    pub method: &'a Method,
    /// Decoded segments of the path.
    pub path: &'a [String],
    /// Headers as received.
    pub headers: &'a HeaderMap,
}

/// A request over HTTP, with the status of its response.
#[cfg(feature = "http")]
#[derive(Clone, Copy, Debug)]
pub struct Exchange<'a> {
    /// Method of the request.
    pub method: &'a Method,
    /// The path without the query, as received.
    pub path: &'a str,
    /// The decoded query. Empty if it is invalid.
    pub query: &'a std::collections::BTreeMap<String, String>,
    /// The value of the header `Content-Type`.
    pub content_type: Option<&'a str>,
    /// The body of the request. Empty if it was not read, or is a stream.
    pub body: &'a [u8],
    /// The body of the response, if it is small and was available at once.
    pub response: &'a [u8],
    /// Name of the call in the body, if the handler has recorded it ([`HttpRequest::call`](crate::HttpRequest::call)).
    pub call: Option<&'a str>,
    /// The operations in the body, if the handler has listed them ([`HttpRequest::parts`](crate::HttpRequest::parts)).
    pub parts: &'a [crate::http::RequestPart],
    /// Client that has sent the request. For a forwarded request, the address is that of the original client.
    pub client: &'a RemoteClient,
    /// Identity of the client; anonymous if its login was rejected.
    pub identity: &'a Identity,
    /// Status of the response, or 499 if the client has left before. Its request may have taken effect all the same.
    pub status: StatusCode,
}

/// A limit for one kind of requests within a [share](Policy::share_of). A request counts until its response ends.
#[cfg(feature = "http")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimit {
    /// Name of the kind in the plural, such as `downloads`.
    pub kind: &'static str,
    /// Maximum number of such requests at a time.
    pub concurrent: usize,
    /// Time for which a further request waits, before it gets status 429.
    pub wait: std::time::Duration,
}

/// Rules of a closed node.
pub trait Policy: Send + Sync + 'static {
    /// Returns whether a client may send libprocess messages. By default, it must be identified by its connection.
    fn accepts_libprocess(&self, client: &RemoteClient) -> bool {
        client.identity() != Identity::Anonymous
    }

    /// Starts a slow check of a request to which [`Policy::authenticate`] has responded with 401, for example by another program.
    #[cfg(feature = "http")]
    fn reconsider(
        &self,
        request: &HttpHead<'_>,
        client: &RemoteClient,
    ) -> Option<tokio::task::JoinHandle<Option<Identity>>> {
        let _ = (request, client);
        None
    }

    /// Whether a client may name another one, with whose identity its HTTP request is then handled. By default, none may.
    fn accepts_forwarded(&self, sender: &Identity) -> bool {
        let _ = sender;
        false
    }

    /// Returns the identity that a client of libprocess proves by its response to a challenge of CRAM-MD5. By default, there
    /// are no such logins.
    ///
    /// # Errors
    /// The response is wrong, or its source has failed too often.
    fn log_in_with_cram(
        &self,
        challenge: &[u8],
        response: &[u8],
        source: IpAddr,
        now: Time,
    ) -> Result<Identity, LoginError> {
        let _ = (challenge, response, source, now);
        Err(LoginError::Rejected)
    }

    /// Returns whether the node is certain to get a certificate. It then requires TLS from other nodes even before it has one,
    /// because they would otherwise take the cluster for an open one, and discard their certificates.
    fn expects_certificate(&self) -> bool {
        false
    }

    /// Returns the sockets of this host whose user does not make them trusted. By default, there are none.
    fn guest_sockets(&self) -> Option<&dyn GuestSockets> {
        None
    }

    /// Returns whether this process has all valid tokens. While it does not, a client whose token seems to be revoked is asked to
    /// try again.
    fn has_all_tokens(&self) -> bool {
        true
    }

    /// Returns the name of the share to which the requests, messages and connections of a client are charged. A share
    /// gets only a part of each limit of the node, and all shares together leave room for the clients without one. By
    /// default, no client has a share.
    fn share_of(&self, identity: &Identity, source: IpAddr) -> Option<String> {
        let _ = (identity, source);
        None
    }

    /// Returns a further limit for a request of a client with a share.
    #[cfg(feature = "http")]
    fn limit_of(&self, request: &HttpHead<'_>) -> Option<RequestLimit> {
        let _ = request;
        None
    }

    /// Whether a node with this role may send messages with this name.
    fn accepts(&self, role: &str, message: &str) -> bool;

    /// Returns the identity of a process of this host that connects without TLS and presents this login. By default, there
    /// are no such logins.
    fn log_in(&self, login: &str) -> Option<Identity> {
        let _ = login;
        None
    }

    /// Returns the identity of an HTTP client, or the response that rejects its request. By default, only nodes and trusted
    /// processes of this host are served.
    ///
    /// # Errors
    /// The client must log in.
    #[cfg(feature = "http")]
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn authenticate(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        let _ = request;
        match client.identity() {
            Identity::Anonymous => {
                let text = "This process only serves processes of its own user on the same host";
                Err(HttpResponse::text(StatusCode::FORBIDDEN, text))
            }
            identity => Ok(identity),
        }
    }

    /// Returns the response that a client gets in place of this one, for example to give all errors one format.
    #[cfg(feature = "http")]
    fn rewrite_response(&self, response: HttpResponse) -> HttpResponse {
        response
    }

    /// Called for each request over HTTP when its response starts, for example to log it. If the request has a
    /// large body, the call is made a moment later on another thread.
    #[cfg(feature = "http")]
    fn responded(&self, exchange: &Exchange<'_>) {
        let _ = exchange;
    }
}

/// A message that a node must not send.
pub(crate) struct Forbidden<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) message: &'a str,
    pub(crate) to: &'a Pid,
}

impl std::fmt::Display for Forbidden<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{}' to '{}': not allowed for {}", self.message, self.to, self.identity)
    }
}
