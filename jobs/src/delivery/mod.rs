//! Sends notifications by HTTP and SMTP. The machine decides when, and repeats what fails.
//!
//! Each delivery is one attempt. For members of teams, the resolver discards private addresses and those of the host,
//! and the client connects only to what the resolver returns. It follows no redirect and uses no proxy, because
//! either would avoid that check.

mod addresses;
mod formats;
mod mail;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use api::notifications::{Recipient, UrlSource, WebhookFormat};
use net_client::blocking::Timeouts;
use net_client::proxies::Proxies;
use net_client::services::ServiceOptions;
use protocol::Owner;
use tokio::sync::oneshot;
use ureq::http::{Request, StatusCode, Uri};

pub use addresses::AllowedTarget;
pub use mail::{MailError, Mailer};

use crate::core::{DeliveryAbilities, DeliveryFailure, Notification, Refusal};
use crate::limits::DELIVERY_TIMEOUT;
use crate::secrets::SecretReader;
use addresses::GuardedResolver;

/// The path at which Alertmanager accepts alerts.
const ALERTS_PATH: &str = "/api/v2/alerts";

/// Delivers notifications within the operator's settings.
#[derive(Debug, Default)]
pub struct Courier {
    /// The private addresses that the webhooks of members may reach.
    pub allowed_targets: Vec<AllowedTarget>,
    /// Absent without a mail server.
    pub mailer: Option<Mailer>,
    /// Absent in a cluster within a test, whose scheduler reads no secrets.
    pub secrets: Option<Box<dyn SecretReader>>,
}

/// The reason why a notification has not arrived. All members of the team can read it, so it has neither the URL nor
/// the body of the response.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Secret(Box<dyn std::error::Error + Send + Sync>),
    #[error("the URL is invalid")]
    InvalidUrl,
    #[error(transparent)]
    Connection(std::io::Error),
    #[error("the server has not responded within {DELIVERY_TIMEOUT:?}")]
    Timeout,
    #[error("the server has responded with {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Mail(#[from] MailError),
    #[error("the master cannot run a thread for the delivery")]
    Thread,
}

impl From<ureq::Error> for SendError {
    fn from(error: ureq::Error) -> Self {
        match error {
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => Self::InvalidUrl,
            ureq::Error::Timeout(_) => Self::Timeout,
            other => Self::Connection(other.into_io()),
        }
    }
}

impl From<SendError> for DeliveryFailure {
    fn from(error: SendError) -> Self {
        let rejects_content = matches!(
            error,
            SendError::Status(
                StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY
            )
        );
        Self { reason: error.to_string(), rejects_content }
    }
}

impl Courier {
    pub(crate) fn abilities(&self) -> DeliveryAbilities {
        DeliveryAbilities {
            mail_domains: self.mailer.as_ref().map(|mailer| mailer.domains.clone()),
            reads_secrets: self.secrets.is_some(),
        }
    }

    /// Makes one attempt on a thread of its own. On the runtime's threads, a slow receiver would delay other work, and
    /// the exit of the process.
    pub(crate) async fn deliver(self: Arc<Self>, notification: Notification) -> Result<(), DeliveryFailure> {
        let (sender, result) = oneshot::channel();
        // An error of the channel means that the scheduler has ended.
        let work = move || drop(sender.send(self.send(&notification)));
        std::thread::Builder::new().name("notify".to_owned()).spawn(work).map_err(|_| SendError::Thread)?;
        Ok(result.await.unwrap_or(Err(SendError::Thread))?)
    }

    fn send(&self, notification: &Notification) -> Result<(), SendError> {
        // The rule may have been accepted under other settings.
        self.abilities().check(&notification.to, &notification.owner)?;
        match &notification.to {
            Recipient::Mail(address) => Ok(self
                .mailer
                .as_ref()
                .expect("the check must require a mailer")
                .send(address, notification)?),
            Recipient::Webhook(format, source) => self.post(*format, source, notification),
        }
    }

    fn post(
        &self,
        format: WebhookFormat,
        source: &UrlSource,
        notification: &Notification,
    ) -> Result<(), SendError> {
        let owner = &notification.owner;
        let mut url = self.url(source, owner)?;
        let parsed: Uri = url.parse().map_err(|_| SendError::InvalidUrl)?;
        if !matches!(parsed.scheme_str(), Some("http" | "https")) {
            return Err(SendError::InvalidUrl);
        }
        if format == WebhookFormat::Alertmanager && parsed.path() == "/" && parsed.query().is_none() {
            url = format!("{}{ALERTS_PATH}", url.trim_end_matches('/'));
        }
        let options =
            ServiceOptions::new(Timeouts::Total { connect: DELIVERY_TIMEOUT, total: DELIVERY_TIMEOUT });
        // Members can replace the secrets of their team, also one that the rule of an administrator names.
        let is_trusted =
            owner.submitter.is_none() && (owner.team.is_default() || matches!(source, UrlSource::Literal(_)));
        let client = if is_trusted {
            options.client()
        } else {
            // A proxy would connect to an address that was not checked.
            let direct = ServiceOptions { proxies: Proxies::default(), ..options };
            direct.client_with_resolver(GuardedResolver(self.allowed_targets.clone()))
        };
        let request = Request::post(url).header("content-type", "application/json");
        let response =
            client.send(request.body(formats::body(format, notification)).map_err(ureq::Error::Http)?)?;
        if response.status().is_success() { Ok(()) } else { Err(SendError::Status(response.status())) }
    }

    fn url(&self, source: &UrlSource, owner: &Owner) -> Result<String, SendError> {
        match source {
            UrlSource::Literal(url) => Ok(url.clone()),
            UrlSource::Secret(name) => {
                let secrets = self.secrets.as_ref().expect("the check must require secrets");
                let value = secrets.read(name, owner).map_err(SendError::Secret)?;
                Ok(str::from_utf8(&value).map_err(|_| SendError::InvalidUrl)?.trim().to_owned())
            }
        }
    }
}
