//! The calls to the scheduler of jobs.
//!
//! Every change carries a random token, so that it takes effect once although it is repeated after a
//! failover. All methods fail with the code `unknown_endpoint` if the masters run no scheduler.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use api::actors::{self, ActorCensus, ActorQuery, ActorReport, ActorSearches, ActorView};
use api::events::{self, EventPage, EventQuery};
use api::jobs::{
    self, ChangeRequest, EndpointsQuery, FetchReport, FetchedData, JobAction, JobDetails, JobId, JobList,
    JobListQuery, JobPlan, JobQuery, JobReceipt, JobSummary, JobTasks, JobTasksQuery, JobUpdate, MAX_PAGE,
    MAX_WATCH, QueueEntry, QueuePage, QueueQuery, RenewRequest, ServiceEndpoints, SubmitRequest, WatchQuery,
};
use api::notifications::{self, NotificationList, RuleChange, RuleReceipt};
use api::{ApiError, ErrorCode};
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::{Client, ClientError, Request, Response, if_served};

const NO_SCHEDULER: &str = "the master runs no jobs, or its release is too old for this request; remove its flag \
                            --no-jobs, or use the same release as the master";
/// The remark about changes that a leader may have received, but has not answered.
pub(crate) const POSSIBLE_CHANGE: &str =
    "the change may have been made, so check 'meseta status' before you request it again";
/// Time for the response to a watch, besides the time for which the scheduler waits.
const WATCH_MARGIN: Duration = Duration::from_secs(10);

/// Returns a text that no other request has. It need not be secret.
pub(crate) fn new_token() -> String {
    format!("{:016x}", RandomState::new().hash_one(std::process::id()))
}

impl Client {
    pub(crate) fn qualified(&self, name: &JobId) -> JobId {
        self.selected_team().map_or_else(|| name.clone(), |team| name.or_team(team))
    }

    fn with_selected_team(&self, mut request: SubmitRequest) -> SubmitRequest {
        if request.job.team.is_none() && request.job.name.named_team().is_none() {
            request.job.team = self.selected_team().cloned();
        }
        request
    }

    pub(crate) fn ask_scheduler<T: DeserializeOwned>(&self, request: &Request) -> Result<T, ClientError> {
        self.send_to_scheduler(request)?.json()
    }

    fn send_to_scheduler(&self, request: &Request) -> Result<Response, ClientError> {
        let absent = || ApiError::new(ErrorCode::UnknownEndpoint, NO_SCHEDULER).into();
        if_served(self.send(request))?.ok_or_else(absent)
    }

    /// Returns whether the masters run the scheduler of jobs.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn has_scheduler(&self) -> Result<bool, ClientError> {
        match self.get::<IgnoredAny>(jobs::SCHEMA) {
            Ok(_) => Ok(true),
            Err(error) if error.code() == ErrorCode::UnknownEndpoint => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the settings of the cluster for new jobs. A master without a scheduler has none.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_defaults(&self) -> Result<jobs::JobDefaults, ClientError> {
        match self.get(jobs::DEFAULTS) {
            Err(error) if error.code() == ErrorCode::UnknownEndpoint => Ok(jobs::JobDefaults::default()),
            result => result,
        }
    }

    /// Returns the current version of a job as a file in TOML.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_file(&self, name: &JobId) -> Result<jobs::StoredJobText, ClientError> {
        self.ask_scheduler(&Request::get(jobs::FILE).with_query(&JobQuery { name: self.qualified(name) }))
    }

    /// Returns that file together with its version.
    ///
    /// # Errors
    /// As for [`Self::job_file`].
    pub fn job_file_for_update(&self, name: &JobId) -> Result<jobs::StoredJobText, ClientError> {
        let query = jobs::JobFileQuery { name: self.qualified(name), for_update: true };
        self.ask_scheduler(&Request::get(jobs::FILE).with_query(&query))
    }

    /// Returns the jobs that this client may see, from all pages, in the order of their names.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn list_jobs(&self) -> Result<Vec<JobSummary>, ClientError> {
        let mut all = self.collect_job_pages(false, |page: JobList| page.jobs)?;
        all.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    /// As [`Self::list_jobs`], with only the fields for a table.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn list_jobs_briefly(&self) -> Result<Vec<jobs::BriefJob>, ClientError> {
        let mut all = self.collect_job_pages(true, |page: jobs::BriefJobList| page.jobs)?;
        all.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    /// Parses each page on a thread of its own while the scheduler prepares the next one.
    fn collect_job_pages<P: DeserializeOwned, J: Send>(
        &self,
        brief: bool,
        jobs_of: fn(P) -> Vec<J>,
    ) -> Result<Vec<J>, ClientError> {
        /// The only field of a page that the next request needs.
        #[derive(serde::Deserialize)]
        struct PageEnd {
            next: Option<String>,
        }
        let parse = |page: &Response| page.json().map(jobs_of);
        let mut query =
            JobListQuery { team: self.selected_team().cloned(), brief, ..JobListQuery::default() };
        let mut page = self.send_to_scheduler(&Request::get(jobs::LIST).with_query(&query))?;
        let mut all = Vec::new();
        while let PageEnd { next: Some(next) } = page.json()? {
            query.after = Some(next);
            page = std::thread::scope(|scope| {
                let parser = std::thread::Builder::new().spawn_scoped(scope, || parse(&page));
                let following = self.send_to_scheduler(&Request::get(jobs::LIST).with_query(&query));
                all.extend(match parser {
                    Ok(thread) => thread.join().expect("parsing must not panic")?,
                    Err(_) => parse(&page)?,
                });
                following
            })?;
        }
        all.extend(parse(&page)?);
        Ok(all)
    }

    /// Returns the waiting jobs of all teams. A job can be missing or repeated if the queue moves between two pages.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_queue(&self) -> Result<Vec<QueueEntry>, ClientError> {
        let mut all = Vec::new();
        let mut query = QueueQuery::default();
        loop {
            let page: QueuePage = self.ask_scheduler(&Request::get(jobs::QUEUE).with_query(&query))?;
            all.extend(page.entries);
            query.offset += MAX_PAGE;
            if query.offset >= page.total {
                return Ok(all);
            }
        }
    }

    /// Returns a job with its tasks and its history.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job.
    pub fn job(&self, name: &JobId) -> Result<JobDetails, ClientError> {
        self.ask_scheduler(&Request::get(jobs::STATUS).with_query(&JobQuery { name: self.qualified(name) }))
    }

    /// Returns the state of a job.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job.
    pub fn job_summary(&self, name: &JobId) -> Result<JobSummary, ClientError> {
        self.ask_scheduler(&Request::get(jobs::SUMMARY).with_query(&JobQuery { name: self.qualified(name) }))
    }

    /// Returns the state of a job, unless there is no such job or no scheduler. For a name that may also be
    /// that of a task or of a framework.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn find_job(&self, name: &JobId) -> Result<Option<JobSummary>, ClientError> {
        match self.job_summary(name) {
            Ok(summary) => Ok(Some(summary)),
            Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::UnknownEndpoint) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the tasks of a job and of its runs, or the tasks of jobs whose IDs start with the name.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_tasks(&self, name: &str) -> Result<JobTasks, ClientError> {
        let query = JobTasksQuery { name: name.to_owned(), team: self.selected_team().cloned() };
        self.ask_scheduler(&Request::get(jobs::TASKS).with_query(&query))
    }

    /// Returns all services with the addresses that should get their traffic.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may see the services of all teams.
    pub fn service_endpoints(&self) -> Result<Vec<ServiceEndpoints>, ClientError> {
        let mut query =
            EndpointsQuery { all_teams: true, limit: Some(MAX_PAGE), ..EndpointsQuery::default() };
        let mut all = Vec::new();
        loop {
            let page: Vec<ServiceEndpoints> = self.ask_scheduler(
                &Request::get(jobs::ENDPOINTS)
                    .with_query(&query)
                    .with_timeout(crate::ingress::BALANCER_TIMEOUT),
            )?;
            query.after = page.get(MAX_PAGE - 1).map(|last| last.name.clone());
            all.extend(page);
            if query.after.is_none() {
                return Ok(all);
            }
        }
    }

    /// Waits until a job or one of its tasks changes, or the timeout of the query has passed.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job, or if it is removed meanwhile.
    pub fn watch_job(&self, query: &WatchQuery) -> Result<JobUpdate, ClientError> {
        let timeout = Duration::from_millis(query.timeout_ms).min(MAX_WATCH) + WATCH_MARGIN;
        let query = WatchQuery { name: self.qualified(&query.name), ..query.clone() };
        self.ask_scheduler(&Request::get(jobs::WATCH).with_query(&query).with_timeout(timeout))
    }

    /// Returns a page of the events that this client may see.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn events(&self, query: &EventQuery) -> Result<EventPage, ClientError> {
        self.ask_scheduler(&Request::get(events::LIST).with_query(query).with_timeout(2 * WATCH_MARGIN))
    }

    /// Returns the receivers of notifications, with the state of their deliveries.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn notifications(&self) -> Result<NotificationList, ClientError> {
        self.ask_scheduler(&Request::get(notifications::LIST))
    }

    /// Sets, removes or tests a team's rule for notifications.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such rule, and `forbidden` unless this client may deploy in the team.
    pub fn change_notifications(&self, change: &RuleChange) -> Result<RuleReceipt, ClientError> {
        self.ask_scheduler(&Request::post(notifications::CHANGE, change))
    }

    /// Creates or updates a job.
    ///
    /// # Errors
    /// The code is `invalid_request` for an invalid job, and `conflict` if an active job cannot be changed
    /// this way.
    pub fn submit_job(&self, mut request: SubmitRequest) -> Result<JobReceipt, ClientError> {
        request.token.get_or_insert_with(new_token);
        let request = Request::post(jobs::SUBMIT, &self.with_selected_team(request));
        self.ask_scheduler(&request.with_possible_effect(
            "the job may have been submitted, so check 'meseta job list' before you submit it again",
        ))
    }

    /// Returns the effects that a submission would have.
    ///
    /// # Errors
    /// As for [`Self::submit_job`].
    pub fn plan_job(&self, request: SubmitRequest) -> Result<JobPlan, ClientError> {
        self.ask_scheduler(&Request::post(jobs::PLAN, &self.with_selected_team(request)))
    }

    /// Changes an existing job, and returns before its tasks have followed.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job, and `conflict` if its state does not allow the
    /// action.
    pub fn change_job(&self, name: &JobId, action: JobAction) -> Result<JobReceipt, ClientError> {
        self.request_change(ChangeRequest::new(name.clone(), action))
    }

    /// Does the same as [`Self::change_job`] for a request with further fields.
    ///
    /// # Errors
    /// As for that method.
    pub fn request_change(&self, mut request: ChangeRequest) -> Result<JobReceipt, ClientError> {
        request.name = self.qualified(&request.name);
        request.token.get_or_insert_with(new_token);
        self.ask_scheduler(&Request::post(jobs::CHANGE, &request).with_possible_effect(POSSIBLE_CHANGE))
    }

    /// Returns the agents in quarantine, and the services that drains wait for.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn agent_notices(&self) -> Result<jobs::AgentNotices, ClientError> {
        self.ask_scheduler(&Request::get(jobs::AGENTS))
    }

    /// Returns the tasks that need further agents, and the agents that are idle.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may drain agents.
    pub fn agent_demand(&self) -> Result<api::scaling::AgentDemand, ClientError> {
        self.ask_scheduler(&Request::get(api::scaling::DEMAND))
    }

    /// Returns the differences between the stored jobs and the reports of the agents.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client is an administrator.
    pub fn job_recovery(&self) -> Result<api::recovery::RecoveryReport, ClientError> {
        self.ask_scheduler(&Request::get(api::recovery::JOBS_STATUS))
    }

    /// Ends the scheduler's hold after a recovery, and returns the differences that remain.
    ///
    /// # Errors
    /// The code is `conflict` while agents are missing.
    pub fn confirm_job_recovery(
        &self,
        choice: &api::recovery::Confirmation,
    ) -> Result<api::recovery::RecoveryReport, ClientError> {
        self.ask_scheduler(&Request::post(api::recovery::JOBS_CONFIRM, choice))
    }

    /// Ends the quarantine of an agent, if it has one.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may reactivate agents.
    pub fn lift_quarantine(&self, agent_id: &protocol::AgentId) -> Result<jobs::AgentNotices, ClientError> {
        let request = jobs::LiftRequest { agent_id: agent_id.clone() };
        self.ask_scheduler(&Request::post(jobs::LIFT_QUARANTINE, &request))
    }

    /// Returns the actors of a job that match a search. Repeat the call while the result has no list.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job, and `conflict` if it has reported no actors.
    pub fn actors(&self, name: &JobId, search: &str) -> Result<ActorView, ClientError> {
        let query = ActorQuery { name: self.qualified(name), search: search.to_owned() };
        self.send(&Request::get(actors::LIST).with_query(&query))?.json()
    }

    /// Reports the actors of a job, and returns the searches that the next report should answer.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn report_actors(&self, name: &JobId, census: ActorCensus) -> Result<ActorSearches, ClientError> {
        self.ask_scheduler(&Request::post(
            actors::REPORT,
            &ActorReport { name: self.qualified(name), census },
        ))
    }

    /// Renews the lease of an attached job, and reports the tasks that the client has given up.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job, and `conflict` if it has no lease.
    pub fn renew_job(
        &self,
        name: &JobId,
        lost_tasks: Vec<protocol::TaskId>,
    ) -> Result<JobReceipt, ClientError> {
        self.ask_scheduler(&Request::post(
            jobs::RENEW,
            &RenewRequest { name: self.qualified(name), lost_tasks },
        ))
    }

    /// Reports that this client has a complete copy of the results or the output of ended tasks.
    ///
    /// # Errors
    /// The code is `not_found` if there is no such job, and `forbidden` if the client could not remove it.
    pub fn report_fetched(
        &self,
        name: &JobId,
        data: FetchedData,
        tasks: &[protocol::TaskId],
    ) -> Result<(), ClientError> {
        for tasks in tasks.chunks(jobs::MAX_FETCHED_TASKS) {
            let report = FetchReport { name: self.qualified(name), data, tasks: tasks.to_vec() };
            self.ask_scheduler::<IgnoredAny>(&Request::post(jobs::FETCHED, &report))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::job_file::JobFile;
    use serde_json::json;

    use super::*;
    use crate::fake::{FakeMaster, client};

    #[test]
    fn submission_without_an_answer_may_have_created_its_job() {
        let submit = |master: &FakeMaster| {
            let job = JobFile::parse("name = 'a'\ntype = 'batch'\ncommand = 'true'").unwrap();
            let client = client(&[&master.address], Duration::ZERO);
            client.submit_job(SubmitRequest::new(job)).unwrap_err().to_string()
        };
        let leader = FakeMaster::start(1, Some(1));
        let error = std::thread::scope(|scope| {
            scope.spawn(|| {
                leader.wait_for_request();
                leader.stop();
            });
            submit(&leader)
        });
        assert!(error.contains("the job may have been submitted"), "{error}");
        let error = submit(&FakeMaster::start(1, None));
        assert!(!error.contains("submitted"), "{error}");
    }

    #[test]
    fn list_has_the_jobs_of_all_pages() {
        let page = |names: &[&str], next: Option<&str>| {
            let job = |name| {
                json!({
                    "name": name, "number": 1, "kind": api::job_file::JobKind::Batch, "state": jobs::JobState::Succeeded,
                    "user": "ada", "version": 1, "desired": 1, "submitted_at": 1.0,
                })
            };
            json!({ "jobs": Vec::from_iter(names.iter().map(job)), "next": next }).to_string()
        };
        let master = FakeMaster::start(1, Some(1));
        master.respond(&[
            (200, &page(&["c", "a"], Some("first"))),
            (200, &page(&[], Some("second"))),
            (200, &page(&["b"], None)),
        ]);
        let listed = client(&[&master.address], Duration::ZERO).list_jobs_briefly().unwrap();
        assert_eq!(Vec::from_iter(listed.iter().map(|job| job.name.to_string())), ["a", "b", "c"]);
        let requests = master.state.lock().unwrap().requests.clone();
        assert!(requests.iter().all(|request| request.contains("brief=true")), "{requests:?}");
        assert!(requests[1].contains("after=first") && requests[2].contains("after=second"), "{requests:?}");
    }
}
