//! Pools of actors in a cluster inside this process. `jobs/actors/SEMANTICS.md` names these tests.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use api::job_file::JobFile;
use api::jobs::{JobAction, JobState, SubmitRequest, WatchQuery};
use integration::{Cluster, ClusterConfig, ClusterHost};
use libactor::{Context, Reply, actor, message};
use meseta_actors::{ActorRef, ActorTypes, CallError, CurrentTask, Error, Pool, Program, try_join_all};

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(200);
const SMALL: &str = "cpus:1;mem:64";

#[message(reply = u64)]
#[derive(Clone)]
struct Add(u64);

#[message(reply = u64)]
#[derive(Clone)]
struct RunNumber;

#[message(reply = ())]
#[derive(Clone)]
struct Crash;

#[message]
struct Quit;

/// Is answered by the next `Add` of a number above zero.
#[message(reply = ())]
#[derive(Clone)]
struct Hold;

/// Blocks the actor until the sender of the gate with this name is dropped.
#[message]
struct Block(String);

/// Returns this many bytes.
#[message(reply = bytes::Bytes)]
struct Bulk(bytes::Bytes, usize);

#[message(reply = Result<u64, CallError>)]
struct Forward(ActorRef<Tally>, u64);

#[message(reply = Option<ActorRef<Tally>>)]
#[derive(Clone)]
struct Find(String);

#[message(reply = ActorRef<Tally>)]
struct Breed(Pool);

#[message(reply = ActorRef<Tally>)]
struct Introduce;

#[message(reply = Unwritable)]
enum Unwritable {
    Fine,
    #[serde(skip)]
    Skipped,
}

static GATES: Mutex<BTreeMap<String, Receiver<()>>> = Mutex::new(BTreeMap::new());

fn block(actor: &ActorRef<Tally>) -> SyncSender<()> {
    let (gate, closed) = sync_channel(0);
    GATES.lock().unwrap().insert(actor.to_string(), closed);
    actor.tell(Block(actor.to_string())).unwrap();
    gate
}

#[message]
#[derive(Default)]
struct Tally {
    sum: u64,
    #[serde(skip)]
    held: Vec<Reply<()>>,
}

fn tally(sum: u64) -> Tally {
    Tally { sum, held: Vec::new() }
}

#[actor]
impl Tally {
    fn add(&mut self, Add(number): Add) -> u64 {
        if number > 0 {
            self.held.drain(..).for_each(|reply| reply.send(()));
        }
        self.sum += number;
        self.sum
    }

    fn run_number(&self, _: RunNumber) -> u64 {
        CurrentTask::get().unwrap().run
    }

    fn introduce(&self, _: Introduce, ctx: &mut Context<Self>) -> ActorRef<Self> {
        ctx.myself()
    }

    fn crash(&self, _: Crash) {
        panic!("on request");
    }

    fn quit(&self, _: Quit, ctx: &mut Context<Self>) {
        ctx.stop();
    }

    fn hold(&mut self, _: Hold, reply: Reply<()>) {
        self.held.push(reply);
    }

    fn block(&self, Block(name): Block) {
        let gate = GATES.lock().unwrap().remove(&name).unwrap();
        while gate.recv().is_ok() {}
    }

    fn bulk(&self, Bulk(_, length): Bulk) -> bytes::Bytes {
        vec![0; length].into()
    }

    fn unwritable(&self, _: Unwritable) -> Unwritable {
        Unwritable::Skipped
    }

    fn forward(
        &self,
        Forward(other, number): Forward,
        reply: Reply<Result<u64, CallError>>,
        ctx: &mut Context<Self>,
    ) {
        ctx.run(other.ask_retrying(Add(number), LONG), |_, result, _| reply.send(result));
    }

    fn find(&self, Find(name): Find, reply: Reply<Option<ActorRef<Tally>>>, ctx: &mut Context<Self>) {
        ctx.run(CurrentTask::get().unwrap().pool.find(&name), |_, found, _| reply.send(found.unwrap()));
    }

    fn breed(&self, Breed(pool): Breed, reply: Reply<ActorRef<Tally>>, ctx: &mut Context<Self>) {
        ctx.run(pool.supervise(tally(self.sum)), |_, child, _| reply.send(child.unwrap()));
    }
}

/// A program and its cluster, in the order in which they must end.
struct PoolTest {
    program: Program,
    cluster: Cluster,
}

impl PoolTest {
    async fn start(agents: usize) -> Self {
        Self::with(ClusterConfig { agents, ..ClusterConfig::default() }).await
    }

    async fn with(config: ClusterConfig) -> Self {
        let cluster = Cluster::start(config).unwrap();
        Self { program: cluster.program(ActorTypes::of::<Tally>()).await.unwrap(), cluster }
    }

    async fn pool(&self, size: u32) -> Pool {
        self.program.pool("test", size, SMALL).await.unwrap()
    }

    async fn actor(&self) -> ActorRef<Tally> {
        self.pool(1).await.supervise(tally(0)).await.unwrap()
    }
}

fn submit(cluster: &Cluster, file: &str) {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap();
    let request =
        SubmitRequest { default_user: Some(user.name), ..SubmitRequest::new(JobFile::parse(file).unwrap()) };
    cluster.client().submit_job(request).unwrap();
}

fn wait_for_state(cluster: &Cluster, job: &str, state: JobState) {
    let mut query = WatchQuery { name: job.into(), after: None, timeout_ms: 1000, tasks: false };
    for _ in 0..60 {
        let update = cluster.client().watch_job(&query).unwrap();
        if update.summary.state == state {
            return;
        }
        query.after = Some(update.revision);
    }
    panic!("{job} is not {state}: {:?}", cluster.client().job_summary(&query.name));
}

#[track_caller]
fn assert_fails<T, E: ToString>(result: Result<T, E>, text: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(text), "{error}");
}

#[test]
fn job_runs_after_the_leader_is_isolated() {
    let cluster = Cluster::start(ClusterConfig { masters: 3, ..ClusterConfig::default() }).unwrap();
    let isolated = cluster.leader().unwrap();
    cluster.isolate(ClusterHost::Master(isolated));
    submit(&cluster, "name = 'a'\ntype = 'batch'\ncommand = 'true'");
    wait_for_state(&cluster, "a", JobState::Succeeded);
    assert_ne!(cluster.leader().unwrap(), isolated);
}

#[libactor::test]
async fn calls_of_one_process_arrive_in_order() {
    let test = PoolTest::start(1).await;
    let actor = test.actor().await;
    let mut replies = Vec::new();
    for _ in 0..2000 {
        actor.tell(Add(1)).unwrap();
        replies.push(actor.clone().ask(Add(1), LONG));
    }
    assert!(try_join_all(replies).await.unwrap().into_iter().eq((2..=4000).step_by(2)));
}

#[libactor::test]
async fn panic_resets_the_state_and_fails_only_its_own_request() {
    let test = PoolTest::start(1).await;
    let actor = test.pool(1).await.supervise(tally(10)).await.unwrap();
    let before = actor.ask(Add(5), LONG);
    let crash = actor.ask_retrying(Crash, LONG);
    let after = actor.ask(Add(1), LONG);
    assert_eq!(before.await, Ok(15));
    assert!(matches!(crash.await, Err(CallError::NoReply(_))));
    assert_eq!(after.await, Ok(11));
}

#[libactor::test]
async fn only_the_actors_of_a_lost_host_start_again() {
    let test = PoolTest::start(3).await;
    let actors = test.pool(6).await.supervise_each(|_| tally(0)).await.unwrap();
    actors.ask_all(Add(5), LONG).await.unwrap();
    test.cluster.stop_agent(0).unwrap();
    let mut sums = actors.ask_all_retrying(Add(1), LONG).await.unwrap();
    sums.sort_unstable();
    assert_eq!(sums, [1, 1, 6, 6, 6, 6]);
}

#[libactor::test]
async fn sent_request_is_lost_and_unsent_ones_wait_for_the_restart() {
    let test = PoolTest::start(1).await;
    let actor = test.actor().await;
    let sent = actor.ask(Hold, LONG);
    let first_run = actor.ask(RunNumber, LONG).await.unwrap();
    test.cluster.stop_agent(0).unwrap();
    assert!(matches!(sent.await, Err(CallError::Lost(_))));
    // The supervisor may not have noticed the loss yet.
    while actor.ask(Add(100), SHORT).await.unwrap_err().may_have_been_handled() {}
    actor.tell(Add(1)).unwrap();
    let unsent = actor.ask(Add(2), LONG);
    test.cluster.start_agent(0).unwrap();
    assert_eq!(unsent.await, Ok(3));
    assert!(actor.ask(RunNumber, LONG).await.unwrap() > first_run);
}

#[libactor::test]
async fn actors_keep_their_state_through_a_short_cut() {
    let test = PoolTest::start(1).await;
    let actor = test.actor().await;
    let own = test.program.supervise(Tally::default).unwrap();
    actor.tell(Add(7)).unwrap();
    let sent = actor.ask(Hold, LONG);
    assert_eq!(actor.ask(Forward(own.clone(), 1), LONG).await, Ok(Ok(1)));
    test.cluster.cut_link(ClusterHost::Owner, ClusterHost::Agent(0));
    assert!(matches!(sent.await, Err(CallError::Lost(_))));
    test.cluster.restore_links();
    assert_eq!(actor.ask_retrying(Add(0), LONG).await, Ok(7));
    assert_eq!(actor.ask(Forward(own, 0), LONG).await, Ok(Ok(1)));
}

#[libactor::test]
async fn handles_in_tasks_follow_the_actors_of_an_isolated_host() {
    let test = PoolTest::start(2).await;
    let pool = test.program.pool("test", 2, SMALL).give_up_after(SHORT).await.unwrap();
    let actors = pool.supervise_each(|_| tally(0)).await.unwrap();
    let exchange = |number| {
        try_join_all((0..2).map(|from| actors[from].ask(Forward(actors[1 - from].clone(), number), LONG)))
    };
    assert_eq!(exchange(5).await.unwrap(), [Ok(5), Ok(5)]);
    test.cluster.isolate(ClusterHost::Agent(0));
    while !actors.ask_all_retrying(Add(0), LONG).await.unwrap().contains(&0) {}
    let sums = exchange(1).await.unwrap();
    assert!(sums.contains(&Ok(1)) && sums.contains(&Ok(6)), "{sums:?}");
}

#[libactor::test]
async fn new_leader_disturbs_no_actor_and_restarts_tasks() {
    let test = PoolTest::with(ClusterConfig { masters: 3, agents: 2, ..ClusterConfig::default() }).await;
    let actors = test.pool(2).await.supervise_each(|_| tally(0)).await.unwrap();
    test.cluster.stop_leader().unwrap();
    assert_eq!(actors.ask_all(Add(5), LONG).await.unwrap(), [5, 5]);
    test.cluster.stop_agent(0).unwrap();
    assert_eq!(actors.ask_all_retrying(Add(0), LONG).await.unwrap().iter().sum::<u64>(), 5);
}

#[libactor::test]
async fn preempted_actor_explains_its_wait_and_returns() {
    let test = PoolTest::start(1).await;
    let pool = test.program.pool("test", 1, "cpus:4").with("class = 'scavenger'").await.unwrap();
    let actor = pool.supervise(tally(3)).await.unwrap();
    submit(&test.cluster, "name = 'a'\ntype = 'service'\ncommand = 'sleep 90'\nresources.cpus = 4");
    while !actor.ask(Add(1), SHORT).await.is_err_and(|error| error.to_string().contains("waits for")) {}
    test.cluster.client().change_job(&"a".into(), JobAction::Stop).unwrap();
    assert_eq!(actor.ask(Add(0), LONG).await, Ok(3));
}

#[libactor::test]
async fn every_task_finds_an_actor_by_its_name() {
    let test = PoolTest::start(2).await;
    let pool = test.pool(3).await;
    let actors = pool.supervise_each(|_| tally(0)).await.unwrap();
    let named = pool.supervise_named("board", tally(9)).await.unwrap();
    for found in actors.ask_all(Find("board".into()), LONG).await.unwrap() {
        assert_eq!(found.unwrap().ask(Add(0), LONG).await, Ok(9));
    }
    assert_fails(pool.supervise_named("board", tally(0)).await, "named 'board' already");
    assert_eq!(pool.find_or_supervise("board", tally(0)).await.unwrap(), named);
    named.stop().await;
    assert_eq!(actors[0].ask(Find("board".into()), LONG).await, Ok(None));
}

#[libactor::test]
async fn actor_starts_and_calls_an_actor_in_another_pool() {
    let test = PoolTest::start(2).await;
    let parent = test.actor().await;
    parent.tell(Add(4)).unwrap();
    let child = parent.ask(Breed(test.pool(1).await), LONG).await.unwrap();
    let child = child.ask(Introduce, LONG).await.unwrap();
    assert_eq!(parent.ask(Forward(child, 1), LONG).await, Ok(Ok(5)));
}

#[libactor::test]
async fn stopped_actor_does_not_start_again() {
    let test = PoolTest::start(1).await;
    let pool = test.pool(1).await;
    let actors = try_join_all((0..3).map(|_| pool.supervise(tally(0)))).await.unwrap();
    actors[0].tell(Quit).unwrap();
    actors[0].ended().await;
    actors[1].stop().await;
    test.cluster.stop_agent(0).unwrap();
    test.cluster.start_agent(0).unwrap();
    actors[2].ask_retrying(Add(0), LONG).await.unwrap();
    for stopped in &actors[..2] {
        assert_fails(stopped.ask(Add(0), LONG).await, "not handled, because the actor has stopped");
    }
}

#[libactor::test]
async fn pool_grows_and_shrinks_at_its_end() {
    let test = PoolTest::start(1).await;
    let pool = test.pool(2).await;
    let mut actors = pool.supervise_each(|index| tally(index.into())).await.unwrap();
    let removed = actors[1].clone();
    actors.tell_all(Add(10)).unwrap();
    pool.resize_with(&mut actors, 1, |_| tally(0)).await.unwrap();
    assert_fails(removed.ask(Add(0), LONG).await, "its task has left the pool");
    pool.resize_with(&mut actors, 3, |index| tally(index.into())).await.unwrap();
    assert_eq!(actors.ask_all(Add(0), LONG).await.unwrap(), [10, 1, 2]);
    assert!(matches!(removed.ask(Add(0), LONG).await, Err(CallError::Ended(..))));
    assert_fails(pool.resize(5).await, "room for only 4 of its 5 tasks");
}

#[libactor::test]
async fn tasks_that_start_together_also_restart_together() {
    let test = PoolTest::start(2).await;
    let pool = test.program.pool("test", 2, SMALL).together().await.unwrap();
    let actors = pool.supervise_each(|_| tally(0)).await.unwrap();
    actors.ask_all(Add(5), LONG).await.unwrap();
    assert_fails(pool.resize(1).await, "cannot change its size");
    test.cluster.stop_agent(0).unwrap();
    test.cluster.start_agent(0).unwrap();
    actors.ask_all_retrying(Add(0), LONG).await.unwrap();
    assert_eq!(actors.ask_all_retrying(Add(0), LONG).await.unwrap(), [0, 0]);
}

#[libactor::test]
async fn several_ranks_share_each_task() {
    let test = PoolTest::start(2).await;
    let pool = test.program.pool("test", 2, SMALL).together().await.unwrap();
    let mut ranks = Vec::new();
    let group = pool.supervise_ranks(3, |rank| {
        ranks.push(rank);
        tally(0)
    });
    let tasks: Vec<_> = group.await.unwrap().iter().map(|actor| pool.task_of(actor).unwrap()).collect();
    assert_eq!(tasks, [0, 0, 0, 1, 1, 1]);
    assert_eq!(ranks[4].variables().map(|(_, value)| value), ["4", "6", "1", "3", "1"]);
}

#[libactor::test]
async fn fast_caller_waits_and_delays_no_other_actor() {
    let test = PoolTest::start(1).await;
    let pool = test.program.pool("test", 1, "cpus:2").await.unwrap();
    let slow = pool.supervise(tally(0)).await.unwrap();
    let other = pool.supervise(tally(0)).await.unwrap();
    let gate = block(&slow);
    let mut accepted = 0;
    while let Ok(result) = tokio::time::timeout(SHORT, slow.send(Add(1))).await {
        result.unwrap();
        accepted += 1;
        assert!(accepted <= 2048);
    }
    while slow.tell(Add(1)).is_ok() {
        accepted += 1;
        assert!(accepted <= 1024 + 16_384);
    }
    assert_fails(
        slow.ask(Add(1), SHORT).await,
        "not sent in time, because its handler of 'Block' is running",
    );
    assert_eq!(other.ask(Add(1), LONG).await, Ok(1));
    drop(gate);
    // The cancelled message may have left its queue at the last moment.
    assert!([accepted, accepted + 1].contains(&slow.ask(Add(0), LONG).await.unwrap()));
}

#[libactor::test]
async fn burst_of_replies_loses_none() {
    let test = PoolTest::start(1).await;
    let actor = test.actor().await;
    let held = try_join_all((0..10_000).map(|_| actor.ask(Hold, LONG)));
    actor.tell(Add(1)).unwrap();
    held.await.unwrap();
    assert!(matches!(actor.ask(Hold, SHORT).await, Err(CallError::TimedOut(..) | CallError::NotSent(..))));
}

#[libactor::test]
async fn invalid_messages_and_replies_fail_alone() {
    let test = PoolTest::start(1).await;
    let actor = test.actor().await;
    let bulk = |sent, returned| actor.ask(Bulk(vec![0; sent].into(), returned), LONG);
    assert_fails(bulk(17 << 20, 0).await, "send the data in several messages");
    assert_fails(
        bulk(0, 17 << 20).await,
        "has handled the request, but its reply is unusable, because it has 17825797 bytes",
    );
    assert_fails(actor.tell(Unwritable::Skipped), "was not handled, because it cannot be serialized");
    assert_fails(
        actor.ask(Unwritable::Fine, LONG).await,
        "reply is unusable, because it cannot be serialized",
    );
    assert_eq!(bulk(15 << 20, 15 << 20).await.unwrap().len(), 15 << 20);
}

#[libactor::test]
async fn invalid_pools_and_actors_are_refused() {
    #[message]
    struct Unlisted;

    #[actor]
    impl Unlisted {}

    let test = PoolTest::start(1).await;
    let pool = |size, resources| test.program.pool("test", size, resources);
    assert_fails(pool(1, "gpus:1").await, "can never fit");
    assert_fails(pool(5, SMALL).await, "room for only 4 of its 5 tasks");
    assert_fails(pool(2, SMALL).together().await, "can never fit");
    assert_fails(pool(2, SMALL).with("constraints = ['hostname UNIQUE']").await, "room for only 1");
    assert_fails(pool(1001, SMALL).await, "at most 1000 tasks");
    assert_fails(pool(1, "cpus=1").await, "expected resources such as");
    assert_fails(pool(1, SMALL).with("command = 'x'").await, "cannot have the field 'command'");
    assert_fails(pool(1, SMALL).with("imag = 'x'").await, "imag");
    assert_eq!(test.cluster.client().list_jobs().unwrap(), []);
    let pool = test.pool(1).await;
    assert_fails(pool.supervise(Unlisted).await, "add `.and::<Unlisted>()`");
    assert_fails(pool.supervise_on(1, tally(0)).await, "has no task 1");
}

#[libactor::test]
async fn pool_ends_with_a_stop_or_with_its_program() {
    let test = PoolTest::start(1).await;
    let pool = test.pool(1).await;
    let stopped = pool.supervise(tally(0)).await.unwrap();
    let survivor = test.actor().await;
    pool.stop().await.unwrap();
    assert_fails(stopped.ask(Add(0), LONG).await, "was stopped");
    assert!(matches!(pool.supervise(tally(0)).await, Err(Error::Ended(_))));
    assert_eq!(survivor.ask(Add(1), LONG).await, Ok(1));
    drop(test.program);
    assert_fails(survivor.ask(Add(0), LONG).await, "the `Program` has ended");
    for job in test.cluster.client().list_jobs().unwrap() {
        assert!(matches!(job.state, JobState::Stopping | JobState::Stopped), "{job:?}");
    }
}

#[libactor::test]
async fn pool_that_is_no_longer_awaited_leaves_the_queue() {
    let test = PoolTest::start(1).await;
    test.pool(4).await;
    let find = || {
        test.cluster
            .client()
            .list_jobs()
            .unwrap()
            .into_iter()
            .find(|job| job.name.as_str().starts_with("late"))
    };
    let mut late = test.program.pool("late", 1, SMALL).into_future();
    while find().is_none() {
        tokio::time::timeout(SHORT, &mut late).await.unwrap_err();
    }
    drop(late);
    wait_for_state(&test.cluster, find().unwrap().name.as_str(), JobState::Stopped);
}

#[libactor::test]
async fn request_fails_if_earlier_messages_may_be_lost() {
    let test = PoolTest::start(1).await;
    let pool = test.program.pool("test", 1, "cpus:2").await.unwrap();
    let actor = pool.supervise(tally(0)).await.unwrap();
    let other = pool.supervise(tally(0)).await.unwrap();
    let gate = block(&actor);
    // This returns when the actor has the first message, and cannot have confirmed it.
    gate.send(()).unwrap();
    let repeated = actor.ask_retrying(Add(0), LONG);
    let sent = other.ask(Hold, LONG);
    other.ask(Add(0), LONG).await.unwrap();
    test.cluster.cut_link(ClusterHost::Owner, ClusterHost::Agent(0));
    sent.await.unwrap_err();
    drop(gate);
    test.cluster.restore_links();
    assert!(matches!(repeated.await, Err(CallError::Gap(..))));
    assert_eq!(actor.ask(Add(1), LONG).await, Ok(1));
}

#[libactor::test]
async fn stop_waits_for_the_actor_and_later_calls_report_it() {
    let test = PoolTest::start(1).await;
    let actors = test.pool(2).await.supervise_each(|_| tally(0)).await.unwrap();
    let gate = block(&actors[0]);
    gate.send(()).unwrap();
    tokio::time::timeout(SHORT, actors[0].stop()).await.unwrap_err();
    drop(gate);
    actors[0].stop().await;
    let error = actors.ask_all(Add(1), LONG).await.unwrap_err();
    assert!(matches!(error, CallError::Partial(_)) && error.may_have_been_handled(), "{error}");
    while actors[0].send(Add(1)).await.is_ok() {}
}

#[libactor::test]
async fn slow_actors_of_a_task_share_a_budget_of_bytes() {
    let test = PoolTest::start(1).await;
    let pool = test.pool(1).await;
    let actors = try_join_all((0..6).map(|_| pool.supervise(tally(0)))).await.unwrap();
    let gate = block(&actors[0]);
    gate.send(()).unwrap();
    let bulk = |actor: &ActorRef<Tally>, timeout| actor.ask(Bulk(vec![0; 15 << 20].into(), 0), timeout);
    for actor in &actors[..4] {
        // On a busy machine, the time can pass before the request has left its queue.
        while !bulk(actor, SHORT).await.unwrap_err().may_have_been_handled() {}
    }
    let replies = try_join_all(actors[4..].iter().map(|actor| bulk(actor, LONG)));
    let late = pool.supervise(tally(0)).await.unwrap();
    assert!(matches!(bulk(&late, SHORT).await, Err(CallError::NotSent(..))));
    drop(gate);
    replies.await.unwrap();
    assert_eq!(late.ask(Add(0), LONG).await, Ok(0));
}

#[libactor::test]
async fn named_actor_survives_a_cancelled_start_and_returns_after_each_stop() {
    let test = PoolTest::start(1).await;
    let pool = test.pool(1).await;
    let activate = || pool.find_or_supervise("board", tally(0));
    let mut cancelled = Box::pin(activate());
    tokio::select! {
        biased;
        _ = &mut cancelled => {}
        () = async {} => {}
    }
    let actor = activate().await.unwrap();
    drop(cancelled);
    // This request follows any stop that the cancellation has caused.
    pool.supervise(tally(0)).await.unwrap().stop().await;
    assert_eq!(actor.ask(Add(1), LONG).await, Ok(1));
    let churn = async |stops: bool| {
        for _ in 0..50 {
            let actor = activate().await.unwrap();
            if stops {
                actor.stop().await;
            }
        }
    };
    meseta_actors::join_all([true, false, true, false].map(churn)).await;
}

/// Saves its sum in another actor, which it learns only after its start.
#[message]
struct Saver(u64, Option<ActorRef<Tally>>);

#[actor]
impl Saver {
    fn save_in(&mut self, Forward(store, sum): Forward) -> Result<u64, CallError> {
        *self = Self(self.0 + sum, Some(store));
        Ok(self.0)
    }

    async fn stopped(&self) -> Result<(), CallError> {
        let Some(store) = &self.1 else { return Ok(()) };
        store.send(Add(self.0)).await
    }
}

#[libactor::test]
async fn preempted_actor_finishes_and_its_last_message_waits_for_an_absent_receiver() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::of::<Tally>().and::<Saver>()).await.unwrap();
    let pool =
        |name, resources| program.pool(name, 1, resources).with("class = 'scavenger'\nkill_grace = '10s'");
    let store = pool("store", "cpus:3;mem:32").await.unwrap().supervise(tally(0)).await.unwrap();
    let saver = pool("saver", "cpus:0.1;mem:3000").await.unwrap().supervise(Saver(0, None)).await.unwrap();
    for (job, size) in [("a", "{ cpus = 3, mem = 32 }"), ("b", "{ cpus = 0.1, mem = 3000 }")] {
        saver.tell(Forward(store.clone(), 21)).unwrap();
        submit(
            &cluster,
            &format!("name = '{job}'\ntype = 'service'\ncommand = 'sleep 90'\nresources = {size}"),
        );
        wait_for_state(&cluster, job, JobState::Running);
    }
    cluster.client().change_job(&"a".into(), JobAction::Stop).unwrap();
    assert_eq!(store.ask(Add(0), LONG).await, Ok(42));
}

#[message]
struct Hang;

/// Passes its sum on at its end.
#[message]
struct Meter(u64, libactor::Recipient<Add>);

#[actor]
impl Meter {
    fn add(&mut self, Add(number): Add) -> u64 {
        self.0 += number;
        self.0
    }

    async fn hang(&self, _: Hang) {
        std::future::pending::<()>().await;
    }

    async fn stopped(&mut self) -> Result<(), CallError> {
        self.1.ask(Add(self.0), LONG).await.map(drop)
    }
}

#[libactor::test]
async fn actor_that_hangs_costs_no_other_actor_its_state() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::of::<Meter>()).await.unwrap();
    let total = program.supervise(|| tally(0)).unwrap();
    let pool = program.pool("meters", 2, SMALL).with("kill_grace = '15s'").await.unwrap();
    let bottom = pool.supervise(Meter(1, total.recipient())).await.unwrap();
    let middle = pool.supervise(Meter(10, bottom.recipient())).await.unwrap();
    pool.supervise(Meter(100, middle.recipient())).await.unwrap();
    let hanging = pool.supervise(Meter(1000, middle.recipient())).await.unwrap();
    hanging.tell(Hang).unwrap();
    assert_fails(pool.stop().await, "the actor Meter");
    assert_eq!(total.ask(Add(0), LONG).await, Ok(111));
}

/// Creates a file at its end. The handles only determine its wave.
#[message]
struct StopMarker(std::path::PathBuf, Vec<ActorRef<StopMarker>>);

#[actor]
impl StopMarker {
    async fn hang(&self, _: Hang) {
        std::future::pending::<()>().await;
    }

    fn ping(&self, _: Hold) {}

    fn reply_later(&self, Add(seconds): Add, reply: Reply<u64>, ctx: &mut Context<Self>) {
        ctx.run(libactor::sleep(Duration::from_secs(seconds)), move |_, (), _| reply.send(seconds));
    }

    fn stopped(&self) -> std::io::Result<()> {
        std::fs::write(&self.0, "")
    }
}

async fn wait_for_file(path: &std::path::Path) {
    let appeared = async {
        while !path.exists() {
            libactor::sleep(SHORT).await;
        }
    };
    libactor::timeout(LONG, appeared).await.expect("`stopped` must run");
}

#[libactor::test]
async fn silent_task_costs_no_other_task_its_orderly_end() {
    let cluster = Cluster::start(ClusterConfig { agents: 2, ..ClusterConfig::default() }).unwrap();
    let file = cluster.work_dir().join("stopped");
    let program = cluster.program(ActorTypes::of::<StopMarker>()).await.unwrap();
    let pool =
        program.pool("test", 2, "cpus:4").with("kill_grace = '5s'").give_up_after(2 * LONG).await.unwrap();
    let actors = pool.supervise_each(|_| StopMarker(file.clone(), Vec::new())).await.unwrap();
    actors.ask_all(Hold, LONG).await.unwrap();
    cluster.suspend_agent(0).unwrap();
    cluster.drain_agent(1).unwrap();
    wait_for_file(&file).await;
}

#[libactor::test]
async fn task_without_its_owner_stops_the_actors_below_one_that_hangs() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let file = cluster.work_dir().join("lower");
    let program = cluster.program(ActorTypes::of::<StopMarker>()).await.unwrap();
    let pool = program.pool("test", 1, SMALL).with("kill_grace = '5m'").give_up_after(LONG).await.unwrap();
    let lower = pool.supervise(StopMarker(file.clone(), Vec::new())).await.unwrap();
    let upper =
        pool.supervise(StopMarker(cluster.work_dir().join("upper"), vec![lower.clone()])).await.unwrap();
    upper.ask(Hold, LONG).await.unwrap();
    upper.tell(Hang).unwrap();
    while !upper.ask(Hold, SHORT).await.unwrap_err().to_string().contains("Hang") {}
    let job = pool.job().await.unwrap();
    cluster.cut_link(ClusterHost::Owner, ClusterHost::Agent(0));
    cluster.client().change_job(&job.as_str().into(), JobAction::Stop).unwrap();
    wait_for_file(&file).await;
}

#[libactor::test]
async fn stop_of_a_pool_reports_a_failed_save() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::of::<StopMarker>()).await.unwrap();
    let pool = program.pool("test", 1, SMALL).await.unwrap();
    pool.supervise_named("x", StopMarker(cluster.work_dir().join("absent/file"), Vec::new())).await.unwrap();
    assert_fails(pool.stop().await, "the actor StopMarker 'x' has failed during its end: No such file");
}

#[libactor::test]
async fn late_reply_may_use_the_grace_period() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::of::<StopMarker>()).await.unwrap();
    let pool = program.pool("test", 1, SMALL).with("kill_grace = '2m'").await.unwrap();
    let actor = pool.supervise(StopMarker(cluster.work_dir().join("stopped"), Vec::new())).await.unwrap();
    let reply = actor.ask(Add(9), LONG);
    actor.ask(Hold, LONG).await.unwrap();
    cluster.client().change_job(&pool.job().await.unwrap().as_str().into(), JobAction::Stop).unwrap();
    assert_eq!(reply.await, Ok(9));
}
