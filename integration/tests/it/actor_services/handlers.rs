//! The dependencies, calls and reminders of handlers.

use std::time::SystemTime;

use tokio::sync::Barrier;

use super::*;

struct Fee(u64);

#[derive(Default)]
struct Teller;

#[actor]
impl Teller {
    fn quote(&self, Deposit(sum): Deposit, ctx: &mut Context<Self>) -> u64 {
        sum + ctx.dependency::<Fee>().0
    }
}

#[libactor::test]
async fn actors_get_their_dependencies_from_the_program() {
    let types = || ActorTypes::new().in_memory::<Teller>();
    let bank = Bank::start_with(ClusterConfig::default(), types(), 1).await;
    let teller = bank.service.actor::<Teller>("first");
    assert_refused(teller.ask(Deposit(10), LONG).await, RefusalKind::Failed, "Fee; add `.provide(..)`");
    // The earlier task may still be handing over its shards.
    let await_quote = async |wanted| {
        while teller.ask(Deposit(10), LONG).await != Ok(wanted) {
            pause().await;
        }
    };
    bank.redeploy(types().provide(Fee(1)), 1).await.unwrap();
    await_quote(11).await;
    bank.redeploy(types().provide_with(async || Ok::<_, String>(Fee(2))), 1).await.unwrap();
    await_quote(12).await;
    let failing = types().provide_with(async || Err::<Fee, _>("the database is away"));
    let error = bank.redeploy(failing, 1).await.unwrap_err().to_string();
    assert!(error.contains("Fee: the database is away") && error.contains("rolled back"), "{error}");
    assert_eq!(teller.ask(Deposit(10), LONG).await, Ok(12));
}

#[message]
#[derive(Default)]
struct Courier(u64);

/// Counts itself, and asks the first of these peers to do the same with the others.
#[message(reply = Result<(), String>)]
struct Forward(Vec<String>);

/// Waits at the barrier, and then asks this peer.
#[message(reply = Result<(), String>)]
struct Meet(String);

/// Lets a future of `ctx.run` ask this peer to call back, while the handler awaits something else.
#[message]
struct Dispatch(String);

#[actor]
impl Courier {
    async fn dispatch(&mut self, Dispatch(other): Dispatch, ctx: &mut Context<Self>) {
        let peer = ctx.actor::<Courier>(other);
        let back = Forward(vec![ctx.key()]);
        ctx.run(async move { peer.ask(back, LONG).await }, |_, _, _| ());
        // Several searches for a cycle fit into this time.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    async fn forward(&mut self, Forward(path): Forward, ctx: &mut Context<Self>) -> Result<(), String> {
        self.0 += 1;
        let Some((next, rest)) = path.split_first() else { return Ok(()) };
        ctx.actor::<Courier>(next)
            .ask(Forward(rest.to_vec()), DAY)
            .await
            .map_err(|error| error.to_string())?
    }

    async fn meet(&mut self, Meet(other): Meet, ctx: &mut Context<Self>) -> Result<(), String> {
        ctx.dependency::<Barrier>().wait().await;
        self.forward(Forward(vec![other]), ctx).await
    }

    fn count(&self, _: Balance) -> u64 {
        self.0
    }
}

#[libactor::test]
async fn cycle_of_calls_fails_at_once_and_names_its_actors() {
    let types = ActorTypes::new().durable::<Courier>().provide(Barrier::new(2));
    let bank = Bank::start_with(ClusterConfig { agents: 2, ..ClusterConfig::default() }, types, 2).await;
    bank.await_report(|view| has_even_shards(view, 2)).await;
    let peer = |key| bank.service.actor::<Courier>(key);
    let path = Forward(["b", "c", "a"].map(str::to_owned).into());
    let error = peer("a").ask(path, LONG).await.unwrap().unwrap_err();
    assert!(error.contains("Courier 'a' -> Courier 'b' -> Courier 'c' -> Courier 'a'"), "{error}");
    assert_eq!(peer("a").ask(Balance, LONG).await, Ok(1), "the refused call has no effect");

    let meet = async |one, other: &str| peer(one).ask(Meet(other.to_owned()), LONG).await.unwrap();
    let (first, second) = tokio::join!(meet("x", "y"), meet("y", "x"));
    let error = first.and(second).unwrap_err();
    assert!(error.contains("Courier 'x' -> Courier 'y'"), "{error}");
}

#[libactor::test]
async fn call_of_a_background_future_is_no_part_of_a_cycle() {
    let types = ActorTypes::new().durable::<Courier>();
    let bank = Bank::start_with(ClusterConfig::default(), types, 1).await;
    let peer = |key| bank.service.actor::<Courier>(key);
    peer("a").send(Dispatch("b".to_owned()), LONG).await.unwrap();
    while peer("b").ask(Balance, LONG).await != Ok(1) {
        pause().await;
    }
    assert_eq!(peer("a").ask(Balance, LONG).await, Ok(1), "the call back must have run");
}

#[message]
#[derive(Default)]
struct Bell(u64);

#[message]
struct Ring;

#[message(reply = Option<SystemTime>)]
struct NextRing;

#[actor]
impl Bell {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.remind("hourly", Duration::from_hours(1), Ring);
    }

    fn ring(&mut self, _: Ring) {
        self.0 += 1;
    }

    fn next_ring(&self, _: NextRing, ctx: &mut Context<Self>) -> Option<SystemTime> {
        ctx.reminder("hourly")
    }

    fn count(&self, _: Balance) -> u64 {
        self.0
    }
}

#[libactor::test]
async fn reminder_of_started_is_due_although_its_actor_starts_again() {
    let bank = Bank::start_with(ClusterConfig::default(), ActorTypes::new().durable::<Bell>(), 1).await;
    let bell = bank.service.actor::<Bell>("tower");
    let active = |view: &ActorView| view.list.as_ref().map(|list| list.total);
    // The turn that sets a reminder knows its time only roughly, because the commit decides it.
    assert!(bell.ask(NextRing, LONG).await.unwrap().is_some());
    let due = bell.ask(NextRing, LONG).await.unwrap();
    bank.await_report(|view| active(view) == Some(1)).await;
    bank.cluster.advance(Duration::from_mins(40));
    // The sweep of the first call's receipt is due by now, and counts as a use of the actor. Only the reminder remains.
    while bank.stored_keys().iter().filter(|key| key.starts_with("m/")).count() > 1 {
        pause().await;
    }
    bank.cluster.advance(Duration::from_mins(6));
    bank.await_report(|view| active(view) == Some(0)).await;
    assert_eq!(bell.ask(NextRing, LONG).await, Ok(due));
    bank.cluster.advance(Duration::from_mins(15));
    while bell.ask(Balance, LONG).await != Ok(1) {
        pause().await;
    }
}
