//! Metronome's API. Its jobs are scheduled jobs whose origin has their JSON, including the field `schedules`.
//! Source of the paths, and of the sentences for unknown IDs: Metronome.
//!
//! | module | content |
//! |---|---|
//! | `job_file` | conversion into jobs |
//! | `render` | jobs, schedules and runs in responses |

mod job_file;
mod render;

use api::job_file::JobId;
use jobs::core::JobOrigin;
use jobs::http::DefaultUser;
use libactor::http::{HttpResponse, Method, StatusCode};
use serde_json::{Value, json};

use crate::json::{merged, text};
use crate::v2::{Answered, Fault};
use crate::{ApiCall, document};

fn require_same_id(object: &Value, id: &str) -> Result<(), Fault> {
    if object["id"] == id { Ok(()) } else { Err(Fault::invalid("/id", "must be the same as in the path")) }
}

impl ApiCall<'_> {
    pub(super) fn metronome(&mut self, path: &[&str]) -> HttpResponse {
        let answered = match (&self.request.method, path) {
            (&Method::GET, ["v1", "jobs"]) => {
                self.reply(&self.metronome_jobs().map(|name| self.metronome_job(name)).collect())
            }
            (&Method::GET, ["v1", "queue"]) => {
                self.reply(&self.metronome_jobs().filter_map(|name| self.queued_runs(name)).collect())
            }
            (&Method::POST, ["v1", "jobs"] | ["v0", "scheduled-jobs"]) => self.create_job(),
            (&Method::PUT, ["v0", "scheduled-jobs", id]) => self.replace_job_and_schedule(id),
            (_, ["v1", "jobs", id, rest @ ..]) => self.handle_job(id, rest),
            _ => Err(Fault::no_route()),
        };
        answered.unwrap_or_else(Fault::into_response)
    }

    /// Responds with an object that the request has read, changed or created.
    fn reply(&self, body: &Value) -> Answered {
        let status = if self.request.method == Method::POST { StatusCode::CREATED } else { StatusCode::OK };
        Ok(HttpResponse { status, ..HttpResponse::json(body) })
    }

    fn is_metronome_job(&self, name: &JobId) -> bool {
        matches!(self.origin(name), Some(JobOrigin::Metronome(_)))
    }

    fn metronome_jobs(&self) -> impl Iterator<Item = &JobId> {
        self.caller.jobs.catalog().schedules_in(&self.team).filter(|name| self.is_metronome_job(name))
    }

    fn find_job(&self, id: &str) -> Result<JobId, Fault> {
        let name = self.key(id);
        if self.is_metronome_job(&name) { Ok(name) } else { Err(Fault::not_found("Job", id)) }
    }

    fn find_run(&self, name: &JobId, id: &str) -> Result<JobId, Fault> {
        let run = id.parse().ok().map(|number| name.run(number));
        run.filter(|run| self.caller.is_visible(run)).ok_or_else(|| Fault::not_found("Job Run", id))
    }

    fn stored_job(&self, name: &JobId) -> Value {
        document(&self.caller.jobs.current(name).origin)
    }

    fn handle_job(&mut self, id: &str, path: &[&str]) -> Answered {
        let name = &self.find_job(id)?;
        match (&self.request.method, path) {
            (&Method::GET, []) => self.reply(&self.metronome_job(name)),
            (&Method::PUT, []) => self.update_job(name),
            (&Method::DELETE, []) => self.delete_job(name),
            (&Method::GET, ["schedules"]) => self.reply(&self.schedules_of(name)),
            (&Method::POST, ["schedules"]) => self.add_schedule(name),
            (_, ["schedules", id]) => self.handle_schedule(name, id),
            (&Method::GET, ["runs"]) => self.reply(&self.describe_active_runs(name)),
            (&Method::GET, ["runs", id]) => self.reply(&self.describe_run(name, &self.find_run(name, id)?)),
            (&Method::POST, ["runs"]) => {
                self.caller.may_change(name)?;
                let run =
                    self.caller.jobs.start_run(name, self.caller.jobs.now(), "", &self.caller.requester)?;
                self.reply(&self.describe_run(name, &run))
            }
            (&Method::POST, ["runs", id, "actions", "stop"]) => {
                let run = self.find_run(name, id)?;
                self.caller.may_stop(&run)?;
                self.caller.jobs.stop(&run);
                Ok(HttpResponse::json(&self.describe_run(name, &run)))
            }
            _ => Err(Fault::no_route()),
        }
    }

    fn submit_job(&mut self, job: &Value, default_user: DefaultUser<'_>) -> Result<(), Fault> {
        let origin = JobOrigin::Metronome(job.to_string());
        let submission = self.submission(job_file::job_spec(job)?, origin, default_user)?;
        Ok(self.caller.jobs.submit(vec![submission], &self.caller.requester)?)
    }

    /// Reads a job with its optional schedule from the body.
    fn read_job_and_schedule(&mut self) -> Result<Value, Fault> {
        let body = self.body()?;
        let mut job = self.read_metronome_job(&body)?;
        let schedules = &body["schedules"];
        if !schedules.is_null() && schedules.as_array().is_none_or(|all| all.len() > 1) {
            return Err(Fault::invalid("/schedules", "must be a list with at most one schedule"));
        }
        let schedule = schedules.get(0).map(|one| self.read_schedule(one, "/schedules(0)")).transpose()?;
        job["schedules"] = schedule.into_iter().collect();
        Ok(job)
    }

    /// Submits a complete job, and responds with it.
    fn store_job(&mut self, name: &JobId, job: &Value) -> Answered {
        self.submit_job(job, DefaultUser::Submitter(None))?;
        self.reply(&merged(self.metronome_job(name), json!({ "schedules": self.schedules_of(name) })))
    }

    fn create_job(&mut self) -> Answered {
        let job = self.read_job_and_schedule()?;
        let name = self.key(text(&job["id"]));
        self.caller.may_change(&name)?;
        if self.caller.jobs.is_active(&name) {
            return Err(Fault::conflict(format!("A job with the ID '{}' already exists", name.base())));
        }
        self.store_job(&name, &job)
    }

    fn replace_job_and_schedule(&mut self, id: &str) -> Answered {
        let name = self.find_job(id)?;
        let job = self.read_job_and_schedule()?;
        require_same_id(&job, id)?;
        self.store_job(&name, &job)
    }

    /// Replaces a job, but not its schedule.
    fn update_job(&mut self, name: &JobId) -> Answered {
        let body = self.body()?;
        let mut job = self.read_metronome_job(&body)?;
        require_same_id(&job, name.base())?;
        if !body["schedules"].is_null() {
            self.ignored.push("/schedules".to_owned());
        }
        job["schedules"] = self.stored_job(name)["schedules"].clone();
        self.store_job(name, &job)
    }

    fn delete_job(&mut self, name: &JobId) -> Answered {
        self.caller.may_stop(name)?;
        self.caller.jobs.admission(&self.caller.requester).require_no_children(name)?;
        if !self.switch("stopCurrentJobRuns", false)
            && !self.caller.jobs.tables().active_runs(name).is_empty()
        {
            return Err(Fault::conflict(
                "The job has active runs; wait for them, or add stopCurrentJobRuns=true",
            ));
        }
        let job = self.metronome_job(name);
        self.caller.jobs.remove(name);
        self.reply(&job)
    }

    fn add_schedule(&mut self, name: &JobId) -> Answered {
        let schedule = self.read_schedule(&self.body()?, "")?;
        if self.schedules_of(name).get(0).is_some() {
            return Err(Fault::conflict("The job already has a schedule, and can have only one"));
        }
        self.set_schedule(name, Some(schedule))?;
        self.reply(&self.schedules_of(name)[0])
    }

    fn handle_schedule(&mut self, name: &JobId, id: &str) -> Answered {
        let schedules = self.schedules_of(name);
        if schedules[0]["id"] != id {
            return Err(Fault::not_found("Schedule", id));
        }
        match self.request.method {
            Method::GET => self.reply(&schedules[0]),
            Method::PUT => {
                let schedule = self.read_schedule(&self.body()?, "")?;
                require_same_id(&schedule, id)?;
                self.set_schedule(name, Some(schedule))?;
                self.reply(&self.schedules_of(name)[0])
            }
            Method::DELETE => {
                self.set_schedule(name, None)?;
                self.reply(&schedules[0])
            }
            _ => Err(Fault::no_route()),
        }
    }

    fn set_schedule(&mut self, name: &JobId, schedule: Option<Value>) -> Result<(), Fault> {
        let job = merged(self.stored_job(name), json!({ "schedules": schedule.as_slice() }));
        self.submit_job(&job, DefaultUser::Unchanged)
    }
}
