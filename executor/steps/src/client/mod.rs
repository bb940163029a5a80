//! Runs one step: reserves its resources at the first node, and then talks to each of its nodes.

mod input;
mod output;
mod plan;
mod session;

use api::allocation::{AllocatedNode, Allocation};
use protocol::steps::STEP_LIMIT_PREFIX;
use tokio::io::AsyncReadExt;
use tokio::task::spawn_local;

use self::plan::Plan;
use crate::core::variables::STEP_VARIABLE;
use crate::error::print_notice;
use crate::limits::{CONNECT_PATIENCE, RECORD_PATIENCE, SPARE_FILES, allow_open_files};
use crate::link::{JobKey, Link, allocation, lost, receive, send};
use crate::messages::{Grant, NodeRequest, Reservation, ReservationReply, StepEnd};
use crate::{StepError, StepRequest};

/// Runs a step in the job of this process, and returns the highest exit status of its tasks. If one failure has ended
/// the other tasks, it returns the status of that failure.
///
/// The call blocks, handles the signals of the process, and reports failed tasks on standard error. The process
/// should exit afterwards.
///
/// # Errors
/// The step cannot start, or its output cannot be written.
///
/// # Panics
/// If it is called within an asynchronous runtime.
pub fn run(request: &StepRequest) -> Result<u8, StepError> {
    let job = allocation()?;
    let key = JobKey::from_environment()?;
    // The tasks must not inherit the following change.
    let limits = request.limits.read(STEP_LIMIT_PREFIX);
    let limit = allow_open_files()?;
    crate::block_on(async {
        let mut reservation = key.connect(&job.first, CONNECT_PATIENCE).await?;
        let grant = reserve(&mut reservation, request, &job).await?;
        let running = async {
            if grant.nodes.len() as u64 + SPARE_FILES > limit {
                return Err(StepError::OpenFiles { nodes: grant.nodes.len(), limit });
            }
            let plan = Plan::new(request, &job, &grant, limits)?;
            let links = connect(&key, &grant.nodes).await?;
            session::run(&plan, links).await
        };
        let outcome = running.await;
        let end = *outcome.as_ref().unwrap_or(&StepEnd::cut_short(1));
        // If the first node is lost, so are all records. The caller still needs the status.
        let _ = tokio::time::timeout(RECORD_PATIENCE, record(reservation, end)).await;
        outcome.map(|_| end.result.status)
    })
}

/// Waits until the first node has recorded a result, because the job may end right after the step.
async fn record(mut reservation: Link, end: StepEnd) -> std::io::Result<()> {
    send(&mut reservation, &end).await?;
    reservation.read_u8().await.map(drop)
}

async fn reserve(link: &mut Link, request: &StepRequest, job: &Allocation) -> Result<Grant, StepError> {
    let failed = |cause| lost(&job.first, cause);
    let reservation = Reservation {
        shape: request.shape.clone(),
        name: request.recorded_name(),
        parent: std::env::var(STEP_VARIABLE).ok().and_then(|number| number.parse().ok()),
        pid: (job.own_node == 0).then(|| std::process::id().cast_signed()),
    };
    send(link, &NodeRequest::Reserve(reservation)).await.map_err(failed)?;
    let mut reply = receive(link).await;
    loop {
        match reply.map_err(failed)? {
            ReservationReply::Granted(grant) => return Ok(grant),
            ReservationReply::Refused(error) => return Err(StepError::Layout(error)),
            ReservationReply::Waiting if request.quiet => {}
            ReservationReply::Waiting => print_notice(
                request.caller,
                "waiting for CPUs, GPUs or memory that other steps of the job occupy",
            ),
        }
        reply = match request.start_timeout {
            Some(limit) => tokio::time::timeout(limit, receive(link)).await.map_err(|_| StepError::Busy)?,
            None => receive(link).await,
        };
    }
}

/// Connects to all nodes of the step at once.
async fn connect(key: &JobKey, nodes: &[AllocatedNode]) -> Result<Vec<Link>, StepError> {
    let mut attempts = Vec::new();
    for node in nodes {
        let key = key.clone();
        let node = node.clone();
        attempts.push(spawn_local(async move { key.connect(&node, CONNECT_PATIENCE).await }));
    }
    let mut links = Vec::new();
    for attempt in attempts {
        links.push(attempt.await.map_err(StepError::system("connect to the nodes"))??);
    }
    Ok(links)
}
