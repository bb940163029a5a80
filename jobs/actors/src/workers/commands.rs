//! The commands of a script and the events that it receives, as JSON in frames of the kind `MESSAGE`.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::frame::{ScriptOutput, WorkerFrame, kind};
use super::values::CopyFailure;

/// A number that the script has chosen for a worker. It is never used again.
pub(super) type WorkerId = i64;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ScriptCommand {
    OpenPool(PoolOrder),
    /// Stops the job of a pool. The response is [`ScriptEvent::PoolClosed`].
    ClosePool {
        pool: u64,
    },
    AddWorker {
        pool: u64,
        worker: WorkerId,
        /// Present in a pool whose tasks start together.
        rank: Option<u32>,
    },
    /// Releases the task of a worker, or its place in the queue.
    CloseWorker {
        pool: u64,
        worker: WorkerId,
    },
    Copy(CopyOrder),
    /// Ends this process. Without this command, the end of the socket means that the script has died.
    Quit {},
}

/// Submits the job of a pool, with the workers that the script has added by then.
#[derive(Debug, Deserialize)]
pub(super) struct PoolOrder {
    pub(super) pool: u64,
    pub(super) name: String,
    /// Fields of a job file, in JSON.
    pub(super) fields: String,
    pub(super) lease_ms: u64,
    pub(super) require_fit: bool,
    /// The number of tasks, if they must start together.
    pub(super) nodes: Option<u32>,
    /// Number of workers in each task.
    pub(super) processes: u32,
}

/// Copies the file of a value. The response is [`ScriptEvent::Copied`].
#[derive(Debug, Deserialize)]
pub(super) struct CopyOrder {
    pub(super) copy: u64,
    /// Absent for the script itself.
    pub(super) source: Option<WorkerId>,
    pub(super) source_name: String,
    /// Absent for the script itself.
    pub(super) target: Option<WorkerId>,
    pub(super) target_name: String,
    pub(super) bytes: u64,
}

/// The kinds of loss that a script treats differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LossCause {
    /// The masters have refused the job.
    Rejection,
    Failure,
    /// The cluster has wanted the resources back.
    Eviction,
    TimeLimit,
    LostHost,
    /// Another task that had started together with this one has ended.
    OtherRank,
}

/// The end of a worker that its script has not requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct WorkerLoss {
    pub(crate) cause: LossCause,
    /// The end of a sentence whose subject is the worker.
    pub(crate) event: String,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ScriptEvent {
    /// The scheduler has launched a task for a worker. Without an origin, that has failed, and the worker waits again.
    Placed {
        worker: WorkerId,
        origin: Option<String>,
    },
    /// The connection to a worker works, or has ended. No frame is lost in between.
    Connection {
        worker: WorkerId,
        is_open: bool,
        /// The receiver of direct calls to this worker.
        relay: String,
        #[serde(skip)]
        place: RelayPlace,
    },
    Lost {
        worker: WorkerId,
        loss: WorkerLoss,
    },
    /// The scheduler's reason why the workers without a task wait.
    Waiting {
        pool: u64,
        reason: Option<String>,
    },
    /// The job takes no further workers.
    PoolEnded {
        pool: u64,
    },
    /// The job has ended and its output is complete, or that takes too long.
    PoolClosed {
        pool: u64,
    },
    Copied {
        copy: u64,
        failure: Option<CopyFailure>,
    },
}

/// The process of a task that runs a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RelayPlace {
    pub(super) address: SocketAddr,
    /// The number of the task's run.
    pub(super) run: u64,
    /// The position of the worker in its task.
    pub(super) process: u32,
}

impl ScriptOutput {
    pub(super) async fn report(&self, event: &ScriptEvent) {
        let body = serde_json::to_vec(event).expect("an event must be valid JSON").into();
        self.send(WorkerFrame { kind: kind::MESSAGE, number: 0, body }).await;
    }
}
