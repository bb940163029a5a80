//! A later version of the example `bank`, with a further field and with a post that ends its process.

use std::time::Duration;

use meseta_actors::{ActorTypes, Error, Program};

use self::later::{Account, Deposit, Infect};

/// The types have the names of those in `bank`, because the state is stored under these.
mod later {
    use libactor::{Context, actor, message};
    use meseta_actors::ServiceContext;

    #[message]
    #[derive(Default)]
    pub(super) struct Account {
        balance: u64,
        #[serde(default)]
        deposits: u64,
    }

    #[message(reply = u64)]
    pub(super) struct Deposit(u64);

    /// Posts `Abort` and then a deposit to an account.
    #[message(reply = ())]
    pub(super) struct Infect(pub(super) String);

    #[message]
    struct Abort;

    #[actor]
    impl Account {
        fn deposit(&mut self, Deposit(sum): Deposit) -> u64 {
            self.balance += sum;
            self.deposits += 1;
            self.balance
        }

        fn infect(&mut self, Infect(key): Infect, ctx: &mut Context<Self>) {
            ctx.post::<Account>(&key, Abort);
            ctx.post::<Account>(&key, Deposit(7));
        }

        fn abort(&mut self, _: Abort) {
            std::process::exit(134);
        }
    }
}

#[libactor::main]
async fn main() -> Result<(), Error> {
    let program = Program::start(ActorTypes::new().durable::<Account>().http::<Account, Deposit>()).await?;
    let Some(victim) = std::env::args().nth(1) else {
        let fields = "env.MESETA_ACTORS_HTTP_TOKEN = 'test'\nshutdown_delay = '0s'\nupdate = { min_healthy_time = '0s' }";
        return program.deploy("bank", 2, "cpus:0.5;mem:256").with(fields).allow_plain_http().await.map(drop);
    };
    let carrier = program.connect("bank").await?.actor::<Account>("carrier");
    match carrier.ask(Infect(victim), Duration::from_secs(60)).await {
        // The post can end the task before the reply has left it.
        Ok(()) | Err(meseta_actors::ServiceError::Uncertain(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
