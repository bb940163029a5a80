//! The calls of the ingress, and those about it.

use std::time::Duration;

use api::ingress::{
    ACCESS_LOG, AccessLogPage, AccessLogQuery, IngressInstructions, IngressReport, IngressStatus, REPORT,
    STATUS,
};
use api::jobs::JobId;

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

    /// Returns the access log of a service from a position.
    ///
    /// # Errors
    /// The job does not exist, or this client may not read its output.
    pub fn access_log(&self, name: &JobId, from: u64) -> Result<AccessLogPage, ClientError> {
        let query = AccessLogQuery { name: self.qualified(name), from };
        self.ask_scheduler(&Request::get(ACCESS_LOG).with_query(&query))
    }

    /// Sends the state of a copy of the ingress.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client is the ingress, an operator or an administrator.
    pub fn report_ingress(&self, report: &IngressReport) -> Result<IngressInstructions, ClientError> {
        self.ask_scheduler(&Request::post(REPORT, report).with_timeout(BALANCER_TIMEOUT))
    }
}
