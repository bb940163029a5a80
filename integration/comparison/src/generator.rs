//! Draws jobs and the actions of their users. A job file sets only the fields that its features need.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use libactor::Random;
use serde_json::{Value, json};

use crate::JobFeature::{self, *};
use crate::workload::{DrawnJob, DrawnWorkload, Prerequisite, SCHEDULE_INTERVAL, SCHEDULED_RUNS, UserAction};
use crate::{HostNumber, PROGRAM_VARIABLE, Program, ProgramPart, SECRET_VARIABLE};

/// The command that executes a [`Program`]. A cluster of real processes needs it in the `PATH` of its tasks.
const COMMAND: &str = "exec comparison-program";
/// The name of the jobs that preempt others starts with this text.
pub(crate) const URGENT: &str = "urgent";
/// The shortest work of a batch task or a migration, in seconds.
pub(crate) const MIN_WORK_SECS: u64 = 12;
/// Probability of each further feature of a job, in thousandths.
const FEATURE_THOUSANDTHS: u64 = 250;
/// Probability that a user prefers flags to a job file, in thousandths.
const FLAGS_THOUSANDTHS: u64 = 600;

/// A job has at most one feature of each group. Other combinations are invalid, or have no predictable result.
const ALTERNATIVES: &[&[JobFeature]] = &[
    &[Gang, Steps, Retries],
    &[Failure, TimeLimit, Retries, Schedule, NoRequeue],
    &[Schedule, NoRequeue, Dependency, Removal, NameReuse, Singleton],
    &[NoRestarts, Crashes],
    &[NoRestarts, EveryAgent, Volume, NamedVolume],
    &[Exclusive, Retries],
    &[Schedule, Results],
    &[Schedule, Exclusive],
    &[EveryAgent, Replicas, NamedVolume],
    &[EveryAgent, Single, Volume, NamedVolume],
    &[Secret, Template],
    &[Single, Replicas],
];

pub(crate) fn seconds(random: &mut Random, range: Range<u64>) -> Duration {
    Duration::from_secs(range.start + random.below(range.end - range.start))
}

pub(crate) fn one_of<T: Clone>(random: &mut Random, items: &[T]) -> T {
    random.pick(items).expect("there must be a choice")
}

fn environment(program: &Program) -> Value {
    json!({ PROGRAM_VARIABLE: json!(program).to_string() })
}

fn plain_fields(program: &Program, kind: &str) -> Value {
    json!({ "name": program.job, "type": kind, "command": COMMAND, "env": environment(program) })
}

/// Returns a job that leaves no room for other batch tasks on a host.
pub(crate) fn urgent_job(number: usize, host: HostNumber) -> DrawnJob {
    let work = Some(Duration::from_secs(5));
    let program = Program { job: format!("{URGENT}{number}"), work, ..Program::default() };
    let mut fields = plain_fields(&program, "batch");
    fields["class"] = json!("urgent");
    fields["resources"] = json!({ "cpus": 12, "mem": 128 });
    fields["constraints"] = json!([format!("hostname == {host}")]);
    DrawnJob { program, fields, size: 1, ..DrawnJob::default() }
}

/// Draws a workload whose first job has a feature.
pub(crate) fn draw_workload(random: &mut Random, wanted: JobFeature) -> DrawnWorkload {
    let mut leading = vec![wanted];
    leading.push(one_of(random, JobFeature::OF_BATCH_JOBS));
    leading.push(one_of(random, JobFeature::OF_SERVICES));
    let sets: Vec<_> = leading.iter().map(|first| draw_features(random, *first)).collect();
    let spares_hosts = sets.iter().any(|features| features.contains(&Exclusive));
    let mut generator = JobGenerator { random, spares_hosts };
    let mut workload = DrawnWorkload::default();
    for (number, features) in sets.into_iter().enumerate() {
        let mut script = vec![generator.pause(0..15)];
        if JobFeature::OF_SERVICES.contains(&leading[number]) {
            script.extend(generator.service_script(&format!("service{number}"), &features));
        } else {
            script.extend(generator.batch_script(&format!("batch{number}"), features));
        }
        workload.scripts.push(script);
    }
    workload
}

/// Gives each scheduled job a child, and each service with volumes of its own a batch job that mounts one.
pub(crate) fn add_linked_jobs(random: &mut Random, workload: &mut DrawnWorkload) {
    use UserAction::{Await, Submit};
    let mut generator = JobGenerator { random, spares_hosts: false };
    for script in &mut workload.scripts {
        let Some(Await(last)) = script.last().cloned() else { continue };
        if last.has(Schedule) {
            let child = generator.child(last);
            script.insert(script.len() - 1, Submit(child.clone()));
            script.push(Await(child));
        } else if last.has(Volume) {
            let borrower = generator.borrower(last);
            script.extend([Submit(borrower.clone()), Await(borrower)]);
        }
    }
}

fn draw_features(random: &mut Random, first: JobFeature) -> BTreeSet<JobFeature> {
    let is_service = JobFeature::OF_SERVICES.contains(&first);
    let mut candidates =
        if is_service { JobFeature::OF_SERVICES } else { JobFeature::OF_BATCH_JOBS }.to_vec();
    random.shuffle(&mut candidates);
    let mut features = BTreeSet::from([first]);
    for candidate in candidates {
        let mut rivals = ALTERNATIVES.iter().filter(|group| group.contains(&candidate)).copied().flatten();
        // An exclusive job confines all services to one host, and followers make a trial long.
        let is_rare = matches!(candidate, Exclusive | Dependency | Removal | NameReuse | Singleton);
        let thousandths = if is_rare { FEATURE_THOUSANDTHS / 5 } else { FEATURE_THOUSANDTHS };
        if random.chance(thousandths) && !rivals.any(|rival| features.contains(rival)) {
            features.insert(candidate);
        }
    }
    features
}

struct JobGenerator<'r> {
    random: &'r mut Random,
    /// Whether services must leave two hosts to exclusive jobs.
    spares_hosts: bool,
}

impl JobGenerator<'_> {
    fn pause(&mut self, range: Range<u64>) -> UserAction {
        UserAction::Pause(seconds(self.random, range))
    }

    fn program(&mut self, name: &str) -> Program {
        Program {
            job: name.to_owned(),
            release: 1,
            work: Some(seconds(self.random, MIN_WORK_SECS..40)),
            time_to_stop: Duration::from_millis(one_of(self.random, &[10, 2_000, 2_000, 8_000, 60_000])),
            ..Program::default()
        }
    }

    fn batch_script(&mut self, name: &str, features: BTreeSet<JobFeature>) -> Vec<UserAction> {
        use UserAction::{Await, Remove, Submit};
        let program = self.program(name);
        let first = Rc::new(self.batch_job(program, features));
        if first.has(Singleton) {
            let program = self.program(&format!("{name}-next"));
            let after = vec![Prerequisite { job: first.clone(), is_by_element: false }];
            let second = Rc::new(DrawnJob { after, ..self.batch_job(program, [Singleton].into()) });
            return vec![Submit(first.clone()), Submit(second.clone()), Await(first), Await(second)];
        }
        if ![Dependency, Removal, NameReuse].iter().any(|feature| first.has(*feature)) {
            return vec![Submit(first.clone()), Await(first)];
        }
        // The follower still waits when the first job has ended: for its own elements, or for a job between the two.
        let is_by_element = first.has(Array) && !first.has(Retries) && first.exit_status() == 0;
        let mut after = vec![Prerequisite { job: first.clone(), is_by_element }];
        let mut followers = Vec::new();
        if !is_by_element {
            let between = self.follower(&format!("{name}-next"), &after);
            after.push(Prerequisite { job: between.clone(), is_by_element });
            followers.push(between);
        }
        followers.push(self.follower(&format!("{name}-last"), &after));
        let mut script = vec![Submit(first.clone())];
        script.extend(followers.iter().cloned().map(Submit));
        script.extend([Await(first.clone()), self.pause(0..8)]);
        if first.has(Removal) {
            script.push(Remove(first));
        } else if first.has(NameReuse) {
            let program = Program { release: 2, ..self.program(name) };
            let opposite = (first.exit_status() == 0).then_some(Failure);
            let second = Rc::new(self.batch_job(program, opposite.into_iter().chain([NameReuse]).collect()));
            script.extend([Submit(second.clone()), Await(second)]);
        }
        script.extend(followers.into_iter().map(Await));
        script
    }

    fn short_job(&mut self, name: &str, features: BTreeSet<JobFeature>) -> DrawnJob {
        let program = Program { work: Some(Duration::from_secs(MIN_WORK_SECS)), ..self.program(name) };
        self.batch_job(program, features)
    }

    fn child(&mut self, parent: Rc<DrawnJob>) -> Rc<DrawnJob> {
        let mut job = self.short_job(&format!("{}-child", parent.name()), [Schedule].into());
        job.fields["schedule"] = json!({ "parents": [parent.name()], "overlap": "allow" });
        Rc::new(DrawnJob { parent: Some(parent), ..job })
    }

    fn borrower(&mut self, lender: Rc<DrawnJob>) -> Rc<DrawnJob> {
        let mut job = self.short_job(&format!("{}-borrower", lender.name()), BTreeSet::new());
        let from = json!({ "job": lender.name(), "instance": 0, "path": "data" });
        job.fields["volumes"] = json!([{ "path": "lent", "from": from }]);
        Rc::new(DrawnJob { lender: Some(lender), ..job })
    }

    fn follower(&mut self, name: &str, after: &[Prerequisite]) -> Rc<DrawnJob> {
        let mut job = self.short_job(name, [Dependency].into());
        if let Some(array) = after.iter().find(|one| one.is_by_element) {
            job.size = array.job.size;
            job.fields["array"] = json!(format!("0-{}%1", job.size - 1));
        }
        Rc::new(DrawnJob { after: after.to_vec(), ..job })
    }

    fn batch_job(&mut self, mut program: Program, features: BTreeSet<JobFeature>) -> DrawnJob {
        let mut fields = plain_fields(&program, "batch");
        fields["resources"] = json!({ "cpus": 6, "mem": 128 });
        let mut size = 1;
        let ends_with_rank_0 = features.contains(&Gang) && self.random.chance(300);
        if ends_with_rank_0 {
            fields["end_with_rank_0"] = json!(true);
        }
        for feature in &features {
            match feature {
                Array => {
                    size = 3;
                    fields["array"] = json!(one_of(self.random, &["0-2", "0-2%2"]));
                }
                Gang => {
                    fields["nodes"] = json!(2);
                    program.rank_1_delay = Duration::from_secs(one_of(self.random, &[0, 15, 25]));
                }
                Steps => {
                    fields["nodes"] = json!(2);
                    fields["steps"] = json!({});
                }
                Results => fields["results"] = json!(["out"]),
                BatchSidecars => fields["sidecars"] = sidecars(&program),
                Failure => program.exit_status = 3,
                TimeLimit => {
                    program.work = None;
                    fields["time_limit"] = json!("20s");
                }
                Retries => {
                    // The array fills the cluster, so that only the unfit host is free.
                    size = 6;
                    program.unfit_host = Some(one_of(self.random, &HostNumber::ALL));
                    fields["array"] = json!("0-5");
                    fields["retries"] = json!(2);
                }
                Singleton => {
                    fields["title"] = json!(program.job.trim_end_matches("-next"));
                    fields["queue"]["singleton"] = json!(true);
                }
                NoRequeue => fields["queue"]["no_requeue"] = json!(true),
                Exclusive => fields["queue"]["exclusive"] = json!(true),
                Schedule => {
                    let interval = format!("R{SCHEDULED_RUNS}//PT{}S", SCHEDULE_INTERVAL.as_secs());
                    fields["type"] = json!("scheduled");
                    fields["schedule"] = json!({ "interval": interval, "overlap": "allow" });
                }
                // The other features are actions, or belong to services.
                _ => {}
            }
        }
        fields["env"] = environment(&program);
        merge(&mut fields, &self.batch_tuning(&features));
        let prefers_flags = self.random.chance(FLAGS_THOUSANDTHS);
        DrawnJob { program, features, size, fields, ends_with_rank_0, prefers_flags, ..DrawnJob::default() }
    }

    /// Draws settings that change when a batch task starts or stops, but not its result.
    fn batch_tuning(&mut self, features: &BTreeSet<JobFeature>) -> Value {
        let mut choices = vec![
            json!({ "priority": 5 }),
            json!({ "kill_grace": "5s" }),
            json!({ "resources": { "disk": "10MB" } }),
            json!({ "labels": { "kind": "drawn" }, "queue": { "comment": "drawn" } }),
        ];
        if features.contains(&Retries) {
            choices.push(json!({ "restart": { "delay": "4s", "factor": 1, "max_delay": "4s" } }));
        }
        self.some_of(choices)
    }

    /// Draws settings that change how the instances of a service follow each other.
    fn service_tuning(&mut self, features: &BTreeSet<JobFeature>) -> Value {
        let update = if features.contains(&Replicas) && !features.contains(&Volume) {
            one_of(self.random, &[json!({ "min_healthy": 1, "max_surge": 0 }), json!({ "max_surge": 2 })])
        } else {
            json!({ "deadline": "20m", "min_healthy_time": "5s" })
        };
        let mut choices = vec![
            json!({ "update": update }),
            json!({ "shutdown_delay": one_of(self.random, &["0s", "5s"]) }),
            json!({ "kill_grace": "6s" }),
        ];
        if !features.contains(&NoRestarts) {
            choices.push(json!({ "restart": { "delay": "2s", "factor": 1, "max_delay": "2s" } }));
        }
        if features.contains(&Checks) {
            choices
                .push(json!({ "health": { "delay": "1s", "failures": 5, "grace": "20s", "timeout": "9s" } }));
            let readiness = json!({ "interval": "4s", "tolerated_failures": 1, "unready_interval": "1s" });
            choices.push(json!({ "readiness": readiness }));
        }
        if features.contains(&Migration) {
            choices.push(json!({ "before_update": { "retries": 1, "time_limit": "5m" } }));
        }
        self.some_of(choices)
    }

    fn some_of(&mut self, choices: impl IntoIterator<Item = Value>) -> Value {
        let mut chosen = json!({});
        for choice in choices {
            if self.random.chance(FEATURE_THOUSANDTHS) {
                merge(&mut chosen, &choice);
            }
        }
        chosen
    }

    fn service_script(&mut self, name: &str, features: &BTreeSet<JobFeature>) -> Vec<UserAction> {
        use UserAction::{Await, Crash, SetSecret, Submit};
        let mut program = Program { work: None, ..self.program(name) };
        let mut text = u32::from(features.contains(&Template));
        let tuning = self.service_tuning(features);
        let mut job = self.service(&program, features, text, &tuning);
        let has_secret = job.has(Secret) || job.has(Template);
        let set_secret = |value| SetSecret { service: name.to_owned(), value };
        let mut script = Vec::from_iter(has_secret.then(|| set_secret(1)));
        script.extend([Submit(job.clone()), Await(job.clone())]);
        let mut changes = Vec::from_iter(has_secret.then_some(Secret));
        changes.extend(job.has(Template).then_some(Template));
        changes.extend((job.has(Update) || job.has(Migration)).then_some(Update));
        changes.extend([Crashes; 3].into_iter().filter(|_| job.has(Crashes)));
        self.random.shuffle(&mut changes);
        for change in changes {
            script.push(self.pause(3..25));
            if change == Secret {
                script.push(set_secret(2));
            } else if change == Crashes {
                script.push(Crash(job.clone()));
            } else {
                text += u32::from(change == Template);
                program.release += u32::from(change == Update);
                job = self.service(&program, features, text, &tuning);
                script.push(Submit(job.clone()));
            }
            script.push(Await(job.clone()));
        }
        script
    }

    fn service(
        &mut self,
        program: &Program,
        features: &BTreeSet<JobFeature>,
        text: u32,
        tuning: &Value,
    ) -> Rc<DrawnJob> {
        let name = &program.job;
        let mut fields = plain_fields(program, "service");
        let mut size = 1;
        if self.spares_hosts && !features.contains(&EveryAgent) {
            fields["constraints"] = json!([format!("hostname == {}", HostNumber::ALL[0])]);
        }
        for feature in features {
            match feature {
                Replicas => {
                    size = 2;
                    fields["instances"] = json!(size);
                }
                // On its only host, a first launch that fails cannot be told from a mistake.
                NoRestarts if !self.spares_hosts => {
                    fields["restart"] = json!({ "attempts": 0 });
                    fields["prefer"] = json!([format!("hostname == {}", HostNumber::ALL[0])]);
                }
                Single => fields["single"] = json!(true),
                EveryAgent => {
                    size = HostNumber::ALL.len() as u32;
                    fields["every_agent"] = json!(true);
                }
                Volume => fields["volumes"] = json!([{ "path": "data", "size": "10MB" }]),
                NamedVolume => fields["volumes"] = json!([{ "path": "data", "name": name }]),
                ServiceSidecars => fields["sidecars"] = sidecars(program),
                Checks => {
                    fields["health"] = json!({ "command": "true" });
                    fields["readiness"] = json!({ "command": "true" });
                }
                Network => {
                    fields["network"] = json!("cluster");
                    fields["ports"] = json!([{ "container_port": 8080 }]);
                }
                Secret => fields["secrets"] = json!({ SECRET_VARIABLE: name }),
                Template => {
                    let content = format!(r#"{{ "text": {text}, "secret": {{{{ secret('{name}') }}}} }}"#);
                    fields["files"] =
                        json!([{ "path": "settings.json", "template": true, "content": content }]);
                    fields["on_change"] = json!("SIGHUP");
                }
                Migration => {
                    let work = Some(Duration::from_secs(MIN_WORK_SECS));
                    let migration = Program { part: ProgramPart::Migration, work, ..program.clone() };
                    fields["before_update"] = json!({ "command": COMMAND, "env": environment(&migration) });
                }
                // The other features are actions, or belong to batch jobs.
                _ => {}
            }
        }
        merge(&mut fields, tuning);
        let program = program.clone();
        let features = features.clone();
        let prefers_flags = self.random.chance(FLAGS_THOUSANDTHS);
        let job = DrawnJob { program, features, size, text, fields, prefers_flags, ..DrawnJob::default() };
        Rc::new(DrawnJob { is_service: true, ..job })
    }
}

/// Adds fields to a table, and to the tables within it.
fn merge(table: &mut Value, fields: &Value) {
    for (name, value) in fields.as_object().into_iter().flatten() {
        if value.is_object() {
            merge(&mut table[name], value);
        } else {
            table[name] = value.clone();
        }
    }
}

/// Returns an init container and a sidecar.
fn sidecars(main: &Program) -> Value {
    let second = Duration::from_secs(1);
    let part = ProgramPart::Companion;
    let sidecar = Program { job: main.job.clone(), part, time_to_stop: second, ..Program::default() };
    let init = Program { work: Some(second), ..sidecar.clone() };
    json!([
        { "name": "prepare", "init": true, "command": COMMAND, "env": environment(&init) },
        { "name": "ship", "command": COMMAND, "env": environment(&sidecar) },
    ])
}
