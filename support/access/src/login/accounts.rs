//! Accounts: checks the login of an HTTP request.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use libactor::login::{LoginError, Password, SecretHash, Token};
use libactor::security::Authority;
use libactor::security::join::PasswordAttempt;

use super::cram::CramKey;
use super::failures::{Attempt, Failures};
use super::password::{PasswordHash, PasswordHasher};
use crate::credentials::Credential;
use crate::{AccessPolicy, Level, Rules};
use libactor::Time;
use libactor::sync::lock;
use libactor::{Identity, VerifiedIdentity};

/// Login with a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenAccount {
    /// Hash of the token's secret.
    pub hash: SecretHash,
    /// Name of the person or program.
    pub principal: String,
    /// Role of the resulting identity.
    pub role: String,
    /// End of the token's validity. Absent: valid until it is revoked.
    pub expires: Option<Time>,
}

/// Passwords and tokens that identify senders. Both can be replaced while requests are served.
pub struct Accounts {
    hasher: PasswordHasher,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    passwords: BTreeMap<String, StoredPassword>,
    tokens: BTreeMap<String, TokenAccount>,
    /// Whether valid tokens may be missing from `tokens`.
    tokens_are_incomplete: bool,
    failures: Failures,
    policy: AccessPolicy,
    /// Rules from the flags of this process, which replace those in `policy`.
    own_rules: Option<Arc<Rules>>,
}

struct StoredPassword {
    hash: PasswordHash,
    cram: CramKey,
    for_joining: Password,
    role: Option<Level>,
}

impl StoredPassword {
    /// Returns an ID that changes with the secret and the role, which ends the certificates that have the old ID. Anybody can
    /// read a certificate, so only the key of the authority must allow the test of a guess.
    fn login_id(&self, authority: &Authority) -> String {
        let purpose = format!("password {} {:?}", self.cram.respond(b""), self.role.map(Level::name));
        format!("password{}", Token::derive(&authority.key(), &purpose).secret())
    }
}

/// Login of a request.
struct Login {
    /// Principal and password.
    password: Option<(String, String)>,
    /// ID and secret of a token.
    token: (String, String),
}

impl Default for Accounts {
    fn default() -> Self {
        Self { hasher: PasswordHasher::new(), inner: Mutex::default() }
    }
}

impl Accounts {
    /// Replaces all passwords. The last password of a principal counts.
    pub fn set_passwords(&self, accounts: impl IntoIterator<Item = Credential>) {
        let stored = |account: Credential| {
            let hash = self.hasher.hash(&account.principal, &account.secret);
            let cram = CramKey::new(&account.principal, &account.secret);
            let for_joining = Password::new(&account.principal, account.secret.as_bytes());
            (account.principal, StoredPassword { hash, cram, for_joining, role: account.role })
        };
        let passwords = accounts.into_iter().map(stored).collect();
        lock(&self.inner).passwords = passwords;
    }

    /// Reports whether a principal has a password.
    pub fn has_password(&self, principal: &str) -> bool {
        lock(&self.inner).passwords.contains_key(principal)
    }

    /// Returns the password against which the exchange of a joining node is checked.
    pub fn password_of(&self, principal: &str) -> Option<Password> {
        lock(&self.inner).passwords.get(principal).map(|stored| stored.for_joining.clone())
    }

    /// Returns the ID of the login in the certificate of a client that has joined with a principal's password.
    pub fn password_login(&self, principal: &str, authority: &Authority) -> Option<String> {
        lock(&self.inner).passwords.get(principal).map(|stored| stored.login_id(authority))
    }

    /// Returns those IDs for all principals.
    pub(crate) fn password_logins(&self, authority: &Authority) -> Vec<String> {
        lock(&self.inner).passwords.values().map(|stored| stored.login_id(authority)).collect()
    }

    /// Replaces the users and the rules.
    pub fn set_policy(&self, policy: AccessPolicy) {
        lock(&self.inner).policy = policy;
    }

    /// Uses these rules instead of those in the registry, which a new master has not stored yet.
    pub fn set_own_rules(&self, rules: Arc<Rules>) {
        lock(&self.inner).own_rules = Some(rules);
    }

    /// Returns the users and the rules that hold for logins.
    pub fn policy(&self) -> AccessPolicy {
        lock(&self.inner).policy()
    }

    /// Adds, replaces or removes a token.
    pub fn set_token(&self, id: &str, account: Option<TokenAccount>) {
        let tokens = &mut lock(&self.inner).tokens;
        match account {
            Some(account) => tokens.insert(id.to_owned(), account),
            None => tokens.remove(id),
        };
    }

    /// Sets whether all valid tokens are known, which is the default. While they are not, an unknown token is no failure.
    pub fn set_tokens_complete(&self, are_complete: bool) {
        lock(&self.inner).tokens_are_incomplete = !are_complete;
    }

    /// Reports whether all valid tokens are known.
    pub fn are_tokens_complete(&self) -> bool {
        !lock(&self.inner).tokens_are_incomplete
    }

    /// Reports whether nobody can log in.
    pub fn is_empty(&self) -> bool {
        let inner = lock(&self.inner);
        inner.passwords.is_empty() && inner.tokens.is_empty()
    }

    /// Returns the identity that the value of an `Authorization` header proves. The duration does not depend on any secret,
    /// nor on whether the principal exists.
    ///
    /// # Errors
    /// The reason for the rejection. None of them contains a part of the header.
    pub fn log_in(&self, authorization: &str, source: IpAddr, now: Time) -> Result<Identity, LoginError> {
        let login = Login::parse(authorization)?;
        let mut inner = lock(&self.inner);
        if let Some(identity) = inner.check_token(&login.token, now)? {
            return Ok(identity);
        }
        let attempt = match &login.password {
            Some((principal, _)) => Attempt::Password(principal),
            None => Attempt::Token,
        };
        if inner.tokens_are_incomplete
            && login.may_be_token()
            && !inner.is_right_password(&self.hasher, &login)
        {
            return Err(LoginError::TokensIncomplete);
        }
        if let Some(retry_after) = inner.failures.delay(source, attempt, now) {
            return Err(LoginError::TooManyFailures { retry_after });
        }
        if let Some((principal, password)) = &login.password
            && let Some(identity) = inner.check_password(&self.hasher, principal, password)
        {
            inner.failures.record_success(source, principal, now);
            return Ok(identity);
        }
        inner.failures.record_failure(source, attempt, now);
        Err(LoginError::Rejected)
    }

    /// Checks the response to a challenge of CRAM-MD5, which must be used only once. Failures count as those of passwords.
    ///
    /// # Errors
    /// The response is wrong, or its source has failed too often.
    pub fn log_in_with_cram(
        &self,
        challenge: &[u8],
        response: &[u8],
        source: IpAddr,
        now: Time,
    ) -> Result<Identity, LoginError> {
        let response = String::from_utf8_lossy(response);
        let (principal, _) = response.rsplit_once(' ').unwrap_or_default();
        self.log_in_with_proof(principal, source, now, |stored| {
            SecretHash::of(&response).matches(&stored.cram.respond(challenge))
        })
    }

    /// Returns the identity of a node that joins with a password. Failures count as those of other logins.
    ///
    /// # Errors
    /// The password is wrong, or its source has failed too often.
    pub fn log_in_node(
        &self,
        attempt: &PasswordAttempt,
        source: IpAddr,
        now: Time,
    ) -> Result<Identity, LoginError> {
        self.log_in_with_proof(&attempt.principal, source, now, |_| attempt.is_right)
    }

    fn log_in_with_proof(
        &self,
        principal: &str,
        source: IpAddr,
        now: Time,
        is_right: impl FnOnce(&StoredPassword) -> bool,
    ) -> Result<Identity, LoginError> {
        let mut inner = lock(&self.inner);
        if let Some(retry_after) = inner.failures.delay(source, Attempt::Password(principal), now) {
            return Err(LoginError::TooManyFailures { retry_after });
        }
        let Some(identity) = inner
            .passwords
            .get(principal)
            .filter(|stored| is_right(stored))
            .and_then(|stored| inner.identity(principal, stored))
        else {
            inner.failures.record_failure(source, Attempt::Password(principal), now);
            return Err(LoginError::Rejected);
        };
        inner.failures.record_success(source, principal, now);
        Ok(identity)
    }

    #[cfg(test)]
    pub(super) fn sources(&self) -> usize {
        lock(&self.inner).failures.sources()
    }
}

impl Inner {
    fn policy(&self) -> AccessPolicy {
        let rules = self.own_rules.as_ref().unwrap_or(&self.policy.rules).clone();
        AccessPolicy { rules, ..self.policy.clone() }
    }

    /// Returns the identity that a password proves, unless its user was removed.
    fn identity(&self, principal: &str, password: &StoredPassword) -> Option<Identity> {
        let policy = self.policy();
        let default = if policy.separates_teams() { Level::Framework } else { Level::Operator };
        let role = password.role.unwrap_or(default).name();
        (!policy.directory.is_removed(principal))
            .then(|| Identity::verified(role, Some(principal.to_owned())))
    }

    fn check_token(
        &self,
        (id, secret): &(String, String),
        now: Time,
    ) -> Result<Option<Identity>, LoginError> {
        let given = SecretHash::of(secret);
        let Some(account) = self.tokens.get(id).filter(|account| account.hash == given) else {
            return Ok(None);
        };
        if account.expires.is_some_and(|expires| expires <= now.time_of_day()) {
            return Err(LoginError::Expired { id: id.clone() });
        }
        Ok(Some(Identity::Verified(Arc::new(VerifiedIdentity {
            role: account.role.clone(),
            principal: Some(account.principal.clone()),
            node: None,
            login: Some(id.clone()),
        }))))
    }

    /// Returns whether a login is a valid password, although it may look like a token. Such a password is too long to be guessed.
    fn is_right_password(&self, hasher: &PasswordHasher, login: &Login) -> bool {
        let check =
            |(principal, password): &(String, String)| self.check_password(hasher, principal, password);
        login.password.as_ref().and_then(check).is_some()
    }

    fn check_password(&self, hasher: &PasswordHasher, principal: &str, password: &str) -> Option<Identity> {
        let Some(stored) = self.passwords.get(principal) else {
            // Takes as long as the check of a wrong password.
            let _ = hasher.hash(principal, password);
            return None;
        };
        let is_right = hasher.verify(principal, password, &stored.hash);
        self.identity(principal, stored).filter(|_| is_right)
    }
}

impl Login {
    /// Returns whether ID and secret have the form of a token.
    fn may_be_token(&self) -> bool {
        let (id, secret) = &self.token;
        format!("{id}.{secret}").parse::<Token>().is_ok()
    }

    fn parse(authorization: &str) -> Result<Self, LoginError> {
        // Clients of Marathon send `token=...`.
        let (scheme, value) = authorization.trim().split_once([' ', '=']).ok_or(LoginError::Scheme)?;
        if scheme.eq_ignore_ascii_case("Bearer") || scheme == "token" {
            let token: Token = value.parse()?;
            return Ok(Self { password: None, token: (token.id().to_owned(), token.secret().to_owned()) });
        }
        if !scheme.eq_ignore_ascii_case("Basic") {
            return Err(LoginError::Scheme);
        }
        let text = STANDARD_PAD_INDIFFERENT
            .decode(value.trim())
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or(LoginError::Basic)?;
        let (principal, password) = text.split_once(':').ok_or(LoginError::Basic)?;
        let principal = principal.to_owned();
        let password = password.to_owned();
        let token = match password.parse::<Token>() {
            Ok(token) => (token.id().to_owned(), token.secret().to_owned()),
            Err(_) => (principal.clone(), password.clone()),
        };
        Ok(Self { password: Some((principal, password)), token })
    }
}

impl fmt::Debug for Accounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Accounts(..)")
    }
}
