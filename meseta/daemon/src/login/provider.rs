//! Logins at an identity provider: their flags, and the step from a confirmed person to a user.

use std::sync::Arc;
use std::time::Duration;

use access::{
    AccessToken, CHOSEN_NAME_SUFFIX, Level, PolicyChange, ProviderIdentity, ProviderLogin, TokenHash,
};
use api::login::{DeviceLogin, DevicePoll, DeviceProgress};
use api::tokens::CreatedToken;
use api::{ApiError, ErrorCode};
use clap::Args;
use libactor::Identity;
use libactor::http::{HttpResponse, Readers};
use nix::unistd::{Uid, User};
use oidc::{BrowserGrant, Person, Provider, ProviderError, ProviderSettings, Registration};
use protocol::UnixTime;
use registry::AccessChange;
use serde::{Deserialize, Serialize};

use super::callers::FIRST_PERSONAL_UID;
use super::{LoginResponse, LoginService, forbidden, unavailable};
use crate::flags::parsers::{Names, SecretText, positive_duration};
use crate::flags::{InvalidFlag, invalid};

const DEFAULT_TOKEN_LIFETIME: Duration = Duration::from_secs(7 * 86_400);
const NOBODY_UID: u32 = 65_534;

/// Threads that wait for the provider, or for the database of accounts.
static THREADS: Readers = Readers::new(16);

/// Flags for logins with OpenID Connect.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Identity provider")]
pub struct ProviderFlags {
    /// OpenID Connect provider that users log in with.
    #[arg(long, value_name = "URL")]
    oidc_issuer: Option<String>,
    /// Client ID registered for this cluster with the provider (default: meseta).
    #[arg(long, value_name = "ID")]
    oidc_client_id: Option<String>,
    /// Client secret, preferably given as file:///PATH (default: none).
    #[arg(long, value_name = "SECRET")]
    oidc_client_secret: Option<SecretText>,
    /// ID of a second client for 'meseta auth login', which Google requires (default: --oidc_client_id).
    #[arg(long, value_name = "ID")]
    oidc_device_client_id: Option<String>,
    /// Secret of that second client, preferably given as file:///PATH (default: none).
    #[arg(long, value_name = "SECRET")]
    oidc_device_client_secret: Option<SecretText>,
    /// Use the provider's user names unchanged, including for Unix accounts; safe only if users cannot choose their
    /// own names (default: users are named NAME@oidc).
    #[arg(long)]
    oidc_trusted_names: bool,
    /// Admit only members of these groups (default: anyone the provider authenticates).
    #[arg(long, value_name = "GROUP,...")]
    oidc_allowed_groups: Option<Names>,
    /// Claim that contains the user's name (default: preferred_username).
    #[arg(long, value_name = "CLAIM")]
    oidc_name_claim: Option<String>,
    /// Claim that contains the user's groups (default: groups).
    #[arg(long, value_name = "CLAIM")]
    oidc_groups_claim: Option<String>,
    /// Scopes to request in addition to openid (default: profile, email and groups, if the provider supports them).
    #[arg(long, value_name = "SCOPE,...")]
    oidc_scopes: Option<Names>,
    /// Lifetime of the tokens issued by 'meseta auth login' (default: 7days).
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    oidc_token_lifetime: Option<Duration>,
}

/// An identity provider, with the rules for the people whom it confirms.
pub struct ProviderLogins {
    client: Provider,
    trusts_names: bool,
    allowed_groups: Option<Names>,
    token_lifetime: Duration,
}

impl ProviderFlags {
    /// Returns the provider, if the flags name one.
    ///
    /// # Errors
    /// The issuer is invalid, or a flag would have no effect.
    pub fn provider(&self, is_insecure: bool) -> Result<Option<Arc<ProviderLogins>>, InvalidFlag> {
        let Some(issuer) = self.oidc_issuer.clone() else {
            return self
                .dependent_flag()
                .map_or(Ok(None), |flag| Err(invalid(flag, "it needs --oidc_issuer")));
        };
        if is_insecure {
            return Err(invalid(
                "oidc_issuer",
                "with --insecure, nobody has to log in; remove one of the two",
            ));
        }
        let or = |value: &Option<String>, default: &str| value.as_deref().unwrap_or(default).to_owned();
        let registration = |id, secret: &Option<SecretText>| Registration {
            id,
            secret: secret.clone().map(|secret| secret.0),
        };
        let settings = ProviderSettings {
            issuer,
            client: registration(or(&self.oidc_client_id, "meseta"), &self.oidc_client_secret),
            device_client: self
                .oidc_device_client_id
                .clone()
                .map(|id| registration(id, &self.oidc_device_client_secret)),
            scopes: self.oidc_scopes.clone().map(|names| names.0),
            name_claim: or(&self.oidc_name_claim, "preferred_username"),
            groups_claim: or(&self.oidc_groups_claim, "groups"),
        };
        Ok(Some(Arc::new(ProviderLogins {
            client: Provider::new(settings).map_err(|error| invalid("oidc_issuer", error))?,
            trusts_names: self.oidc_trusted_names,
            allowed_groups: self.oidc_allowed_groups.clone(),
            token_lifetime: self.oidc_token_lifetime.unwrap_or(DEFAULT_TOKEN_LIFETIME),
        })))
    }

    /// Returns a flag that is set, and needs an issuer.
    fn dependent_flag(&self) -> Option<&'static str> {
        let flags = [
            ("oidc_client_id", self.oidc_client_id.is_some()),
            ("oidc_device_client_id", self.oidc_device_client_id.is_some()),
            ("oidc_trusted_names", self.oidc_trusted_names),
            ("oidc_allowed_groups", self.oidc_allowed_groups.is_some()),
            ("oidc_name_claim", self.oidc_name_claim.is_some()),
            ("oidc_groups_claim", self.oidc_groups_claim.is_some()),
            ("oidc_scopes", self.oidc_scopes.is_some()),
            ("oidc_token_lifetime", self.oidc_token_lifetime.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_set)| is_set.then_some(flag))
    }
}

impl ProviderLogins {
    pub(super) fn issuer(&self) -> &str {
        self.client.issuer()
    }
}

#[derive(Deserialize)]
pub(super) struct BrowserDeparture {
    redirect_uri: String,
}

#[derive(Deserialize)]
pub(super) struct BrowserReturn {
    grant: BrowserGrant,
    code: String,
}

#[derive(Serialize)]
struct StartedSession {
    principal: String,
    session: String,
}

impl LoginService {
    pub(super) async fn start_device(&self) -> LoginResponse {
        let grant = self.ask(Provider::start_device_login).await?.map_err(provider_failure)?;
        Ok(HttpResponse::json(&DeviceLogin {
            url: grant.url,
            user_code: grant.user_code,
            poll: DevicePoll { device_code: grant.device_code },
            interval_secs: grant.interval.as_secs(),
            lifetime_secs: grant.lifetime.as_secs(),
        }))
    }

    pub(super) async fn finish_device(&self, poll: DevicePoll) -> LoginResponse {
        let person = match self.ask(move |client| client.finish_device_login(&poll.device_code)).await? {
            Err(ProviderError::Pending { slow_down }) => {
                return Ok(HttpResponse::json(&DeviceProgress::Pending { slow_down }));
            }
            result => result.map_err(provider_failure)?,
        };
        let login = self.login_of(person).await?;
        let secret = self.new_token()?;
        let now = self.node.clock().now();
        let token = AccessToken {
            hash: TokenHash(*secret.secret_hash().as_bytes()),
            principal: login.name.clone(),
            role: Level::Framework.name().to_owned(),
            created: UnixTime(now.as_nanos()),
            expires: Some(UnixTime((now + self.provider()?.token_lifetime).as_nanos())),
            remaining_uses: None,
        };
        let description = master::describe_token(secret.id(), &token, None);
        self.record(ProviderLogin { token: Some((secret.id().to_owned(), token)), ..login }).await?;
        Ok(HttpResponse::json(&DeviceProgress::Confirmed(CreatedToken {
            description,
            token: secret.to_string(),
        })))
    }

    pub(super) async fn start_browser(&self, departure: BrowserDeparture) -> LoginResponse {
        let grant = self.ask(|client| client.start_browser_login(departure.redirect_uri)).await?;
        Ok(HttpResponse::json(&grant.map_err(provider_failure)?))
    }

    pub(super) async fn finish_browser(&self, returned: BrowserReturn) -> LoginResponse {
        let person =
            self.ask(move |client| client.finish_browser_login(returned.grant, &returned.code)).await?;
        let login = self.login_of(person.map_err(provider_failure)?).await?;
        let principal = login.name.clone();
        self.record(login).await?;
        let identity = Identity::verified(Level::Framework.name(), Some(principal.clone()));
        let session = self.policy.sessions.start(&identity, self.node.clock().now());
        let session = session.ok_or_else(|| unavailable("there are too many sessions"))?;
        Ok(HttpResponse::json(&StartedSession { principal, session }))
    }

    /// Decides as which user a person logs in. The registry checks that no other person has the name.
    async fn login_of(&self, person: Person) -> Result<ProviderLogin, ApiError> {
        let provider = self.provider()?;
        let directory = self.master.policy().current().directory;
        let needs_groups = || {
            provider.allowed_groups.is_some() || directory.teams.values().any(|team| !team.groups.is_empty())
        };
        if person.groups.is_none() && needs_groups() {
            return Err(forbidden(
                "you are in too many groups, so the identity provider has listed none; ask its administrator to emit \
                 only the groups that are assigned to this application",
            ));
        }
        let groups = person.groups.unwrap_or_default();
        if provider
            .allowed_groups
            .as_ref()
            .is_some_and(|allowed| !groups.iter().any(|group| allowed.contains(group)))
        {
            return Err(forbidden("you are in no group that may use this cluster; ask an administrator"));
        }
        let identity = ProviderIdentity::new(provider.issuer(), &person.subject);
        let mut account = None;
        let name = match directory.user_with_identity(&identity) {
            Some(known) => known.to_owned(),
            None if provider.trusts_names => {
                account = self.personal_account(&person.name).await?;
                person.name
            }
            None => person.name + CHOSEN_NAME_SUFFIX,
        };
        Ok(ProviderLogin { name, identity, groups: directory.groups_to_store(groups), account, token: None })
    }

    /// Returns the Unix account of this name, if there is one. Rejects the names of programs.
    async fn personal_account(&self, name: &str) -> Result<Option<String>, ApiError> {
        let wanted = name.to_owned();
        let user = on_thread(move || User::from_name(&wanted)).await?.map_err(unavailable)?;
        let is_of_system = |user: &User| {
            user.uid.as_raw() < FIRST_PERSONAL_UID
                || user.uid.as_raw() == NOBODY_UID
                || user.uid == Uid::effective()
        };
        if user.as_ref().is_some_and(is_of_system) || self.policy.accounts.has_password(name) {
            return Err(forbidden(format!(
                "the name '{name}' belongs to a program; ask an administrator for a token"
            )));
        }
        Ok(user.map(|user| user.name))
    }

    async fn record(&self, login: ProviderLogin) -> Result<(), ApiError> {
        let user = login.name.clone();
        let committed = self.commit(AccessChange::Policy(Box::new(PolicyChange::LogIn(login)))).await;
        committed
            .map_err(|error| ApiError::new(error.code, format!("cannot log in as '{user:.200}': {error}")))?;
        tracing::info!(user, "login at the identity provider accepted");
        Ok(())
    }

    fn provider(&self) -> Result<Arc<ProviderLogins>, ApiError> {
        let advice = "the masters have no --oidc_issuer; ask an administrator for a token, and store it with 'meseta auth context add'";
        self.provider.borrow().clone().ok_or_else(|| ApiError::new(ErrorCode::UnknownEndpoint, advice))
    }

    async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Provider) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let provider = self.provider()?;
        on_thread(move || call(&provider.client)).await
    }
}

async fn on_thread<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    THREADS.read(usize::MAX, call).await.ok_or_else(|| unavailable("the master is ending"))
}

fn provider_failure(error: ProviderError) -> ApiError {
    if matches!(error, ProviderError::Denied(_)) {
        forbidden(error)
    } else {
        ApiError::new(ErrorCode::BadGateway, error)
    }
}
