//! The calls of the ingress, and those about it.

use std::time::Duration;

use api::ingress::{IngressInstructions, IngressReport, IngressStatus, REPORT, STATUS};

use crate::contexts::job::EnclosingJob;
use crate::{Client, ClientError, Cluster, Request};

/// Time after which a load balancer gives up on a silent leader, and searches for the next one.
pub(crate) const BALANCER_TIMEOUT: Duration = Duration::from_secs(5);

impl Client {
    /// Returns a client with the masters and the token of the task in which this process runs. It ignores the stored
    /// logins of the user. Returns `None` outside of such a task.
    pub fn of_enclosing_job() -> Option<Self> {
        let client = Self::new(Cluster { masters: EnclosingJob::from_environment()?.masters, token: None });
        client.login().fall_back_to_job();
        Some(client)
    }

    /// Returns the copies of the ingress, and the addresses of the services that this client may see.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn ingress_status(&self) -> Result<IngressStatus, ClientError> {
        self.ask_scheduler(&Request::get(STATUS))
    }

    /// Sends the state of a copy of the ingress.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client is the ingress, an operator or an administrator.
    pub fn report_ingress(&self, report: &IngressReport) -> Result<IngressInstructions, ClientError> {
        self.ask_scheduler(&Request::post(REPORT, report).with_timeout(BALANCER_TIMEOUT))
    }
}
