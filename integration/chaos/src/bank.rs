//! One seed of `--bank`: an actor service under faults. Its clients and PostgreSQL run on the host of the first master.

use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use libactor::Random;
use nix::sys::signal::Signal;
use serde::Deserialize;

use crate::cluster::{AGENTS, LabCluster, MasterLayout};
use crate::host::{LabHost, PacketLoss};
use crate::seed::{SeedOutcome, Toolkit, cgroup_prefix};
use crate::system::{eventually, output_of, processes_where, send_signal, shell};

pub(crate) const FAULTS_PER_SEED: usize = 25;
/// The position of the host with the clients.
const CLIENT_HOST: usize = AGENTS.end;
/// The duration of a fault, in milliseconds. A task loses its shards after about nine seconds.
const FAULT_MS: Range<u64> = 500..14_000;
/// The duration of a loss of power. It exceeds the time in which the service must answer again.
const POWER_FAULT: Duration = Duration::from_secs(22);
const UPGRADE_DISTURBANCES: [BankFault; 4] =
    [BankFault::KillTask, BankFault::PowerOff, BankFault::Partition, BankFault::KillLeader];
/// The longest time between the start of an upgrade and its disturbance, in milliseconds.
const DISTURBANCE_DELAY_MS: u64 = 8_000;
const AS_NOBODY: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum BankStore {
    Masters,
    Postgres,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum BankFault {
    KillTask,
    SuspendTask,
    PowerOff,
    Partition,
    /// Between two agents, or between an agent and the clients with PostgreSQL.
    CutLink,
    Drain,
    Upgrade,
    /// An upgrade, during which one of [`UPGRADE_DISTURBANCES`] begins.
    DisturbedUpgrade,
    KillLeader,
    FreezeLeader,
    RestartPostgres,
}

/// The times of a call in the history, in nanoseconds since 1970.
#[derive(Deserialize)]
struct CallTimes {
    call: u64,
    #[serde(rename = "return")]
    ended: u64,
}

struct BankRun {
    cluster: LabCluster,
    store: BankStore,
    random: Random,
    /// The login of the member who owns the service.
    token: String,
    upgrades: u32,
    /// The times without power, in nanoseconds since 1970.
    outages: Vec<Range<u64>>,
}

fn now_nanos() -> Result<u64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_nanos().try_into()?)
}

fn beside_this_program(name: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name(name))
}

impl BankRun {
    fn client_host(&self) -> &LabHost {
        &self.cluster.hosts[CLIENT_HOST]
    }

    fn masters(&self) -> String {
        Vec::from_iter(self.cluster.masters().map(|master| self.cluster.daemons[master].address.as_str()))
            .join(",")
    }

    /// Returns a command of the member, or of the administrator before there is a member.
    fn command(&self, program: &Path) -> Result<Command> {
        let mut command = self.client_host().enter()?;
        command.env("MESETA_MASTER", self.masters()).env("MESETA_TOKEN", &self.token).arg(program);
        Ok(command)
    }

    fn meseta(&self, arguments: &[&str]) -> Result<String> {
        output_of(self.command(&self.cluster.tools.program)?.args(arguments))
    }

    fn postgres(&self, command: &str) -> Result<()> {
        let directory = self.cluster.root.join("postgres");
        let script = format!(
            "export PATH=$(echo /usr/lib/postgresql/*/bin | tr ' ' :):$PATH PGDATA='{0}/data'; cd '{0}'; {AS_NOBODY} {command}",
            directory.display()
        );
        output_of(self.client_host().enter()?.args(["sh", "-ec", &script])).map(drop)
    }

    fn start_postgres(&self) -> Result<()> {
        self.postgres(r#"pg_ctl start --wait --log=log -o "-k . -h '*'""#)
    }

    fn create_postgres(&self) -> Result<()> {
        let directory = self.cluster.root.join("postgres");
        shell(&format!("install -d -o 65534 '{0}'; echo secret >'{0}/password'", directory.display()))?;
        self.postgres("initdb --username=bank --pwfile=password --auth=scram-sha-256 --no-sync")?;
        shell(&format!(
            "echo 'host all all all scram-sha-256' >>'{}/data/pg_hba.conf'",
            directory.display()
        ))?;
        self.start_postgres()?;
        let mut command = self.command(&self.cluster.tools.program)?;
        let mut setting = command.args(["secret", "set", "database"]).stdin(Stdio::piped()).spawn()?;
        let address = format!("postgres://bank:secret@{}/postgres?sslmode=disable", self.client_host().ip());
        setting.stdin.take().context("no pipe")?.write_all(address.as_bytes())?;
        ensure!(setting.wait()?.success(), "cannot store the address of PostgreSQL");
        Ok(())
    }

    /// Returns the command that deploys a copy of the program that differs from all earlier ones in its last bytes.
    fn next_deployment(&mut self, store: BankStore) -> Result<Command> {
        self.upgrades += 1;
        let copy = self.cluster.root.join("bank-program");
        let original = beside_this_program("bank-program")?;
        shell(&format!(
            "strip -o '{1}' '{0}'; echo {2} >>'{1}'",
            original.display(),
            copy.display(),
            self.upgrades
        ))?;
        let mut command = self.command(&copy)?;
        command.arg("deploy").args((store == BankStore::Postgres).then_some("--postgres=database"));
        Ok(command)
    }

    fn deploy(&mut self, store: BankStore) -> Result<()> {
        output_of(&mut self.next_deployment(store)?).map(drop)
    }

    /// Injects a fault during an upgrade. That upgrade may fail, but then the next one must succeed.
    fn disturb_upgrade(&mut self) -> Result<()> {
        let mut deployment = self.next_deployment(self.store)?.spawn()?;
        std::thread::sleep(self.random.delay(DISTURBANCE_DELAY_MS));
        let fault = self.random.pick(&UPGRADE_DISTURBANCES).expect("there must be disturbances");
        println!("{:.3} {fault:?} during the upgrade", jiff::Timestamp::now());
        self.inject(fault)?;
        if deployment.wait()?.success() {
            return Ok(());
        }
        self.deploy(self.store)
    }

    /// Returns the process of a random task of the service.
    fn choose_task(&mut self) -> Result<u32> {
        let is_task = |process: &Path| {
            let line = std::fs::read(process.join("cmdline")).unwrap_or_default();
            line.ends_with(b"meseta-actors\0--meseta-service-task\0")
        };
        eventually(|| self.random.pick(&processes_where(is_task)?).context("no task is running"))
    }

    fn inject(&mut self, fault: BankFault) -> Result<()> {
        let duration =
            Duration::from_millis(FAULT_MS.start + self.random.below(FAULT_MS.end - FAULT_MS.start));
        let last = || std::thread::sleep(duration);
        let agent = self.random.below(AGENTS.end as u64) as usize;
        match fault {
            BankFault::KillTask => send_signal(self.choose_task()?, Signal::SIGKILL)?,
            BankFault::SuspendTask => {
                let task = self.choose_task()?;
                send_signal(task, Signal::SIGSTOP)?;
                last();
                send_signal(task, Signal::SIGCONT)?;
            }
            BankFault::PowerOff => {
                let start = now_nanos()?;
                self.cluster.power_off(agent)?;
                std::thread::sleep(POWER_FAULT);
                self.outages.push(start..now_nanos()?);
                self.cluster.power_on(agent)?;
            }
            BankFault::Partition | BankFault::CutLink => {
                let other = (agent + 1 + self.random.below(CLIENT_HOST as u64) as usize) % (CLIENT_HOST + 1);
                let other = self.cluster.hosts[other].ip();
                let loss = self.random.pick(&[PacketLoss::All, PacketLoss::Inbound, PacketLoss::Outbound]);
                match loss.filter(|_| fault == BankFault::Partition) {
                    Some(loss) => self.cluster.hosts[agent].disconnect(loss)?,
                    None => self.cluster.hosts[agent].cut_link(&other)?,
                }
                last();
                self.cluster.hosts[agent].reconnect()?;
            }
            BankFault::Drain => {
                let name = &self.cluster.hosts[agent].name;
                eventually(|| {
                    self.cluster.administer(crate::cluster::LONG_COMMAND, &["host", "drain", name])
                })?;
                last();
                eventually(|| {
                    self.cluster.administer(crate::cluster::LONG_COMMAND, &["host", "reactivate", name])
                })?;
            }
            BankFault::Upgrade => self.deploy(self.store)?,
            BankFault::DisturbedUpgrade => self.disturb_upgrade()?,
            BankFault::KillLeader | BankFault::FreezeLeader => {
                let leader = eventually(|| Ok(self.cluster.find_leader()?))?;
                let daemon = &mut self.cluster.daemons[leader];
                if fault == BankFault::KillLeader {
                    daemon.kill()?
                } else {
                    daemon.signal(Signal::SIGSTOP)?
                }
                last();
                daemon.repair()?;
                self.cluster.start(leader)?;
            }
            BankFault::RestartPostgres => {
                self.postgres("pg_ctl stop --wait --mode=immediate")?;
                std::thread::sleep(duration / 3);
                self.start_postgres()?;
            }
        }
        Ok(())
    }

    fn inject_all(&mut self, outcome: &mut SeedOutcome) -> Result<()> {
        let mut faults = BankFault::value_variants().to_vec();
        faults.retain(|fault| *fault != BankFault::RestartPostgres || self.store == BankStore::Postgres);
        for _ in 0..FAULTS_PER_SEED {
            // The next fault often meets a service that is still recovering.
            std::thread::sleep(self.random.delay(3000));
            let fault = self.random.pick(&faults).expect("there must be faults");
            println!("{:.3} {fault:?}", jiff::Timestamp::now());
            self.inject(fault).with_context(|| format!("cannot inject {fault:?}"))?;
            outcome.faults.push(format!("{fault:?}"));
        }
        Ok(())
    }

    /// Reports how long the slowest call has waited after each loss of power.
    fn measure_outages(&self, calls: &[CallTimes], outcome: &mut SeedOutcome) {
        for outage in &self.outages {
            let during = calls.iter().filter(|call| call.call < outage.end && call.ended > outage.start);
            let wait = during.map(|call| call.ended - call.call.max(outage.start)).max().unwrap_or(0);
            let bound = Duration::from_nanos(wait).as_secs() / 5 * 5 + 5;
            outcome.forms.push(format!("PowerOff: all calls are answered within {bound:2} s"));
        }
    }
}

pub(crate) fn run(
    tools: &Toolkit,
    store: BankStore,
    seed: u64,
    directory: &Path,
    outcome: &mut SeedOutcome,
) -> Result<()> {
    let mut cluster =
        LabCluster::new(&directory.join("bank"), &cgroup_prefix(directory), MasterLayout::ThreeApart, tools)?;
    cluster.found()?;
    let mut run = BankRun {
        cluster,
        store,
        random: Random::new(seed),
        token: String::new(),
        upgrades: 0,
        outages: Vec::new(),
    };
    run.token = run.meseta(&["auth", "user", "add", "alice", "--account=nobody"])?;
    run.deploy(BankStore::Masters)?;
    let history = directory.join("history.json");
    let mut command = run.command(&beside_this_program("bank-program")?)?;
    let mut clients =
        command.arg("clients").arg(&history).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    BufReader::new(clients.stdout.take().context("no pipe")?).read_line(&mut String::new())?;
    if store == BankStore::Postgres {
        // The state moves while the clients call.
        run.create_postgres()?;
        run.deploy(store)?;
    }
    let injected = run.inject_all(outcome);
    drop(clients.stdin.take());
    let verdict = clients.wait()?;
    if injected.is_err() || !verdict.success() {
        println!(
            "{}",
            run.meseta(&["status", "bank", "-o", "wide"]).unwrap_or_else(|error| error.to_string())
        );
        run.cluster.save_disks()?;
    }
    injected?;
    ensure!(verdict.success(), "a call or the audit of the bank has failed; the file 'log' has the reason");
    let calls: Vec<CallTimes> = serde_json::from_slice(&std::fs::read(&history)?)?;
    run.measure_outages(&calls, outcome);
    outcome.calls = calls.len();
    println!("{}", output_of(Command::new(beside_this_program("linearizability")?).arg(&history))?);
    for daemon in &run.cluster.daemons {
        outcome.anomalies.extend(daemon.logged_crash()?);
    }
    Ok(())
}
