//! Tests of events, notifications and metrics.

use api::events::EventKind::{self, *};
use api::notifications::NotifyRule;
use protocol::{Owner, TeamName};
use tracing::span;

use super::{Input, ModelCluster, id};
use crate::limits::{
    MAX_LOGGED_EVENTS, MAX_METRIC_JOBS, MAX_TEAM_MAILBOXES, MAX_TEAM_NOTICES, TEAM_DELIVERIES,
};
use crate::{DeliveryFailure, EventId, Notification, ReceiverKey, Requester};

const NOTIFY: &str = "notify=[{to='http://hook'}]";

fn failure(rejects_content: bool) -> Result<(), DeliveryFailure> {
    Err(DeliveryFailure { reason: "down".to_owned(), rejects_content })
}

impl ModelCluster {
    fn add_rule(&mut self, name: &str, team: &str) -> ReceiverKey {
        let team: TeamName = team.parse().unwrap();
        let rule = NotifyRule { to: format!("http://{name}").parse().unwrap(), on: [].into() };
        self.jobs
            .at(self.now)
            .set_notify_rule(name, rule, Owner { team: team.clone(), submitter: None })
            .unwrap();
        ReceiverKey { team, name: name.to_owned() }
    }

    /// Lets time pass while all receivers respond alike. Returns their messages.
    fn answer(&mut self, seconds: u64, result: &Result<(), DeliveryFailure>) -> Vec<Notification> {
        let mut all = Vec::new();
        for _ in 0..seconds {
            self.inputs
                .extend(self.sent.iter().map(|one| Input::Delivered(one.receiver.clone(), result.clone())));
            all.append(&mut self.sent);
            self.run(1);
        }
        all
    }

    fn received(&mut self, seconds: u64) -> Vec<EventKind> {
        self.answer(seconds, &Ok(())).iter().flat_map(|one| &one.events).map(|event| event.kind).collect()
    }

    fn logged(&self, kind: EventKind) -> usize {
        self.jobs.tables.events.values().filter(|event| event.kind == kind).count()
    }

    fn metrics(&self) -> String {
        crate::metrics::collect(&self.jobs, &|_| true, &|_| true).prometheus()
    }
}

#[test]
fn notification_is_repeated_through_failures_and_failovers_until_it_is_accepted() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", &format!("command='exit 1';{NOTIFY}"), 3);
    let attempts = cluster.answer(60, &failure(false)).len();
    assert!((4..8).contains(&attempts), "{attempts}");
    assert_eq!(cluster.logged(Undelivered), 1);
    assert!(cluster.metrics().contains("meseta_team_failing_receivers{team=\"default\"} 1"));
    cluster.jobs.remove(&id("sim"));
    cluster.run(1);
    cluster.fail_over();
    assert_eq!(cluster.received(5), [Failed]);
    cluster.fail_over();
    assert_eq!(cluster.received(5), []);
}

#[test]
fn crashing_service_has_one_shortage_also_across_a_failover() {
    let mut cluster = ModelCluster::new(1);
    cluster.add_rule("hook", "default");
    cluster.submit("web", "service", &format!("command='exit 1';update.deadline='1h';{NOTIFY}"), 1);
    assert_eq!(cluster.received(30), [Degraded]);
    cluster.fail_over();
    assert_eq!(cluster.received(120), []);
    let restarts = cluster.logged(TaskFailed);
    assert!(
        cluster
            .metrics()
            .contains(&format!("restarts_total{{team=\"default\",job_name=\"web\"}} {restarts}\n"))
    );
    cluster.submit("web", "service", "command='serve'", 1);
    assert_eq!(cluster.received(60), [Recovered]);
}

#[test]
fn only_a_lasting_loss_of_instances_is_reported() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("web", "service", &format!("command='serve';{NOTIFY}"), 20);
    let task = cluster.first_task();
    cluster.jobs.kill_task(&task, false);
    assert_eq!(cluster.received(90), []);
    cluster.partition("a0", |cluster| assert_eq!(cluster.received(40), [Degraded]));
    cluster.jobs.remove(&id("web"));
    assert_eq!(cluster.received(5), [Recovered]);
}

#[test]
fn rollback_reaches_the_receivers_of_the_failed_version() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("web", "service", "command='serve'", 20);
    let update = "update={deadline='30s',min_healthy_time='5s',auto_rollback=true}";
    cluster.submit("web", "service", &format!("command='exit 1';{update};{NOTIFY}"), 1);
    assert_eq!(cluster.received(60), [UpdateFailed, RolledBack]);
}

#[test]
fn hanging_receivers_of_one_team_delay_no_other_team() {
    let mut cluster = ModelCluster::new(0);
    for number in 0..10 {
        let key = cluster.add_rule(&format!("r{number}"), "slow");
        cluster.jobs.event_writer().test_receiver(&key);
    }
    cluster.run(1);
    assert_eq!(std::mem::take(&mut cluster.sent).len(), TEAM_DELIVERIES);
    let key = cluster.add_rule("ops", "ml");
    cluster.jobs.event_writer().test_receiver(&key);
    assert_eq!(cluster.received(2), [Info]);
}

#[test]
fn flood_is_bounded_and_announced_and_spares_other_teams() {
    let mut cluster = ModelCluster::new(0);
    let quiet = cluster.add_rule("ops", "quiet");
    let loud = cluster.add_rule("ops", "loud");
    cluster.jobs.event_writer().test_receiver(&quiet);
    for _ in 0..MAX_LOGGED_EVENTS {
        cluster.jobs.event_writer().test_receiver(&loud);
    }
    cluster.run(1);
    cluster.fail_over();
    assert!(cluster.jobs.tables.events.len() <= MAX_LOGGED_EVENTS);
    assert_eq!(Vec::from_iter(cluster.jobs.teams_with_gap(EventId(0))), [&loud.team]);
    assert_eq!(cluster.jobs.teams_with_gap(cluster.jobs.tables().events.last_id()).count(), 0);
    assert_eq!(cluster.logged(Undelivered), 1);
    let dropped: u64 = cluster.answer(10, &Ok(())).iter().map(|one| one.dropped).sum();
    assert_eq!(dropped, MAX_LOGGED_EVENTS as u64 - MAX_TEAM_NOTICES);
}

#[test]
fn rejected_and_expired_events_are_given_up() {
    let mut cluster = ModelCluster::new(0);
    let key = cluster.add_rule("ops", "ml");
    cluster.jobs.event_writer().test_receiver(&key);
    assert_eq!(cluster.answer(60, &failure(true)).len(), 3);
    cluster.jobs.event_writer().test_receiver(&key);
    cluster.answer(60, &failure(false));
    assert_eq!(cluster.jobs.tables.receivers[&key].dropped, 1);
    cluster.now = cluster.now + crate::limits::NOTICE_LIFETIME;
    cluster.answer(3, &failure(false));
    assert_eq!(cluster.jobs.tables.receivers[&key].dropped, 2);
}

#[test]
fn quarantine_is_reported_to_the_administrators_alone() {
    let mut cluster = ModelCluster::new(3);
    cluster.add_rule("ops", "default");
    cluster.add_rule("ops", "ml");
    let reason = Some(protocol::Reason::ContainerLaunchFailed);
    cluster.launch_failure =
        Some(super::LaunchFailure { starts: false, state: protocol::TaskState::Failed, reason });
    cluster.submit("sim", "batch", "command='exit 0';array='0-29';resources.cpus=1", 1);
    assert_eq!(cluster.received(60), [Quarantined]);
}

#[test]
fn waiting_jobs_have_neither_events_nor_series() {
    let mut cluster = ModelCluster::new(0);
    cluster.submit("sim", "batch", &format!("command='exit 0';{NOTIFY}"), 10);
    assert!(cluster.jobs.tables.events.is_empty() && cluster.jobs.tables.receivers.is_empty());
    let metrics = cluster.metrics();
    assert!(
        metrics.contains("longest_wait_seconds{team=\"default\"} 10\n") && !metrics.contains("sim"),
        "{metrics}"
    );
}

#[test]
fn runs_share_the_series_of_their_schedule() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("tick", "scheduled", "command='exit 0';schedule.interval='R//PT10S'", 35);
    let metrics = cluster.metrics();
    assert!(
        metrics.contains("last_success_timestamp_seconds{team=\"default\",job_name=\"tick\"} 17"),
        "{metrics}"
    );
    assert_eq!(metrics.matches("job_name").count(), 3);
}

#[test]
fn team_with_too_many_jobs_costs_no_other_team_its_series() {
    let mut cluster = ModelCluster::new(0);
    let mut service = super::submission("web", "service", "command='serve';instances=0");
    for name in (0..MAX_METRIC_JOBS).map(|number| format!("web{number}")).chain(["web@ml".to_owned()]) {
        service.spec.name = name.into();
        let version = cluster.jobs.admission(Requester::SCHEDULER).next_version(service.clone());
        cluster.jobs.install(
            cluster.jobs.admission(Requester::SCHEDULER).admit(vec![version]).unwrap(),
            Requester::SCHEDULER,
        );
    }
    let metrics = cluster.metrics();
    assert!(metrics.contains("meseta_team_omitted_jobs{team=\"default\"} 1\n"));
    assert!(metrics.contains("{team=\"ml\",job_name=\"web\"}"));
}

impl ModelCluster {
    fn with_mail(agents: usize) -> Self {
        let mut cluster = Self::new(agents);
        cluster.jobs.settings.delivery_abilities.mail_domains = Some(vec!["*".to_owned()]);
        cluster
    }

    /// Sets a rule, and sends one event to it.
    fn mail(&mut self, name: &str, team: &str, to: &str) -> ReceiverKey {
        let key = ReceiverKey { team: team.parse().unwrap(), name: name.to_owned() };
        let rule = NotifyRule { to: to.parse().unwrap(), on: [].into() };
        let owner = Owner { team: key.team.clone(), submitter: None };
        self.jobs.at(self.now).set_notify_rule(name, rule, owner).unwrap();
        self.jobs.event_writer().test_receiver(&key);
        self.settle();
        key
    }

    /// Sends one event through a rule that is removed at once. Returns the number of mails.
    fn mail_through_fresh_rule(&mut self, number: usize, to: &str) -> usize {
        let key = self.mail(&format!("r{number}"), "ml", to);
        self.jobs.event_writer().remove_receiver(&key);
        self.inputs.push_back(Input::Delivered(key, Ok(())));
        self.settle();
        std::mem::take(&mut self.sent).len()
    }
}

#[test]
fn fresh_rules_and_spellings_cannot_flood_a_mailbox() {
    let mut cluster = ModelCluster::with_mail(0);
    let mut mails = 0;
    for number in 0..50 {
        let user = ["bob", "Bob"][number % 2];
        mails += cluster.mail_through_fresh_rule(number, &format!("{user}+{number}@example.com"));
        cluster.run(1);
    }
    assert_eq!(mails, 2);
    cluster.mail("ops", "other", "bob@example.com");
    cluster.mail("ops", "ml", "eve@example.com");
    assert_eq!(cluster.sent.len(), 2, "other teams and mailboxes must not wait");
}

#[test]
fn mail_to_too_many_mailboxes_waits() {
    let mut cluster = ModelCluster::with_mail(0);
    for number in 0..MAX_TEAM_MAILBOXES {
        assert_eq!(cluster.mail_through_fresh_rule(number, &format!("u{number}@example.com")), 1);
    }
    cluster.mail("ops", "ml", "bob@example.com");
    assert_eq!(cluster.received(25), []);
    assert_eq!(cluster.received(10), [Info]);
}

#[test]
fn receivers_of_one_mailbox_take_turns() {
    let mut cluster = ModelCluster::with_mail(0);
    let [busy, ..] = ["a", "b", "c"].map(|name| cluster.mail(name, "ml", "bob@example.com"));
    let mut order = Vec::new();
    for _ in 0..10 {
        cluster.jobs.event_writer().test_receiver(&busy);
        order.extend(cluster.answer(10, &Ok(())).into_iter().map(|one| one.receiver.name));
    }
    assert_eq!(order, ["a", "b", "c", "a"]);
    assert!(cluster.jobs.tables.notices.is_empty());
}

#[test]
fn neither_a_corrected_rule_nor_a_failed_mail_waits_for_the_pause() {
    let mut cluster = ModelCluster::with_mail(0);
    cluster.mail("a", "ml", "bob@example.com");
    cluster.mail("b", "ml", "bob@example.com");
    cluster.mail("b", "ml", "eve@example.com");
    assert_eq!(cluster.answer(1, &failure(false)).len(), 2);
    assert_eq!(cluster.received(3), [Info; 3]);
}

#[test]
fn many_jobs_reach_their_owner_in_few_mails() {
    let mut cluster = ModelCluster::with_mail(4);
    for number in 0..200 {
        cluster.submit(&format!("j{number}"), "batch", "command='exit 1';notify=[{to='bob@example.com'}]", 0);
    }
    let mails = cluster.answer(180, &Ok(()));
    assert!(mails.len() <= 6);
    assert_eq!(mails.iter().map(|one| one.events.len()).sum::<usize>(), 200);
}

/// Fails the test at the first line that a log with the default level would contain.
struct ForbiddenLog;

impl tracing::Subscriber for ForbiddenLog {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &tracing::Event<'_>) {
        assert!(*event.metadata().level() > tracing::Level::INFO, "{event:?}");
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[test]
fn failed_notifications_cannot_flood_the_log() {
    let mut cluster = ModelCluster::with_mail(0);
    cluster.mail("ops", "ml", "bob@example.com");
    tracing::subscriber::with_default(ForbiddenLog, || cluster.answer(20, &failure(false)));
    assert_eq!(cluster.logged(Undelivered), 1);
}
