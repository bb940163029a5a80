//! Rules of a daemon that is not open to everyone.

use std::fmt;
use std::sync::{Arc, OnceLock};

use access::Level;
use access::login::{Accounts, JwtKey, PasswordAccount};
use access::messages::{self, EXECUTOR, LOCAL_USER};
use libactor::http::{HttpResponse, StatusCode};
use libactor::login::LoginError;
use libactor::security::{Exchange, HttpHead, Policy, RemoteClient};
use libactor::{Clock, Identity};
use master::BrowserSessions;

use super::audit::AuditLog;
use super::authenticators::Authenticators;
use super::credentials::{Credential, read_credentials};
use super::realm::Realm;
use crate::flags::{FlagError, Flags};

/// Headers of reverse proxies. Their requests come from others, even if the proxy runs as root on this host.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// Realms that require a login. All do by default.
#[derive(Clone, Copy, Debug)]
struct ProtectedRealms {
    read_only: bool,
    read_write: bool,
    schedulers: bool,
    /// Whether executors must have a token, even if they run as the right user.
    executors: bool,
}

/// Rules of a daemon.
pub struct DaemonPolicy {
    /// `master` or `agent`, for the names of realms.
    component: &'static str,
    protected: ProtectedRealms,
    /// Whether HTTP clients of other users and hosts must use TLS.
    requires_https: bool,
    /// Passwords and tokens.
    pub accounts: Accounts,
    /// Sessions of the web interface. Only a master creates any.
    pub sessions: Arc<BrowserSessions>,
    authenticators: Option<Arc<Authenticators>>,
    /// Verifies the tokens of executors.
    executors: Option<JwtKey>,
    clock: Clock,
    /// Opened when the work directory is known.
    audit: OnceLock<Arc<AuditLog>>,
}

impl DaemonPolicy {
    /// Reads `--authenticate_*`. Returns `None` with `--insecure`.
    ///
    /// # Errors
    /// A file with passwords is not valid.
    pub fn from_flags(flags: &Flags, component: &'static str) -> Result<Option<Arc<Self>>, FlagError> {
        match flags.switch("insecure") {
            true => Authenticators::from_flags(flags).map(|_| None),
            false => Self::new(flags, component, None).map(|policy| Some(Arc::new(policy))),
        }
    }

    /// Returns the rules of an agent, which verifies the tokens of its executors with this key.
    ///
    /// # Errors
    /// A file with passwords is not valid.
    pub fn of_agent(flags: &Flags, executors: JwtKey) -> Result<Option<Arc<Self>>, FlagError> {
        match flags.switch("insecure") {
            true => Ok(None),
            false => Self::new(flags, "agent", Some(executors)).map(|policy| Some(Arc::new(policy))),
        }
    }

    fn new(flags: &Flags, component: &'static str, executors: Option<JwtKey>) -> Result<Self, FlagError> {
        // Mesos's realms are open unless their flag is true; here, they are open only if it is false.
        let protects = |flag: &str| !flags.is_set(flag) || flags.switch(flag);
        let protected = ProtectedRealms {
            read_only: protects("authenticate_http_readonly"),
            read_write: protects("authenticate_http_readwrite"),
            schedulers: protects("authenticate_http_frameworks"),
            executors: flags.is_set("authenticate_http_executors")
                && flags.switch("authenticate_http_executors"),
        };
        let accounts = Accounts::default();
        accounts.set_passwords(passwords(flags)?);
        Ok(Self {
            component,
            protected,
            requires_https: flags.switch("require_https"),
            accounts,
            sessions: Arc::default(),
            authenticators: Authenticators::from_flags(flags)?,
            executors,
            clock: Clock::real(),
            audit: OnceLock::new(),
        })
    }

    /// Starts to record changes and rejected requests.
    pub fn set_audit_log(&self, log: Arc<AuditLog>) {
        // An error means that there is one already.
        let _ = self.audit.set(log);
    }

    /// Returns the identity of an HTTP client, or the response that rejects it.
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn identify(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        if self.requires_https && !client.is_encrypted && !client.is_trusted() {
            let text = "This process only accepts encrypted connections: use https:// with the same port\n";
            return Err(HttpResponse::text(StatusCode::FORBIDDEN, text));
        }
        let Some(login) = request.headers.get("authorization") else {
            return self.without_login(request, client);
        };
        let login = login.to_str().unwrap_or_default();
        if let Some(identity) = login.strip_prefix("Bearer ").and_then(|token| self.executor(token)) {
            return Ok(identity);
        }
        if BrowserSessions::is_used_by(login) {
            let reason = "The session or link has expired, or the link was used before: log in again.\n";
            let identity = self.sessions.log_in(login, self.clock.now());
            return identity.ok_or_else(|| HttpResponse::text(StatusCode::UNAUTHORIZED, reason));
        }
        if let Some(programs) = &self.authenticators
            && let Some(identity) = programs.recall(login, client.address.ip(), self.clock.now())
        {
            return Ok(identity);
        }
        let error = match self.accounts.log_in(login, client.address.ip(), self.clock.now()) {
            Ok(identity) => return Ok(identity),
            Err(error @ LoginError::TokensIncomplete) => return Err(HttpResponse::retry_soon(error)),
            Err(error) => error,
        };
        let realm = Realm::of(request.method, request.path).unwrap_or(Realm::ReadOnly);
        tracing::warn!(client = %client.address, %error, "login rejected");
        Err(match &error {
            LoginError::TooManyFailures { retry_after } => {
                let seconds = retry_after.as_secs() + 1;
                self.unauthorized(realm, StatusCode::TOO_MANY_REQUESTS, &error.to_string())
                    .with_header("retry-after", &seconds.to_string())
            }
            _ => self.unauthorized(realm, StatusCode::UNAUTHORIZED, &error.to_string()),
        })
    }

    /// Returns the identity of a client without login, or the response that requests one.
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn without_login(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        let is_forwarded = PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name));
        let user = client.user.filter(|_| !is_forwarded);
        let identity = RemoteClient { user, ..client.clone() }.identity();
        if identity != Identity::Anonymous {
            return Ok(identity);
        }
        let Some(realm) = Realm::of(request.method, request.path) else { return Ok(Identity::Anonymous) };
        let open = |level: Level| Ok(Identity::verified(level.name(), None));
        let socket = client.socket.unwrap_or_default();
        match (realm, user) {
            (Realm::ReadOnly, _) if !self.protected.read_only => open(Level::Viewer),
            (Realm::ReadWrite, _) if !self.protected.read_write => open(Level::Operator),
            (Realm::Scheduler, _) if !self.protected.schedulers => open(Level::Framework),
            (Realm::Executor, Some(user)) if !self.protected.executors => {
                Ok(Identity::verified(LOCAL_USER, Some(format!("{user}/{socket}"))))
            }
            _ => Err(self.unauthorized(realm, StatusCode::UNAUTHORIZED, "This cluster requires a login")),
        }
    }

    fn unauthorized(&self, realm: Realm, status: StatusCode, reason: &str) -> HttpResponse {
        let component = self.component;
        let advice = match realm {
            Realm::Executor => "executors send the token in MESOS_EXECUTOR_AUTHENTICATION_TOKEN",
            _ => {
                "use 'curl -u PRINCIPAL:SECRET' or the header 'Authorization: Bearer TOKEN'; \
                 'meseta token create' on the host of a master creates a token"
            }
        };
        HttpResponse::text(status, format!("{status}. {reason}: {advice}.\n"))
            .with_header("www-authenticate", &format!("Basic realm=\"mesos-{component}-{realm}\""))
    }

    fn executor(&self, token: &str) -> Option<Identity> {
        let claims = self.executors.as_ref()?.verify(token)?;
        let run: Option<Vec<&str>> =
            ["fid", "eid", "cid"].into_iter().map(|name| claims.get(name).map(String::as_str)).collect();
        Some(Identity::verified(EXECUTOR, Some(run?.join("/"))))
    }
}

/// Reads `--credentials` and `--http_credentials`. As in Mesos, everyone in them can do everything that ACLs allow.
fn passwords(flags: &Flags) -> Result<Vec<PasswordAccount>, FlagError> {
    let mut accounts = Vec::new();
    for flag in ["credentials", "http_credentials"] {
        let Some(location) = flags.text(flag).filter(|location| !location.is_empty()) else { continue };
        let credentials =
            read_credentials(location).map_err(|error| flags.invalid(flag, error.to_string()))?;
        accounts.extend(credentials.into_iter().map(|Credential { principal, secret }| PasswordAccount {
            principal,
            password: secret,
            role: Level::Operator.name().to_owned(),
        }));
    }
    Ok(accounts)
}

impl fmt::Debug for DaemonPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DaemonPolicy({:?})", self.protected)
    }
}

impl Policy for DaemonPolicy {
    // The edges of masters and agents identify the senders.
    fn accepts_libprocess(&self, client: &RemoteClient) -> bool {
        !self.requires_https || client.is_trusted()
    }

    fn reconsider(
        &self,
        request: &HttpHead<'_>,
        client: &RemoteClient,
    ) -> Option<tokio::task::JoinHandle<Option<Identity>>> {
        let login = request.headers.get("authorization")?.to_str().ok()?;
        self.authenticators.clone()?.check(login, client.address.ip(), self.clock.now())
    }

    // Standby masters forward the requests for jobs.
    fn accepts_forwarded(&self, sender: &Identity) -> bool {
        sender.role() == messages::MASTER && sender.node().is_some()
    }

    fn log_in_with_cram(
        &self,
        challenge: &[u8],
        response: &[u8],
        source: std::net::IpAddr,
        now: libactor::Time,
    ) -> Result<Identity, LoginError> {
        self.accounts.log_in_with_cram(challenge, response, source, now)
    }

    fn has_all_tokens(&self) -> bool {
        self.accounts.are_tokens_complete()
    }

    fn accepts(&self, role: &str, message: &str) -> bool {
        messages::may_send(role, message)
    }

    fn responded(&self, exchange: &Exchange<'_>) {
        if let Some(audit) = self.audit.get() {
            let path: Vec<String> =
                exchange.path.split('/').filter(|part| !part.is_empty()).map(Into::into).collect();
            audit.record(exchange, Realm::of(exchange.method, &path), self.clock.now());
        }
    }

    fn log_in(&self, login: &str) -> Option<Identity> {
        self.executor(login)
    }

    fn authenticate(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        let mut identity = self.identify(request, client);
        // The web interface has a login page, which the browser's own dialog would cover.
        if let Err(response) = &mut identity
            && request.headers.contains_key("x-requested-with")
        {
            response.headers.remove("www-authenticate");
        }
        identity
    }
}
