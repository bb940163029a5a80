//! Single cases, with one task whose stores respond at once.

mod keys;
mod operator;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api::actors::SLOW_HANDLER;
use bytes::Bytes;
use libactor::codec::named;
use libactor::sim::START_TIME;
use libactor::{Machine, Time};
use protocol::actor_store::ACTOR_PREFIX;
use protocol::store::entry_bytes;

use super::World;
use super::stores::{apply, read};
use super::tasks::{METER, ModelMessage, TYPE};
use crate::service::core::layout::Member;
use crate::service::core::{
    ActivationRef, ActorKind, BlockedThread, Commit, CommitOutcome, Effect, HandlerTurn, Input, KeySettings,
    LayoutResponse, Output, ServiceTask, StoreRequest, StoreResponse, TaskConfig, TurnOutput,
    VersionedLayout,
};
use crate::service::limits::{
    FIRST_SET_ASIDE, HANDLER_TIMEOUT, KEY_LIFETIME, KEYS_PER_PAGE, MAX_REDELIVERY_DELAY, RECEIPT_LIFETIME,
};
use crate::service::messages::{
    Call, CallContent, CallOutcome, Copies, MemberId, Refusal, RefusalKind, RetainedMessages,
};
use crate::service::records::{
    ActorAddress, ClusterTime, EncodedMessage, Epoch, InboxSlot, MESSAGE_PREFIX, MessageId, RequestId,
    ShardId, ShardRecord, StoredContent, StoredMessage, encode_record,
};

const SECOND: Duration = Duration::from_secs(1);
/// Time in which a task notices an overdue handler, or an expired warning.
const TWO_SWEEPS: Duration = Duration::from_secs(11);

/// The name of a message selects its handler.
fn message(name: &str) -> EncodedMessage {
    EncodedMessage { name: name.to_owned(), body: ModelMessage::Get.encode().body }
}

fn account(key: &str) -> ActorAddress {
    ActorAddress::new(TYPE, key)
}

fn task_config(generation: u64) -> TaskConfig {
    TaskConfig {
        id: MemberId(generation),
        member: Member::for_test(([10, 0, 0, 1], 1).into(), generation),
        kinds: [(TYPE.into(), ActorKind::Durable), (METER.into(), ActorKind::InMemory)].into(),
        stored_names: BTreeMap::new(),
        keys: KeySettings { lifetime: KEY_LIFETIME, per_page: KEYS_PER_PAGE },
        idle_after: Duration::from_secs(300),
        memory_bytes: 64 << 20,
    }
}

fn new_task(generation: u64, now: Time) -> ServiceTask<u64> {
    ServiceTask::new(task_config(generation), now)
}

struct LoneTask {
    world: World,
    task: ServiceTask<u64>,
    quota: u64,
    last_number: u64,
    responses: BTreeMap<u64, CallOutcome>,
    /// The names of the messages whose handlers have started.
    runs: Vec<String>,
    /// The handlers that do not return.
    stuck: Vec<HandlerTurn>,
    /// Whether all handlers return, and none panics.
    is_fixed: bool,
    /// Present while the store delays its responses.
    delayed: Option<Vec<StoreRequest>>,
    has_left: bool,
    loaded_ranges: usize,
}

impl LoneTask {
    fn start() -> Self {
        let mut lone = Self {
            world: World { now: START_TIME, ..World::default() },
            task: new_task(1, START_TIME),
            quota: u64::MAX,
            last_number: 0,
            responses: BTreeMap::new(),
            runs: Vec::new(),
            stuck: Vec::new(),
            is_fixed: false,
            delayed: None,
            has_left: false,
            loaded_ranges: 0,
        };
        lone.wait(SECOND);
        lone
    }

    fn time(&self) -> ClusterTime {
        ClusterTime(self.world.now.as_nanos() / 1_000_000)
    }

    fn wait(&mut self, duration: Duration) {
        let end = self.world.now + duration;
        while let Some(deadline) = self.task.deadline().filter(|deadline| *deadline <= end) {
            self.world.now = self.world.now.max(deadline);
            let mut out = Vec::new();
            self.task.tick(self.world.now, &mut out);
            self.execute(out);
            self.task.check();
        }
        self.world.now = end;
    }

    fn feed(&mut self, input: Input<u64>) {
        let mut out = Vec::new();
        self.task.handle(self.world.now, input, &mut out);
        self.execute(out);
    }

    fn execute(&mut self, outputs: Vec<Output<u64>>) {
        let mut outputs = VecDeque::from(outputs);
        while let Some(output) = outputs.pop_front() {
            if let Some(input) = self.result_of(output) {
                let mut out = Vec::new();
                self.task.handle(self.world.now, input, &mut out);
                outputs.extend(out);
            }
        }
    }

    fn result_of(&mut self, output: Output<u64>) -> Option<Input<u64>> {
        match output {
            Output::Respond(number, outcome) => drop(self.responses.insert(number, outcome)),
            Output::Execute(turn) => return self.run(turn),
            Output::Deactivate { actor, activation, .. } => {
                let awaits =
                    |turn: &HandlerTurn| turn.activation == activation && turn.message.name == "Hang";
                self.stuck.remove(self.stuck.iter().position(awaits)?);
                let result = Err(Refusal::new(RefusalKind::Failed, "cancelled"));
                return Some(Input::Executed { actor, activation, result });
            }
            Output::Store(request) => match &mut self.delayed {
                Some(delayed) => delayed.push(request),
                None => return Some(Input::Store(self.serve(request))),
            },
            Output::ReadLayout => {
                return Some(Input::Layout(LayoutResponse::Read(self.world.layout.clone(), self.time())));
            }
            Output::WriteLayout(new) => {
                self.world.layout = VersionedLayout { version: new.version + 1, ..new };
                return Some(Input::Layout(LayoutResponse::Written(self.world.layout.clone())));
            }
            Output::Left => self.has_left = true,
            Output::Probe { .. } | Output::Wake(..) | Output::Note(_) => {}
        }
        None
    }

    fn run(&mut self, turn: HandlerTurn) -> Option<Input<u64>> {
        self.runs.push(turn.message.name.clone());
        let result = match turn.message.name.as_str() {
            "Hang" | "Block" if !self.is_fixed => {
                self.stuck.push(turn);
                return None;
            }
            "Panic" if !self.is_fixed => Err(Refusal::new(RefusalKind::Failed, "panic")),
            "Open" => Ok(TurnOutput { state: Some(Bytes::from_static(b"small")), ..TurnOutput::default() }),
            "Count" => Ok(TurnOutput {
                reply: encode_record(&self.runs.len()),
                state: turn.actor.type_name.starts_with(TYPE).then(|| encode_record(&self.runs.len())),
                effects: Vec::new(),
            }),
            "Grow" => Ok(TurnOutput { state: Some(vec![0; 2000].into()), ..TurnOutput::default() }),
            "Remind" => {
                let remind =
                    Effect::Remind { name: "later".to_owned(), after: SECOND, message: message("Panic") };
                Ok(TurnOutput { effects: vec![remind], ..TurnOutput::default() })
            }
            _ => Ok(TurnOutput::default()),
        };
        Some(Input::Executed { actor: turn.actor, activation: turn.activation, result })
    }

    fn serve(&mut self, request: StoreRequest) -> StoreResponse {
        if let StoreRequest::Load(ranges) = &request {
            self.loaded_ranges += ranges.len();
        }
        match request {
            StoreRequest::Claim(shards) => {
                for shard in &shards {
                    self.world.epochs.entry(*shard).or_insert(Epoch(0)).0 += 1;
                }
                StoreResponse::Claimed(Ok(shards
                    .iter()
                    .map(|shard| (*shard, self.world.epochs[shard]))
                    .collect()))
            }
            StoreRequest::Load(ranges) => StoreResponse::Loaded(Ok(read(&self.world, &ranges, false))),
            StoreRequest::Scan(ranges) => StoreResponse::Scanned(Ok(read(&self.world, &ranges, false))),
            StoreRequest::Commit(commit) => StoreResponse::Committed(Ok(self.commit(&commit))),
        }
    }

    /// Applies the quota as the masters do.
    fn commit(&mut self, commit: &Commit) -> CommitOutcome {
        let size = |key: &str, value: Option<&Bytes>| value.map_or(0, |value| entry_bytes(key, value) as u64);
        let added: u64 = commit.writes.iter().map(|(key, value)| size(key, value.as_ref())).sum();
        let freed: u64 = commit.writes.keys().map(|key| size(key, self.world.keys.get(key))).sum();
        let is_full = added > freed
            && self.quota != u64::MAX
            && self.used_bytes() + added - freed > commit.priority.share_of(self.quota);
        apply(&mut self.world, commit, is_full)
    }

    fn used_bytes(&self) -> u64 {
        self.world.keys.iter().map(|(key, value)| entry_bytes(key, value) as u64).sum()
    }

    fn count_keys(&self, prefix: &str) -> usize {
        self.world.keys.keys().filter(|key| key.starts_with(prefix)).count()
    }

    fn count_runs(&self, name: &str) -> usize {
        self.runs.iter().filter(|run| *run == name).count()
    }

    fn new_call(&mut self, to: &ActorAddress, content: CallContent) -> Call {
        self.last_number += 1;
        self.world.now = self.world.now + Duration::from_millis(1);
        let id = RequestId { session: 1, number: self.last_number };
        Call { to: to.clone(), content, id, first_open: id.number, issued: self.time(), copies: Copies::None }
    }

    /// Returns the number of the response.
    fn send(&mut self, call: Call) -> u64 {
        let number = call.id.number;
        self.feed(Input::Call(call, number));
        number
    }

    fn call(&mut self, to: &ActorAddress, name: &str) -> u64 {
        let call = self.new_call(to, CallContent::Message(message(name)));
        self.send(call)
    }

    fn delete(&mut self, actor: &ActorAddress) -> CallOutcome {
        let call = self.new_call(actor, CallContent::Delete);
        let number = self.send(call);
        self.responses[&number].clone()
    }

    /// Stores a post as another task would.
    fn post(&mut self, to: &ActorAddress, name: &str) {
        self.last_number += 1;
        let id = MessageId { stamp: self.time().0 * 1000 + self.last_number, origin: 9 };
        let slot = InboxSlot { due: ClusterTime(0), id };
        let content = StoredContent::Post(message(name));
        let stored =
            StoredMessage { slot, to: to.clone(), content, sent_at: self.time(), failures: 0, trial: None };
        self.world.keys.insert(stored.store_key(), stored.encode());
    }

    /// Lets the store refuse even the marks and the postponement of its messages, as a full disk does.
    fn fill_disk(&mut self) {
        self.quota = 0;
        for (_, value) in self.world.keys.iter_mut().filter(|(key, _)| key.starts_with(MESSAGE_PREFIX)) {
            *value = encode_record(&named::decode::<StoredMessage>(value).unwrap());
        }
    }

    /// Replaces the task with a new process of the same generation, as after a crash.
    fn crash(&mut self) {
        self.stuck.clear();
        self.last_number += 1;
        let config = TaskConfig { id: MemberId(100 + self.last_number), ..task_config(1) };
        self.task = ServiceTask::new(config, self.world.now);
    }

    /// Records in the layout that some other task was just lost, and waits until this task has read that.
    fn lose_peer(&mut self) {
        self.world.layout.layout.last_loss = self.time();
        self.world.layout.version += 1;
        self.wait(2 * SECOND);
    }

    fn has_problem(&self, text: &str) -> bool {
        self.task.problems().iter().any(|problem| problem.contains(text))
    }

    fn slow_actors(&self) -> Vec<String> {
        let rows = self.task.active_actors(self.world.now);
        rows.filter(|row| row.slow_handler().is_some()).map(|row| row.name).collect()
    }

    /// Lets the first stuck handler block the only thread, up to the end of a period.
    fn block(&mut self, seconds: std::ops::RangeInclusive<u64>) {
        let culprit = ActivationRef { actor: self.stuck[0].actor.clone(), id: self.stuck[0].activation };
        for second in seconds {
            self.wait(SECOND);
            let blocked_for = Duration::from_secs(second);
            let shards = ShardId::all().collect();
            let culprit = Some(culprit.clone());
            self.feed(Input::Blocked(BlockedThread {
                index: 0,
                shards,
                culprit,
                blocked_for,
                delay: SECOND,
            }));
        }
    }
}

#[test]
fn call_whose_handler_never_returns_is_refused_and_its_actor_continues() {
    let mut lone = LoneTask::start();
    let hanging = lone.call(&account("ada"), "Hang");
    let waiting = lone.call(&account("ada"), "Hang");
    lone.wait(HANDLER_TIMEOUT - SECOND);
    assert_eq!(lone.responses, BTreeMap::new());
    lone.wait(TWO_SWEEPS);
    let CallOutcome::Refused(refusal) = &lone.responses[&hanging] else { panic!("{:?}", lone.responses) };
    assert!(refusal.message.contains("'Hang' in Model 'ada' has not returned within 300s"), "{refusal}");
    assert!(matches!(lone.responses[&waiting], CallOutcome::Postponed(_)));
    assert_eq!(lone.world.keys, BTreeMap::new());
    let next = lone.call(&account("ada"), "Open");
    assert_eq!(lone.responses[&next], CallOutcome::Replied(Bytes::new()));
}

#[test]
fn post_whose_handler_never_returns_is_set_aside_until_its_time_or_a_new_version() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Hang");
    lone.post(&account("ada"), "Open");
    lone.wait(HANDLER_TIMEOUT + FIRST_SET_ASIDE);
    assert_eq!(lone.runs, ["Hang", "Open"]);
    assert!(lone.has_problem("is retained: the handler of 'Hang' in Model 'ada' has not returned"));
    lone.wait(MAX_REDELIVERY_DELAY + HANDLER_TIMEOUT + 3 * TWO_SWEEPS);
    assert_eq!(lone.count_runs("Hang"), 2);
    assert!(lone.stuck.is_empty());

    lone.is_fixed = true;
    lone.task = new_task(2, lone.world.now);
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert_eq!(lone.count_keys(MESSAGE_PREFIX), 0);
}

#[test]
fn repeated_posts_that_hang_delay_no_other_post_and_wait_longer_each_time() {
    let mut lone = LoneTask::start();
    let hanging = [account("ada"), account("bob")];
    assert_ne!(hanging[0].shard(), hanging[1].shard());
    for actor in &hanging {
        lone.post(actor, "Hang");
    }
    lone.wait(HANDLER_TIMEOUT + FIRST_SET_ASIDE + 2 * MAX_REDELIVERY_DELAY);
    for actor in &hanging {
        let mut others = (0..).map(|number| account(&number.to_string()));
        lone.post(&others.find(|other| other.shard() == actor.shard()).unwrap(), "Open");
    }
    lone.wait(2 * SECOND);
    assert_eq!((lone.stuck.len(), lone.count_runs("Open")), (2, 2));
    lone.wait(2 * FIRST_SET_ASIDE);
    assert_eq!(lone.count_runs("Hang"), 4);
    lone.wait(HANDLER_TIMEOUT + 2 * MAX_REDELIVERY_DELAY);
    assert_eq!(lone.count_runs("Hang"), 6);
}

#[test]
fn post_that_ends_its_tasks_is_set_aside_in_a_full_store() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Block");
    lone.quota = lone.used_bytes();
    for _ in 0..10 {
        lone.wait(TWO_SWEEPS);
        if !lone.stuck.is_empty() {
            lone.crash();
        }
    }
    assert_eq!(lone.count_runs("Block"), 4);
    assert!(lone.has_problem("'Block' in Model 'ada' seems to end the whole process"));
}

#[test]
fn post_that_hangs_is_set_aside_in_a_full_store() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Hang");
    lone.post(&account("ada"), "Read");
    lone.quota = lone.used_bytes();
    lone.wait(HANDLER_TIMEOUT + FIRST_SET_ASIDE);
    assert_eq!(lone.runs, ["Hang", "Read"]);
    assert_eq!(lone.count_keys(MESSAGE_PREFIX), 1);
}

#[test]
fn refused_call_does_not_undo_the_setting_aside_of_a_post() {
    let mut lone = LoneTask::start();
    lone.call(&account("bob"), "Read");
    lone.post(&account("ada"), "Hang");
    lone.wait(HANDLER_TIMEOUT - 2 * SECOND);
    // The open commit of another actor lets the turns of the hanging one accumulate.
    lone.delayed = Some(Vec::new());
    lone.call(&account("bob"), "Read");
    lone.call(&account("bob"), "Open");
    lone.wait(TWO_SWEEPS);
    assert!(lone.stuck.is_empty());
    lone.call(&account("ada"), "Grow");
    lone.quota = lone.used_bytes();

    let delayed = lone.delayed.take().unwrap();
    lone.execute(delayed.into_iter().map(Output::Store).collect());
    lone.wait(FIRST_SET_ASIDE / 2);

    assert_eq!(lone.count_runs("Grow"), 1);
    assert_eq!(lone.count_runs("Hang"), 1);
}

#[test]
fn retained_message_is_counted_while_it_waits_behind_another_one() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Hang");
    lone.post(&account("ada"), "Hang");
    lone.wait(HANDLER_TIMEOUT + 3 * MAX_REDELIVERY_DELAY);
    assert_eq!(lone.task.retained_messages(), RetainedMessages { total: 1, set_aside: 1 });
}

#[test]
fn retained_messages_are_counted_until_they_succeed() {
    let mut lone = LoneTask::start();
    for number in 0..30 {
        lone.post(&account(&number.to_string()), "Hang");
    }
    lone.post(&account("ada"), "Panic");
    lone.post(&account("ada"), "Panic");
    lone.wait(HANDLER_TIMEOUT + 3 * MAX_REDELIVERY_DELAY);
    assert_eq!(lone.task.retained_messages(), RetainedMessages { total: 32, set_aside: 30 });
    lone.is_fixed = true;
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert_eq!(lone.task.retained_messages(), RetainedMessages { total: 30, set_aside: 30 });
}

#[test]
fn new_owner_reports_retained_messages_before_they_are_due() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Hang");
    lone.post(&account("bob"), "Panic");
    lone.wait(HANDLER_TIMEOUT + 3 * MAX_REDELIVERY_DELAY);
    lone.runs.clear();
    lone.task = new_task(2, lone.world.now);
    lone.wait(SECOND);
    assert!(lone.runs.is_empty(), "{:?}", lone.runs);
    assert!(lone.has_problem("is set aside, and is retained: the handler of 'Hang' in Model 'ada'"));
    assert!(lone.has_problem("is retained: the handler of 'Panic' in Model 'bob' runs again"));
    assert_eq!(lone.task.retained_messages(), RetainedMessages { total: 2, set_aside: 1 });
    lone.is_fixed = true;
    lone.wait(MAX_REDELIVERY_DELAY);
    assert_eq!(lone.task.problems(), Vec::<String>::new());
    assert_eq!(lone.task.retained_messages(), RetainedMessages::default());
}

#[test]
fn post_that_hangs_on_a_full_disk_waits_longer_each_time() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Hang");
    lone.fill_disk();
    while lone.count_runs("Hang") < 6 || !lone.stuck.is_empty() {
        lone.wait(SECOND);
    }
    lone.wait(TWO_SWEEPS);
    assert_eq!(lone.count_runs("Hang"), 6);
}

#[test]
fn post_that_waits_for_room_is_not_blamed_for_the_losses_of_other_tasks() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Grow");
    lone.post(&account("ada"), "Read");
    // The marks fit, and the state does not.
    lone.quota = lone.used_bytes() + 1000;
    for _ in 0..6 {
        lone.lose_peer();
        lone.wait(MAX_REDELIVERY_DELAY);
        assert!(!lone.has_problem("set aside"));
    }
    lone.quota = u64::MAX;
    lone.runs.clear();
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert_eq!(lone.runs, ["Grow", "Read"]);
}

#[test]
fn earlier_jump_of_the_clock_prevents_neither_trials_nor_the_expiry_of_receipts() {
    let mut lone = LoneTask::start();
    let ada = account("ada");
    let future = lone.time().after(1000 * RECEIPT_LIFETIME);
    let of_shard = ShardRecord { forgotten_until: future, stamp: future.0 * 1000 };
    lone.world.keys.insert(ada.shard().store_key(), encode_record(&of_shard));
    let call = lone.new_call(&ada, CallContent::Message(message("Remind")));
    lone.send(Call { issued: future.next(), ..call });
    let stored = lone.world.keys.iter().filter(|(key, _)| key.starts_with(MESSAGE_PREFIX));
    let stored = stored.map(|(_, value)| named::decode::<StoredMessage>(value).unwrap());
    let reminder = stored.min_by_key(|stored| stored.slot).unwrap();
    assert_eq!(reminder.ready_since(), lone.time().after(SECOND));

    lone.is_fixed = true;
    lone.wait(RECEIPT_LIFETIME + 2 * MAX_REDELIVERY_DELAY);
    assert_eq!(lone.count_keys(ACTOR_PREFIX) + lone.count_keys(MESSAGE_PREFIX), 0);
}

#[test]
fn only_the_actor_that_blocks_a_thread_is_blamed_and_its_task_leaves() {
    let mut lone = LoneTask::start();
    lone.post(&account("culprit"), "Block");
    lone.wait(SECOND);
    let waiting = lone.call(&account("neighbor"), "Block");
    lone.block(1..=SLOW_HANDLER.as_secs() + 1);
    assert_eq!(lone.slow_actors(), ["culprit"]);
    assert!(lone.has_problem("Model 'culprit' blocks a thread of task 0"));

    lone.block(SLOW_HANDLER.as_secs() + 2..=HANDLER_TIMEOUT.as_secs());
    lone.wait(TWO_SWEEPS);
    assert!(lone.has_left && matches!(lone.responses[&waiting], CallOutcome::Interrupted(_)));
    lone.task = new_task(1, lone.world.now);
    lone.wait(TWO_SWEEPS);
    assert_eq!(lone.count_runs("Block"), 2);
    assert!(lone.has_problem("'Block' in Model 'culprit' has not returned"));
}

#[test]
fn warning_ends_when_its_message_succeeds_or_is_cancelled() {
    let mut lone = LoneTask::start();
    lone.call(&account("ada"), "Remind");
    lone.wait(TWO_SWEEPS);
    assert!(lone.has_problem("is retained"));
    lone.delete(&account("ada"));
    assert!(!lone.has_problem("is retained"));

    lone.post(&account("bob"), "Panic");
    lone.wait(SECOND);
    assert!(lone.has_problem("is retained"));
    lone.is_fixed = true;
    lone.wait(3 * SECOND);
    assert!(!lone.has_problem("is retained"));
}

#[test]
fn posts_that_need_room_wait_longer_each_time_and_stay_in_order() {
    let mut lone = LoneTask::start();
    lone.post(&account("ada"), "Grow");
    lone.post(&account("ada"), "Read");
    lone.quota = lone.used_bytes();
    lone.wait(2 * MAX_REDELIVERY_DELAY);
    assert!((5..=8).contains(&lone.count_runs("Grow")), "{:?}", lone.runs);
    assert!(lone.has_problem("the store is full"));
    lone.quota = u64::MAX;
    lone.runs.clear();
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert_eq!(lone.runs, ["Grow", "Read"]);
    assert_eq!(lone.count_keys(MESSAGE_PREFIX), 0);
}

#[test]
fn failed_post_to_an_actor_in_memory_stays_in_a_full_store_and_others_pass_it() {
    let mut lone = LoneTask::start();
    let meter = ActorAddress::new(METER, "gate");
    lone.post(&meter, "Panic");
    lone.fill_disk();
    lone.wait(2 * MAX_REDELIVERY_DELAY);
    assert!((5..=8).contains(&lone.count_runs("Panic")), "{:?}", lone.runs);
    assert!(lone.has_problem("is retained") && lone.count_keys(MESSAGE_PREFIX) == 1);
    let call = lone.call(&meter, "Read");
    assert_eq!(lone.responses[&call], CallOutcome::Replied(Bytes::new()));
    lone.post(&meter, "Count");
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert!(lone.count_runs("Count") == 1 && lone.count_keys(MESSAGE_PREFIX) == 1);
    lone.is_fixed = true;
    lone.wait(MAX_REDELIVERY_DELAY + SECOND);
    assert_eq!(lone.count_keys(MESSAGE_PREFIX), 0);
}

#[test]
fn all_actors_of_a_full_store_can_be_deleted_at_once_and_no_call_is_repeated() {
    let mut lone = LoneTask::start();
    let actors: Vec<_> = (0..1000).map(|number| account(&number.to_string())).collect();
    let first = lone.new_call(&actors[0], CallContent::Message(message("Open")));
    lone.send(first.clone());
    for actor in &actors[1..] {
        lone.call(actor, "Open");
    }
    lone.quota = lone.used_bytes();
    assert!(matches!(lone.delete(&actors[0]), CallOutcome::Postponed(_)));
    for actor in &actors {
        assert_eq!(lone.delete(actor), CallOutcome::Replied(Bytes::new()));
    }
    assert_eq!(lone.count_keys(ACTOR_PREFIX) + lone.count_keys(MESSAGE_PREFIX), 0);
    assert!(lone.used_bytes() < lone.quota / 4);

    lone.task = new_task(2, lone.world.now);
    lone.wait(SECOND);
    assert!(lone.time().since(first.issued) < RECEIPT_LIFETIME);
    let number = lone.send(Call { copies: Copies::Repeated, ..first });
    assert!(matches!(lone.responses[&number], CallOutcome::Expired(_)));
}

/// The next start of the service decides by this generation whether it must check the state again.
#[test]
fn layout_retains_the_generation_that_has_served_last() {
    let mut lone = LoneTask::start();
    lone.feed(Input::Leave);
    lone.wait(TWO_SWEEPS);
    assert!(lone.has_left && lone.world.layout.layout.members.is_empty());
    assert_eq!(lone.world.layout.layout.serving_generation, Some(1));
}
