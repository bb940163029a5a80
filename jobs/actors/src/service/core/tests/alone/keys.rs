//! The number and the lifetime of idempotency keys.

use protocol::actor_store::StorePriority;

use super::*;
use crate::service::limits::{MAX_KEY_LIFETIME, MAX_SWEEP_DELAY, MIN_KEY_LIFETIME};
use crate::service::records::{ActorRecord, ClientReceipts, KEY_PAGE_PREFIX, Receipt};

impl LoneTask {
    fn with(config: TaskConfig) -> Self {
        let mut lone = Self::start();
        lone.task = ServiceTask::new(config, lone.world.now);
        lone.wait(SECOND);
        lone
    }

    fn keyed(&mut self, to: &ActorAddress, name: &str, key: u64) -> CallOutcome {
        let call = self.new_call(to, CallContent::Message(message(name)));
        let id = RequestId { session: protocol::stable_hash(&key.to_string()), number: RequestId::KEYED };
        let number = self.send(Call { id, first_open: 0, copies: Copies::Keyed, ..call });
        self.responses.remove(&number).unwrap()
    }

    /// Uses new keys, and returns the first one that has no room.
    fn fill_with_keys(&mut self, actor: &ActorAddress) -> u64 {
        (1..5000).find(|key| is_refused(&self.keyed(actor, "Count", *key), RefusalKind::StoreFull)).unwrap()
    }

    /// Replaces the task with one whose keys have this lifetime, and little memory.
    fn deploy_lifetime(&mut self, lifetime: Duration, generation: u64) {
        let keys = KeySettings { lifetime, per_page: KEYS_PER_PAGE };
        let config = TaskConfig { keys, memory_bytes: 256 << 10, ..task_config(generation) };
        self.task = ServiceTask::new(config, self.world.now);
        self.wait(TWO_SWEEPS);
    }

    /// Moves the clock on in one step, which is much faster than waiting.
    fn skip(&mut self, duration: Duration) {
        self.world.now = self.world.now + duration;
        self.wait(TWO_SWEEPS);
    }

    fn measure_store(&mut self) {
        let quota_bytes = StorePriority::Ordinary.share_of(self.quota);
        self.feed(Input::StoreMeasured { used_bytes: self.used_bytes(), quota_bytes });
    }
}

fn count(runs: u64) -> CallOutcome {
    CallOutcome::Replied(encode_record(&runs))
}

fn is_refused(outcome: &CallOutcome, kind: RefusalKind) -> bool {
    matches!(outcome, CallOutcome::Refused(refusal) if refusal.kind == kind)
}

#[test]
fn busy_actor_remembers_all_keys_in_little_room_and_then_leaves_none() {
    const KEYS: u64 = 10_000;
    let mut lone = LoneTask::start();
    let ada = account("ada");
    for key in 1..=KEYS {
        assert_eq!(lone.keyed(&ada, "Count", key), count(key));
        assert!(lone.world.keys[&ada.store_key()].len() < 4000);
    }
    assert!(lone.used_bytes() < 28 * KEYS, "{}", lone.used_bytes());
    lone.crash();
    lone.wait(TWO_SWEEPS);
    for key in (1..=KEYS).step_by(37) {
        assert_eq!(lone.keyed(&ada, "Count", key), count(key));
    }
    assert!(is_refused(&lone.keyed(&ada, "Open", 1), RefusalKind::ReusedKey));
    assert_eq!(lone.delete(&ada), CallOutcome::Replied(Bytes::new()));
    assert_eq!(lone.keyed(&ada, "Count", 1), count(1));
    lone.wait(KEY_LIFETIME + 4 * MAX_REDELIVERY_DELAY);
    assert_eq!([KEY_PAGE_PREFIX, ACTOR_PREFIX, MESSAGE_PREFIX].map(|prefix| lone.count_keys(prefix)), [0; 3]);
}

#[test]
fn key_lasts_exactly_as_long_as_the_service_has_chosen() {
    let meter = ActorAddress::new(METER, "gate");
    for (actor, keys, minutes) in [(account("ada"), 1, 2), (account("ada"), 100, 30), (meter, 100, 2)] {
        let lifetime = Duration::from_mins(minutes);
        let settings = KeySettings { lifetime, per_page: KEYS_PER_PAGE };
        let mut lone = LoneTask::with(TaskConfig { keys: settings, ..task_config(2) });
        for key in 1..=keys {
            lone.keyed(&actor, "Count", key);
        }
        lone.wait(lifetime - SECOND);
        assert_eq!(lone.keyed(&actor, "Count", 1), count(1));
        lone.wait(2 * SECOND);
        assert_eq!(lone.keyed(&actor, "Count", 1), count(keys + 1));
        assert_eq!(lone.keyed(&actor, "Count", 1), count(keys + 1));
    }
}

#[test]
fn late_copy_of_a_request_whose_key_has_expired_has_no_effect() {
    let lifetime = Duration::from_mins(1);
    let keys = KeySettings { lifetime, per_page: 2 };
    let mut lone = LoneTask::with(TaskConfig { keys, ..task_config(2) });
    let call = lone.new_call(&account("ada"), CallContent::Message(message("Count")));
    let call = Call {
        id: RequestId { session: 7, number: RequestId::KEYED },
        first_open: 0,
        copies: Copies::Repeated,
        ..call
    };
    lone.send(call.clone());
    for key in 1..=2 {
        lone.wait(lifetime / 3);
        lone.keyed(&account("ada"), "Count", key);
    }
    for _ in 0..5 {
        lone.wait(lifetime / 2);
        let number = lone.send(call.clone());
        assert!(matches!(lone.responses[&number], CallOutcome::Expired(_)));
    }
}

#[test]
fn actor_in_memory_repeats_the_replies_of_all_keys_and_of_its_latest_clients() {
    let mut lone = LoneTask::start();
    let meter = ActorAddress::new(METER, "gate");
    for key in (1..=3000).chain(1..=3000) {
        assert_eq!(lone.keyed(&meter, "Count", key), count(key));
    }
    for session in 1..=800 {
        let call = lone.new_call(&meter, CallContent::Message(message("Count")));
        let call = Call { id: RequestId { session, ..call.id }, ..call };
        lone.send(call.clone());
        let number = lone.send(Call { copies: Copies::Repeated, ..call });
        assert_eq!(lone.responses[&number], count(3000 + session));
    }
    assert_eq!(lone.world.keys, BTreeMap::new());
}

#[test]
fn keys_that_fill_their_memory_are_reported_and_refused_until_they_expire() {
    for actor in [account("ada"), ActorAddress::new(METER, "gate")] {
        let mut lone = LoneTask::with(TaskConfig { memory_bytes: 256 << 10, ..task_config(2) });
        let refused = lone.fill_with_keys(&actor);
        lone.wait(TWO_SWEEPS);
        assert!(lone.has_problem("more than half of their memory"));
        assert_eq!(lone.keyed(&actor, "Count", 1), count(1));
        let without_key = lone.call(&actor, "Count");
        assert_eq!(lone.responses[&without_key], count(refused));
        lone.wait(KEY_LIFETIME + 2 * MAX_REDELIVERY_DELAY);
        assert!(matches!(lone.keyed(&actor, "Count", 9999), CallOutcome::Replied(_)));
        assert_eq!(lone.task.problems(), Vec::<String>::new());
    }
}

#[test]
fn full_store_loses_no_key_and_recovers_when_keys_expire() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.quota = 20_000;
    let refused = lone.fill_with_keys(&ada);
    lone.loaded_ranges = 0;
    assert!(is_refused(&lone.keyed(&ada, "Count", refused), RefusalKind::StoreFull));
    assert_eq!(lone.loaded_ranges, 1, "only the record is read again");
    for key in 1..refused {
        assert_eq!(lone.keyed(&ada, "Count", key), count(key));
    }
    lone.wait(KEY_LIFETIME + SECOND);
    assert_eq!(lone.keyed(&ada, "Count", refused), count(refused + 2));
}

#[test]
fn keys_of_one_actor_leave_room_for_all_other_changes() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.quota = 50_000;
    lone.measure_store();
    let mut refused = lone.fill_with_keys(&ada);
    // Between two measurements, the task overestimates its pages.
    lone.measure_store();
    while !is_refused(&lone.keyed(&ada, "Count", refused), RefusalKind::StoreFull) {
        refused += 1;
        lone.measure_store();
    }
    assert_eq!(lone.keyed(&ada, "Count", 1), count(1));
    assert_eq!(lone.keyed(&account("bob"), "Count", 1), count(refused));
    for actor in [&ada, &account("bob")] {
        let growth = lone.call(actor, "Grow");
        assert_eq!(lone.responses[&growth], CallOutcome::Replied(Bytes::new()));
    }
    lone.skip(KEY_LIFETIME + 2 * MAX_REDELIVERY_DELAY);
    lone.measure_store();
    assert!(matches!(lone.keyed(&ada, "Count", refused), CallOutcome::Replied(_)));
}

#[test]
fn shorter_lifetime_frees_a_full_memory_at_the_next_key() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.deploy_lifetime(MAX_KEY_LIFETIME, 2);
    let refused = lone.fill_with_keys(&ada);
    lone.deploy_lifetime(MIN_KEY_LIFETIME, 3);
    lone.wait(MIN_KEY_LIFETIME);
    assert!(matches!(lone.keyed(&ada, "Count", refused), CallOutcome::Postponed(_)));
    assert_eq!(lone.keyed(&ada, "Count", refused), count(refused));
    assert_eq!(lone.count_keys(KEY_PAGE_PREFIX), 0);
}

#[test]
fn shorter_lifetime_frees_the_pages_of_an_idle_actor_within_an_hour() {
    let mut lone = LoneTask::start();
    lone.deploy_lifetime(MAX_KEY_LIFETIME, 2);
    lone.fill_with_keys(&account("ada"));
    lone.skip(MAX_SWEEP_DELAY);
    assert_eq!(lone.keyed(&account("ada"), "Count", 1), count(1));
    lone.deploy_lifetime(MIN_KEY_LIFETIME, 3);
    lone.skip(MAX_SWEEP_DELAY);
    assert_eq!(lone.count_keys(KEY_PAGE_PREFIX), 0);
}

/// Releases up to 0.3.0 have stored up to 2,000 keys in the record.
#[test]
fn keys_in_a_full_record_move_into_a_page() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.keyed(&ada, "Count", 0);
    let mut record: ActorRecord = named::decode(&lone.world.keys[&ada.store_key()]).unwrap();
    let (_, first) = record.sessions.pop_first().unwrap();
    for key in 1..=2000_u64 {
        let receipt =
            Receipt { reply: Some(encode_record(&key)), ..first.receipts[&RequestId::KEYED].clone() };
        let session =
            ClientReceipts { used: None, receipts: [(RequestId::KEYED, receipt)].into(), ..first.clone() };
        record.sessions.insert(protocol::stable_hash(&key.to_string()), session);
    }
    lone.world.keys.insert(ada.store_key(), encode_record(&record));
    for new_key in [2001, 2002] {
        lone.crash();
        lone.wait(TWO_SWEEPS);
        for key in [1, 777, 2000] {
            assert_eq!(lone.keyed(&ada, "Count", key), count(key));
        }
        assert_eq!(lone.keyed(&ada, "Count", new_key), count(new_key - 1999));
        assert!(lone.world.keys[&ada.store_key()].len() < 1000);
    }
}

#[test]
fn damaged_page_fails_only_its_actor_until_that_is_deleted() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    for key in 1..=40 {
        lone.keyed(&ada, "Count", key);
    }
    lone.world.keys.insert(ada.page_key(0), Bytes::from_static(b"\xc1"));
    lone.crash();
    lone.wait(TWO_SWEEPS);
    assert!(is_refused(&lone.keyed(&ada, "Count", 1), RefusalKind::UnreadableState));
    lone.delete(&ada);
    assert_eq!(lone.count_keys(KEY_PAGE_PREFIX), 0);
}
