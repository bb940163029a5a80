//! The calls for whole applications. Their requests describe a state, so they can be repeated after a failover.

use api::ErrorCode;
use api::application::{
    self, ApplicationPlan, ApplicationReceipt, ApplicationStatus, DownRequest, UpRequest,
};
use api::jobs::{JobId, JobQuery};

use crate::{Client, ClientError, Request};

impl Client {
    /// Returns the state of an application, unless it has neither jobs nor volumes, or the cluster has no scheduler.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn find_application(&self, name: &JobId) -> Result<Option<ApplicationStatus>, ClientError> {
        let query = JobQuery { name: self.qualified(name) };
        match self.ask_scheduler(&Request::get(application::STATUS).with_query(&query)) {
            Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::UnknownEndpoint) => {
                Ok(None)
            }
            result => result,
        }
    }

    /// Returns the changes that [`Self::start_application`] would make.
    ///
    /// # Errors
    /// The scheduler would refuse one of the jobs.
    pub fn plan_application(&self, request: &UpRequest) -> Result<ApplicationPlan, ClientError> {
        let request = UpRequest { name: self.qualified(&request.name), ..request.clone() };
        self.ask_scheduler(&Request::post(application::PLAN, &request))
    }

    /// Creates, updates and removes the jobs of an application.
    ///
    /// # Errors
    /// The scheduler refuses one of the jobs, and changes none.
    pub fn start_application(&self, request: &UpRequest) -> Result<ApplicationReceipt, ClientError> {
        let request = UpRequest { name: self.qualified(&request.name), ..request.clone() };
        self.ask_scheduler(&Request::post(application::UP, &request))
    }

    /// Removes jobs of an application, and on request destroys their data.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may remove all of them.
    pub fn remove_application(&self, request: &DownRequest) -> Result<ApplicationReceipt, ClientError> {
        self.ask_scheduler(&Request::post(
            application::DOWN,
            &DownRequest { name: self.qualified(&request.name), ..request.clone() },
        ))
    }
}
