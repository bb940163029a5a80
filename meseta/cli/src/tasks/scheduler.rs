//! Requests to the scheduler of jobs.

use jobs::report::JobSummary;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::commands::shared_flags::{CONTEXT_FLAG, LEADER_TIMEOUT_FLAG, MASTER_FLAG};
use crate::commands::{CommandError, leader, random_seed};
use crate::exit::{self, ExitError};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{MasterClient, Request, query, send_to_scheduler};

/// Flags that select the scheduler.
pub const SCHEDULER_FLAGS: FlagGroup = FlagGroup {
    title: "Cluster",
    flags: &[
        MASTER_FLAG,
        CONTEXT_FLAG,
        Flag::new(
            "scheduler",
            FlagKind::Text("HOST:PORT"),
            "Address of 'meseta jobs', if the scheduler runs apart from the masters",
        ),
        LEADER_TIMEOUT_FLAG,
    ],
};

/// A client of the scheduler in the leading master, or of one that runs apart.
#[derive(Clone, Debug)]
pub struct JobsClient {
    pub masters: MasterClient,
    apart: Option<String>,
}

impl From<MasterClient> for JobsClient {
    fn from(masters: MasterClient) -> Self {
        Self { masters, apart: None }
    }
}

impl JobsClient {
    pub fn new(flags: &Flags) -> Result<Self, CommandError> {
        Ok(Self { masters: leader::client(flags)?, apart: flags.text("scheduler").map(Into::into) })
    }

    async fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, CommandError> {
        let response = match &self.apart {
            Some(address) => send_to_scheduler(address, request)
                .await
                .map_err(|error| ExitError::new(exit::UNREACHABLE, format!("{address}: {error}")))?,
            None => self.masters.ask_leader(request).await?,
        };
        match (response.status, response.body.trim()) {
            (200, body) => {
                Ok(serde_json::from_str(body)
                    .map_err(|error| format!("cannot read the response: {error}"))?)
            }
            (404, "404 Not Found.") => Err(exit::not_found(
                "the master runs no jobs; remove its flag --no-jobs, or name the scheduler with --scheduler",
            )),
            (status, reason) => Err(ExitError::of_http(status, reason).into()),
        }
    }

    /// Reads an endpoint, for one job or, without a name, for all.
    pub async fn get<T: DeserializeOwned>(&mut self, path: &str, name: &str) -> Result<T, CommandError> {
        self.ask(&Request::Query(query(path, &[("name", name)]))).await
    }

    /// Requests a change. It takes effect once, although the request is repeated after a failover.
    pub async fn post<T: DeserializeOwned>(
        &mut self,
        path: &'static str,
        mut body: Value,
    ) -> Result<T, CommandError> {
        body["token"] = format!("{:016x}", random_seed()?).into();
        self.ask(&Request::Post { path, body: body.to_string() }).await
    }

    /// Returns the job with a name that may also be that of a task or framework.
    pub async fn find(&mut self, name: &str) -> Result<Option<JobSummary>, CommandError> {
        match self.get("/jobs/summary", name).await {
            Err(error) if exit::status_of(&error) == exit::NOT_FOUND => Ok(None),
            result => result,
        }
    }
}
