//! Connects the certificates of the ingress with the machine of one term.

use std::convert::Infallible;

use libactor::ShellHandle;
use tokio::sync::oneshot;

use super::server::ServerInput;
use super::{JobsService, TermError};
use crate::ingress::certificates::CertificateManager;
use crate::ingress::limits::REVIEW_INTERVAL;

impl JobsService {
    /// Reviews the certificates as long as copies report. A cluster without an ingress creates no keys.
    pub(super) async fn manage_certificates(
        &self,
        shell: &ShellHandle<ServerInput>,
    ) -> Result<Infallible, TermError> {
        let clock = self.node.clock();
        let mut manager =
            CertificateManager::new(self.config.courier.secrets.as_deref(), clock.now().time_of_day());
        self.certificates.send_replace(None);
        loop {
            self.certificates_wanted.notified().await;
            let (sender, needs) = oneshot::channel();
            shell.feed(ServerInput::ListCertificates(sender)).await.map_err(|_| TermError::ActorEnded)?;
            let needs = needs.await.map_err(|_| TermError::ActorEnded)?;
            manager.review(&needs, clock.now().time_of_day()).await;
            self.certificates.send_replace(Some(manager.bundle.clone()));
            let input = ServerInput::Certificates {
                conditions: manager.conditions(),
                authority: manager.authority(),
            };
            shell.feed(input).await.map_err(|_| TermError::ActorEnded)?;
            clock.sleep(REVIEW_INTERVAL).await;
        }
    }
}
