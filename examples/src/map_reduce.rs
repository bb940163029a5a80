//! Counts the words in small files with MapReduce. One custom executor on each agent runs all tasks there, so a task costs
//! a function call instead of a container.
//!
//! ```text
//! cargo run -p meseta-examples --bin map_reduce -- 127.0.0.1:5050 README.md LICENSE
//! ```
//!
//! The executor is this program with the argument `executor`, so agents must find it at the same path. Inputs travel in the
//! `data` of tasks, and results in the `data` of status updates. For more than some kilobytes, pass the names of files instead.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeMap;
use std::error::Error;

use executor::ExecutorDriver;
use libactor::actor;
use scheduler_driver::SchedulerDriver;
use scheduler_driver::protocol::{
    ExecutorInfo, FrameworkInfo, Offer, Resources, Source, TaskId, TaskInfo, TaskState, TaskStatus,
};

/// Number of reduce tasks.
const REDUCERS: usize = 2;
/// Number of failed tasks after which the framework gives up.
const MAX_FAILURES: u32 = 10;
/// The names of the two kinds of tasks, by which the executor selects the function.
const MAP: &str = "map";
const REDUCE: &str = "reduce";

/// Returns a line for each word of a text.
fn map(text: &str) -> Vec<String> {
    text.split(|letter: char| !letter.is_alphabetic())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// Returns a line with the count of each word.
fn reduce(words: &str) -> Vec<String> {
    let mut counts = BTreeMap::<&str, u64>::new();
    for word in words.lines() {
        *counts.entry(word).or_default() += 1;
    }
    counts.iter().map(|(word, count)| format!("{word} {count}")).collect()
}

/// Divides words among the reducers, so that equal words reach the same one.
fn shuffle(words: Vec<String>) -> Vec<String> {
    let mut parts = vec![Vec::new(); REDUCERS];
    for word in words {
        parts[word.bytes().map(usize::from).sum::<usize>() % REDUCERS].push(word);
    }
    parts.iter().map(|part| part.join("\n")).collect()
}

struct WordExecutor(ExecutorDriver);

#[actor]
impl WordExecutor {
    /// Runs the whole task. A long one would need a thread, because handlers run one at a time.
    fn launch(&mut self, task: TaskInfo) {
        let input = String::from_utf8_lossy(&task.data);
        let lines = if task.name == MAP { map(&input) } else { reduce(&input) };
        // Unlike a framework message, a status update is repeated until the scheduler has it.
        let mut status = TaskStatus::new(task.task_id, TaskState::Finished, Source::Executor);
        status.data = lines.join("\n").into();
        self.0.send_status_update(status);
    }
}

struct WordCount {
    driver: SchedulerDriver,
    executor: ExecutorInfo,
    /// [`MAP`] or [`REDUCE`].
    stage: &'static str,
    /// The inputs of this stage that have no task.
    waiting: Vec<String>,
    /// The inputs of the running tasks, for another attempt.
    running: BTreeMap<TaskId, String>,
    results: Vec<String>,
    launches: u32,
    failures: u32,
}

impl WordCount {
    fn finish_stage(&mut self) {
        if self.stage == MAP {
            self.stage = REDUCE;
            self.waiting = shuffle(std::mem::take(&mut self.results));
        } else {
            self.results.sort();
            println!("{}", self.results.join("\n"));
            self.driver.stop(false);
        }
    }
}

#[actor]
impl WordCount {
    fn offer(&mut self, offer: Offer) {
        let size: Resources = "cpus:0.5;mem:32".parse().expect("the size must be valid");
        let mut free = offer.resources;
        // The executor needs its resources once on each agent.
        if !offer.executor_ids.contains(&self.executor.executor_id) {
            free -= &self.executor.resources;
        }
        let mut tasks = Vec::new();
        while free.contains(&size) {
            let Some(input) = self.waiting.pop() else { break };
            free -= &size;
            self.launches += 1;
            let id = format!("{}-{}", self.stage, self.launches);
            let mut task =
                TaskInfo::with_executor(id, offer.agent_id.clone(), size.clone(), self.executor.clone());
            task.name = self.stage.into();
            task.data = input.clone().into();
            self.running.insert(task.task_id.clone(), input);
            tasks.push(task);
        }
        self.driver.launch_tasks([offer.id], tasks);
    }

    fn update(&mut self, status: TaskStatus) {
        if !status.state.is_terminal() {
            return;
        }
        // An update can arrive twice, but its result must count once.
        let Some(input) = self.running.remove(&status.task_id) else { return };
        if status.state == TaskState::Finished {
            self.results.extend(String::from_utf8_lossy(&status.data).lines().map(str::to_owned));
        } else {
            println!("{} {} {}", status.task_id, status.state, status.message.as_deref().unwrap_or(""));
            self.waiting.push(input);
            self.failures += 1;
        }
        if self.failures == MAX_FAILURES {
            self.driver.abort();
        } else if self.waiting.is_empty() && self.running.is_empty() {
            self.finish_stage();
        }
        if !self.waiting.is_empty() {
            self.driver.revive_offers([]);
        }
    }
}

fn run_framework(masters: &str, files: &[String]) -> Result<(), Box<dyn Error>> {
    let executor = examples::this_program_as_executor("words")?;
    let waiting = files.iter().map(std::fs::read_to_string).collect::<Result<_, _>>()?;
    let scheduler = |driver| WordCount {
        driver,
        executor,
        stage: MAP,
        waiting,
        running: BTreeMap::new(),
        results: Vec::new(),
        launches: 0,
        failures: 0,
    };
    examples::run(&SchedulerDriver::with_actor(scheduler, FrameworkInfo::new("word-count"), masters)?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [word] if word == "executor" => examples::run_executor(&ExecutorDriver::with_actor(WordExecutor)?),
        [masters, files @ ..] if !files.is_empty() => run_framework(masters, files),
        _ => Err("usage: map_reduce HOST:PORT FILE...".into()),
    }
}
