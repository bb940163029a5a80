//! Changes of secrets, addresses and files.

use std::sync::Arc;

use protocol::TeamName;
use protocol::messages::Call;
use protocol::task::ExecutorReport;
use protocol::task_files::{FilesOrder, FilesReceipt};

use super::*;
use crate::{Requester, SecretIndex};

const CRASH: LaunchFailure = LaunchFailure { starts: true, state: protocol::TaskState::Failed, reason: None };

fn rotate(cluster: &mut ModelCluster, stamp: u64) {
    let mut index = SecretIndex::default();
    index.insert(TeamName::default(), "db", stamp, Default::default());
    cluster.jobs.at(cluster.now).set_secrets(Arc::new(index));
    cluster.run(60);
}

fn with_template(text: &str) -> String {
    format!("command='x';files=[{{path='f',template=true,content=\"{{{{ {text} }}}}\"}}]")
}

fn answer_last_order(cluster: &mut ModelCluster, failure: Option<String>) -> FilesOrder {
    let Some(Call::Message { agent_id, data, .. }) = cluster.messages.pop() else { panic!("no order") };
    cluster.messages.clear();
    let order: FilesOrder = serde_json::from_slice(&data).unwrap();
    let data = ExecutorReport::Files(FilesReceipt { files_digest: order.digest, failure }).to_message();
    cluster.notify(Callback::Message { executor_id: order.task_id.as_str().into(), agent_id, data });
    cluster.run(30);
    assert!(cluster.messages.is_empty());
    order
}

#[test]
fn new_value_of_a_secret_updates_its_services_once_despite_failovers() {
    for file in [
        "command='x';secrets.A='db'",
        "command='x';volumes=[{path='a',secret='db'}]",
        &with_template("secret('db')"),
    ] {
        let cluster = &mut ModelCluster::new(1);
        rotate(cluster, 1);
        cluster.submit("calm", "service", &format!("{file};on_change='ignore'"), 30);
        cluster.submit("web", "service", file, 30);
        cluster.min_serving = 2;
        for stamp in [1, 2, 1, 2] {
            cluster.fail_over();
            rotate(cluster, stamp);
        }
        assert_eq!([cluster.launched.len(), cluster.min_serving], [3, 2]);
        assert_eq!(cluster.jobs.current(&id("web")).note, "the secret 'db' changed");
        assert_eq!(cluster.jobs.secret_users(&TeamName::default(), "db").count(), 2);
    }
}

#[test]
fn failed_rotation_stays_visible_and_is_not_repeated() {
    let cluster = &mut ModelCluster::new(1);
    rotate(cluster, 1);
    cluster.submit(
        "web",
        "service",
        "command='x';secrets.A='db';update={deadline=30,auto_rollback=true}",
        30,
    );
    cluster.launch_failure = Some(CRASH);
    rotate(cluster, 2);
    cluster.run(100);
    assert_eq!(cluster.jobs.current(&id("web")).number, 3);
    assert!(cluster.jobs.tables.jobs["web"].update_failure.is_some());
    assert!(
        cluster.jobs.job(&id("web")).inputs_warning().unwrap().contains("before the secret 'db' changed")
    );
}

#[test]
fn running_tasks_get_new_addresses_and_texts_until_they_answer() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("shop/api", "service", "command='x';ports=[{}]", 30);
    let proxy = |text| format!("{};on_change='SIGHUP'", with_template(text));
    cluster.submit("shop/lb", "service", &proxy("instances('api')"), 30);
    answer_last_order(cluster, None);
    cluster.submit("shop/api", "service", "command='x';ports=[{}];instances=2", 2);
    assert_eq!(answer_last_order(cluster, None).files.instances["api"].len(), 2);
    cluster.submit("shop/lb", "service", &proxy("1 / 0"), 2);
    cluster.messages.clear();
    cluster.run(11);
    answer_last_order(cluster, Some("broken".to_owned()));
    assert!(cluster.jobs.tables.jobs["shop/lb"].update_failure.as_ref().unwrap().contains("broken"));
    assert_eq!(cluster.launched.len(), 3);
}

#[test]
fn new_addresses_update_a_service_unless_that_would_never_end() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("api", "service", "command='x'", 30);
    cluster.submit("lb", "service", &with_template("instances('api')"), 2);
    cluster.submit("api", "service", "command='x';instances=2", 60);
    assert_eq!(cluster.jobs.current(&id("lb")).note, "the addresses of 'api' changed");
    for (text, expected) in [
        ("instances('lb')", "each update would cause another"),
        ("instances('lb@other')", "its team does not have"),
        ("env.PORT", "lacks env.PORT"),
        ("var.level", "lacks var.level"),
    ] {
        let refusal = cluster.try_submit("api", "service", &with_template(text)).unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn corrected_secret_resumes_a_paused_rotation() {
    let cluster = &mut ModelCluster::new(1);
    rotate(cluster, 1);
    cluster.submit(
        "web",
        "service",
        "command='x';secrets.A='db';update={deadline=30,auto_rollback=false}",
        30,
    );
    cluster.launch_failure = Some(CRASH);
    rotate(cluster, 2);
    assert!(cluster.jobs.job(&id("web")).is_paused());
    cluster.launch_failure = None;
    rotate(cluster, 3);
    assert_eq!(cluster.jobs.tables.jobs["web"].stable, Some(3));
}

#[test]
fn task_before_an_update_can_render_the_ports_of_its_service() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit(
        "web",
        "service",
        &format!("{};ports=[{{}}];before_update.command='exit 0'", with_template("env.PORT")),
        10,
    );
    assert_eq!(variable(&cluster.launched[0], "PORT"), "0");
}

#[test]
fn corrected_text_ends_the_delay_after_failures() {
    let cluster = &mut ModelCluster::new(1);
    let file = |text| {
        format!(
            "command='exit 1';restart.delay=100;on_change='rewrite';files=[{{path='f',content='{text}'}}]"
        )
    };
    cluster.submit("web", "service", &file("a"), 10);
    let before = cluster.launched.len();
    cluster.submit("web", "service", &file("b"), 2);
    assert!(cluster.launched.len() > before);
}

#[test]
fn template_of_a_teammate_never_reaches_the_tasks_of_an_administrator() {
    let cluster = &mut ModelCluster::new(1);
    let file = |text| format!("{};on_change='rewrite'", with_template(text));
    cluster.submit("web@ml", "service", &file("1"), 30);
    let of_administrator = answer_last_order(cluster, None).task_id;
    // The first submission changes only the size and the submitter.
    for text in ["1", "secret('ingress/authority')"] {
        let mut of_bob = submission("web@ml", "service", &format!("{};instances=2", file(text)));
        of_bob.principal = Some("bob".to_owned());
        cluster.jobs.at(cluster.now).submit(vec![of_bob], Requester::SCHEDULER).unwrap();
    }
    cluster.run(30);
    assert!(!cluster.messages.is_empty());
    for call in &cluster.messages {
        let Call::Message { data, .. } = call else { continue };
        assert_ne!(serde_json::from_slice::<FilesOrder>(data).unwrap().task_id, of_administrator);
    }
}

#[test]
fn addresses_for_templates_are_collected_only_up_to_the_size_of_a_task() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("api", "service", "command='x';instances=0", 2);
    let calls: Vec<String> = (0..40).map(|count| format!("instances('{}api')", "/".repeat(count))).collect();
    let reader = with_template(&calls.join(" }}{{ "));
    cluster.submit("lb", "service", &format!("{reader};on_change='SIGHUP'"), 30);
    answer_last_order(cluster, None);
    cluster.submit("api", "service", &format!("command='x';ports=[{{name='{}'}}]", "p".repeat(50_000)), 30);
    assert!(cluster.messages.is_empty());
    assert!(cluster.jobs.tables.jobs["lb"].update_failure.as_ref().unwrap().contains("use service()"));
    let files = cluster.jobs.templates().files_on(cluster.jobs.current(&id("lb")), &"any".into()).unwrap();
    assert_eq!(files.instances.values().flatten().count(), 21);
    assert!(cluster.jobs.current(&id("lb")).parsed_needs.get().is_some(), "launches must share one parse");
}

#[test]
fn restore_rewrites_no_files_until_the_service_is_submitted() {
    let cluster = &mut ModelCluster::new(1);
    let file = |text| format!("{};on_change='SIGHUP'", with_template(text));
    cluster.submit("proxy", "service", &file("1"), 30);
    answer_last_order(cluster, None);
    let backup = cluster.store.clone();
    cluster.submit("proxy", "service", &file("2"), 5);
    let newest = answer_last_order(cluster, None);
    cluster.restore(backup);
    cluster.assert_reports("proxy may have newer files");
    cluster.confirm();
    cluster.jobs.scale(&id("proxy"), 1, Requester::SCHEDULER).unwrap();
    cluster.run(5);
    cluster.assert_reports("proxy may have newer files");
    assert!(cluster.messages.is_empty());
    cluster.submit("proxy", "service", &file("2"), 5);
    assert_eq!(answer_last_order(cluster, None).files, newest.files);
}

#[test]
fn secret_that_is_set_again_after_a_restore_restarts_nothing() {
    let cluster = &mut ModelCluster::new(1);
    rotate(cluster, 1);
    cluster.submit("web", "service", "command='x';secrets.A='db'", 30);
    let backup = cluster.store.clone();
    rotate(cluster, 2);
    cluster.restore(backup);
    rotate(cluster, 1);
    cluster.assert_reports("newer value of the secret 'db'");
    cluster.confirm();
    let announced = cluster.jobs.secret_users(&TeamName::default(), "db").next().unwrap();
    assert_eq!(announced.effect, api::secrets::SecretEffect::NextUse);
    rotate(cluster, 3);
    assert_eq!(cluster.launched.len(), 2);
    rotate(cluster, 4);
    assert_eq!(cluster.launched.len(), 3);
}

#[test]
fn stored_description_brings_no_files_after_a_restore() {
    let cluster = &mut ModelCluster::new(1);
    for text in ["1", "2"] {
        cluster.submit("proxy", "service", &format!("{};on_change='SIGHUP'", with_template(text)), 30);
        answer_last_order(cluster, None);
        cluster.run(5);
    }
    cluster.restore(cluster.store.clone());
    let stored = crate::Submission::from(&**cluster.jobs.current(&id("proxy")));
    assert!(cluster.jobs.submit(vec![stored.clone()], Requester::SCHEDULER).is_err());
    cluster.confirm();
    cluster.jobs.submit(vec![stored], Requester::SCHEDULER).unwrap();
    assert!(
        cluster
            .jobs
            .roll_back(&id("proxy"), Some(1), Requester::SCHEDULER)
            .unwrap_err()
            .to_string()
            .contains("no new files")
    );
    cluster.run(5);
    assert!(cluster.messages.is_empty());
}

#[test]
fn secret_that_is_set_again_after_the_loss_of_its_key_reaches_the_files() {
    use api::secrets::{SecretDescription, SecretList};
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("proxy", "service", &format!("{};on_change='SIGHUP'", with_template("secret('db')")), 30);
    let digests = [1, 2].map(|version| {
        let secret = SecretDescription {
            name: "db".to_owned(),
            team: "default".to_owned(),
            principals: Default::default(),
            version,
            changed: 1.0,
        };
        cluster.jobs.at(cluster.now).set_secrets(Arc::new(SecretList { secrets: vec![secret] }.into()));
        cluster.run(5);
        answer_last_order(cluster, None).digest
    });
    assert_ne!(digests[0], digests[1]);
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn new_masters_finish_the_rotation_of_a_secret() {
    let cluster = &mut ModelCluster::new(1);
    let file = "command='x';instances=2;secrets.A='db';update.min_healthy_time=100";
    rotate(cluster, 1);
    cluster.submit("web", "service", file, 120);
    let old = cluster.running_ids();
    rotate(cluster, 2);
    cluster.restore(Default::default());
    rotate(cluster, 3);
    cluster.submit("web", "service", file, 1);
    cluster.confirm();
    cluster.run(300);
    assert!(old.iter().all(|id| !cluster.running.contains_key(id)));
    assert_eq!(cluster.launched.len(), 4);
}

#[test]
fn secret_that_changes_after_its_repair_and_before_the_confirmation_reaches_its_service() {
    for is_in_backup in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        let file = "command='x';secrets.A='db'";
        rotate(cluster, 1);
        cluster.submit("other", "service", "command='x'", 30);
        let early = cluster.store.clone();
        cluster.submit("web", "service", file, 30);
        let late = cluster.store.clone();
        rotate(cluster, 2);
        cluster.restore(if is_in_backup { late } else { early });
        rotate(cluster, 3);
        cluster.submit("web", "service", file, 1);
        rotate(cluster, 4);
        cluster.confirm();
        assert_eq!(cluster.launched.len(), 4, "{is_in_backup}");
    }
}
