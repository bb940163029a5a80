//! The actor service of `cargo xtask chaos --bank`, with its clients. It also measures the speed of a service.
#![allow(clippy::print_stdout, reason = "this program reports its results")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use libactor::{Clock, Context, Random, actor, join_all, message, sleep, try_join_all};
use meseta_actors::{ActorService, ActorTypes, Program, ServiceContext, ServiceError};
use serde::Serialize;

const SERVICE: &str = "bank";
const ACCOUNTS: u64 = 12;
/// No fault may outlast the calls with this timeout.
const PATIENT: Duration = Duration::from_secs(150);
/// The calls with this timeout leave results that are unknown.
const IMPATIENT: Duration = Duration::from_secs(4);
/// Number of calls that a measurement keeps open.
const CONCURRENCY: u64 = 512;

#[derive(Debug, Parser)]
#[command(rename_all = "snake_case")]
enum BankCommand {
    /// Deploy or upgrade the service.
    Deploy {
        /// The secret with the address of PostgreSQL.
        #[arg(long)]
        postgres: Option<String>,
        #[arg(long, default_value_t = 3)]
        tasks: u32,
    },
    /// Make calls until the standard input ends. Then check the transfers, and write the history of the counters.
    Clients { history: PathBuf },
    /// Measure the rate of calls.
    Measure {
        #[arg(long)]
        in_memory: bool,
        #[arg(long, default_value_t = 1000)]
        actors: u64,
        #[arg(long, default_value_t = 100_000)]
        calls: u64,
    },
}

/// Increments the count, and returns it.
#[message(reply = u64)]
struct Increment;

#[message(reply = u64)]
struct Get;

/// Moves one unit to another account, at once or with a reminder. Returns the count.
#[message(reply = u64)]
struct MoveUnit {
    id: u64,
    to: String,
    is_delayed: bool,
}

#[message]
struct ReleaseUnit {
    id: u64,
    to: String,
}

#[message]
struct CreditUnit(u64);

#[message(reply = AuditedAccount)]
struct Audit;

#[message]
#[derive(Clone, Default)]
struct AuditedAccount {
    count: u64,
    balance: i64,
    sent: Vec<u64>,
    received: Vec<u64>,
}

#[actor]
impl AuditedAccount {
    fn add(&mut self, _: Increment) -> u64 {
        self.count += 1;
        self.count
    }

    fn get(&self, _: Get) -> u64 {
        self.count
    }

    fn transfer(&mut self, MoveUnit { id, to, is_delayed }: MoveUnit, ctx: &mut Context<Self>) -> u64 {
        self.balance -= 1;
        self.sent.push(id);
        if is_delayed {
            ctx.remind(&id.to_string(), Duration::from_millis(id % 3000), ReleaseUnit { id, to });
        } else {
            self.release(ReleaseUnit { id, to }, ctx);
        }
        self.count
    }

    fn release(&mut self, ReleaseUnit { id, to }: ReleaseUnit, ctx: &mut Context<Self>) {
        ctx.post::<Self>(to, CreditUnit(id));
    }

    fn deposit(&mut self, CreditUnit(id): CreditUnit) {
        self.balance += 1;
        self.received.push(id);
    }

    fn audit(&self, _: Audit) -> Self {
        self.clone()
    }
}

#[derive(Default)]
struct CallMeter(u64);

#[actor]
impl CallMeter {
    fn add(&mut self, _: Increment) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// A call, in the format of `integration/linearizability`. Its times are nanoseconds since 1970.
#[derive(Serialize)]
struct RecordedCall {
    actor: String,
    adds: bool,
    call: u64,
    #[serde(rename = "return")]
    ended: u64,
    /// Absent if the result is unknown.
    count: Option<u64>,
    #[serde(skip)]
    transfer: Option<u64>,
}

/// Returns the calls that may have taken effect.
async fn make_calls(bank: &ActorService, client: u64, is_over: &AtomicBool) -> Result<Vec<RecordedCall>> {
    let clock = Clock::real();
    let mut random = Random::new(client);
    let timeout = if client == 0 { IMPATIENT } else { PATIENT };
    let mut history = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let actor = random.below(ACCOUNTS).to_string();
        let account = bank.actor::<AuditedAccount>(&actor);
        let kind = random.below(3);
        let transfer = (kind == 2).then(|| random.next_u64());
        let call = clock.now().as_nanos();
        let result = match transfer {
            Some(id) => {
                let to = random.below(ACCOUNTS).to_string();
                account.ask(MoveUnit { id, to, is_delayed: random.chance(300) }, timeout).await
            }
            None if kind == 0 => account.ask(Increment, timeout).await,
            None => account.ask(Get, timeout).await,
        };
        let ended = clock.now().as_nanos();
        match result {
            Err(ServiceError::Unavailable(_)) if timeout == IMPATIENT => {}
            Err(error) if timeout == PATIENT || !matches!(error, ServiceError::Uncertain(_)) => {
                return Err(error.into());
            }
            result => history.push(RecordedCall {
                actor,
                adds: kind == 0,
                call,
                ended,
                count: result.ok(),
                transfer,
            }),
        }
        sleep(random.delay(300)).await;
    }
    Ok(history)
}

fn check_transfers(history: &[RecordedCall], accounts: &[AuditedAccount]) -> Result<()> {
    let sorted = |list: fn(&AuditedAccount) -> &Vec<u64>| {
        let mut ids: Vec<u64> = accounts.iter().flat_map(list).copied().collect();
        ids.sort_unstable();
        ids
    };
    let sent = sorted(|account| &account.sent);
    let received = sorted(|account| &account.received);
    ensure!(sent == received, "{} transfers were sent, and {} received", sent.len(), received.len());
    ensure!(accounts.iter().map(|account| account.balance).sum::<i64>() == 0, "the sum has changed");
    ensure!(sent.windows(2).all(|pair| pair[0] != pair[1]), "a transfer was made twice");
    let made: BTreeMap<u64, bool> =
        history.iter().filter_map(|call| Some((call.transfer?, call.count.is_some()))).collect();
    ensure!(
        sent.iter().all(|id| made.contains_key(id)),
        "a transfer has taken effect although its error denies that"
    );
    let is_kept = |(id, is_acknowledged): (&u64, &bool)| !is_acknowledged || sent.binary_search(id).is_ok();
    ensure!(made.iter().all(is_kept), "an acknowledged transfer is lost");
    Ok(())
}

async fn run_clients(bank: &ActorService, path: &Path) -> Result<()> {
    static IS_OVER: AtomicBool = AtomicBool::new(false);
    std::thread::spawn(|| {
        std::io::stdin().lines().for_each(drop);
        IS_OVER.store(true, Ordering::Relaxed);
    });
    println!("connected");
    let history = try_join_all((0..4).map(|client| make_calls(bank, client, &IS_OVER))).await?;
    let mut history: Vec<RecordedCall> = history.into_iter().flatten().collect();
    // These reads show whether the last faults have lost an increment.
    for actor in (0..ACCOUNTS).map(|key| key.to_string()) {
        let call = Clock::real().now().as_nanos();
        let count = Some(bank.actor::<AuditedAccount>(&actor).ask(Get, PATIENT).await?);
        let ended = Clock::real().now().as_nanos();
        history.push(RecordedCall { actor, adds: false, call, ended, count, transfer: None });
    }
    std::fs::write(path, serde_json::to_vec(&history)?)?;
    // The last reminders and deposits are still on their way.
    for seconds_left in (0..60).rev() {
        let audits = (0..ACCOUNTS)
            .map(async |key| bank.actor::<AuditedAccount>(key.to_string()).ask(Audit, PATIENT).await);
        match check_transfers(&history, &try_join_all(audits).await?) {
            Err(_) if seconds_left > 0 => sleep(Duration::from_secs(1)).await,
            verdict => return verdict,
        }
    }
    unreachable!("the last round must return")
}

async fn measure(bank: &ActorService, in_memory: bool, actors: u64, calls: u64) -> Result<()> {
    let clock = Clock::real();
    let start = clock.now();
    let next = AtomicU64::new(0);
    let caller = async |_| -> Result<()> {
        while let Some(number) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|number| *number < calls) {
            let key = format!("measured-{}", number % actors);
            if in_memory {
                bank.actor::<CallMeter>(key).ask(Increment, PATIENT).await?;
            } else {
                bank.actor::<AuditedAccount>(key).ask(Increment, PATIENT).await?;
            }
        }
        Ok(())
    };
    join_all((0..CONCURRENCY).map(caller)).await.into_iter().collect::<Result<()>>()?;
    println!("{:.0} calls per second", calls as f64 / clock.now().since(start).as_secs_f64());
    Ok(())
}

#[libactor::main]
async fn main() -> Result<()> {
    let program =
        Program::start(ActorTypes::new().durable::<AuditedAccount>().in_memory::<CallMeter>()).await?;
    match BankCommand::parse() {
        BankCommand::Deploy { postgres, tasks } => {
            let mut deployment =
                program.deploy(SERVICE, tasks, "cpus:1;mem:512").with("constraints = ['hostname GROUP_BY']");
            if let Some(secret) = postgres {
                deployment = deployment.postgres(&secret);
            }
            Ok(deployment.await.map(drop)?)
        }
        BankCommand::Clients { history } => run_clients(&program.connect(SERVICE).await?, &history).await,
        BankCommand::Measure { in_memory, actors, calls } => {
            measure(&program.connect(SERVICE).await?, in_memory, actors, calls).await
        }
    }
}
