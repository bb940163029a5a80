//! The changes of an operator, and the calls that end a cycle.

use super::*;
use crate::service::messages::{
    ActorImage, AwaitedCall, BreakCycle, OperatorChange, OperatorToken, ReminderImage,
};
use crate::service::records::ActorRecord;

const DONE: CallOutcome = CallOutcome::Replied(Bytes::new());

impl LoneTask {
    fn operate(&mut self, actor: &ActorAddress, change: OperatorChange) -> CallOutcome {
        let call = self.new_call(actor, CallContent::Operator { token: OperatorToken(Bytes::new()), change });
        let number = self.send(call);
        self.responses[&number].clone()
    }

    fn failing_slot(&self) -> Option<InboxSlot> {
        let stored = self.world.keys.iter().filter(|(key, _)| key.starts_with(MESSAGE_PREFIX));
        let mut stored = stored.map(|(_, value)| named::decode::<StoredMessage>(value).unwrap());
        stored.find(|stored| stored.message().is_some()).map(|stored| stored.slot)
    }

    fn record_of(&self, actor: &ActorAddress) -> ActorRecord {
        named::decode(&self.world.keys[&actor.store_key()]).unwrap()
    }
}

#[test]
fn message_that_was_set_aside_can_be_discarded_unless_it_is_running() {
    for actor in [account("ada"), ActorAddress::new(METER, "gate")] {
        let mut lone = LoneTask::start();
        lone.post(&actor, "Hang");
        lone.wait(2 * SECOND);
        let running = OperatorChange::Discard(lone.failing_slot().unwrap());
        assert!(matches!(lone.operate(&actor, running), CallOutcome::Postponed(_)));
        lone.wait(HANDLER_TIMEOUT + TWO_SWEEPS);
        assert!(lone.has_problem("set aside"));
        assert_eq!(lone.operate(&actor, OperatorChange::Discard(lone.failing_slot().unwrap())), DONE);
        assert!(lone.failing_slot().is_none() && !lone.has_problem("set aside"));
        lone.wait(FIRST_SET_ASIDE + MAX_REDELIVERY_DELAY);
        assert_eq!(lone.count_runs("Hang"), 1);
    }
}

#[test]
fn discarded_reminder_leaves_its_record() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.call(&ada, "Remind");
    lone.wait(TWO_SWEEPS);
    assert_eq!(lone.operate(&ada, OperatorChange::Discard(lone.failing_slot().unwrap())), DONE);
    assert!(lone.failing_slot().is_none() && lone.record_of(&ada).reminders.is_empty());
}

#[test]
fn import_sets_the_state_and_the_reminders_and_replaces_only_on_request() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    lone.call(&ada, "Open");
    lone.call(&ada, "Remind");
    let reminder = ReminderImage {
        name: "due".to_owned(),
        due: lone.time().after(TWO_SWEEPS),
        message: message("Ring"),
    };
    let image = ActorImage { state: Some(Bytes::from_static(b"imported")), reminders: vec![reminder] };
    let import = |replaces| OperatorChange::Import { image: image.clone(), replaces };
    assert!(matches!(lone.operate(&ada, import(false)), CallOutcome::Refused(_)));
    assert!(matches!(lone.operate(&ActorAddress::new(METER, "gate"), import(true)), CallOutcome::Refused(_)));
    assert_eq!(lone.operate(&ada, import(true)), DONE);
    assert_eq!(lone.operate(&ada, import(false)), DONE);
    assert_eq!(lone.record_of(&ada).state, image.state);
    lone.wait(2 * TWO_SWEEPS);
    assert_eq!(lone.runs, ["Open", "Remind", "Ring"]);
}

#[test]
fn import_with_the_same_state_changes_reminders_only_on_request() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    let import = |dues: &[ClusterTime], replaces| {
        let reminder =
            |due: &ClusterTime| ReminderImage { name: "due".to_owned(), due: *due, message: message("Ring") };
        let state = Some(Bytes::from_static(b"imported"));
        OperatorChange::Import {
            image: ActorImage { state, reminders: dues.iter().map(reminder).collect() },
            replaces,
        }
    };
    let due = lone.time().after(TWO_SWEEPS);
    assert_eq!(lone.operate(&ada, import(&[due], false)), DONE);
    for other in [import(&[], false), import(&[due.next()], false)] {
        let outcome = lone.operate(&ada, other);
        assert!(
            matches!(outcome, CallOutcome::Refused(refusal) if refusal.message.contains("other reminders"))
        );
    }
    assert_eq!(lone.record_of(&ada).reminders["due"].due, due);
    assert_eq!(lone.operate(&ada, import(&[], true)), DONE);
    assert!(lone.record_of(&ada).reminders.is_empty());
}

#[test]
fn only_a_call_that_waits_is_refused_for_a_cycle() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    let running = lone.call(&ada, "Hang");
    let waiting = lone.call(&ada, "Open");
    for number in [running, waiting] {
        let call = AwaitedCall { to: ada.clone(), id: RequestId { session: 1, number } };
        assert_eq!(lone.task.request_ahead_of(&call).as_ref(), Some(&lone.stuck[0].request_id));
        lone.feed(Input::BreakCycle(BreakCycle { call, actors: vec![ada.clone(), account("bob")] }));
    }
    lone.task.check();
    assert!(!lone.responses.contains_key(&running));
    let CallOutcome::Refused(refusal) = &lone.responses[&waiting] else { panic!("{:?}", lone.responses) };
    assert!(refusal.message.contains("Model 'ada' -> Model 'bob' -> Model 'ada'"), "{refusal}");
}
