//! Meseta's own API. `docs/http-api.md` lists the endpoints, and [`crate::report`] has their responses.

use libactor::http::{HttpResponse, Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::{ApiCall, views};
use crate::core::{JobOrigin, Refusal, Submission, parent_of};
use crate::launch::task_id_start;
use crate::limits::MAX_NAME_BYTES;
use crate::spec::{JobKind, JobSpec, SCHEMA};

/// Number of jobs in a list whose wait for resources is explained.
const MAX_EXPLANATIONS: usize = 50;
const CHANGES: [&str; 9] =
    ["submit", "plan", "scale", "stop", "restart", "rollback", "promote", "remove", "trigger"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangeBody {
    #[serde(default)]
    name: String,
    /// The text of a job file.
    file: Option<String>,
    /// The account of the client, for a file without a user. Unlike that field, it does not replace the user of an image.
    default_user: Option<String>,
    instances: Option<u32>,
    version: Option<u64>,
    /// Confirms that a removal destroys volumes.
    #[serde(default)]
    volumes: bool,
    /// A request with the token of the job's last change has no further effect.
    token: Option<String>,
}

impl ApiCall<'_> {
    pub(super) fn native(&mut self, path: &[&str]) -> Result<HttpResponse, Refusal> {
        let name = self.parameter("name").unwrap_or_default();
        Ok(match (&self.request.method, path) {
            (&Method::GET, [] | ["list"]) => self.list(),
            (&Method::GET, ["status"]) => HttpResponse::json(&views::details(self.jobs, self.known(name)?)),
            (&Method::GET, ["summary"]) => {
                HttpResponse::json(&views::summary(self.jobs, self.known(name)?, true))
            }
            (&Method::GET, ["tasks"]) => self.tasks_by_job(name),
            (&Method::GET, ["schema"]) => HttpResponse::new(StatusCode::OK, "application/json", SCHEMA),
            (&Method::GET, ["endpoints"]) => {
                let active = self
                    .jobs
                    .tables()
                    .jobs
                    .iter()
                    .filter(|(other, job)| job.ended_at.is_none() && (name.is_empty() || *other == name));
                let services = active.filter(|(name, _)| {
                    self.jobs.current(name).spec.kind() == JobKind::Service && self.is_visible(name)
                });
                HttpResponse::json(
                    &services.map(|(name, _)| views::endpoints(self.jobs, name)).collect::<Vec<_>>(),
                )
            }
            (&Method::POST, [verb]) if CHANGES.contains(verb) => {
                self.change(verb, self.request.json().map_err(Refusal::Invalid)?)?
            }
            (other, [verb]) if CHANGES.contains(verb) => {
                HttpResponse::method_not_allowed(&[Method::POST], other)
            }
            _ => HttpResponse::not_found(),
        })
    }

    fn known<'n>(&self, name: &'n str) -> Result<&'n str, Refusal> {
        let unknown =
            || Refusal::Unknown(format!("there is no job '{name:.200}'; 'meseta status' lists the jobs"));
        self.is_visible(name).then_some(name).ok_or_else(unknown)
    }

    fn list(&self) -> HttpResponse {
        let mut waiting = 0;
        let names =
            self.jobs.tables().jobs.keys().filter(|name| parent_of(name).is_none() && self.is_visible(name));
        let summaries = names.map(|name| {
            waiting += usize::from(self.jobs.waits_for_resources(name));
            views::summary(self.jobs, name, waiting <= MAX_EXPLANATIONS)
        });
        HttpResponse::json(&std::collections::BTreeMap::from([("jobs", summaries.collect::<Vec<_>>())]))
    }

    /// Responds with the tasks of a job and its runs, or with those whose IDs start with the name.
    fn tasks_by_job(&self, name: &str) -> HttpResponse {
        let found = self.jobs.tables().jobs.keys().filter_map(|job| {
            let is_named = job == name || parent_of(job) == Some(name);
            let may_have_task =
                name.strip_prefix(&task_id_start(job)).is_some_and(|rest| rest.starts_with('.'));
            let mut tasks = ((is_named || may_have_task) && self.is_visible(job))
                .then(|| views::details(self.jobs, job).tasks)?;
            tasks.retain(|task| is_named || task.id.starts_with(name));
            Some((job, tasks))
        });
        HttpResponse::json(&found.collect::<std::collections::BTreeMap<_, _>>())
    }

    fn read_file(&self, body: &ChangeBody) -> Result<Submission, Refusal> {
        let file = body
            .file
            .as_deref()
            .ok_or_else(|| Refusal::Invalid("the body needs 'file', the text of a job file".to_owned()))?;
        let spec = JobSpec::parse(file).map_err(Refusal::Invalid)?;
        self.submission_of(body.default_user.as_deref(), spec, JobOrigin::Native)
    }

    fn change(&mut self, verb: &str, body: ChangeBody) -> Result<HttpResponse, Refusal> {
        if body.token.as_ref().is_some_and(|token| token.len() > MAX_NAME_BYTES) {
            return Err(Refusal::Invalid(format!("'token' can have at most {MAX_NAME_BYTES} bytes")));
        }
        let (name, submission) = match verb {
            "plan" => return Ok(HttpResponse::json(&self.jobs.plan(self.read_file(&body)?)?)),
            "submit" => {
                self.read_file(&body).map(|submission| (submission.spec.name.clone(), Some(submission)))?
            }
            _ => (self.known(&body.name)?.to_owned(), None),
        };
        self.may_change(&name)?;
        let before = self
            .jobs
            .tables()
            .jobs
            .get(&name)
            .map(|job| (job.version, job.token.clone()))
            .unwrap_or_default();
        let is_repeated = body.token.is_some() && body.token == before.1;
        match verb {
            _ if is_repeated => {}
            "scale" => self.jobs.scale(
                &name,
                body.instances.ok_or_else(|| Refusal::Invalid("the body needs 'instances'".to_owned()))?,
            )?,
            "stop" => self.jobs.stop(&name),
            "restart" => self.jobs.restart(&name)?,
            "rollback" => self.jobs.roll_back(&name, body.version)?,
            "promote" => self.jobs.promote(&name)?,
            "trigger" => drop(self.jobs.start_run(&name, self.jobs.now(), "")?),
            "remove" if !body.volumes && self.jobs.tables().volumes.of(&name).next().is_some() => {
                return Err(Refusal::Conflict(format!(
                    "'{name}' has persistent volumes; add --volumes to destroy their data"
                )));
            }
            "remove" => self.may_wipe(&name).map(|()| self.jobs.remove(&name))?,
            _ => drop(self.jobs.submit(submission.into_iter().collect())?),
        }
        self.jobs.set_token(&name, body.token);
        let job = &self.jobs.tables().jobs[&name];
        let warning = (verb == "submit").then(|| self.jobs.why_impossible(&name));
        let shown = if verb == "trigger" { format!("{name}:{}", job.launched) } else { name };
        Ok(HttpResponse::json(
            &json!({ "name": shown, "warning": warning, "version": job.version, "changed": is_repeated || job.version != before.0 }),
        ))
    }
}
