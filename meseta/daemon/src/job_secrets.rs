//! Connects the scheduler of jobs with the masters' list of secrets.

use std::sync::{Arc, Weak};

use access::keyring::KeyError;
use access::record_keys::RecordKeys;
use api::secrets::SecretList;
use jobs::shell::{JobsService, RecordKeySource};
use master::{GroupHandle, SecretUsers, SecretUsersFuture, describe_secret};
use registry::SecretId;

use crate::monitoring::OwnMaster;

impl RecordKeySource for OwnMaster {
    fn record_keys(&self) -> Result<RecordKeys, KeyError> {
        self.handle.record_keys()
    }
}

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
