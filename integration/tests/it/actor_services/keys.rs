//! The number and the lifetime of idempotency keys.

use super::*;

/// Number of calls that are open at once.
const CALLERS: u64 = 200;

/// Deposits 1 under each key, and returns the replies in an order that depends only on the number of keys.
async fn deposit_with_keys<A: libactor::Handles<Deposit>>(actor: &ServiceActor<A>, keys: u64) -> Vec<u64> {
    let caller = async |first: u64| {
        let mut replies = Vec::new();
        for key in (first..keys).step_by(CALLERS as usize) {
            let once = actor.with_idempotency_key(&format!("order {key}"));
            replies.push(once.ask(Deposit(1), LONG).await.unwrap());
        }
        replies
    };
    join_all((0..CALLERS).map(caller)).await.concat()
}

#[libactor::test]
async fn thousands_of_keys_take_effect_once_through_a_restart() {
    let bank = Bank::start(1).await;
    let meter = bank.service.actor::<Meter>("gate");
    assert_eq!(deposit_with_keys(&meter, 2400).await, deposit_with_keys(&meter, 2400).await);
    let replies = deposit_with_keys(&bank.account("ada"), 2400).await;
    bank.stop().await;
    deploy(&bank.program, 1).await.unwrap();
    assert_eq!(deposit_with_keys(&bank.account("ada"), 2400).await, replies);
    assert_eq!(bank.account("ada").ask(Deposit(1), LONG).await, Ok(2401));
}

#[libactor::test]
#[ignore = "benchmark: needs an idle machine"]
async fn one_actor_sustains_a_thousand_keyed_requests_a_second() {
    const KEYS: u64 = 30_000;
    let bank = Bank::start(1).await;
    let start = libactor::Clock::real().now();
    deposit_with_keys(&bank.account("ada"), KEYS).await;
    let rate = KEYS as f64 / libactor::Clock::real().now().since(start).as_secs_f64();
    println!("{rate:.0} keyed requests a second");
    assert!(rate >= 1000.0);
}

#[libactor::test]
async fn key_has_the_lifetime_of_its_service_and_must_not_be_empty() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(first_types()).await.unwrap();
    let deploy = |lifetime| program.deploy("bank", 1, SMALL).key_lifetime(lifetime).into_future();
    assert!(deploy(Duration::ZERO).await.unwrap_err().to_string().contains("between one minute and 30 days"));
    let ada = deploy(DAY).await.unwrap().actor::<BankAccount>("ada");
    let empty = ada.with_idempotency_key("").ask(Deposit(1), LONG).await;
    assert_refused(empty, RefusalKind::Invalid, "must not be empty");
    let once = ada.with_idempotency_key("order 1");
    assert_eq!(once.ask(Deposit(1), LONG).await, Ok(1));
    cluster.advance(DAY / 2);
    assert_eq!(once.ask(Deposit(1), LONG).await, Ok(1));
    cluster.advance(DAY);
    // The task reads the cluster's time once a second.
    while once.ask(Deposit(1), LONG).await == Ok(1) {
        pause().await;
    }
    assert_eq!(once.ask(Deposit(1), LONG).await, Ok(2));
}
