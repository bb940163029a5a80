//! Chronos's API. Its jobs are scheduled jobs whose origin has their JSON. Source: Chronos 3.0.

use std::sync::LazyLock;

use api::job_file::{
    BatchSpec, CommandLine, FetchSpec, JobId, JobSpec, Overlap, RetryPolicy, Schedule, TaskTemplate, Workload,
};
use jobs::core::{JobOrigin, JobResult, Refusal};
use jobs::http::DefaultUser;
use jobs::time::format_time;
use libactor::http::{HttpResponse, Method, StatusCode};
use serde_json::{Value, json};

use crate::json::{items, merged, read, read_each, text};
use crate::restarts::fixed_delay;
use crate::shape::{conform, template};
use crate::v2::{constraints, docker_settings, fetch, resources, volume};
use crate::{ApiCall, document, status_of};

static JOB: LazyLock<Value> = LazyLock::new(|| template(include_str!("chronos.json")));

/// Delay before a failed run is retried, in seconds.
const RETRY_SECONDS: u32 = 60;
const PERCENTILES: [(&str, usize); 5] = [
    ("median", 50),
    ("75thPercentile", 75),
    ("95thPercentile", 95),
    ("98thPercentile", 98),
    ("99thPercentile", 99),
];

/// The abbreviations that Java accepts as time zones. Most are ambiguous, so job files do not have them.
/// Source: `ZoneId.SHORT_IDS`.
const JAVA_ZONES: [(&str, &str); 25] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

/// Converts the name of a time zone in Java, such as `PST` or `GMT-8`, to that in a job file.
pub(crate) fn time_zone(name: &str) -> String {
    match JAVA_ZONES.iter().find(|(abbreviation, _)| *abbreviation == name) {
        Some((_, zone)) => (*zone).to_owned(),
        None => java_offset(name).unwrap_or_else(|| name.to_owned()),
    }
}

/// Converts `GMT+5`, `GMT+530` or `GMT+5:30` to the form `+05:30`.
fn java_offset(name: &str) -> Option<String> {
    let (sign, digits) = name.strip_prefix("GMT")?.split_at_checked(1)?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() <= 2 => (digits, "00"),
        None => digits.split_at_checked(digits.len() - 2)?,
    };
    (matches!(sign, "+" | "-") && !hours.is_empty()).then(|| format!("{sign}{hours:0>2}:{minutes}"))
}

fn task(job: &Value) -> Result<TaskTemplate, Refusal> {
    let container = &job["container"];
    let mode = container["network"].as_str().filter(|mode| *mode != "HOST").map(str::to_lowercase);
    let download = |uri| FetchSpec { uri: text(uri).to_owned(), ..FetchSpec::default() };
    let mut task = TaskTemplate {
        args: read(&job["arguments"])?,
        user: text(&job["runAsUser"]).to_owned(),
        resources: resources(job)?,
        fetch: items(&job["fetch"]).iter().map(fetch).collect(),
        image: read(&container["image"])?,
        force_pull: container["forcePullImage"] == true,
        docker: text(&container["type"]).eq_ignore_ascii_case("docker").then(|| docker_settings(container)),
        network: container["networkName"].as_str().map(str::to_owned).or(mode),
        volumes: read_each(&container["volumes"], volume)?,
        ..TaskTemplate::default()
    };
    task.fetch.extend(items(&job["uris"]).iter().map(download));
    if job["command"] != "" {
        let mut words = vec![text(&job["command"]).to_owned()];
        words.append(&mut task.args);
        let is_shell = job["shell"] == true;
        task.command =
            Some(if is_shell { CommandLine::Shell(words.join(" ")) } else { CommandLine::Words(words) });
    }
    task.env.insert("CHRONOS_JOB_NAME".to_owned(), read(&job["name"])?);
    task.env.insert("CHRONOS_JOB_OWNER".to_owned(), read(&job["owner"])?);
    for (name, field) in [("CPU", "cpus"), ("MEM", "mem"), ("DISK", "disk")] {
        task.env.insert(format!("CHRONOS_RESOURCE_{name}"), job[field].to_string());
    }
    for variable in items(&job["environmentVariables"]) {
        task.env.insert(read(&variable["name"])?, read(&variable["value"])?);
    }
    Ok(task)
}

fn job_spec(job: &Value, parents: impl Iterator<Item = String>) -> Result<JobSpec, Refusal> {
    let zone = job["scheduleTimeZone"].as_str().filter(|zone| !zone.is_empty());
    let schedule = Box::new(Schedule {
        interval: read(&job["schedule"])?,
        parents: parents.map(|parent| parent.parse()).collect::<Result<_, _>>()?,
        time_zone: zone.map(|zone| time_zone(zone).parse()).transpose()?,
        overlap: if job["concurrent"] == true { Overlap::Allow } else { Overlap::Queue },
        paused: job["disabled"] == true,
        ..Schedule::default()
    });
    let retry = RetryPolicy { retries: read(&job["retries"])?, retry_on: Vec::new() };
    let workload = Workload::Scheduled { schedule, run: BatchSpec { retry, ..BatchSpec::default() } };
    let mut spec = JobSpec { name: read(&job["name"])?, task: task(job)?, workload, ..JobSpec::default() };
    spec.placement.priority = i32::from(job["highPriority"] == true);
    spec.placement.constraints = constraints(items(&job["constraints"]))?;
    spec.lifecycle.restart = fixed_delay(RETRY_SECONDS.into())?.into();
    Ok(spec)
}

impl ApiCall<'_> {
    pub(super) fn chronos(&mut self, path: &[&str]) -> HttpResponse {
        let result = match (&self.request.method, path) {
            (&Method::GET, ["leader"] | ["scheduler", "leader"]) => {
                Ok(HttpResponse::json(&json!({ "leader": self.address })))
            }
            (&Method::GET, ["scheduler", "graph", format @ ("csv" | "dot")]) => {
                Ok(HttpResponse::text(StatusCode::OK, self.graph(*format == "dot")))
            }
            (&Method::GET, ["scheduler", rest @ ..]) => {
                self.read_chronos(rest).map(|body| HttpResponse::json(&body))
            }
            (_, ["scheduler", rest @ ..]) => {
                self.change_chronos(rest).map(|()| HttpResponse::empty(StatusCode::NO_CONTENT))
            }
            _ => Ok(HttpResponse::not_found()),
        };
        result.unwrap_or_else(|refusal| {
            let status = status_of(&refusal);
            HttpResponse {
                status,
                ..HttpResponse::json(&json!({ "message": refusal.to_string(), "status": status.as_u16() }))
            }
        })
    }

    fn is_scheduled(&self, name: &JobId) -> bool {
        !name.is_run() && matches!(self.origin(name), Some(JobOrigin::Chronos(_)))
    }

    fn scheduled(&self, name: &str) -> Result<JobId, Refusal> {
        let key = self.key(name);
        if self.is_scheduled(&key) {
            Ok(key)
        } else {
            Err(Refusal::Unknown(format!("Job '{name}' not found")))
        }
    }

    fn all_scheduled(&self) -> impl Iterator<Item = &JobId> {
        self.caller.jobs.catalog().schedules_in(&self.team).filter(|name| self.is_scheduled(name))
    }

    fn read_chronos(&self, path: &[&str]) -> Result<Value, Refusal> {
        let all = self.all_scheduled();
        Ok(match path {
            ["jobs"] => all.map(|name| self.chronos_job(name)).collect(),
            ["jobs", "summary"] => {
                let summaries: Value = all.map(|name| self.chronos_summary(name)).collect();
                json!({ "jobs": summaries })
            }
            ["jobs", "search"] => self.search(),
            ["job", name] => self.chronos_job(&self.scheduled(name)?),
            ["job", "stat", name] => {
                let histogram = self.durations(&self.scheduled(name)?);
                json!({ "histogram": histogram, "taskStatHistory": [] })
            }
            ["stats", kind] if *kind == "mean" || PERCENTILES.iter().any(|(name, _)| name == kind) => {
                let seconds = |name| self.durations(name)[kind].as_f64().map(|millis| millis / 1000.0);
                all.map(|name| json!({ "jobNameLabel": name.base(), "time": seconds(name) })).collect()
            }
            _ => return Err(Refusal::Unknown("URI not found".to_owned())),
        })
    }

    fn search(&self) -> Value {
        let has = |parameter, field: &Value| {
            self.parameter(parameter)
                .is_none_or(|part| text(field).to_lowercase().contains(&part.to_lowercase()))
        };
        let is_wanted = |job: &Value| {
            let has_any = has("any", &job["name"]) || has("any", &job["command"]);
            has("name", &job["name"]) && has("command", &job["command"]) && has_any
        };
        let number =
            |name, default| self.parameter(name).and_then(|text| text.parse().ok()).unwrap_or(default);
        let found = self.all_scheduled().map(|name| self.chronos_job(name)).filter(is_wanted);
        found.skip(number("offset", 0)).take(number("limit", 10)).collect()
    }

    fn change_chronos(&mut self, path: &[&str]) -> Result<(), Refusal> {
        if let (&Method::POST | &Method::PUT, ["iso8601" | "dependency"]) = (&self.request.method, path) {
            return self.put_scheduled();
        }
        let name = &self.scheduled(path.last().copied().unwrap_or_default())?;
        if self.request.method == Method::DELETE {
            self.caller.may_stop(name)?;
        } else {
            self.caller.may_change(name)?;
        }
        match (&self.request.method, path) {
            (&Method::DELETE, ["job", _]) => {
                self.caller.jobs.admission(&self.caller.requester).require_no_children(name)?;
                self.caller.jobs.remove(name);
            }
            (&Method::DELETE, ["task", "kill", _]) => self.caller.jobs.stop_runs(name),
            (&Method::PUT, ["job", "success", _]) => {
                self.caller.jobs.count_run(name, true, &self.caller.requester)
            }
            (&Method::PUT, ["job", _]) => {
                let arguments = self.parameter("arguments").unwrap_or_default();
                if !arguments.is_empty() {
                    self.caller.may_run(self.caller.jobs.current(name))?;
                }
                self.caller.jobs.start_run(
                    name,
                    self.caller.jobs.now(),
                    arguments,
                    &self.caller.requester,
                )?;
            }
            _ => return Err(Refusal::Unknown("URI not found".to_owned())),
        }
        Ok(())
    }

    fn put_scheduled(&mut self) -> Result<(), Refusal> {
        let mut body: Value = self
            .request
            .json()
            .map_err(|error| Refusal::Invalid(format!("The body is not valid: {error}")))?;
        // The examples in Chronos's manual have these numbers as strings.
        for name in ["cpus", "mem", "disk"] {
            if let Ok(number) = text(&body[name]).parse::<f64>() {
                body[name] = number.into();
            }
        }
        let job = conform(&body, &JOB, "", &mut self.ignored)
            .map_err(|error| Refusal::Invalid(error.to_string()))?;
        let is_soft = |name: &str| {
            self.scheduled(name)
                .is_ok_and(|name| document(&self.caller.jobs.current(&name).origin)["softError"] == true)
        };
        // Each parent is parsed, so a repeated one must not repeat that work.
        let mut seen = std::collections::BTreeSet::new();
        let parents = items(&job["parents"])
            .iter()
            .map(text)
            .filter(|name| seen.insert(*name))
            .map(|name| format!("{}:{name}", if is_soft(name) { "any" } else { "ok" }));
        let spec = job_spec(&job, parents)?;
        let submission =
            self.submission(spec, JobOrigin::Chronos(job.to_string()), DefaultUser::Submitter(None))?;
        self.caller.jobs.submit(vec![submission], &self.caller.requester)
    }

    fn chronos_job(&self, name: &JobId) -> Value {
        let job = &self.caller.jobs.tables().jobs[name];
        let definition = document(&self.caller.jobs.current(name).origin);
        let state = json!({
            "successCount": job.tally.succeeded,
            "errorCount": job.tally.failed,
            "lastSuccess": job.timetable.last_success.map(format_time).unwrap_or_default(),
            "lastError": job.timetable.last_failure.map(format_time).unwrap_or_default(),
            "errorsSinceLastSuccess": job.timetable.consecutive_failures,
            "disabled": definition["disabled"] == true || (definition["schedule"].is_string() && job.timetable.next.is_none()),
        });
        merged(definition, state)
    }

    fn chronos_summary(&self, name: &JobId) -> Value {
        let job = self.chronos_job(name);
        let timetable = &self.caller.jobs.tables().jobs[name].timetable;
        let runs = self.caller.jobs.tables().active_runs(name);
        let status = match (timetable.consecutive_failures, timetable.last_success) {
            (0, None) => "fresh",
            (0, Some(_)) => "success",
            _ => "failure",
        };
        let state = match runs.iter().flat_map(|run| self.caller.jobs.tasks(run)).count() {
            0 if runs.is_empty() => "idle".to_owned(),
            0 => "queued".to_owned(),
            running => format!("{running} running"),
        };
        json!({
            "name": name.base(),
            "status": status,
            "state": state,
            "schedule": text(&job["schedule"]),
            "parents": items(&job["parents"]),
            "disabled": job["disabled"],
        })
    }

    /// Returns statistics of the durations of the retained successful runs, in milliseconds.
    fn durations(&self, name: &JobId) -> Value {
        let jobs = &self.caller.jobs;
        let runs = jobs.tables().runs(name).into_iter().map(|run| &jobs.tables().jobs[&run]);
        let runs = runs.filter(|run| run.result() == Some(JobResult::Succeeded));
        let mut millis: Vec<f64> =
            runs.filter_map(|run| Some(run.ended_at?.since(run.submitted_at).as_millis() as f64)).collect();
        millis.sort_by(f64::total_cmp);
        let mut statistics = json!({
            "count": millis.len(),
            "mean": millis.iter().fold(0.0, |sum, one| sum + one) / millis.len().max(1) as f64,
        });
        for (name, percent) in PERCENTILES {
            statistics[name] = millis.get(millis.len() * percent / 100).copied().unwrap_or(0.0).into();
        }
        statistics
    }

    fn graph(&self, dot: bool) -> String {
        let mut nodes = String::new();
        let mut links = String::new();
        for name in self.all_scheduled() {
            let job = self.chronos_summary(name);
            let name = name.base();
            nodes += &if dot {
                format!("  {name:?};\n")
            } else {
                format!("node,{name},{},{}\n", text(&job["status"]), text(&job["state"]))
            };
            for parent in items(&job["parents"]).iter().map(text) {
                links += &if dot {
                    format!("  {parent:?} -> {name:?};\n")
                } else {
                    format!("link,{parent},{name}\n")
                };
            }
        }
        if dot { format!("digraph G {{\n{nodes}{links}}}\n") } else { nodes + &links }
    }
}
