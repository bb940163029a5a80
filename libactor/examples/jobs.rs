//! A job queue whose workers may fail.
//!
//! ```text
//! cargo run -p libactor --example jobs
//! cargo run -p libactor --example jobs -- queue@127.0.0.1:40123
//! ```
//! The first command starts the queue with two workers, and prints its address. The second one adds two workers from
//! another process. Each worker fails at every tenth job. Its supervisor restarts it, and the queue gives the job to another
//! worker.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use libactor::{Context, Node, Pid, Reply, actor, message};

const JOBS: u64 = 50;
/// Time for which an idle worker waits for a job.
const SHIFT: Duration = Duration::from_secs(86_400);

/// Requests a job. The response arrives when there is one.
#[message(reply = u64)]
struct NextJob;

#[message]
struct JobDone {
    job: u64,
    result: u64,
}

struct Queue {
    jobs: VecDeque<u64>,
    idle: VecDeque<(Pid, Reply<u64>)>,
    busy: BTreeMap<Pid, u64>,
    results: BTreeMap<u64, u64>,
}

#[actor]
impl Queue {
    fn next_job(&mut self, _: NextJob, reply: Reply<u64>, ctx: &mut Context<Self>) {
        let Some(worker) = ctx.sender().cloned() else { return };
        ctx.link(&worker);
        self.idle.push_back((worker, reply));
        self.assign();
    }

    fn done(&mut self, JobDone { job, result }: JobDone, ctx: &mut Context<Self>) {
        ctx.sender().and_then(|worker| self.busy.remove(worker));
        self.results.insert(job, result);
        if self.results.len() as u64 == JOBS {
            println!("the sum is {}", self.results.values().sum::<u64>());
            ctx.stop();
        }
    }

    fn exited(&mut self, worker: Pid) {
        self.idle.retain(|(idle, _)| *idle != worker);
        if let Some(job) = self.busy.remove(&worker) {
            println!("{worker} has failed: repeating job {job}");
            self.jobs.push_back(job);
            self.assign();
        }
    }
}

impl Queue {
    fn assign(&mut self) {
        while !self.jobs.is_empty()
            && let Some((worker, reply)) = self.idle.pop_front()
            && let Some(job) = self.jobs.pop_front()
        {
            self.busy.insert(worker, job);
            reply.send(job);
        }
    }
}

struct Worker {
    queue: Pid,
    jobs: u64,
}

#[actor]
impl Worker {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.ask(&self.queue, NextJob, SHIFT, |worker, job, ctx| {
            let Ok(job) = job else { return ctx.stop() };
            worker.jobs += 1;
            assert!(worker.jobs < 10, "too tired for job {job}");
            let _ = ctx.send(&worker.queue, JobDone { job, result: job * job });
            worker.started(ctx);
        });
    }
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = Node::start().await?;
    let queue = match std::env::args().nth(1) {
        Some(queue) => queue.parse()?,
        None => {
            let (idle, busy, results) = Default::default();
            node.spawn("queue", Queue { jobs: (0..JOBS).collect(), idle, busy, results })?
        }
    };
    println!("{queue}");
    for name in ["one", "two"] {
        let queue = queue.clone();
        node.supervise(name, move || Worker { queue: queue.clone(), jobs: 0 })?;
    }
    node.ended(&queue).await;
    Ok(())
}
