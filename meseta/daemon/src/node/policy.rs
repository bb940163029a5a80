//! Rules of a daemon that is not open to everyone.

use std::fmt;
use std::sync::{Arc, OnceLock, RwLock};

use access::Level;
use access::audit::AuditLog;
use access::credentials::Credential;
use access::login::{Accounts, JwtKey};
use access::messages::{self, EXECUTOR, LOCAL_USER};
use access::realm::Realm;
use access::shares::{ExecutorShares, TEAM_CLAIM};
use jobs::shell::{JobLoginError, JobLogins};
use libactor::http::{HttpResponse, Method, StatusCode};
use libactor::login::LoginError;
use libactor::security::{Exchange, GuestSockets, HttpHead, Policy, RemoteClient, RequestLimit};
use libactor::sync::{read, write};
use libactor::{Clock, Identity};
use master::BrowserSessions;

use super::authenticators::Authenticators;
use crate::login::callers::LocalCallers;
use crate::login::host::{UNIX_ACCOUNT, Vouchers};

/// Headers of reverse proxies. Their requests come from others, even if the proxy runs as root on this host.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];
/// Starts of the header `User-Agent` of Docker, containerd and Podman. They pull images as root, and the registry that a
/// task names can send them to any URL.
const IMAGE_PULLERS: [&str; 4] = ["docker/", "containerd/", "containers/", "libpod/"];

/// Realms that require a login, which all do by default, and the protection of connections.
#[derive(Clone, Copy, Debug)]
pub struct ProtectedRealms {
    pub read_only: bool,
    pub read_write: bool,
    pub schedulers: bool,
    /// Whether executors must have a token, even if they run as the right user.
    pub executors: bool,
    /// Whether HTTP clients of other users and hosts must use TLS.
    pub requires_https: bool,
}

/// The settings from which a [`DaemonPolicy`] is created.
pub struct LoginRules {
    /// `master` or `agent`, for the names of realms.
    pub component: &'static str,
    pub protected: ProtectedRealms,
    /// Whether the daemon gets a certificate soon after it has begun to listen.
    pub expects_certificate: bool,
    pub passwords: Vec<Credential>,
    pub authenticators: Option<Arc<Authenticators>>,
    /// Verifies the tokens of executors. Only an agent has one.
    pub executor_key: Option<JwtKey>,
    /// The sockets of containers that have the daemon's own user. Only a local cluster has any.
    pub guests: Option<Arc<dyn GuestSockets>>,
}

impl LoginRules {
    /// Returns the default rules of a `master` or an `agent`: every client must log in, and none has a
    /// password.
    pub fn new(component: &'static str) -> Self {
        Self {
            component,
            protected: ProtectedRealms {
                read_only: true,
                read_write: true,
                schedulers: true,
                executors: false,
                requires_https: false,
            },
            expects_certificate: false,
            passwords: Vec::new(),
            authenticators: None,
            executor_key: None,
            guests: None,
        }
    }
}

/// Rules of a daemon.
pub struct DaemonPolicy {
    /// `master` or `agent`, for the names of realms.
    component: &'static str,
    /// Follows the settings of the cluster in a master.
    protected: RwLock<ProtectedRealms>,
    expects_certificate: bool,
    /// Passwords and tokens.
    pub accounts: Arc<Accounts>,
    /// Sessions of the web interface. Only a master creates any.
    pub sessions: Arc<BrowserSessions>,
    /// Identifies the people on this host.
    pub callers: LocalCallers,
    /// Vouchers for the certificates of such people. Only a master creates any.
    pub vouchers: Vouchers,
    authenticators: Option<Arc<Authenticators>>,
    /// Verifies the tokens of executors.
    executors: Option<JwtKey>,
    executor_shares: ExecutorShares,
    guests: Option<Arc<dyn GuestSockets>>,
    clock: Clock,
    /// Opened when the work directory is known.
    audit: OnceLock<Arc<AuditLog>>,
    /// Set if this process is a master that runs the scheduler of jobs.
    job_logins: OnceLock<JobLogins>,
}

impl DaemonPolicy {
    /// Creates a policy that has no tokens and no audit log yet.
    pub fn new(rules: LoginRules) -> Self {
        let accounts = Accounts::default();
        accounts.set_passwords(rules.passwords);
        Self {
            component: rules.component,
            protected: RwLock::new(rules.protected),
            expects_certificate: rules.expects_certificate,
            accounts: Arc::new(accounts),
            sessions: Arc::default(),
            callers: LocalCallers::default(),
            vouchers: Vouchers::default(),
            authenticators: rules.authenticators,
            executors: rules.executor_key,
            executor_shares: ExecutorShares::default(),
            guests: rules.guests,
            clock: Clock::real(),
            audit: OnceLock::new(),
            job_logins: OnceLock::new(),
        }
    }

    /// Replaces the requirements for later requests.
    pub fn set_protected(&self, protected: ProtectedRealms) {
        *write(&self.protected) = protected;
    }

    pub(crate) fn protected(&self) -> ProtectedRealms {
        *read(&self.protected)
    }

    /// Starts to record changes and rejected requests.
    pub fn set_audit_log(&self, log: Arc<AuditLog>) {
        // An error means that there is one already.
        let _ = self.audit.set(log);
    }

    /// Starts to accept the tokens of jobs.
    pub fn set_job_logins(&self, logins: JobLogins) {
        self.job_logins.get_or_init(|| logins);
    }

    /// Returns the identity of an HTTP client, or the response that rejects it.
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn identify(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        if self.protected().requires_https && !client.is_encrypted && !client.is_trusted() {
            let text = "This process only accepts encrypted connections: use https:// with the same port\n";
            return Err(HttpResponse::text(StatusCode::FORBIDDEN, text));
        }
        // The responses of these paths contain tokens and sessions.
        if request.path.first().is_some_and(|actor| actor == api::login::ACTOR)
            && request.method == Method::POST
        {
            self.require_private(client)?;
        }
        let Some(login) = request.headers.get("authorization") else {
            return self.without_login(request, client);
        };
        let login = login.to_str().unwrap_or_default();
        if let Some(identity) = login.strip_prefix("Bearer ").and_then(|token| self.executor(token)) {
            return Ok(identity);
        }
        if self.component == messages::MASTER && login.starts_with(protocol::job_access::SCHEME) {
            self.require_private(client)?;
            let logins = self.job_logins.get().cloned().unwrap_or_default();
            return logins.log_in(login, request.path).map_err(JobLoginError::response);
        }
        // At a master, the same scheme belongs to the links of `meseta ui`.
        if self.executors.is_some() && login.starts_with(access::login::ticket::SCHEME) {
            self.require_private(client)?;
            return self.ticket_holder(login);
        }
        if BrowserSessions::is_used_by(login) {
            let reason = "The session or link has expired, or the link was used before: log in again.\n";
            let identity = self.sessions.log_in(login, self.clock.now());
            self.require_private(client)?;
            return identity.ok_or_else(|| HttpResponse::text(StatusCode::UNAUTHORIZED, reason));
        }
        // An agent of Mesos's masters never receives the cluster's rules, and has no certificate for HTTPS either.
        if self.accounts.are_tokens_complete() {
            self.require_private(client)?;
        }
        if let Some(programs) = &self.authenticators
            && let Some(identity) = programs.recall(login, client.address.ip(), self.clock.now())
        {
            return Ok(identity);
        }
        let error = match self.accounts.log_in(login, client.address.ip(), self.clock.now()) {
            Ok(Identity::Verified(verified)) if verified.login.is_some() => {
                return self.require_private(client).map(|()| Identity::Verified(verified));
            }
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

    /// Rejects a connection on which others could read a token or a password.
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn require_private(&self, client: &RemoteClient) -> Result<(), HttpResponse> {
        if client.is_encrypted || client.user.is_some() || client.address.ip().to_canonical().is_loopback() {
            return Ok(());
        }
        let policy = self.accounts.policy();
        if policy.rules.allows_plain_tokens || !policy.separates_teams() {
            return Ok(());
        }
        let text = "Tokens, passwords and sessions must not cross the network unencrypted: use https:// with the same port, \
                    or turn on --allow_plain_http_tokens in 'meseta cluster settings'\n";
        Err(HttpResponse::text(StatusCode::FORBIDDEN, text))
    }

    /// Starts to identify a person on this host. An agent only names the account, and lets the leader decide.
    fn identify_caller(
        &self,
        request: &HttpHead<'_>,
        client: &RemoteClient,
    ) -> Option<tokio::task::JoinHandle<Option<Identity>>> {
        let wants_voucher = is_host_login(request);
        if client.user.is_none()
            || is_proxied(request)
            || !(wants_voucher || self.component == messages::MASTER)
        {
            return None;
        }
        let callers = self.callers.clone();
        let client = client.clone();
        let directory = self.accounts.policy().directory;
        Some(libactor::task::spawn(async move {
            let account = callers.account_of(&client).await?;
            if wants_voucher {
                return Some(Identity::verified(UNIX_ACCOUNT, Some(account)));
            }
            let user = directory.user_with_account(&account)?;
            Some(Identity::verified(Level::Framework.name(), Some(user.to_owned())))
        }))
    }

    /// Returns the identity of a client without login, or the response that requests one.
    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn without_login(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        let user = client.user.filter(|_| !is_proxied(request));
        let identity = RemoteClient { user, ..client.clone() }.identity();
        if identity != Identity::Anonymous {
            return Ok(identity);
        }
        // These paths belong to no realm, but `reconsider` may identify their client.
        let wants_link = user.is_some() && is_for(request, api::permissions::LOGIN_LINK);
        if wants_link || is_host_login(request) {
            return Err(self.unauthorized(
                Realm::ReadWrite,
                StatusCode::UNAUTHORIZED,
                "This cluster requires a login",
            ));
        }
        let Some(realm) = Realm::of(request.method, request.path) else { return Ok(Identity::Anonymous) };
        let open = |level: Level| Ok(Identity::verified(level.name(), None));
        let socket = client.socket.unwrap_or_default();
        let protected = self.protected();
        if let Some(user) = user.filter(|_| realm == Realm::Executor && !protected.executors) {
            return Ok(Identity::verified(LOCAL_USER, Some(format!("{user}/{socket}"))));
        }
        match realm {
            Realm::ReadOnly if !protected.read_only => open(Level::Viewer),
            Realm::ReadWrite if !protected.read_write => open(Level::Operator),
            Realm::Scheduler if !protected.schedulers => open(Level::Framework),
            _ => Err(self.unauthorized(realm, StatusCode::UNAUTHORIZED, "This cluster requires a login")),
        }
    }

    fn unauthorized(&self, realm: Realm, status: StatusCode, reason: &str) -> HttpResponse {
        let component = self.component;
        let advice = match realm {
            Realm::Executor => "executors send the token in MESOS_EXECUTOR_AUTHENTICATION_TOKEN",
            _ => {
                "use 'curl -u PRINCIPAL:SECRET' or the header 'Authorization: Bearer TOKEN'; \
                 'meseta auth token create' on the host of a master creates a token"
            }
        };
        HttpResponse::text(status, format!("{status}. {reason}: {advice}.\n"))
            .with_header("www-authenticate", &format!("Basic realm=\"mesos-{component}-{realm}\""))
    }

    #[allow(clippy::result_large_err, reason = "a response is returned once per rejected request")]
    fn ticket_holder(&self, login: &str) -> Result<Identity, HttpResponse> {
        let reason = "The ticket has expired, or is for another node: request a new one from the master.\n";
        let log_in = |key| access::login::ticket::log_in(key, login, self.clock.now());
        self.executors
            .as_ref()
            .and_then(log_in)
            .ok_or_else(|| HttpResponse::text(StatusCode::UNAUTHORIZED, reason))
    }

    fn executor(&self, token: &str) -> Option<Identity> {
        let claims = self.executors.as_ref()?.verify(token)?;
        let run: Option<Vec<&str>> =
            ["fid", "eid", "cid"].into_iter().map(|name| claims.get(name).map(String::as_str)).collect();
        let principal = run?.join("/");
        if let Some(team) = claims.get(TEAM_CLAIM).filter(|_| self.accounts.policy().separates_teams()) {
            self.executor_shares.add(&principal, team);
        }
        Some(Identity::verified(EXECUTOR, Some(principal)))
    }
}

/// Reports whether a program sends a request for somebody else, so that the owner of its socket proves nothing.
fn is_proxied(request: &HttpHead<'_>) -> bool {
    let program = request.headers.get("user-agent").map(|value| value.as_bytes()).unwrap_or_default();
    PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name))
        || IMAGE_PULLERS.iter().any(|start| program.starts_with(start.as_bytes()))
}

fn is_host_login(request: &HttpHead<'_>) -> bool {
    is_for(request, api::login::HOST)
}

fn is_for(request: &HttpHead<'_>, path: &str) -> bool {
    request.path.iter().eq(path.split('/').skip(1))
}

impl fmt::Debug for DaemonPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DaemonPolicy({:?})", self.protected())
    }
}

impl Policy for DaemonPolicy {
    fn expects_certificate(&self) -> bool {
        self.expects_certificate
    }

    fn guest_sockets(&self) -> Option<&dyn GuestSockets> {
        self.guests.as_deref()
    }

    // The edges of masters and agents identify the senders.
    fn accepts_libprocess(&self, client: &RemoteClient) -> bool {
        !self.protected().requires_https || client.is_trusted()
    }

    fn reconsider(
        &self,
        request: &HttpHead<'_>,
        client: &RemoteClient,
    ) -> Option<tokio::task::JoinHandle<Option<Identity>>> {
        let Some(login) = request.headers.get("authorization") else {
            return self.identify_caller(request, client);
        };
        let login = login.to_str().ok()?;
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

    fn share_of(&self, identity: &Identity, source: std::net::IpAddr) -> Option<String> {
        self.executor_shares.share_of(identity).or_else(|| access::shares::share_of(identity, source))
    }

    fn limit_of(&self, request: &HttpHead<'_>) -> Option<RequestLimit> {
        access::shares::limit_of(self.component, request.path)
    }

    fn has_all_tokens(&self) -> bool {
        self.accounts.are_tokens_complete()
    }

    fn accepts(&self, role: &str, message: &str) -> bool {
        messages::may_send(role, message)
    }

    fn responded(&self, exchange: &Exchange<'_>) {
        if let Some(audit) = self.audit.get() {
            audit.record(self.component, exchange, self.clock.now());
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

#[cfg(test)]
mod tests {
    use access::login::{Token, TokenAccount};
    use access::{AccessPolicy, Acls, PolicyChange, Rules};
    use libactor::http::HeaderMap;

    use super::*;

    /// The header for `spark:secret`.
    const PASSWORD: &str = "Basic c3Bhcms6c2VjcmV0";

    fn role_from_other_host(policy: &DaemonPolicy, login: &str, is_encrypted: bool) -> Result<String, u16> {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", login.parse().unwrap());
        let address = ([192, 0, 2, 1], 1).into();
        let client = RemoteClient {
            address,
            certificate: None,
            is_encrypted,
            user: None,
            socket: None,
            is_guest: false,
        };
        let head = HttpHead { method: &Method::GET, path: &["state".into()], headers: &headers };
        let identity = policy.authenticate(&head, &client).map_err(|response| response.status.as_u16())?;
        Ok(identity.role().to_owned())
    }

    #[test]
    fn executors_of_one_team_have_one_share_of_the_connections() {
        let key = JwtKey::new(b"secret");
        let policy =
            DaemonPolicy::new(LoginRules { executor_key: Some(key.clone()), ..LoginRules::new("agent") });
        policy.accounts.set_own_rules(Arc::default());
        let share = |run: &str, team: &str| {
            let claims = [("fid", "jobs"), ("eid", run), ("cid", run), (TEAM_CLAIM, team)];
            let token = key.sign(&claims.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
            policy.share_of(&policy.log_in(&token).unwrap(), [127, 0, 0, 1].into())
        };
        assert_eq!(share("first", "ml"), share("second", "ml"));
        assert_ne!(share("first", "ml"), share("third", "web"));
    }

    #[test]
    fn tokens_and_sessions_need_encryption_unless_the_operator_allows_otherwise() {
        let policy = DaemonPolicy::new(LoginRules::new("master"));
        let token = Token::generate().unwrap();
        let account = TokenAccount {
            hash: token.secret_hash(),
            principal: "a".into(),
            role: "viewer".into(),
            expires: None,
        };
        policy.accounts.set_token(token.id(), Some(account));
        let session = policy.sessions.start(&Identity::Trusted, policy.clock.now()).unwrap();
        for login in [format!("Bearer {token}"), format!("token={token}"), format!("Session {session}")] {
            policy.accounts.set_own_rules(Arc::default());
            assert_eq!(role_from_other_host(&policy, &login, false), Err(403));
            assert!(role_from_other_host(&policy, &login, true).is_ok());
            policy.accounts.set_own_rules(Arc::new(Rules { allows_plain_tokens: true, ..Rules::default() }));
            assert!(role_from_other_host(&policy, &login, false).is_ok());
        }
    }

    #[test]
    fn password_is_the_login_of_a_framework_until_its_user_is_removed() {
        let passwords = vec![Credential { principal: "spark".into(), secret: "secret".into(), role: None }];
        let policy = DaemonPolicy::new(LoginRules { passwords, ..LoginRules::new("master") });
        assert_eq!(role_from_other_host(&policy, PASSWORD, false), Err(403));
        assert_eq!(role_from_other_host(&policy, PASSWORD, true).unwrap(), "framework");
        let mut stored = AccessPolicy::mesos(Acls::default());
        policy.accounts.set_policy(stored.clone());
        assert_eq!(role_from_other_host(&policy, PASSWORD, false).unwrap(), "operator");
        stored.apply(&PolicyChange::RemoveUser { name: "spark".into() }).unwrap();
        policy.accounts.set_policy(stored);
        assert_eq!(role_from_other_host(&policy, PASSWORD, false), Err(401));
    }
}
