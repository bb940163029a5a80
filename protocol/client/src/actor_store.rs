//! The state of actor services in the masters' store.

use std::time::Duration;

use api::jobs::{JobId, JobQuery};
use api::{ApiError, ErrorCode};
use libactor::codec::named;
use protocol::actor_store::{
    ActorStoreOperation, ActorStoreRequest, ActorStoreResponse, FAILURE_KEY, KeyRange, StorePriority,
};

use crate::{Client, ClientError, Request, if_served};

/// Time for a response. A task whose leader hangs must find the next one before its callers give up.
const TIMEOUT: Duration = Duration::from_secs(5);
const NO_SERVICES: &str = "the masters serve no actor services; remove their flag --no-jobs";

impl Client {
    /// Reads or writes the keys of an actor service.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may deploy the service. After other errors, a write may still take effect.
    pub fn access_actor_store(
        &self,
        service: &JobId,
        request: &ActorStoreRequest,
    ) -> Result<ActorStoreResponse, ClientError> {
        let body = named::encode(request, usize::MAX).map_err(ApiError::invalid)?;
        let query = JobQuery { name: self.qualified(service) };
        let request = Request::post_bytes(api::actors::STORE, &body).with_query(&query).with_timeout(TIMEOUT);
        let response = if_served(self.send(&request))?;
        let response = response.ok_or_else(|| ApiError::new(ErrorCode::UnknownEndpoint, NO_SERVICES))?;
        let unreadable =
            |error| ApiError::new(ErrorCode::Internal, format!("the response is not valid: {error}"));
        Ok(named::decode(&response.body).map_err(unreadable)?)
    }

    /// Sends an operation with the priority [`StorePriority::Control`], and repeats it while the team exceeds its rate.
    ///
    /// # Errors
    /// As [`Self::access_actor_store`].
    pub fn control_actor_store(
        &self,
        service: &JobId,
        operation: ActorStoreOperation,
    ) -> Result<ActorStoreResponse, ClientError> {
        let request = ActorStoreRequest { priority: StorePriority::Control, operation };
        loop {
            match self.access_actor_store(service, &request)? {
                ActorStoreResponse::Throttled(_) => self.pause(),
                response => return Ok(response),
            }
        }
    }

    /// Returns the reason why a version of an actor service cannot start, if one of its tasks has stored that.
    ///
    /// # Errors
    /// As [`Self::access_actor_store`].
    pub fn actor_service_failure(
        &self,
        service: &JobId,
        version: u64,
    ) -> Result<Option<String>, ClientError> {
        let operation = ActorStoreOperation::Read(vec![KeyRange::only(FAILURE_KEY.to_owned())]);
        let ActorStoreResponse::Read(read) = self.control_actor_store(service, operation)? else {
            return Ok(None);
        };
        let stored = read.value(0).map(|text| String::from_utf8_lossy(text)).unwrap_or_default();
        let Some((author, reason)) = stored.split_once(' ') else { return Ok(None) };
        // Each failed task replaces the reason of the one before it.
        let tasks = self.job(service)?.tasks;
        let is_of_version = tasks.iter().any(|task| task.version == version && task.id.as_str() == author);
        Ok(is_of_version.then(|| reason.to_owned()))
    }
}
