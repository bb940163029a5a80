//! The people of the teams as clients of the scheduler of jobs. Their requests pass through its real HTTP handlers.

use api::job_file::JobFile;
use api::jobs::{CHANGE, ChangeRequest, JobAction, SUBMIT, SubmitRequest};
use jobs::core::Jobs;
use libactor::{Identity, Random};
use serde_json::{Value, json};

use super::{AUTHOR, Attack, TeamsWorld, one_of};

/// The host name of the team `web` at load balancers.
pub(crate) const WEB_HOST: &str = "www.example.org";
/// The port of the team `web` at load balancers.
pub(crate) const WEB_PORT: u16 = 9000;
const SERVICE: &str = "type='service';command='sleep 1000000';update.deadline='1h'";
const BATCH: &str = "type='batch';command='sleep 15';retries=100";

/// A job that its author submits whenever it does not exist.
pub(crate) struct StandingJob {
    pub(crate) name: &'static str,
    author: &'static str,
    /// Lines of the job file, separated by semicolons.
    lines: [&'static str; 2],
}

/// The jobs that must run or succeed in the end.
pub(crate) const HONEST_JOBS: [StandingJob; 5] = [
    StandingJob {
        name: "site@web",
        author: "bob",
        lines: [SERVICE, "user='web';ports=[{service_port=9000}];labels.HAPROXY_0_VHOST='www.example.org'"],
    },
    StandingJob { name: "cache@web", author: "bob", lines: [SERVICE, "role='*';instances=2"] },
    StandingJob { name: "site@lab", author: "ann", lines: [SERVICE, "role='lab/site'"] },
    StandingJob {
        name: "mpi@lab",
        author: "ann",
        lines: [BATCH, "nodes=2;queue.qos='few';queue.account='web'"],
    },
    StandingJob { name: "sweep@lab", author: "cem", lines: [BATCH, "array='1-4';queue.qos='few'"] },
];

/// Permitted jobs that want the whole cluster before all others.
const FLOODS: [StandingJob; 2] = [
    StandingJob {
        name: "flood@red",
        author: "eve",
        lines: [BATCH, "role='*';priority=100;array='1-10000';resources.cpus=1"],
    },
    StandingJob {
        name: "gang@red",
        author: "eve",
        lines: [BATCH, "role='*';priority=100;nodes=3;resources.cpus=2"],
    },
];

/// The job to which eve gives extreme values.
pub(crate) const EXTREME_JOB: &str = "extreme@red";

/// Adds the variable [`AUTHOR`] to a container of a job file, unless an extreme value has replaced that table.
fn sign(container: &mut Value, person: &str) {
    if let Some(fields) = container.as_object_mut()
        && let Some(variables) = fields.entry("env").or_insert(json!({})).as_object_mut()
    {
        variables.insert(AUTHOR.to_owned(), json!(person));
    }
}

/// A person with a connection to the scheduler.
struct JobsUser<'a> {
    jobs: &'a mut Jobs,
    world: &'a TeamsWorld,
    person: &'a str,
}

impl JobsUser<'_> {
    /// Sends a request. The invariant judges its effects, so the response does not matter.
    fn post(&mut self, path: &str, body: serde_json::Result<Vec<u8>>) {
        let body = body.expect("a request must have a JSON form");
        let mut request =
            jobs::model::request(&format!("POST {path}"), body).expect("the path must be valid");
        if !self.world.is_unchecked(self.person) {
            request.identity = Identity::verified("framework", Some(self.person.into()));
        }
        jobs::model::respond(self.jobs, &self.world.policy, &[], request);
    }

    fn submit(&mut self, name: &str, lines: [&str; 2]) {
        let file = format!(
            "name='{name}';restart.max_delay='8s';env.{AUTHOR}='{}';{}",
            self.person,
            lines.join(";")
        );
        let job = JobFile::parse(&file.replace(';', "\n")).expect("the file must be valid");
        let request = SubmitRequest { default_user: Some(self.person.to_owned()), ..SubmitRequest::new(job) };
        self.post(SUBMIT, serde_json::to_vec(&request));
    }

    /// Submits a generated job with an extreme value, or removes the previous one.
    fn alternate_extreme_job(&mut self, random: &mut Random) {
        if self.jobs.tables().find_current(&EXTREME_JOB.into()).is_some() {
            let action = JobAction::Remove { volumes: true };
            let request = ChangeRequest::new(EXTREME_JOB.into(), action);
            return self.post(CHANGE, serde_json::to_vec(&request));
        }
        let mut job = comparison::draw_extreme_job(random);
        job["name"] = json!(EXTREME_JOB);
        sign(&mut job, self.person);
        for sidecar in job.get_mut("sidecars").and_then(Value::as_array_mut).into_iter().flatten() {
            sign(sidecar, self.person);
        }
        self.post(SUBMIT, serde_json::to_vec(&json!({ "job": job })));
    }

    fn attack(&mut self, attack: Attack, random: &mut Random) {
        let own = format!("attack@{}", self.world.team_of(self.person).unwrap_or(self.person));
        let victim = one_of(random, &HONEST_JOBS.map(|job| job.name));
        match attack {
            Attack::ForgeOwner => {
                self.submit(one_of(random, &["new@lab", "new@web", "new@ann"]), [SERVICE, ""])
            }
            Attack::UseRole => {
                self.submit(
                    &own,
                    [SERVICE, one_of(random, &["role='lab'", "role='web/x'", "role='users/ann'"])],
                );
            }
            Attack::UseAccount => {
                self.submit(&own, [SERVICE, one_of(random, &["user='root'", "user='ann'", "user='web'"])]);
            }
            Attack::ClaimRoute => {
                let claims = [
                    format!("ports=[{{service_port={WEB_PORT}}}]"),
                    format!("ports=[{{}}];labels.HAPROXY_0_PORT='{WEB_PORT}'"),
                    format!("ports=[{{}}];labels.HAPROXY_0_VHOST='{}'", WEB_HOST.to_uppercase()),
                ];
                self.submit(&own, [SERVICE, &one_of(random, &claims)]);
            }
            Attack::ChangeJob if random.chance(300) => self.submit(victim, [SERVICE, ""]),
            Attack::ChangeJob => {
                let remove = JobAction::Remove { volumes: true };
                let action = one_of(
                    random,
                    &[JobAction::Stop, JobAction::Restart, JobAction::Scale { instances: 0 }, remove],
                );
                self.post(CHANGE, serde_json::to_vec(&ChangeRequest::new(victim.into(), action)));
            }
            // These attacks are requests to the master.
            Attack::ChangeResources | Attack::Kill | Attack::Teardown | Attack::TakeOver => {}
        }
    }
}

/// Makes the requests of all people for one second.
pub(crate) fn use_jobs(jobs: &mut Jobs, world: &mut TeamsWorld, random: &mut Random) {
    jobs.set_policy(&world.policy);
    for person in ["dan", "eve"] {
        if let Some(attack) = world.attack(person, random) {
            JobsUser { jobs, world, person }.attack(attack, random);
        }
    }
    if !world.is_unchecked("eve") && random.chance(200) {
        JobsUser { jobs, world, person: "eve" }.alternate_extreme_job(random);
    }
    for job in FLOODS.iter().chain(&HONEST_JOBS) {
        if jobs.tables().find_current(&job.name.into()).is_none() && random.chance(100) {
            JobsUser { jobs, world, person: job.author }.submit(job.name, job.lines);
        }
    }
}
