//! Several jobs that change together.

use api::application::DownRequest;
use api::application::MemberEffect::{self, Removed, Started, Stopped, Unchanged, Updated};

use super::{ModelCluster, Refusal, command, id, image, submission};
use crate::{ApplicationSubmission, Requester};

const DB: [&str; 3] = ["db", "service", "command='db';volumes=[{path='data',size=10}]"];
const SEED: [&str; 3] = ["seed", "batch", "command='exit 0';after=['shop/db']"];
const WEB: [&str; 3] = ["web", "service", "command='web';ports=[{service_port=8000}]"];

fn request(jobs: &[[&str; 3]]) -> ApplicationSubmission {
    let submissions = jobs.iter().map(|[name, kind, lines]| {
        submission(&format!("shop/{name}"), kind, &format!("application='shop';{lines}"))
    });
    ApplicationSubmission { jobs: submissions.collect(), ..ApplicationSubmission::default() }
}

fn send(cluster: &mut ModelCluster, request: ApplicationSubmission) -> Result<Vec<MemberEffect>, Refusal> {
    let changes =
        cluster.jobs.at(cluster.now).start_application(&id("shop"), request, Requester::SCHEDULER)?;
    cluster.run(10);
    Ok(changes.iter().map(|change| change.effect).collect())
}

/// Makes these jobs the only ones of the application.
fn up(cluster: &mut ModelCluster, jobs: &[[&str; 3]]) -> Result<Vec<MemberEffect>, Refusal> {
    let leaving = cluster.jobs.tables.application_jobs(&id("shop")).into_iter().collect();
    send(cluster, ApplicationSubmission { leaving, ..request(jobs) })
}

/// Submits jobs with the image `app` from an account, after a lookup that has found the cluster's build.
fn pull(cluster: &mut ModelCluster, account: &str, jobs: &[[&str; 3]]) -> Vec<MemberEffect> {
    let digest = cluster.build.map(|build| format!("sha256:{}", build.to_string().repeat(64)));
    let mut request = request(jobs);
    for job in &mut request.jobs {
        job.spec.task.user = account.to_owned();
        request.with_default_account.insert(job.spec.name.clone());
        let digests = digest.iter().map(|digest| ("app".to_owned(), digest.clone()));
        request.pulled.insert(job.spec.name.clone(), digests.collect());
    }
    send(cluster, request).unwrap()
}

#[test]
fn only_a_moved_tag_replaces_tasks_and_their_account() {
    let cluster = &mut ModelCluster { build: Some('a'), ..ModelCluster::new(1) };
    let jobs = [
        ["api", "service", "image='app';force_pull=true"],
        ["seed", "batch", "image='app';command='exit 0'"],
    ];
    pull(cluster, "ann", &jobs);
    cluster.launched.clear();
    assert_eq!(pull(cluster, "ben", &jobs), [Unchanged, Unchanged]);
    cluster.build = Some('b');
    assert_eq!(pull(cluster, "ben", &jobs), [Updated, Started]);
    assert_eq!(cluster.launched.len(), 2);
    assert!(cluster.launched.iter().all(|task| image(task).unwrap().ends_with('b')));
    assert_eq!(cluster.jobs.current(&id("shop/api")).spec.task.user, "ben");
}

#[test]
fn image_without_a_digest_is_pulled_by_new_tasks() {
    let cluster = &mut ModelCluster { build: None, ..ModelCluster::new(1) };
    let jobs = [["api", "service", "image='app'"]];
    pull(cluster, "ann", &jobs);
    assert_eq!(pull(cluster, "ann", &jobs), [Updated]);
    assert!(!cluster.launched[1].details().container.unwrap().mesos.unwrap().image.unwrap().cached());
}

#[test]
fn new_build_after_a_rollback_runs_its_migration() {
    let cluster = &mut ModelCluster { build: Some('a'), ..ModelCluster::new(1) };
    let first = ["api", "service", "image='app';command='v1';before_update.command='exit 0'"];
    pull(cluster, "ann", &[first]);
    pull(cluster, "ann", &[["api", "service", "image='app';command='v2'"]]);
    cluster.jobs.at(cluster.now).roll_back(&id("shop/api"), None, Requester::SCHEDULER).unwrap();
    cluster.run(20);
    cluster.launched.clear();
    cluster.build = Some('b');
    pull(cluster, "ann", &[first]);
    assert_eq!(Vec::from_iter(cluster.launched.iter().map(command)), ["exit 0", "v1"]);
}

#[test]
fn finished_job_does_not_run_again_even_after_the_history_has_expired() {
    let mut cluster = ModelCluster::new(1);
    assert_eq!(up(&mut cluster, &[DB, SEED]).unwrap(), [Started, Started]);
    cluster.run(4000);
    cluster.fail_over();
    assert_eq!(up(&mut cluster, &[DB, SEED]).unwrap(), [Unchanged, Unchanged]);
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn data_outlasts_its_job_until_its_removal_is_requested() {
    let mut cluster = ModelCluster::new(2);
    let backup = ["backup", "batch", "command='exit 0';volumes=[{path='data',from.job='shop/db'}]"];
    up(&mut cluster, &[DB, backup]).unwrap();
    let claims = |cluster: &ModelCluster| -> Vec<String> {
        cluster.jobs.tables.volumes.of(&id("shop/db")).map(|(_, claim)| claim.id.clone()).collect()
    };
    let first = claims(&cluster);
    assert_eq!(up(&mut cluster, &[WEB]).unwrap(), [Started, Removed, Stopped]);
    cluster.jobs.at(cluster.now).remove_application(&DownRequest {
        name: id("shop"),
        volumes: false,
        only: None,
    });
    cluster.run(5);
    up(&mut cluster, &[DB]).unwrap();
    assert_eq!(cluster.census(command), "db");
    assert_eq!(claims(&cluster), first);
    cluster.jobs.at(cluster.now).remove_application(&DownRequest {
        name: id("shop"),
        volumes: true,
        only: None,
    });
    cluster.run(5);
    assert!(claims(&cluster).is_empty() && cluster.jobs.tables.jobs.is_empty());
}

#[test]
fn renamed_service_takes_over_its_port() {
    let mut cluster = ModelCluster::new(1);
    up(&mut cluster, &[WEB]).unwrap();
    assert_eq!(up(&mut cluster, &[["front", WEB[1], WEB[2]]]).unwrap(), [Started, Removed]);
}

#[test]
fn unrelated_job_is_neither_taken_over_nor_removed() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("shop/db", "service", "command='other'", 2);
    up(&mut cluster, &[WEB]).unwrap();
    let refusal = up(&mut cluster, &[SEED, DB]).unwrap_err().to_string();
    assert!(refusal.contains("no part of the application"), "{refusal}");
    cluster.try_submit("shop/web", "service", "command='other'").unwrap_err();
    cluster.run(5);
    assert_eq!(cluster.census(command), "other web");
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn batch_job_can_change_while_it_waits_for_a_sibling() {
    let mut cluster = ModelCluster::new(1);
    up(
        &mut cluster,
        &[["db", "service", "command='exit 1'"], ["seed", "batch", "command='old';after=['shop/db']"]],
    )
    .unwrap();
    assert_eq!(up(&mut cluster, &[DB, SEED]).unwrap(), [Updated, Updated]);
    assert_eq!(cluster.result("shop/seed"), Some(super::JobResult::Succeeded));
}

#[test]
fn plan_counts_the_jobs_together() {
    let mut cluster = ModelCluster::new(2);
    cluster.run(1);
    let large = |name| submission(name, "service", "application='shop';command='x';resources.cpus=3");
    let jobs = ["shop/a", "shop/b", "shop/c"].map(large).to_vec();
    let submissions = ApplicationSubmission { jobs, ..ApplicationSubmission::default() };
    let plan = cluster
        .jobs
        .at(cluster.now)
        .admission(Requester::SCHEDULER)
        .plan_application(&id("shop"), submissions)
        .unwrap();
    assert_eq!(Vec::from_iter(plan.plans.iter().map(|job| job.fits)), [true, true, false]);
}

#[test]
fn failed_update_for_a_secret_is_tried_again() {
    let mut cluster = ModelCluster::new(1);
    let api = ["api", "service", "command='api';secrets.KEY='key';update.deadline='5s'"];
    for stamp in [1, 2] {
        let mut secrets = crate::SecretIndex::default();
        secrets.insert(Default::default(), "key", stamp, Default::default());
        cluster.jobs.at(cluster.now).set_secrets(secrets.into());
        cluster.pulls_hang = stamp == 2;
        up(&mut cluster, &[api]).unwrap();
    }
    cluster.pulls_hang = false;
    cluster.run(10);
    assert_eq!(up(&mut cluster, &[api]).unwrap(), [Updated]);
    assert_eq!(cluster.jobs.job(&id("shop/api")).inputs_warning(), None);
    assert_eq!(up(&mut cluster, &[api]).unwrap(), [Unchanged]);
}

#[test]
fn crashing_service_tries_again_without_its_delay() {
    let mut cluster = ModelCluster::new(1);
    let api = ["api", "service", "command='exit 1'"];
    up(&mut cluster, &[api]).unwrap();
    cluster.run(300);
    let before = cluster.launched.len();
    assert_eq!(up(&mut cluster, &[api]).unwrap(), [Unchanged]);
    assert!(cluster.launched.len() > before);
}

#[test]
fn rolled_back_service_replaces_its_instances_despite_a_failed_sibling() {
    let mut cluster = ModelCluster::new(1);
    up(
        &mut cluster,
        &[["seed", "batch", "command='exit 0'"], ["api", "service", "command='v1';after=['shop/seed']"]],
    )
    .unwrap();
    up(
        &mut cluster,
        &[["seed", "batch", "command='exit 1'"], ["api", "service", "command='v2';after=['shop/seed']"]],
    )
    .unwrap();
    cluster.jobs.at(cluster.now).roll_back(&id("shop/api"), None, Requester::SCHEDULER).unwrap();
    cluster.report(&cluster.first_task(), protocol::TaskState::Failed, |_| {});
    cluster.run(20);
    assert_eq!(cluster.census(command), "v1");
}

#[test]
fn service_that_has_exited_cleanly_starts_again() {
    let mut cluster = ModelCluster::new(1);
    let db = ["db", "service", "command='db';restart.on='failure'"];
    up(&mut cluster, &[db]).unwrap();
    cluster.report(&cluster.first_task(), protocol::TaskState::Finished, |_| {});
    cluster.run(5);
    assert_eq!(up(&mut cluster, &[db]).unwrap(), [Started]);
    assert_eq!(cluster.census(command), "db");
}

#[test]
fn earlier_description_retains_the_pulled_build() {
    let cluster = &mut ModelCluster { build: Some('a'), ..ModelCluster::new(1) };
    let first = ["api", "service", "image='app';command='v1'"];
    up(cluster, &[first]).unwrap();
    cluster.build = Some('b');
    pull(cluster, "", &[["api", "service", "image='app';command='v2'"]]);
    cluster.run(20);
    cluster.launched.clear();
    up(cluster, &[first]).unwrap();
    assert!(image(&cluster.launched[0]).unwrap().ends_with('b'));
}

#[test]
fn running_batch_job_cannot_get_another_build() {
    let mut cluster = ModelCluster::new(1);
    let jobs = [["seed", "batch", "image='app'"]];
    up(&mut cluster, &jobs).unwrap();
    let mut request = request(&jobs);
    request.pulled.entry(id("shop/seed")).or_default();
    assert!(send(&mut cluster, request).unwrap_err().to_string().contains("cannot get a new build"));
}

#[test]
fn jobs_of_all_files_count_towards_the_limit() {
    let mut cluster = ModelCluster::new(1);
    up(&mut cluster, &[WEB]).unwrap();
    let names: Vec<_> =
        (0..api::application::MAX_APPLICATION_JOBS).map(|number| format!("j{number}")).collect();
    let jobs: Vec<_> = names.iter().map(|name| [name.as_str(), "service", "command='x'"]).collect();
    assert!(send(&mut cluster, request(&jobs)).unwrap_err().to_string().contains("would have more than"));
}

#[test]
fn removal_warns_about_an_outside_schedule_that_loses_its_parent() {
    let mut cluster = ModelCluster::new(1);
    let child = "command='exit 0';schedule.parents=['shop/dump']";
    let dump = ["dump", "scheduled", "command='exit 0';schedule.cron='@daily'"];
    up(&mut cluster, &[dump, ["check", "scheduled", child]]).unwrap();
    cluster.submit("upload", "scheduled", child, 1);
    let request = DownRequest { name: id("shop"), volumes: false, only: None };
    let changes = cluster.jobs.at(cluster.now).remove_application(&request);
    let warning = "upload runs after shop/dump, so it will not run until that job is started again";
    assert_eq!(cluster.jobs.admission(Requester::SCHEDULER).stranded_children(&changes), [warning]);
}
