//! Tests of the log and its deliveries without a scheduler.

use api::events::EventKind;
use libactor::{Random, Timers};

use super::{DeliveryFailure, EventConditions, EventLog};
use crate::limits::MAX_LOGGED_EVENTS;
use crate::store::{EventId, JobVersion, Tables};

#[test]
fn receiver_gets_one_message_at_a_time_until_it_accepts_the_events() {
    let version = JobVersion::sample("type='batch';notify=[{to='https://example.org/hook',on=['failed']}]");
    let mut log = EventLog::default();
    let mut tables = Tables::default();
    let mut timers = Timers::default();
    let mut random = Random::new(1);
    let mut writer = log.writer(&mut tables, &mut timers, &mut random, EventConditions::default());
    writer.publish_for(&version, EventKind::Failed, "first");
    let key = writer.start_deliveries().remove(0).receiver;
    writer.publish_for(&version, EventKind::Failed, "second");
    assert!(writer.start_deliveries().is_empty());
    writer.finish_delivery(&key, Err(DeliveryFailure { reason: "down".to_owned(), rejects_content: false }));
    writer.end_delivery_pause(&key);
    assert_eq!(writer.start_deliveries()[0].events.len(), 2);
    writer.finish_delivery(&key, Ok(()));
    assert!(tables.notices.is_empty());
    log.check_events(&tables);
}

#[test]
fn flood_removes_only_the_events_of_its_own_team() {
    let quiet = JobVersion::sample("type='batch'");
    let mut noisy = JobVersion::clone(&quiet);
    noisy.spec.name = "sample@noisy".into();
    let mut log = EventLog::default();
    let mut tables = Tables::default();
    let mut timers = Timers::default();
    let mut random = Random::new(1);
    let mut writer = log.writer(&mut tables, &mut timers, &mut random, EventConditions::default());
    writer.publish_for(&quiet, EventKind::Failed, "oldest");
    for _ in 0..MAX_LOGGED_EVENTS {
        writer.publish_for(&noisy, EventKind::Failed, "flood");
    }
    assert!(tables.events.len() <= MAX_LOGGED_EVENTS);
    assert_eq!(tables.events.values().next().unwrap().message, "oldest");
    assert_eq!(Vec::from_iter(log.teams_with_gap(&tables, EventId::default())), [&noisy.spec.name.team()]);
    log.check_events(&tables);
}
