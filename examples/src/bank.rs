//! A bank whose accounts are durable actors. `docs/tutorials/bank.md` explains this program.
//!
//! ```sh
//! meseta local start
//! cargo run -p meseta-examples --bin bank
//! cargo run -p meseta-examples --bin bank -- ada deposits 100
//! ```
#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use libactor::{Context, actor, message};
use meseta_actors::{ActorTypes, Program, ServiceContext};

const TIMEOUT: Duration = Duration::from_secs(60);

#[message]
#[derive(Default)]
struct Account {
    balance: u64,
}

#[message(reply = u64)]
struct Deposit(u64);

#[message(reply = Result<u64, String>)]
struct Transfer {
    to: String,
    sum: u64,
}

#[actor]
impl Account {
    fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
        self.balance += sum;
        self.balance
    }

    fn transfer(&mut self, Transfer { to, sum }: Transfer, ctx: &mut Context<Self>) -> Result<u64, String> {
        self.balance = self.balance.checked_sub(sum).ok_or("the balance is too low")?;
        ctx.post::<Account>(to, Deposit(sum));
        Ok(self.balance)
    }
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let program = Program::start(ActorTypes::new().durable::<Account>()).await?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, verb, rest @ ..] = &arguments[..] else {
        program.deploy("bank", 3, "cpus:0.5;mem:256").await?;
        println!("the bank is open");
        return Ok(());
    };
    let account = program.connect("bank").await?.actor::<Account>(name);
    let balance = match (verb.as_str(), rest) {
        ("balance", []) => account.ask(Deposit(0), TIMEOUT).await?,
        ("deposits", [sum]) => account.ask(Deposit(sum.parse()?), TIMEOUT).await?,
        ("pays", [to, sum]) => account.ask(Transfer { to: to.clone(), sum: sum.parse()? }, TIMEOUT).await??,
        _ => return Err("usage: bank [NAME balance | NAME deposits SUM | NAME pays NAME SUM]".into()),
    };
    println!("{name} has {balance}");
    Ok(())
}

#[libactor::test]
async fn money_survives_a_lost_host() -> Result<(), Box<dyn std::error::Error>> {
    let cluster =
        integration::Cluster::start(integration::ClusterConfig { agents: 3, ..Default::default() })?;
    let program = cluster.program(ActorTypes::new().durable::<Account>()).await?;
    let ada = program.deploy("bank", 3, "cpus:0.5;mem:256").await?.actor::<Account>("ada");
    ada.ask(Deposit(100), TIMEOUT).await?;
    cluster.stop_agent(0)?;
    assert_eq!(ada.ask(Transfer { to: "bob".into(), sum: 30 }, TIMEOUT).await?, Ok(70));
    Ok(())
}
