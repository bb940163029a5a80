//! Meseta's own API on a model of a cluster. The tests of the crate `marathon` cover the permissions of all
//! APIs.

mod networks;
mod several;
mod updates;
mod workplace;

use access::AccessPolicy;
use api::job_file::JobSpec;
use api::jobs::{
    self, JobDetails, JobList, JobSummary, JobTasks, JobUpdate, QueuePage, Revision, ServiceEndpoints,
    SubmitRequest, WaitReason,
};
use api::{ApiError, ErrorCode};
use libactor::Identity;
use libactor::http::HttpRequest;
use protocol::TaskState;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::core::Requester;
use crate::model::{self, ModelCluster};

fn job(lines: &str) -> SubmitRequest {
    SubmitRequest::new(
        api::job_file::JobFile::parse(&format!("name='a';{lines}").replace(';', "\n")).unwrap(),
    )
}

/// The requests of an administrator.
trait ApiRequests {
    fn send<T: DeserializeOwned>(&mut self, request: HttpRequest) -> Result<T, ApiError>;
    fn get<T: DeserializeOwned>(&mut self, path: &str, query: &str) -> T;
    fn post(&mut self, path: &str, body: &impl Serialize) -> Result<Value, ApiError>;
    fn changes_since(&mut self, revision: &Revision) -> JobUpdate;
}

impl ApiRequests for ModelCluster {
    fn send<T: DeserializeOwned>(&mut self, request: HttpRequest) -> Result<T, ApiError> {
        let (status, text) = model::respond(
            self.jobs.at(self.now),
            &AccessPolicy::mesos(access::Acls::default()),
            &[],
            request,
        )
        .status_and_text();
        if status != 200 {
            return Err(ApiError::from_response(status, text.as_bytes()));
        }
        Ok(serde_json::from_str(&text).unwrap())
    }

    fn get<T: DeserializeOwned>(&mut self, path: &str, query: &str) -> T {
        self.send(model::request(&format!("GET {path}?{query}"), Vec::new()).unwrap()).unwrap()
    }

    fn post(&mut self, path: &str, body: &impl Serialize) -> Result<Value, ApiError> {
        self.send(model::request(&format!("POST {path}"), serde_json::to_vec(body).unwrap()).unwrap())
    }

    fn changes_since(&mut self, revision: &Revision) -> JobUpdate {
        self.get(jobs::WATCH, &format!("name=a&tasks=true&after={}", revision.0))
    }
}

#[test]
fn repeated_request_takes_effect_once() {
    let cluster = &mut ModelCluster::new(1);
    for token in ["1", "1", "2"] {
        let request = SubmitRequest { token: Some(token.to_owned()), ..job("type='batch';command='exit 0'") };
        cluster.post(jobs::SUBMIT, &request).unwrap();
        cluster.run(3);
    }
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn title_gets_a_new_job_unless_the_request_is_repeated() {
    let cluster = &mut ModelCluster::new(1);
    let mut request = SubmitRequest { hold: true, ..job("type='batch';command='x';title='my run'") };
    request.job.name = "".into();
    for (token, number) in [("1", 1), ("1", 1), ("2", 2)] {
        request.token = Some(token.to_owned());
        assert_eq!(cluster.post(jobs::SUBMIT, &request).unwrap()["number"], number);
        cluster.run(1);
        cluster.post(jobs::CHANGE, &json!({ "name": number.to_string(), "action": "stop" })).unwrap();
        cluster.run(1);
        cluster.fail_over();
    }
    assert!(cluster.launched.is_empty());
    assert_eq!(cluster.ended_rows.len(), 2);
}

#[test]
fn pages_of_rows_have_each_unfinished_task_once() {
    let cluster = &mut ModelCluster::new(20);
    cluster
        .post(jobs::SUBMIT, &job("type='batch';command='x';array='0-4999%1010';resources={cpus=0.05,mem=64}"))
        .unwrap();
    let mut follower = job("type='batch';command='x';after=['afterany:#3']");
    follower.job.name = "b".into();
    cluster.post(jobs::SUBMIT, &follower).unwrap();
    cluster.run(2);
    let first: jobs::JobRowPage = cluster.get(jobs::ROWS, "");
    let second: jobs::JobRowPage = cluster.get(jobs::ROWS, &format!("after={}", first.next.unwrap()));
    let rows = [first.rows, second.rows].concat();
    assert!(rows.iter().flat_map(jobs::JobRow::each_task).map(|row| row.number).eq(2..=5002));
    assert_eq!(rows[1010].indices().unwrap(), "1010-4999");
    assert_eq!(rows[1010].waiting, Some(WaitReason::ArrayLimit));
    assert_eq!(rows[1011].dependencies, ["afterany:1_1"]);
    assert_eq!(cluster.get::<jobs::JobRowPage>(jobs::ROWS, "jobs=1_3\n1_2000&titles=a").rows.len(), 2);
}

#[test]
fn repeated_submission_of_an_attached_job_is_no_conflict() {
    let cluster = &mut ModelCluster::new(1);
    let request = job("type='batch';command='x'").with_lease(jobs::MAX_LEASE);
    let with_token = |token: &str| SubmitRequest { token: Some(token.to_owned()), ..request.clone() };
    cluster.post(jobs::SUBMIT, &with_token("1")).unwrap();
    cluster.post(jobs::SUBMIT, &with_token("1")).unwrap();
    assert_eq!(cluster.post(jobs::SUBMIT, &with_token("2")).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn only_the_owner_renews_a_lease() {
    let cluster = &mut ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &job("type='batch';command='x'").with_lease(jobs::MIN_LEASE)).unwrap();
    let renewal = model::request(&format!("POST {}", jobs::RENEW), r#"{"name":"a"}"#.into()).unwrap();
    let of_bob =
        HttpRequest { identity: Identity::verified("framework", Some("bob".into())), ..renewal.clone() };
    assert_eq!(cluster.send::<Value>(of_bob).unwrap_err().code, ErrorCode::Forbidden);
    cluster.send::<Value>(renewal).unwrap();
}

#[test]
fn refusals_have_codes() {
    let cluster = &mut ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &job("type='batch';command='x'")).unwrap();
    let without_effect = json!({ "name": "b", "type": "batch", "command": "x", "restart": { "delay": 9 } });
    for (path, body, code) in [
        (jobs::SUBMIT, json!({ "job": "name = 'b'" }), ErrorCode::InvalidRequest),
        (jobs::SUBMIT, json!({ "job": without_effect }), ErrorCode::InvalidRequest),
        (jobs::CHANGE, json!({ "name": "a", "action": "explode" }), ErrorCode::InvalidRequest),
        (
            jobs::CHANGE,
            json!({ "name": "a", "action": { "remove": { "all": true } } }),
            ErrorCode::InvalidRequest,
        ),
        (jobs::CHANGE, json!({ "name": "b", "action": "stop" }), ErrorCode::NotFound),
        (jobs::CHANGE, json!({ "name": "a", "action": "restart" }), ErrorCode::Conflict),
        (jobs::STATUS, json!({}), ErrorCode::MethodNotAllowed),
    ] {
        assert_eq!(cluster.post(path, &body).unwrap_err().code, code, "{body}");
    }
}

#[test]
fn watch_lists_the_tasks_that_have_changed() {
    let cluster = &mut ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &job("type='batch';command='exit 0'")).unwrap();
    cluster.run(3);
    cluster.post(jobs::SUBMIT, &job("type='batch';command='x';array='0-1'")).unwrap();
    cluster.run(1);
    let first: JobUpdate = cluster.get(jobs::WATCH, "name=a&tasks=true");
    assert_eq!(first.tasks.len(), 2, "the task of the earlier job must be missing");
    assert_eq!(first.tasks[0].agent_address, "10.0.0.0:5051");
    assert_eq!(cluster.changes_since(&first.revision).tasks, []);

    cluster.report(&first.tasks[1].id, TaskState::Failed, |status| status.exit_status = Some(3));
    cluster.run(1);
    let second = cluster.changes_since(&first.revision);
    let [failed] = &second.tasks[..] else { panic!("one task must have changed: {second:?}") };
    assert_eq!(failed.index, 1);
    assert_eq!(failed.exit_status, Some(3));

    cluster.fail_over();
    assert_eq!(cluster.changes_since(&second.revision).tasks.len(), 2);
}

fn submit_all(cluster: &mut ModelCluster, names: &str, lines: &str) {
    for name in names.split(' ') {
        let mut request = job(lines);
        request.job.name = name.into();
        cluster.post(jobs::SUBMIT, &request).unwrap();
        cluster.run(3);
    }
}

#[test]
fn queue_has_the_places_of_the_summaries_and_ends_with_held_and_dependent_jobs() {
    let cluster = &mut ModelCluster::new(1);
    submit_all(cluster, "running a b c", "type='batch';command='x';resources.cpus=4;time_limit='1h'");
    submit_all(cluster, "d", "type='batch';command='x';after=['c']");
    cluster.post(jobs::CHANGE, &json!({ "name": "a", "action": "hold" })).unwrap();
    cluster.run(2);
    let first: QueuePage = cluster.get(jobs::QUEUE, "limit=3");
    let second: QueuePage = cluster.get(jobs::QUEUE, "limit=3&offset=3");
    let entries = [first.entries, second.entries].concat();
    assert_eq!((first.total, entries.len()), (4, 4));
    assert_eq!(entries[2].waiting, WaitReason::Held);
    for (entry, name) in entries.iter().zip(["b", "c", "a", "d"]) {
        let summary: JobSummary = cluster.get(jobs::SUMMARY, &format!("name={name}"));
        assert_eq!((entry.name.clone(), Some(entry.waiting)), (Some(summary.name), summary.waiting));
        assert_eq!(entry.place, summary.queue.unwrap_or_default());
    }
    assert_eq!(cluster.get::<QueuePage>(jobs::QUEUE, &format!("offset={}", usize::MAX)).entries, []);
}

#[test]
fn timeline_has_a_reservation_at_the_end_of_the_running_job() {
    let cluster = &mut ModelCluster::new(1);
    submit_all(cluster, "running next", "type='batch';command='x';resources.cpus=3;time_limit='1h'");
    let page: jobs::TimelinePage = cluster.get(jobs::TIMELINE, "limit=1");
    let [running, next] = &page.agents[0].periods[..] else { panic!("expected two periods: {page:?}") };
    assert_eq!(running.percent, 75);
    assert_eq!(next.kind, jobs::PeriodKind::Reservation);
    assert_eq!(next.start, running.end);
    assert!(next.end > next.start);
    assert_eq!(cluster.get::<jobs::TimelinePage>(jobs::TIMELINE, "offset=1").agents, []);
}

#[test]
fn last_selects_the_newest_events() {
    let cluster = &mut ModelCluster::new(1);
    submit_all(cluster, "a b c", "type='service';command='x'");
    let page: api::events::EventPage = cluster.get(api::events::LIST, "kinds=submitted&last=2");
    let names: Vec<_> = page.events.iter().map(|event| event.job.as_ref().unwrap().as_str()).collect();
    assert_eq!(names, ["b", "c"]);
}

#[test]
fn pages_list_each_job_once_through_changes_and_a_failover() {
    let cluster = &mut ModelCluster::new(1);
    submit_all(cluster, "a b.1", "type='batch';command='exit 0'");
    submit_all(cluster, "c d e", "type='service';command='x'");
    let names = |page: &JobList| page.jobs.iter().map(|job| job.name.to_string()).collect::<Vec<_>>();
    let first: JobList = cluster.get(jobs::LIST, "limit=2");
    assert_eq!(names(&first), ["e", "d"]);
    assert_eq!(cluster.get::<jobs::BriefJobList>(jobs::LIST, "limit=2&brief=true"), first.clone().into());
    assert_eq!(json!(first.counts), json!({ "running": 3, "succeeded": 2 }));
    cluster.post(jobs::CHANGE, &json!({ "name": "d", "action": { "remove": {} } })).unwrap();
    submit_all(cluster, "f", "type='service';command='x'");
    cluster.fail_over();
    let second: JobList = cluster.get(jobs::LIST, &format!("limit=3&after={}", first.next.unwrap()));
    assert_eq!(names(&second), ["c", "b.1", "a"]);
    assert_eq!(second.next, None);
    assert_eq!(names(&cluster.get(jobs::LIST, "state=succeeded&search=B")), ["b.1"]);
    assert_eq!(cluster.get::<JobTasks>(jobs::TASKS, "name=b.1.0").jobs["b.1"].len(), 1);
    let [service]: [ServiceEndpoints; 1] = cluster.get(jobs::ENDPOINTS, "after=c&limit=1");
    assert_eq!(service.name, "e");
}

#[test]
fn program_in_docker_does_not_get_its_own_name_as_an_argument() {
    for (fields, program, first_argument) in [("", "echo", "hi"), ("cwd='/srv'", "/bin/sh", "-c")] {
        let cluster = &mut ModelCluster::new(1);
        let request = job(&format!("type='batch';image='app';docker={{}};command=['echo','hi'];{fields}"));
        cluster.post(jobs::SUBMIT, &request).unwrap();
        cluster.run(2);
        let protocol::Command::Argv { path, arguments } =
            cluster.launched[0].command.clone().unwrap().command
        else {
            panic!("a list needs no shell");
        };
        assert_eq!(path, program);
        assert_eq!(arguments[0], first_argument);
    }
}

#[test]
fn status_names_the_build_of_a_version() {
    let cluster = &mut ModelCluster::new(1);
    cluster.build = Some('a');
    cluster.post(jobs::SUBMIT, &job("type='service';image='app:1'")).unwrap();
    cluster.run(2);
    let details: JobDetails = cluster.get(jobs::STATUS, "name=a");
    assert_eq!(details.images, [format!("app:1@sha256:{}", "a".repeat(64))]);
    assert_eq!(details.versions[0].images, details.images);
}

#[test]
fn job_file_is_parsed_on_another_thread() {
    struct IdleScheduler;
    impl super::Scheduler for IdleScheduler {
        fn send(&self, _: super::Errand) -> super::SchedulerFuture<'_> {
            Box::pin(std::future::ready(Ok(())))
        }
    }
    let (started, threads) = std::sync::mpsc::sync_channel(8);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.on_thread_start(move || started.send(()).unwrap()).build().unwrap();
    let request =
        model::request(&format!("POST {}", jobs::PARSE), br#"{"text":"replicas=3"}"#.into()).unwrap();
    let response =
        runtime.block_on(router::serve(super::router(std::sync::Arc::new(IdleScheduler)), request));
    assert!(response.status_and_text().1.contains("instances"));
    threads.try_recv().expect("a thread must have started");
}

#[test]
fn short_fields_cannot_expand_in_the_master() {
    let cluster = &mut ModelCluster::new(1);
    for (field, value, problem) in [
        ("after", json!(["ok:b[0-1998:2]"]), "list its indices"),
        ("after", json!(["ok:1_[0-1998:2]"]), "list its indices"),
        ("streams", json!({ "stdout": "%x".repeat(2000) }), "at most 32 placeholders"),
    ] {
        let body = json!({ "job": { "name": "a", "type": "batch", "command": "x", field: value } });
        let error = cluster.post(jobs::SUBMIT, &body).unwrap_err();
        assert!(error.message.contains(problem), "{error:?}");
    }
}

#[test]
fn name_in_another_team_does_not_capture_a_number() {
    let cluster = &mut ModelCluster::new(1);
    let request = job("type='batch';command='x'");
    cluster.post(jobs::SUBMIT, &request).unwrap();
    let name = jobs::JobId::from("1").in_team(&protocol::TeamName::personal("eve"));
    let decoy =
        crate::core::Submission { spec: JobSpec { name, ..request.job.draft() }, ..Default::default() };
    cluster.jobs.submit(vec![decoy], Requester::SCHEDULER).unwrap();
    assert_eq!(cluster.get::<JobSummary>(jobs::SUMMARY, "name=1").name.base(), "a");
}

#[test]
fn load_balancers_get_only_the_labels_that_they_read() {
    let cluster = &mut ModelCluster::new(1);
    let labels = "type='service';command='x';labels={note='x',HAPROXY_APP_ID='x',HAPROXY_GROUP='external'";
    submit_all(cluster, "a", &format!("{labels},HAPROXY_0_MODE='http'}};ports=[{{}}]"));
    submit_all(cluster, "b", &format!("{labels}}}"));
    submit_all(cluster, "c", &format!("{labels},MESETA_INGRESS='false'}};ports=[{{}}]"));
    let services: [ServiceEndpoints; 3] = cluster.get(jobs::ENDPOINTS, "all_teams=true");
    let names = services.map(|service| Vec::from_iter(service.labels.into_keys()).join(" "));
    assert_eq!(names, ["HAPROXY_0_MODE HAPROXY_GROUP", "", "MESETA_INGRESS"]);
    let [service]: [ServiceEndpoints; 1] = cluster.get(jobs::ENDPOINTS, "name=b");
    assert_eq!(service.labels.len(), 3);
}

#[test]
fn rows_of_one_user_visit_no_job_of_others() {
    let cost_at = |size: usize| {
        let mut cluster = ModelCluster::new(1);
        let others = (0..size).map(|number| format!("name='j{number}'"));
        for lines in ["name='own';user='ann'".to_owned()].into_iter().chain(others) {
            let text = format!("{lines};type='batch';command='x';resources.cpus=9").replace(';', "\n");
            let submission =
                crate::core::Submission { spec: JobSpec::parse(&text).unwrap(), ..Default::default() };
            cluster.jobs.at(cluster.now).submit(vec![submission], Requester::SCHEDULER).unwrap();
        }
        cluster.settle();
        cluster.jobs.queue_view().predict_for_list();
        let before = cluster.jobs.visits();
        let request = model::request(&format!("GET {}?users=ann", jobs::ROWS), Vec::new()).unwrap();
        let policy = cluster.jobs.policy().clone();
        let (_, text) = model::respond(cluster.jobs.at(cluster.now), &policy, &[], request).status_and_text();
        assert_eq!(serde_json::from_slice::<jobs::JobRowPage>(text.as_bytes()).unwrap().rows.len(), 1);
        cluster.jobs.visits() - before
    };
    let small = cost_at(8);
    let large = cost_at(400);
    assert!(large <= small + 50, "the cost has grown from {small} to {large}");
}

#[test]
fn number_leads_to_the_file_of_a_job_whose_name_was_reused() {
    let cluster = &mut ModelCluster::new(1);
    for round in 1..=3 {
        submit_all(cluster, "a b", &format!("type='batch';command='exit 0';title='round {round}'"));
    }
    for _ in 0..2 {
        for (number, round) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)] {
            let file: jobs::StoredJobText = cluster.get(jobs::FILE, &format!("name={number}"));
            assert!(file.text.contains(&format!("round {round}")), "{number}: {}", file.text);
        }
        cluster.fail_over();
    }
}

#[test]
fn submission_with_a_wrong_assumption_has_no_effect() {
    let cluster = &mut ModelCluster::new(1);
    submit_all(cluster, "web", "type='service';command='x'");
    let mut is_accepted = |name: &str, workplace: &str| {
        let job = json!({ "name": name, "type": "batch", "command": "x" });
        let assumed = json!({ "workplace": workplace, "is_no_update": true });
        cluster.post(jobs::SUBMIT, &json!({ "job": job, "assumed": assumed })).is_ok()
    };
    assert!(!is_accepted("web", "sandbox"));
    assert!(!is_accepted("a", "shared"));
    assert!(is_accepted("b", "sandbox"));
    assert_eq!(cluster.get::<JobList>(jobs::LIST, "").jobs.len(), 2);
}
