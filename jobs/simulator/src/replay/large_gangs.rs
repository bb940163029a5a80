//! Runs a job on the maximum number of nodes.

use std::time::Duration;

use api::job_file::limits::MAX_NODES;
use api::job_file::{JobFile, StepsSpec};
use jobs::core::{JobResult, Output, Requester, Submission};
use libactor::Machine;
use protocol::TaskState;
use protocol::messages::Call;

use super::{Replay, SimulatedCluster, job_name};
use crate::report::JobRun;
use crate::{RecordedJob, RecordedWorkload};

/// Visits for each end by which a full history is trimmed: 1,050 ended tasks after every 50 ends.
const TRIM_VISITS: u64 = 21;

/// The cost of a gang for each of its members.
struct MemberCost {
    steps: u64,
    /// The steps, and the visits of records.
    visits: u64,
    variable_bytes: usize,
}

/// Runs a gang on all agents. Its first member ends in a state, and the others follow in the same turn.
fn run_gang(nodes: u32, steps: Option<StepsSpec>, first_end: TaskState, expected: JobResult) -> MemberCost {
    let agents = vec!["cpus:1;mem:1024".parse().unwrap(); nodes as usize];
    let cluster = SimulatedCluster { agents, ..SimulatedCluster::default() };
    let job = RecordedJob { nodes, cpus: 1.0, mem: 32.0, team: "lab".to_owned(), ..RecordedJob::default() };
    let mut replay = Replay::new(&cluster, &RecordedWorkload::default());
    replay.settle();
    let file = JobFile { steps: steps.map(Box::new), ..job.file(&job_name(0)).unwrap() };
    let submission = Submission { spec: file.to_spec().unwrap(), ..Submission::default() };
    replay.scheduler.at(replay.now).submit(vec![submission], Requester::SCHEDULER).unwrap();
    replay.runs.push(JobRun {
        job: &job,
        submitted: Duration::ZERO,
        started: None,
        estimated: None,
        refusal: None,
    });
    let mut variable_bytes = 0;
    for _ in 0..10 {
        let mut outputs = Vec::new();
        while let Some(input) = replay.inputs.pop_front() {
            replay.scheduler.handle(replay.now, input, &mut outputs);
        }
        replay.scheduler.tick(replay.now, &mut outputs);
        for output in outputs {
            if let Output::Call(Call::Accept { operations, .. }) = &output {
                let variables = &operations[0].tasks()[0].command.as_ref().unwrap().environment.0;
                variable_bytes = variables.iter().map(|(_, value)| value.len()).sum();
            }
            replay.execute(output);
        }
    }
    assert_eq!(replay.running.len(), nodes as usize);
    assert!(variable_bytes > 0);

    replay.now = replay.now + Duration::from_secs(30);
    let mut state = first_end;
    while let Some((task_id, _)) = replay.running.pop_first() {
        replay.report(task_id, std::mem::replace(&mut state, TaskState::Finished));
    }
    replay.settle();
    let visits = replay.scheduler.visits() / u64::from(nodes);
    replay.scheduler.check();
    assert_eq!(replay.scheduler.tables().jobs[&job_name(0)].result(), Some(expected));
    MemberCost { steps: replay.scheduler.decision_steps() / u64::from(nodes), visits, variable_bytes }
}

#[test]
fn member_of_the_largest_gang_costs_no_more_than_one_of_a_small_gang() {
    let [small, large] =
        [100, MAX_NODES].map(|nodes| run_gang(nodes, None, TaskState::Finished, JobResult::Succeeded));
    assert!(large.steps <= small.steps + 1, "{} and {}", small.steps, large.steps);
    assert!(large.visits <= small.visits + TRIM_VISITS, "{} and {}", small.visits, large.visits);
    assert!(large.variable_bytes <= small.variable_bytes);
}

#[test]
fn member_of_the_largest_job_with_steps_gets_no_longer_variables_than_one_of_a_small_job() {
    let run = |nodes| run_gang(nodes, Some(StepsSpec::default()), TaskState::Finished, JobResult::Succeeded);
    let [small, large] = [100, MAX_NODES].map(run);
    assert!(large.visits <= small.visits + TRIM_VISITS, "{} and {}", small.visits, large.visits);
    assert!(large.variable_bytes <= small.variable_bytes);
}

#[test]
fn ends_in_the_turn_of_a_failed_member_do_not_visit_the_whole_gang() {
    let [small, large] = [20, 500].map(|nodes| run_gang(nodes, None, TaskState::Failed, JobResult::Failed));
    assert!(large.steps <= small.steps + 1, "{} and {}", small.steps, large.steps);
    assert!(large.visits <= small.visits + TRIM_VISITS, "{} and {}", small.visits, large.visits);
}
