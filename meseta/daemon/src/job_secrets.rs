//! Connects the scheduler of jobs with the masters' list of secrets.

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use api::secrets::SecretList;
use client::Client;
use jobs::shell::JobsService;
use master::{GroupHandle, SecretUsers, SecretUsersFuture, describe_secret};
use registry::SecretId;

/// Interval in which a scheduler that runs apart lists the secrets.
const LIST_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct EmbeddedJobs(Weak<JobsService>);

impl SecretUsers for EmbeddedJobs {
    fn users_of(&self, secret: SecretId) -> SecretUsersFuture {
        let service = self.0.upgrade();
        Box::pin(async move { service?.secret_users(secret.team.clone(), secret.name().to_owned()).await })
    }
}

/// Informs a scheduler of the secrets of the master in its process, until that master ends.
pub(crate) fn connect(master: &GroupHandle, service: Arc<JobsService>) {
    let mut stored = master.share_secrets(Box::new(EmbeddedJobs(Arc::downgrade(&service))));
    stored.mark_changed();
    libactor::task::spawn_local(async move {
        while stored.changed().await.is_ok() {
            let secrets =
                stored.borrow_and_update().iter().map(|(id, secret)| describe_secret(&id, secret)).collect();
            service.set_secrets(SecretList { secrets }.into());
        }
    });
}

/// Informs a scheduler that runs apart. While no master answers, no secret can change.
pub(crate) async fn poll(client: Client, service: &JobsService) -> Infallible {
    loop {
        match list(client.clone()).await {
            Ok(secrets) => service.set_secrets(secrets.into()),
            Err(error) => tracing::debug!(%error, "cannot list the secrets"),
        }
        client.clock().sleep(LIST_INTERVAL).await;
    }
}

async fn list(client: Client) -> anyhow::Result<SecretList> {
    Ok(tokio::task::spawn_blocking(move || client.secrets()).await??)
}
