//! Actor services in a cluster inside this process. `jobs/actors/SEMANTICS.md` names these tests.

mod handlers;
mod keys;
mod operator;
mod upgrades;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::actors::{ActorList, ActorRow, ActorView};
use api::jobs::{JobAction, JobState};
use integration::{Cluster, ClusterConfig, ClusterHost};
use libactor::{Context, Reply, actor, join_all, message};
use meseta_actors::service::RefusalKind;
use meseta_actors::{ActorService, ActorTypes, Program, ServiceActor, ServiceContext, ServiceError};
use protocol::actor_store::{
    ActorStoreOperation, ActorStoreRequest, ActorStoreResponse, KeyRange, StorePriority,
};

use crate::http::Connection;

const LONG: Duration = Duration::from_secs(60);
const SMALL: &str = "cpus:1;mem:256";
const DAY: Duration = Duration::from_secs(86_400);

#[message(reply = u64)]
struct Deposit(u64);

#[message(reply = u64)]
struct Balance;

#[message(reply = bool)]
struct Transfer {
    to: String,
    sum: u64,
}

/// Deposits 1 after each day, until `Close`.
#[message]
struct PayInterest(u64);

#[message]
struct Close;

/// Changes the state and posts a deposit, and then panics.
#[message]
struct ChangeAndPanic;

/// Adds this many bytes to the state.
#[message]
struct Grow(usize);

/// Posts `Poison` to an account.
#[message]
struct Infect(String);

/// Deposits 1, unless the version is the first one.
#[message]
struct Poison;

/// Returns the balance of another account.
#[message(reply = Result<u64, String>)]
struct Peek(String);

/// Posts a deposit to an account.
#[message]
struct Tip(String);

#[message(reply = ())]
struct Withhold;

#[message]
#[derive(Default)]
struct BankAccount {
    balance: u64,
    ballast: String,
}

#[actor]
impl BankAccount {
    fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
        self.balance += sum;
        self.balance
    }

    fn balance(&self, _: Balance) -> u64 {
        self.balance
    }

    fn transfer(&mut self, Transfer { to, sum }: Transfer, ctx: &mut Context<Self>) -> bool {
        let Some(rest) = self.balance.checked_sub(sum) else { return false };
        self.balance = rest;
        ctx.post::<BankAccount>(to, Deposit(sum));
        true
    }

    fn pay_interest(&mut self, PayInterest(sum): PayInterest, ctx: &mut Context<Self>) {
        self.balance += sum;
        ctx.remind("interest", DAY, PayInterest(1));
    }

    fn close(&mut self, _: Close, ctx: &mut Context<Self>) {
        ctx.delete();
    }

    fn crash(&mut self, _: ChangeAndPanic, ctx: &mut Context<Self>) {
        self.balance += 1000;
        ctx.post::<BankAccount>(ctx.key(), Deposit(1000));
        panic!("on request");
    }

    fn grow(&mut self, Grow(bytes): Grow) {
        self.ballast += &"x".repeat(bytes);
    }

    fn infect(&mut self, Infect(key): Infect, ctx: &mut Context<Self>) {
        ctx.post::<BankAccount>(&key, Poison);
        ctx.post::<BankAccount>(&key, Deposit(10));
    }

    fn poison(&mut self, _: Poison) {
        panic!("poisoned");
    }

    async fn peek(&mut self, Peek(key): Peek, ctx: &mut Context<Self>) -> Result<u64, String> {
        ctx.actor::<BankAccount>(key).ask(Balance, LONG).await.map_err(|error| error.to_string())
    }

    fn tip(&mut self, Tip(key): Tip, ctx: &mut Context<Self>) {
        ctx.post::<BankAccount>(key, Deposit(1));
    }

    fn withhold(&mut self, _: Withhold, reply: Reply<()>) {
        self.balance += 1000;
        drop(reply);
    }
}

/// Counts its deposits since its start.
#[derive(Default)]
struct Meter(u64);

#[actor]
impl Meter {
    fn count(&mut self, Deposit(sum): Deposit) -> u64 {
        self.0 += sum;
        self.0
    }

    fn tip(&mut self, Tip(key): Tip, ctx: &mut Context<Self>) {
        ctx.post::<BankAccount>(key, Deposit(1));
    }
}

/// A version with a further field and a further message.
mod second {
    use super::*;

    #[message(reply = u64)]
    pub(super) struct CountDeposits;

    #[message]
    #[derive(Default)]
    pub(super) struct BankAccount {
        balance: u64,
        ballast: String,
        #[serde(default)]
        deposits: u64,
    }

    #[actor]
    impl BankAccount {
        fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
            self.balance += sum;
            self.deposits += 1;
            self.balance
        }

        fn balance(&self, _: Balance) -> u64 {
            self.balance
        }

        fn count_deposits(&self, _: CountDeposits) -> u64 {
            self.deposits
        }

        fn poison(&mut self, _: Poison) {
            self.balance += 1;
        }
    }
}

fn first_types() -> ActorTypes {
    ActorTypes::new().durable::<BankAccount>().in_memory::<Meter>()
}

/// The fields are in the order in which they must be dropped.
struct Bank {
    service: ActorService,
    program: Program,
    cluster: Cluster,
}

impl Bank {
    async fn start(tasks: u32) -> Self {
        Self::start_in(ClusterConfig { agents: tasks as usize, ..ClusterConfig::default() }, tasks).await
    }

    async fn start_in(config: ClusterConfig, tasks: u32) -> Self {
        Self::start_with(config, first_types(), tasks).await
    }

    async fn start_with(config: ClusterConfig, types: ActorTypes, tasks: u32) -> Self {
        let cluster = Cluster::start(config).unwrap();
        let program = cluster.program(types).await.unwrap();
        let service = deploy(&program, tasks).await.unwrap();
        Self { service, program, cluster }
    }

    fn account(&self, key: impl AsRef<str>) -> ServiceActor<BankAccount> {
        self.service.actor(key)
    }

    async fn balance(&self, key: impl AsRef<str>) -> u64 {
        self.account(key).ask(Balance, LONG).await.unwrap()
    }

    /// The test fails by its time limit if the balance never comes.
    async fn await_balance(&self, key: &str, wanted: u64) {
        while self.balance(key).await < wanted {
            pause().await;
        }
        assert_eq!(self.balance(key).await, wanted);
    }

    async fn await_report(&self, is_wanted: impl Fn(&ActorView) -> bool) -> ActorView {
        loop {
            if let Some(view) = self.cluster.client().job(&"bank".into()).unwrap().actors.filter(&is_wanted) {
                return view;
            }
            pause().await;
        }
    }

    /// Returns the keys of actors, of their pages and of stored messages.
    fn stored_keys(&self) -> Vec<String> {
        let operation = ActorStoreOperation::Read(["a/", "k/", "m/"].map(KeyRange::with_prefix).into());
        let response = self.cluster.client().control_actor_store(&"bank".into(), operation).unwrap();
        let ActorStoreResponse::Read(read) = response else { panic!("{response:?}") };
        read.pages.into_iter().flat_map(|page| page.entries).map(|entry| entry.key).collect()
    }

    async fn stop(&self) {
        self.cluster.client().change_job(&"bank".into(), JobAction::Stop).unwrap();
        while self.cluster.client().job_summary(&"bank".into()).unwrap().state != JobState::Stopped {
            pause().await;
        }
    }

    async fn redeploy(&self, types: ActorTypes, tasks: u32) -> Result<ActorService, meseta_actors::Error> {
        deploy(&self.cluster.program(types).await?, tasks).await
    }

    /// Deposits into ten accounts until a future ends. Each call must succeed, and return the exact balance.
    async fn deposit_during<T>(&self, event: impl Future<Output = T>) -> T {
        let is_over = AtomicBool::new(false);
        let deposit = async |number: u32| {
            let key = format!("load-{number}");
            let mut expected = self.balance(&key).await;
            let mut is_last = false;
            while !is_last {
                is_last = is_over.load(Ordering::Relaxed);
                expected += 1;
                assert_eq!(self.account(&key).ask(Deposit(1), LONG).await, Ok(expected));
                pause().await;
            }
        };
        let event = async {
            let result = event.await;
            is_over.store(true, Ordering::Relaxed);
            result
        };
        tokio::join!(event, join_all((0..10).map(deposit))).0
    }
}

async fn deploy(program: &Program, tasks: u32) -> Result<ActorService, meseta_actors::Error> {
    program
        .deploy("bank", tasks, SMALL)
        .with("shutdown_delay = '0s'\nupdate = { min_healthy_time = '0s' }")
        // A replacement would end the states for which the tests of faults wait.
        .with("replace_after = '1h'")
        .await
}

/// Waits between two readings of a value that has no event.
async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, ServiceError>, kind: RefusalKind, text: &str) {
    let Err(ServiceError::Refused(refusal)) = &result else { panic!("{result:?}") };
    assert!(refusal.kind == kind && refusal.message.contains(text), "{refusal:?}");
}

fn has_even_shards(view: &ActorView, tasks: usize) -> bool {
    let parts = view.service.iter().flat_map(|service| &service.tasks);
    parts.clone().count() == tasks
        && parts.clone().all(|part| part.shards as usize >= 256 / tasks && part.active_actors.is_some())
}

#[libactor::test]
async fn state_outlives_the_program_and_the_service() {
    let Bank { service, program, cluster } = Bank::start(2).await;
    let ada = service.actor::<BankAccount>("ada");
    assert_eq!(ada.ask(Deposit(100), LONG).await, Ok(100));
    assert_eq!(ada.ask(Transfer { to: "bob".to_owned(), sum: 30 }, LONG).await, Ok(true));
    drop((ada, service, program));

    let program = cluster.program(first_types()).await.unwrap();
    assert!(program.connect("shop").await.unwrap_err().to_string().contains("no actor service 'shop'"));
    let bank = Bank { service: program.connect("bank").await.unwrap(), program, cluster };
    assert_eq!(bank.account("bob").ask(Peek("ada".to_owned()), LONG).await, Ok(Ok(70)));
    assert!(
        bank.account("bob").ask(Peek("bob".to_owned()), LONG).await.unwrap().unwrap_err().contains("itself")
    );
    bank.stop().await;
    assert!(bank.account("ada").ask(Balance, Duration::from_millis(300)).await.is_err());
    deploy(&bank.program, 1).await.unwrap();
    assert_eq!(bank.balance("ada").await, 70);
    bank.await_balance("bob", 30).await;
}

#[libactor::test]
async fn calls_take_effect_once_although_a_host_and_the_leader_die() {
    let bank = Bank::start_in(ClusterConfig { masters: 3, agents: 3, ..ClusterConfig::default() }, 3).await;
    bank.deposit_during(async {
        bank.await_report(|view| has_even_shards(view, 3)).await;
        bank.cluster.stop_agent(0).unwrap();
        bank.cluster.stop_leader().unwrap();
        bank.await_report(|view| has_even_shards(view, 2)).await;
    })
    .await;
}

#[libactor::test]
async fn host_that_returns_from_a_suspension_or_a_partition_serves_no_old_state() {
    let bank = Bank::start(2).await;
    bank.deposit_during(async {
        bank.await_report(|view| has_even_shards(view, 2)).await;
        bank.cluster.suspend_agent(0).unwrap();
        bank.await_report(|view| has_even_shards(view, 1)).await;
        bank.cluster.resume_agent(0).unwrap();
        bank.await_report(|view| has_even_shards(view, 2)).await;
        bank.cluster.isolate(ClusterHost::Agent(1));
        bank.await_report(|view| has_even_shards(view, 1)).await;
        bank.cluster.restore_links();
        bank.await_report(|view| has_even_shards(view, 2)).await;
    })
    .await;
}

/// The test holds this lock for as long as a handler shall block its thread.
static GATE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
static IS_BLOCKING: AtomicBool = AtomicBool::new(false);

#[message]
#[derive(Default)]
struct Sleeper(u64);

#[message]
struct Hang;

#[message]
struct Block;

#[actor]
impl Sleeper {
    async fn hang(&mut self, _: Hang) {
        self.0 += 1;
        std::future::pending::<()>().await;
    }

    async fn block(&mut self, _: Block) {
        tokio::task::yield_now().await;
        IS_BLOCKING.store(true, Ordering::Relaxed);
        std::thread::spawn(|| drop(GATE.blocking_lock())).join().unwrap();
    }

    fn balance(&self, _: Balance) -> u64 {
        self.0
    }
}

#[libactor::test]
async fn handler_that_never_returns_changes_nothing_and_one_that_blocks_its_thread_is_named() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::new().durable::<Sleeper>()).await.unwrap();
    let bank = Bank { service: deploy(&program, 1).await.unwrap(), program, cluster };
    let sleeper = |key| bank.service.actor::<Sleeper>(key);
    let count_busy = |view: &ActorView| view.types.iter().map(|totals| totals.busy).sum::<u64>();
    let ada = sleeper("ada");
    // A busy machine can make the thread look blocked during a step of the clock, which then does not count.
    let pass_time = async || loop {
        let is_in_time =
            |row: &ActorRow| row.handler.as_ref().is_some_and(|handler| handler.running_ms < 300_000);
        let needs_time = |list: &ActorList| list.actors.first().is_some_and(is_in_time);
        bank.await_report(|view| view.age_ms < 300_000 && view.list.as_ref().is_some_and(needs_time)).await;
        bank.cluster.advance(Duration::from_secs(300));
    };
    let result = tokio::select! { result = ada.send(Hang, LONG) => result, never = pass_time() => never };
    assert_refused(result, RefusalKind::Failed, "'Hang' in Sleeper 'ada' has not returned");
    assert_eq!(ada.ask(Balance, LONG).await, Ok(0));

    let _gate = GATE.lock().await;
    let culprit = sleeper("culprit");
    let neighbor = async {
        while !IS_BLOCKING.load(Ordering::Relaxed) {
            pause().await;
        }
        ada.ask(Balance, 5 * LONG).await
    };
    let observer = async {
        let names = |view: &ActorView, part: &str| view.problems.iter().any(|text| text.contains(part));
        let blames_culprit =
            |view: &ActorView| names(view, "'culprit' blocks a thread") && !names(view, "'ada'");
        bank.await_report(|view| count_busy(view) == 2 && blames_culprit(view)).await;
        bank.cluster.advance(Duration::from_secs(300));
    };
    let blocked = async { tokio::join!(culprit.send(Block, 5 * LONG), observer).0 };
    let (result, answer) = tokio::join!(blocked, neighbor);
    assert_refused(result, RefusalKind::Failed, "'Block' in Sleeper 'culprit' has not returned");
    // The thread is still blocked, so only a new task can answer.
    assert_eq!(answer, Ok(0));
    assert_eq!(culprit.ask(Balance, LONG).await, Ok(0));
}

#[libactor::test]
async fn actor_whose_default_blocks_its_thread_is_named() {
    static START_GATE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    struct SlowStarter;

    impl Default for SlowStarter {
        fn default() -> Self {
            std::thread::spawn(|| drop(START_GATE.blocking_lock())).join().unwrap();
            Self
        }
    }

    #[actor]
    impl SlowStarter {
        fn count(&mut self, Deposit(sum): Deposit) -> u64 {
            sum
        }
    }

    #[message]
    #[derive(Default)]
    struct Poster;

    #[actor]
    impl Poster {
        fn tip(&mut self, Tip(key): Tip, ctx: &mut Context<Self>) {
            ctx.post::<SlowStarter>(key, Deposit(1));
        }
    }

    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program =
        cluster.program(ActorTypes::new().durable::<Poster>().in_memory::<SlowStarter>()).await.unwrap();
    let bank = Bank { service: deploy(&program, 1).await.unwrap(), program, cluster };
    let _gate = START_GATE.lock().await;
    bank.service.actor::<Poster>("ada").send(Tip("slow".to_owned()), LONG).await.unwrap();
    let names = |view: &ActorView, part: &str| view.problems.iter().any(|text| text.contains(part));
    bank.await_report(|view| names(view, "SlowStarter 'slow' blocks a thread")).await;
    bank.cluster.advance(Duration::from_secs(300));
    bank.await_report(|view| names(view, "'Deposit' in SlowStarter 'slow' has not returned")).await;
}

#[libactor::test]
async fn drain_and_scaling_fail_no_call() {
    let bank = Bank::start(2).await;
    let refused =
        bank.cluster.client().change_job(&"bank".into(), JobAction::Scale { instances: 65 }).unwrap_err();
    assert!(refused.to_string().contains("at most 64 for an actor service"), "{refused}");
    bank.deposit_during(async {
        bank.cluster.client().change_job(&"bank".into(), JobAction::Scale { instances: 3 }).unwrap();
        bank.await_report(|view| has_even_shards(view, 3)).await;
        let tasks = || bank.cluster.client().job(&"bank".into()).unwrap().tasks;
        bank.cluster.drain_agent(0).unwrap();
        while tasks().iter().all(|task| task.ended_at.is_none()) {
            pause().await;
        }
    })
    .await;
}

#[libactor::test]
async fn reminders_follow_the_clock_of_the_cluster_and_a_deleted_actor_leaves_nothing() {
    let bank = Bank::start(1).await;
    bank.account("ada").send(PayInterest(10), LONG).await.unwrap();
    bank.cluster.advance(DAY - Duration::from_secs(600));
    assert_eq!(bank.balance("ada").await, 10);
    bank.cluster.advance(Duration::from_secs(600));
    bank.await_balance("ada", 11).await;
    bank.cluster.advance(DAY);
    bank.await_balance("ada", 12).await;

    bank.account("ada").send(Close, LONG).await.unwrap();
    assert_eq!(bank.balance("ada").await, 0);
    assert_eq!(bank.balance("never used").await, 0);
    bank.cluster.advance(DAY);
    while !bank.stored_keys().is_empty() {
        pause().await;
    }
    assert_eq!(bank.balance("ada").await, 0);
}

#[libactor::test]
async fn idle_actors_leave_memory_and_only_durable_ones_keep_their_state() {
    let bank = Bank::start(1).await;
    let meter = bank.service.actor::<Meter>("gate");
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(1));
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(2));
    bank.account("ada").send(Tip("bob".to_owned()), LONG).await.unwrap();
    bank.await_balance("bob", 1).await;
    let active = |view: &ActorView| view.list.as_ref().map(|list| list.total);
    let has_usage = |view: &ActorView| view.service.as_ref().is_some_and(|service| service.used_bytes > 0);
    let view = bank.await_report(|view| active(view) == Some(3) && has_usage(view)).await;
    assert!(view.service.is_some_and(|service| service.quota_bytes > Some(service.used_bytes)));
    bank.cluster.advance(Duration::from_secs(301));
    bank.await_report(|view| active(view) == Some(0)).await;
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(1));
    assert_eq!(bank.balance("bob").await, 1);
}

#[libactor::test]
async fn bad_calls_get_clear_errors_and_change_nothing() {
    #[derive(Default)]
    struct Stranger;

    #[actor]
    impl Stranger {
        fn balance(&self, _: Balance) -> u64 {
            0
        }
    }

    let bank = Bank::start(1).await;
    let ada = bank.account("ada");
    ada.ask(Deposit(5), LONG).await.unwrap();
    assert_refused(ada.send(ChangeAndPanic, LONG).await, RefusalKind::Failed, "on request");
    assert_refused(ada.ask(Withhold, LONG).await, RefusalKind::Failed, "without a reply");
    assert_refused(ada.send(Grow(600_000), LONG).await, RefusalKind::TooLarge, "BankAccount 'ada'");
    assert_refused(
        ada.ask(Transfer { to: String::new(), sum: 1 }, LONG).await,
        RefusalKind::Failed,
        "1 to 256 bytes",
    );
    assert_refused(bank.account("a\nb").ask(Balance, LONG).await, RefusalKind::Invalid, "control character");
    let tip = bank.service.actor::<Meter>("gate").send(Tip("ada".to_owned()), LONG).await;
    assert_refused(tip, RefusalKind::Failed, "only durable actors can post");
    let stranger = bank.service.actor::<Stranger>("ada").ask(Balance, LONG).await;
    assert_refused(stranger, RefusalKind::UnknownType, "Stranger");
    let newer = bank.service.actor::<second::BankAccount>("ada").ask(second::CountDeposits, LONG).await;
    assert_refused(newer, RefusalKind::UnknownMessage, "CountDeposits");

    let once = ada.with_idempotency_key("order 1");
    assert_eq!(join_all([once.ask(Deposit(1), LONG), once.ask(Deposit(1), LONG)]).await, [Ok(6), Ok(6)]);
    assert_refused(once.ask(Deposit(2), LONG).await, RefusalKind::ReusedKey, "another message");
    assert_eq!(bank.balance("ada").await, 6);
    assert_eq!(bank.stored_keys(), ["a/BankAccount/ada"]);
}

#[libactor::test]
async fn state_that_could_not_be_read_again_is_not_stored() {
    #[message]
    #[derive(Default)]
    struct Wallet {
        // This field is required when the state is read, but is left out while it is zero.
        #[serde(skip_serializing_if = "is_zero")]
        coins: u64,
        uses: u64,
    }

    fn is_zero(coins: &u64) -> bool {
        *coins == 0
    }

    #[actor]
    impl Wallet {
        fn set(&mut self, Deposit(coins): Deposit) -> u64 {
            self.coins = coins;
            self.uses += 1;
            self.uses
        }
    }

    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::new().durable::<Wallet>()).await.unwrap();
    let wallet = deploy(&program, 1).await.unwrap().actor::<Wallet>("ada");
    assert_eq!(wallet.ask(Deposit(5), LONG).await, Ok(1));
    assert_refused(wallet.ask(Deposit(0), LONG).await, RefusalKind::Failed, "coins");
    assert_eq!(wallet.ask(Deposit(6), LONG).await, Ok(2));
}

#[libactor::test]
async fn name_with_a_colon_cannot_reach_into_the_keys_of_a_service() {
    let bank = Bank::start(1).await;
    let operation = ActorStoreOperation::Read(vec![KeyRange::with_prefix("a/")]);
    let request = ActorStoreRequest { priority: StorePriority::Control, operation };
    assert!(bank.cluster.client().access_actor_store(&"bank".into(), &request).is_ok());
    for name in ["bank:1", "bank:a/BankAccount", ""] {
        assert!(bank.cluster.client().access_actor_store(&name.into(), &request).is_err(), "{name}");
    }
}

#[libactor::test]
async fn full_store_refuses_growth_but_allows_reading_and_deleting() {
    let bank = Bank::start(1).await;
    let mut filled = 0;
    for size in [400_000, 20_000, 1000, 1] {
        let full = loop {
            match bank.account(filled.to_string()).send(Grow(size), LONG).await {
                Ok(()) => filled += 1,
                full => break full,
            }
        };
        assert_refused(full, RefusalKind::StoreFull, "setting 'store_quota'");
    }
    bank.await_report(|view| view.problems.iter().any(|problem| problem.contains("setting 'store_quota'")))
        .await;
    assert_eq!(bank.balance("0").await, 0);
    bank.account("0").delete(LONG).await.unwrap();
    assert_eq!(bank.account("ada").ask(Deposit(1), LONG).await, Ok(1));
}

#[libactor::test]
async fn stored_message_whose_handler_panics_is_reported_and_waits_for_a_fix() {
    let bank = Bank::start(1).await;
    bank.account("ada").send(Infect("bob".to_owned()), LONG).await.unwrap();
    bank.await_balance("bob", 10).await;
    let is_reported = |problem: &String| {
        ["BankAccount 'bob'", "poisoned", "retained"].iter().all(|part| problem.contains(part))
    };
    bank.await_report(|view| view.problems.iter().any(is_reported)).await;
    bank.redeploy(ActorTypes::new().durable::<second::BankAccount>(), 1).await.unwrap();
    bank.cluster.advance(Duration::from_secs(60));
    bank.await_balance("bob", 11).await;
}

#[libactor::test]
async fn store_that_is_away_is_named_and_actors_in_memory_continue() {
    let bank = Bank::start(1).await;
    let meter = bank.service.actor::<Meter>("gate");
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(1));
    bank.account("ada").ask(Deposit(5), LONG).await.unwrap();
    bank.cluster.stop_master(0).unwrap();
    loop {
        let error = bank.account("ada").ask(Balance, Duration::from_millis(500)).await.unwrap_err();
        if error.to_string().contains("the masters' store is not available") {
            break;
        }
    }
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(2));
    bank.cluster.start_master(0).unwrap();
    assert_eq!(bank.balance("ada").await, 5);
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(3));
}

#[libactor::test]
async fn many_messages_to_one_actor_arrive_once_and_in_order() {
    #[message]
    #[derive(Default)]
    struct Relay(u64);

    #[message]
    struct Burst(u64);

    #[actor]
    impl Relay {
        fn burst(&mut self, Burst(count): Burst, ctx: &mut Context<Self>) {
            for _ in 0..count {
                self.0 += 1;
                ctx.post::<Relay>("sink", Deposit(self.0));
            }
        }

        fn receive(&mut self, Deposit(number): Deposit) -> u64 {
            self.0 = if number == self.0 + 1 { number } else { 1_000_000 };
            self.0
        }

        fn last(&self, _: Balance) -> u64 {
            self.0
        }
    }

    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::new().durable::<Relay>()).await.unwrap();
    let service = deploy(&program, 1).await.unwrap();
    let bank = Bank { service, program, cluster };
    let source = bank.service.actor::<Relay>("source");
    assert_refused(source.send(Burst(5000), LONG).await, RefusalKind::TooLarge, "bytes of messages");
    for sent in join_all([source.send(Burst(600), LONG), source.send(Burst(600), LONG)]).await {
        sent.unwrap();
    }
    // Posts have the due time zero.
    while bank.stored_keys().iter().any(|key| key.contains("/0000000000000000/")) {
        pause().await;
    }
    assert_eq!(bank.service.actor::<Relay>("sink").ask(Balance, LONG).await, Ok(1200));
}

#[libactor::test]
async fn offered_messages_are_json_over_http_for_those_with_the_token() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let types = first_types()
        .http::<BankAccount, Deposit>()
        .http::<BankAccount, Balance>()
        .http::<BankAccount, Transfer>();
    let program = cluster.program(types).await.unwrap();
    let private = program.deploy("private", 1, SMALL).await.unwrap();
    assert_eq!(private.http_addresses().await.unwrap(), []);
    let Err(refusal) = program.deploy("open", 1, SMALL).publish("open.example").await else {
        panic!("a service must not be published without a token by accident");
    };
    assert!(refusal.to_string().contains(".open_to_everybody()"), "{refusal}");
    let with_token = || program.deploy("bank", 1, SMALL).with("env.MESETA_ACTORS_HTTP_TOKEN = 'sesame'");
    let Err(refusal) = with_token().await else {
        panic!("a token must not be sent in plain text by accident")
    };
    assert!(refusal.to_string().contains(".allow_plain_http()"), "{refusal}");
    let bank = with_token().allow_plain_http().await.unwrap();
    // A response shows that the task has entered the layout, which has the addresses.
    bank.actor::<BankAccount>("ada").ask(Balance, LONG).await.unwrap();
    let address = bank.http_addresses().await.unwrap()[0];
    let send = |method: &str, path: &str, headers: &[(&str, &str)], body: &str| {
        let headers: BTreeMap<_, _> =
            [("Authorization", "Bearer sesame")].iter().chain(headers).copied().collect();
        let response =
            Connection::open(address).request(method, path, &Vec::from_iter(headers), body.as_bytes());
        format!("{} {}", response.status, String::from_utf8_lossy(&response.body))
    };
    let once = [("Idempotency-Key", "order 1")];
    assert_eq!(send("POST", "/actors/BankAccount/a%20b/Deposit", &once, "5"), "200 5");
    assert_eq!(send("POST", "/actors/BankAccount/a%20b/Deposit", &once, "5"), "200 5");
    assert_eq!(
        send("POST", "/actors/BankAccount/a%20b/Transfer", &[], r#"{"to": "bob", "sum": 2}"#),
        "200 true"
    );
    assert_eq!(send("POST", "/actors/BankAccount/a%20b/Balance", &[], ""), "200 3");
    assert_eq!(send("POST", "/actors/BankAccount/a%20b/Balance", &[], "{ }"), "200 3");
    assert_eq!(bank.actor::<BankAccount>("a b").ask(Balance, LONG).await, Ok(3));
    for (response, start) in [
        (send("POST", "/actors/BankAccount/a%20b/Deposit", &once, "6"), r#"422 {"code":"reused_key""#),
        (send("POST", "/actors/BankAccount/ada/Deposit", &[("Authorization", "Bearer sesam")], "1"), "401 "),
        (send("POST", "/actors/BankAccount/ada/Deposit", &[], "-1"), r#"400 {"code":"invalid""#),
        (send("POST", "/actors/BankAccount/ada/Transfer", &[], r#"{"to": "b", "sum": 0, "x": 1}"#), "400 "),
        (send("POST", "/actors/BankAccount/ada/Close", &[], ""), "404 "),
        (send("GET", "/actors/BankAccount/ada/Balance", &[], ""), "405 "),
        (send("GET", "/__processes__", &[], ""), "404 "),
        (send("POST", "/actors/BankAccount/a%2Fb/Balance", &[], ""), r#"404 {"code":"not_found""#),
        (send("POST", "/actors/BankAccount/%ff/Balance", &[], ""), r#"400 {"code":"invalid""#),
        (
            send("POST", "/actors/BankAccount/ada/Balance", &[("Content-Encoding", "br")], ""),
            r#"415 {"code":"invalid""#,
        ),
    ] {
        assert!(response.starts_with(start), "{response}");
    }
}

/// A server of Debian's package, which listens only on a socket in its directory.
struct Postgres(tempfile::TempDir);

impl Postgres {
    fn start() -> Self {
        let server = Self(tempfile::tempdir().unwrap());
        std::fs::set_permissions(server.0.path(), Permissions::from_mode(0o777)).unwrap();
        server.run("initdb --username=bank --no-sync");
        server.run(START_POSTGRES);
        server
    }

    fn run(&self, command: &str) -> String {
        let user = if nix::unistd::geteuid().is_root() {
            "setpriv --reuid=65534 --regid=65534 --clear-groups"
        } else {
            ""
        };
        let script = format!(
            "export PATH=$(echo /usr/lib/postgresql/*/bin | tr ' ' :):$PATH PGDATA=data; {user} {command}"
        );
        let output = Command::new("sh").args(["-c", &script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success() || std::thread::panicking(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    fn setting(&self, database: &str) -> String {
        format!(
            "env.MESETA_ACTORS_POSTGRES = 'host={} user=bank password=sesame dbname={database}'",
            self.0.path().display()
        )
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.run("pg_ctl stop --mode=immediate");
    }
}

const START_POSTGRES: &str = r#"pg_ctl start --wait --log=log -o "-k $PWD -h ''""#;

#[libactor::test]
#[ignore = "system test: needs PostgreSQL"]
async fn state_moves_to_postgres_and_survives_its_restart() {
    let postgres = Postgres::start();
    let bank = Bank::start(2).await;
    let deploy_with =
        |database| bank.program.deploy("bank", 2, SMALL).with(&postgres.setting(database)).into_future();
    bank.account("ada").send(PayInterest(10), LONG).await.unwrap();
    for key in ["a", "b", "c", "d"] {
        bank.account(key).send(Grow(400_000), LONG).await.unwrap();
    }
    let keyed =
        async |key: u64| bank.account("a").with_idempotency_key(&key.to_string()).ask(Deposit(1), LONG).await;
    for key in 1..=40 {
        keyed(key).await.unwrap();
    }
    let running_tasks = || {
        let tasks = bank.cluster.client().job(&"bank".into()).unwrap().tasks.into_iter();
        Vec::from_iter(tasks.filter(|task| task.healthy == Some(true)).map(|task| task.id))
    };
    let before = running_tasks();
    let error = bank.deposit_during(deploy_with("missing")).await.unwrap_err().to_string();
    assert!(error.contains("\"missing\" does not exist") && error.contains("rolled back"), "{error}");
    assert!(error.contains("not available at bank@/") && !error.contains("sesame"), "{error}");
    assert_eq!(running_tasks(), before);
    bank.deposit_during(async {
        deploy_with("postgres").await.unwrap();
        postgres.run("pg_ctl stop --mode=immediate");
        bank.await_report(|view| {
            view.problems.iter().any(|problem| problem.contains("PostgreSQL is not available"))
        })
        .await;
        postgres.run(START_POSTGRES);
    })
    .await;
    assert_eq!(keyed(1).await, Ok(1));
    assert_eq!(bank.service.stored_state().await.unwrap().actors(None).await.unwrap().len(), 15);
    assert_eq!(bank.stored_keys(), [""; 0]);
    assert_eq!(
        postgres.run(
            "psql -h $PWD -U bank postgres -Atc \"select count(*) from meseta_state where key like 'a/%'\""
        ),
        "15"
    );
    for grown in
        join_all(["a", "b", "c", "d"].map(async |key| bank.account(key).send(Grow(200_000), LONG).await))
            .await
    {
        assert_refused(grown, RefusalKind::TooLarge, "would have 600");
    }
    bank.cluster.advance(DAY);
    bank.await_balance("ada", 11).await;

    let error = deploy(&bank.program, 2).await.unwrap_err().to_string();
    assert!(error.contains("the state is in PostgreSQL"), "{error}");
    let error = deploy_with("template1").await.unwrap_err().to_string();
    assert!(error.contains("this database lacks the state"), "{error}");
    assert_eq!(bank.balance("ada").await, 11);
}
