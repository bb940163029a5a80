//! New versions of a service, and the check that they can read what is stored.

use super::*;

/// A version that has renamed a field.
mod renamed {
    use super::*;

    #[message]
    #[derive(Default)]
    #[serde(default)]
    pub(super) struct BankAccount {
        cents: u64,
        ballast: String,
    }

    #[actor]
    impl BankAccount {
        fn balance(&self, _: Balance) -> u64 {
            self.cents
        }
    }
}

#[libactor::test]
async fn upgrade_fails_no_call_and_a_version_that_would_lose_a_field_is_rolled_back() {
    let bank = Bank::start(2).await;
    bank.account("ada").ask(Deposit(5), LONG).await.unwrap();
    let refused =
        bank.deposit_during(bank.redeploy(ActorTypes::new().durable::<renamed::BankAccount>(), 2)).await;
    let error = refused.unwrap_err().to_string();
    assert!(
        error.contains("BankAccount 'ada': unknown field `balance`") && error.contains("rolled back"),
        "{error}"
    );
    let summary = bank.cluster.client().job_summary(&"bank".into()).unwrap();
    assert!(
        summary.version == 3 && summary.update_failure.is_some(),
        "only the scheduler rolls back: {summary:?}"
    );
    let error = bank.redeploy(ActorTypes::new().in_memory::<Meter>(), 2).await.unwrap_err().to_string();
    assert!(error.contains("no durable type of that name"), "{error}");

    let second = bank
        .deposit_during(bank.redeploy(ActorTypes::new().durable::<second::BankAccount>(), 2))
        .await
        .unwrap();
    let ada = second.actor::<second::BankAccount>("ada");
    assert_eq!(ada.ask(Deposit(1), LONG).await, Ok(6));
    assert_eq!(ada.ask(second::CountDeposits, LONG).await, Ok(1));
    let error = bank.redeploy(first_types(), 2).await.unwrap_err().to_string();
    assert!(error.contains("unknown field `deposits`"), "{error}");
    assert_eq!(ada.ask(second::CountDeposits, LONG).await, Ok(1));
}

#[libactor::test]
async fn rollback_through_the_api_that_cannot_read_the_state_fails_no_call_and_is_undone_at_once() {
    let bank = Bank::start(2).await;
    let second = bank.redeploy(ActorTypes::new().durable::<second::BankAccount>(), 2).await.unwrap();
    let ada = second.actor::<second::BankAccount>("ada");
    ada.ask(Deposit(5), LONG).await.unwrap();
    let client = bank.cluster.client();
    let job = || client.job(&"bank".into()).unwrap();
    let rollback = client.change_job(&"bank".into(), JobAction::Rollback { version: None }).unwrap();
    bank.deposit_during(async {
        while job().summary.version == rollback.version || job().summary.state != JobState::Running {
            pause().await;
        }
    })
    .await;
    assert!(job().summary.update_failure.unwrap().contains("has refused to start"));
    assert_eq!(ada.ask(Deposit(1), LONG).await, Ok(6));
    assert_eq!(ada.ask(second::CountDeposits, LONG).await, Ok(2));
}

/// Declares a version of an actor that stores its deposits in a field with this type.
macro_rules! ledger {
    ($version:ident, $deposits:ty) => {
        mod $version {
            use super::*;

            #[message]
            #[derive(Default)]
            pub(super) struct DepositLog {
                deposits: $deposits,
            }

            #[actor]
            impl DepositLog {
                fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
                    self.deposits.extend(sum.to_string().parse().into_iter().collect::<$deposits>());
                    self.deposits.len() as u64
                }
            }
        }
    };
}

ledger!(deposit_list, Vec<u64>);
ledger!(deposit_set, std::collections::BTreeSet<u64>);
ledger!(small_deposits, Vec<u8>);
ledger!(signed_deposits, Vec<i64>);

#[libactor::test]
async fn version_whose_types_would_lose_stored_values_is_rolled_back() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::new().durable::<deposit_list::DepositLog>()).await.unwrap();
    let bank = Bank { service: deploy(&program, 1).await.unwrap(), program, cluster };
    let ada = bank.service.actor::<deposit_list::DepositLog>("ada");
    ada.ask(Deposit(300), LONG).await.unwrap();
    ada.ask(Deposit(300), LONG).await.unwrap();
    for (types, problem) in [
        (ActorTypes::new().durable::<deposit_set::DepositLog>(), "`deposits` would keep only 1 of its 2"),
        (ActorTypes::new().durable::<small_deposits::DepositLog>(), "deposits[0]: invalid value"),
    ] {
        let error = bank.redeploy(types, 1).await.unwrap_err().to_string();
        assert!(error.contains(problem) && error.contains("rolled back"), "{error}");
    }
    bank.redeploy(ActorTypes::new().durable::<signed_deposits::DepositLog>(), 1).await.unwrap();
    assert_eq!(ada.ask(Deposit(1), LONG).await, Ok(3));
}

/// Declares a version of an actor that reminds itself of a bill with this field, and handles that under this name.
macro_rules! biller {
    ($version:ident, $name:literal, $(#[$attribute:meta])* $field:ident) => {
        mod $version {
            use super::*;

            #[message(name = $name)]
            #[derive(Default)]
            #[serde(default)]
            struct Bill {
                $(#[$attribute])*
                $field: u64,
            }

            #[message]
            #[derive(Default)]
            pub(super) struct Biller(u64);

            #[actor]
            impl Biller {
                fn order(&mut self, Deposit(sum): Deposit, ctx: &mut Context<Self>) -> u64 {
                    ctx.remind("bill", DAY, Bill { $field: sum });
                    self.0
                }

                fn bill(&mut self, bill: Bill) {
                    self.0 += bill.$field;
                }

                fn balance(&self, _: Balance) -> u64 {
                    self.0
                }
            }
        }
    };
}

biller!(first_bill, "Bill", sum);
biller!(renamed_field, "Bill", cents);
biller!(renamed_message, "Invoice", sum);
biller!(
    aliased_field,
    "Bill",
    #[serde(alias = "sum")]
    cents
);

#[libactor::test]
async fn version_that_would_lose_a_stored_message_or_one_of_its_fields_is_rolled_back() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(ActorTypes::new().durable::<first_bill::Biller>()).await.unwrap();
    let bank = Bank { service: deploy(&program, 1).await.unwrap(), program, cluster };
    let ada = bank.service.actor::<first_bill::Biller>("ada");
    ada.ask(Deposit(5), LONG).await.unwrap();
    for (types, problem) in [
        (
            ActorTypes::new().durable::<renamed_field::Biller>(),
            "'Bill' that waits in the store for Biller 'ada': unknown field `sum`",
        ),
        (
            ActorTypes::new().durable::<renamed_message::Biller>(),
            "'Bill' waits in the store for Biller 'ada', and this version has no handler",
        ),
    ] {
        let error = bank.redeploy(types, 1).await.unwrap_err().to_string();
        assert!(error.contains(problem) && error.contains("rolled back"), "{error}");
    }
    bank.redeploy(ActorTypes::new().durable::<aliased_field::Biller>(), 1).await.unwrap();
    bank.cluster.advance(DAY);
    while ada.ask(Balance, LONG).await != Ok(5) {
        pause().await;
    }
}

/// The message of an older version, which still posts while the new one starts.
#[message(name = "Transfer")]
struct OldTransfer {
    to: String,
    sum: u64,
    fee: u64,
}

impl libactor::Handles<OldTransfer> for BankAccount {}

#[libactor::test]
async fn post_with_a_field_that_its_handler_would_lose_is_retained() {
    #[message]
    #[derive(Default)]
    struct OldSender;

    #[actor]
    impl OldSender {
        fn tip(&mut self, Tip(key): Tip, ctx: &mut Context<Self>) {
            ctx.post::<BankAccount>(key, OldTransfer { to: "bob".to_owned(), sum: 0, fee: 1 });
        }

        fn infect(&mut self, Infect(key): Infect, ctx: &mut Context<Self>) {
            ctx.post::<Sleeper>(key, Hang);
        }
    }

    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let program = cluster.program(first_types().durable::<OldSender>()).await.unwrap();
    let bank = Bank { service: deploy(&program, 1).await.unwrap(), program, cluster };
    bank.service.actor::<OldSender>("old").send(Tip("ada".to_owned()), LONG).await.unwrap();
    let problem = "is retained: BankAccount 'ada' cannot handle 'Transfer': unknown field `fee`";
    bank.await_report(|view| view.problems.iter().any(|text| text.contains(problem))).await;
    let unlisted = bank.service.actor::<OldSender>("old").send(Infect("ada".to_owned()), LONG).await;
    assert_refused(unlisted, RefusalKind::Failed, "cannot post to Sleeper 'ada'");

    let moving = bank.program.deploy("bank", 1, SMALL).with("env.MESETA_ACTORS_POSTGRES = 'host=/missing'");
    let error = moving.await.unwrap_err().to_string();
    assert!(error.contains("unknown field `fee`") && error.contains("was rolled back"), "{error}");
    bank.stop().await;
    deploy(&bank.program, 1).await.unwrap();
    assert_eq!(bank.balance("ada").await, 0);
}

#[message]
#[derive(Default)]
struct Purse {
    balance: u64,
    ballast: String,
}

#[actor]
impl Purse {
    fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
        self.balance += sum;
        self.balance
    }

    fn balance(&self, _: Balance) -> u64 {
        self.balance
    }

    fn pay_interest(&mut self, PayInterest(sum): PayInterest, ctx: &mut Context<Self>) {
        ctx.post::<Purse>(ctx.key(), Deposit(sum));
    }
}

#[libactor::test]
async fn renamed_type_keeps_its_actors_and_serves_callers_with_both_names() {
    let bank = Bank::start(2).await;
    bank.account("ada").send(PayInterest(10), LONG).await.unwrap();
    let renamed = ActorTypes::new().durable::<Purse>();
    let error = bank.redeploy(renamed.clone(), 2).await.unwrap_err().to_string();
    assert!(error.contains(r#"`.stored_as::<NewName>("BankAccount")`"#), "{error}");
    bank.deposit_during(bank.redeploy(renamed.stored_as::<Purse>("BankAccount"), 2)).await.unwrap();
    assert_eq!(bank.service.actor::<Purse>("ada").ask(Deposit(1), LONG).await, Ok(11));
    bank.cluster.advance(DAY);
    bank.await_balance("ada", 12).await;
}

#[libactor::test]
async fn caller_follows_a_type_that_loses_its_stored_name() {
    let types = || ActorTypes::new().in_memory::<Meter>();
    let bank = Bank::start_with(ClusterConfig::default(), types().stored_as::<Meter>("Gauge"), 1).await;
    let meter = bank.service.actor::<Meter>("gate");
    assert_eq!(meter.ask(Deposit(1), LONG).await, Ok(1));
    bank.redeploy(types(), 1).await.unwrap();
    // The earlier task, which still has the count, may be handing over its shards.
    while meter.ask(Deposit(0), LONG).await != Ok(0) {
        pause().await;
    }
}

#[libactor::test]
async fn version_that_only_changes_a_variable_is_checked_too() {
    /// Stands for a variable, which the tasks of a test cannot read.
    static IS_STRICT: AtomicBool = AtomicBool::new(false);

    #[message]
    #[derive(Default)]
    struct Order(#[serde(deserialize_with = "read_unless_strict")] u64);

    fn read_unless_strict<'de, D: libactor::serde::Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
        if IS_STRICT.load(Ordering::Relaxed) {
            return Err(libactor::serde::de::Error::custom("the flag forbids it"));
        }
        libactor::serde::Deserialize::deserialize(input)
    }

    #[actor]
    impl Order {
        fn add(&mut self, Deposit(sum): Deposit) -> u64 {
            self.0 += sum;
            self.0
        }
    }

    let bank = Bank::start_with(ClusterConfig::default(), ActorTypes::new().durable::<Order>(), 1).await;
    bank.service.actor::<Order>("first").ask(Deposit(1), LONG).await.unwrap();
    IS_STRICT.store(true, Ordering::Relaxed);
    let error = bank.program.deploy("bank", 1, SMALL).with("env.STRICT = '1'").await.unwrap_err().to_string();
    assert!(error.contains("cannot read the state of Order 'first'"), "{error}");
}
