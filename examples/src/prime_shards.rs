//! A complete framework. It counts primes in shards, and survives the loss of its scheduler, of the leader and of hosts.
//!
//! ```text
//! cargo run -p meseta-examples --bin prime_shards -- 127.0.0.1:5050 8
//! ```
//!
//! Run the same command a second time to have a standby. Each shard keeps its progress in a volume, and continues there if
//! its task fails.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::time::Duration;

use executor::ExecutorDriver;
use libactor::{Context, actor, message};
use scheduler_driver::events::AgentLost;
use scheduler_driver::protocol::messages::ReconcileTask;
use scheduler_driver::protocol::{
    FrameworkInfo, Offer, Resources, Source, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{MasterAddressError, Saved, SchedulerDriver, Status, TaskRequest};
use serde::{Deserialize, Serialize};

const SHARD_SIZE: u64 = 100_000;
const BLOCK_SIZE: u64 = 10_000;
/// Time in which the hosts offer the last volumes, so that the scheduler can destroy them before it stops.
const CLEANUP_TIME: Duration = Duration::from_secs(3);

/// The executor, which counts the primes of one shard.
struct ShardCounter(ExecutorDriver);

/// The next number of a task, and the primes before it.
#[message]
struct Progress {
    task: TaskId,
    next: u64,
    primes: u64,
}

#[actor]
impl ShardCounter {
    fn launch(&mut self, task: TaskInfo, ctx: &mut Context<Self>) {
        let saved = fs::read(self.0.sandbox().join("data/progress")).unwrap_or_default();
        let first = serde_json::from_slice(&task.data).expect("the scheduler must send the first number");
        let (next, primes) = serde_json::from_slice(&saved).unwrap_or((first, 0));
        self.0.report(&task.task_id, TaskState::Running);
        ctx.tell_after(Duration::ZERO, Progress { task: task.task_id, next, primes });
    }

    /// Counts one block. Between two blocks, the driver can shut the executor down.
    fn count(&mut self, Progress { task, next, primes }: Progress, ctx: &mut Context<Self>) {
        let is_prime =
            |number: &u64| *number > 1 && (2..=number.isqrt()).all(|factor| !number.is_multiple_of(factor));
        let end = next + BLOCK_SIZE;
        let primes = primes + (next..end).filter(is_prime).count() as u64;
        if end.is_multiple_of(SHARD_SIZE) {
            let status = TaskStatus::new(task, TaskState::Finished, Source::Executor);
            self.0.send_status_update(TaskStatus { data: primes.to_string().into(), ..status });
            self.0.stop();
        } else {
            let file = self.0.sandbox().join("data/progress");
            fs::write(file, format!("[{end}, {primes}]")).expect("the volume must be writable");
            ctx.tell_after(Duration::ZERO, Progress { task, next: end, primes });
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Shard {
    attempts: u32,
    task: Option<TaskId>,
    /// Named after the task that has created it.
    volume: Option<String>,
    primes: Option<u64>,
}

#[message]
struct Finish;

/// The scheduler. Its state has the shards by their first numbers.
struct Coordinator {
    driver: SchedulerDriver,
    shards: Saved<BTreeMap<u64, Shard>>,
}

#[actor]
impl Coordinator {
    fn started(&mut self, ctx: &mut Context<Self>) {
        let inherited = self.shards.values().filter_map(|shard| shard.task.clone());
        self.driver
            .reconcile_tasks(inherited.map(|task_id| ReconcileTask { task_id, agent_id: None }).collect());
        self.forget_idle_volumes();
        self.finish_if_complete(ctx);
    }

    fn host_lost(&mut self, _: AgentLost) {
        self.forget_idle_volumes();
    }

    async fn offer(&mut self, offer: Offer) {
        let Ok(executor) = self.driver.own_executor("counter").await else { return };
        let size: Resources = "cpus:0.5;mem:32".parse().expect("the size must be valid");
        let task_id = |first: &u64, shard: &Shard| TaskId::from(format!("shard-{first}-{}", shard.attempts));
        let waiting = self.shards.iter().filter(|(_, shard)| shard.task.is_none() && shard.primes.is_none());
        let requests = waiting.map(|(first, shard)| {
            let task = TaskRequest::with_executor(task_id(first, shard), size.clone(), executor.clone());
            let task = task.data(first.to_string());
            match &shard.volume {
                Some(volume) => task.existing_volume(volume),
                None => task.new_volume(task_id(first, shard).as_str(), "data", 16),
            }
        });
        let mut plan = self.driver.fit([offer], requests);
        plan.destroy_volumes(|id| self.shards.values().all(|shard| shard.volume.as_deref() != Some(id)));
        for (first, shard) in self.shards.iter_mut() {
            if plan.has(&task_id(first, shard)) {
                shard.task = Some(task_id(first, shard));
                shard.attempts += 1;
            }
        }
        // A successor must know of every task that may run.
        self.shards.save().await;
        self.driver.launch(plan);
    }

    async fn update(&mut self, status: TaskStatus, ctx: &mut Context<Self>) {
        let is_current = |shard: &&mut Shard| shard.task.as_ref() == Some(&status.task_id);
        let Some(shard) = self.shards.values_mut().find(is_current) else { return };
        match status.state {
            TaskState::Running => _ = shard.volume.get_or_insert(status.task_id.to_string()),
            TaskState::Finished => shard.primes = serde_json::from_slice(&status.data).ok(),
            // The host may never return, so the shard begins again elsewhere.
            TaskState::Lost => shard.volume = None,
            // The task is invalid or not permitted, so another attempt would fail too.
            TaskState::Error => _ = self.driver.abort(),
            _ => {}
        }
        if status.state.is_terminal() {
            println!("{} {} {}", status.task_id, status.state, status.message.unwrap_or_default());
            shard.task = None;
            shard.volume.take_if(|_| shard.primes.is_some());
            self.driver.revive_offers([]);
        }
        // The driver acknowledges the update after this, so no result is lost.
        self.shards.save().await;
        self.finish_if_complete(ctx);
    }

    fn finish(&mut self, _: Finish) {
        println!("{} primes", self.shards.values().filter_map(|shard| shard.primes).sum::<u64>());
        self.driver.stop(false);
    }
}

impl Coordinator {
    /// Lets the waiting shards begin again, because their hosts may be gone.
    fn forget_idle_volumes(&mut self) {
        self.shards.values_mut().filter(|shard| shard.task.is_none()).for_each(|shard| shard.volume = None);
    }

    fn finish_if_complete(&self, ctx: &mut Context<Self>) {
        if self.shards.values().all(|shard| shard.primes.is_some()) {
            ctx.tell_after(CLEANUP_TIME, Finish);
        }
    }
}

fn scheduler(masters: &str, shard_count: u64) -> Result<SchedulerDriver, MasterAddressError> {
    let mut framework = FrameworkInfo::new("prime-shards");
    // Only a role can have volumes.
    framework.roles = ["primes".into()].into();
    let resume = move |driver, mut shards: Saved<BTreeMap<u64, Shard>>| {
        shards.retain(|first, _| first / SHARD_SIZE < shard_count);
        for index in 0..shard_count {
            shards.entry(index * SHARD_SIZE).or_default();
        }
        Coordinator { driver, shards }
    };
    SchedulerDriver::with_state(resume, framework, masters)
}

fn main() -> Result<(), Box<dyn Error>> {
    ExecutorDriver::run_if_requested(ShardCounter);
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [masters, shard_count] = &arguments[..] else {
        return Err("usage: prime_shards HOST:PORT SHARDS".into());
    };
    let driver = scheduler(masters, shard_count.parse()?)?;
    match (driver.run(), driver.abort_reason()) {
        (Status::Stopped, None) => Ok(()),
        (_, Some(reason)) => Err(reason.to_string().into()),
        (_, None) => Err("a task was refused".into()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};

    use executor::ExecutorSubscriber;
    use integration::{Cluster, ClusterConfig};
    use scheduler_driver::{AbortReason, StateStore, Status};

    use super::*;

    /// Waits until the saved shards meet a condition, and returns them.
    async fn saved(store: &StateStore, is_ready: impl Fn(&[Shard]) -> bool) -> Vec<Shard> {
        const KEY: &str = "frameworks/prime-shards/state";
        loop {
            let Ok(page) = store.list(KEY).await else { continue };
            let stored = page.entries.first().map(|entry| serde_json::from_slice(&entry.value).unwrap());
            let shards = Vec::from_iter(BTreeMap::<u64, Shard>::into_values(stored.unwrap_or_default()));
            if is_ready(&shards) {
                return shards;
            }
            store.watch(KEY, page.revision).await.ok();
        }
    }

    #[libactor::test]
    async fn count_survives_the_scheduler_the_leader_and_a_host() {
        // No shard may end before the faults.
        static FAULTS: OnceLock<()> = OnceLock::new();
        let counter = |driver| {
            FAULTS.wait();
            ShardCounter(driver)
        };
        let cluster = Cluster::start(ClusterConfig {
            masters: 3,
            agents: 3,
            resources: "cpus:1;mem:1024;disk:1024".parse().unwrap(),
            executors: Arc::new(move |_| Some(ExecutorSubscriber::actor(counter))),
            ..ClusterConfig::default()
        })
        .unwrap();
        let store = StateStore::connect(&cluster.masters(), None).await.unwrap();
        let first = scheduler(&cluster.masters(), 10).unwrap();
        first.start();
        saved(&store, |shards| shards.iter().filter(|shard| shard.task.is_some()).count() == 3).await;
        let standby = scheduler(&cluster.masters(), 10).unwrap();
        standby.start();

        cluster.isolate_scheduler(&first);
        cluster.stop_agent(0).unwrap();
        cluster.stop_leader().unwrap();
        FAULTS.set(()).unwrap();

        assert_eq!(standby.ended().await, Status::Stopped, "{:?}", standby.error());
        let shards = saved(&store, |_| true).await;
        assert_eq!(shards.iter().map(|shard| shard.primes.unwrap()).sum::<u64>(), 78_498);
        cluster.restore_links();
        assert_eq!(first.ended().await, Status::Aborted);
        assert!(matches!(first.abort_reason(), Some(AbortReason::Replaced | AbortReason::Removed)));
    }
}
