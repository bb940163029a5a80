//! Carries out a scenario. Once a second, the operator and each user take the steps that are due.

mod operator;
mod user;

use std::time::Duration;

use api::job_file::JobFile;
use api::jobs::{self, ChangeRequest, JobAction, SubmitRequest};
use serde_json::json;

use crate::{Observation, RequestFailure, Scenario, Testbed};
use operator::TrialOperator;
use user::TrialUser;

const TURN: Duration = Duration::from_secs(1);
/// Time without any start of a fault after which a trial is given up.
const PATIENCE: Duration = Duration::from_secs(700);

/// The cluster of a trial, and the record of it.
struct Trial<'t> {
    cluster: &'t mut dyn Testbed,
    record: Observation,
}

impl Trial<'_> {
    fn note(&mut self, job: &str, text: String) {
        self.record.note(self.cluster.now(), job, text);
    }

    fn submit(&mut self, file: JobFile, token: String) -> Result<(), RequestFailure> {
        let request = SubmitRequest { token: Some(token), ..SubmitRequest::new(file) };
        self.cluster.post(jobs::SUBMIT, json!(request))
    }

    fn change(&mut self, job: &str, action: JobAction) -> Result<(), RequestFailure> {
        self.cluster.post(jobs::CHANGE, json!(ChangeRequest::new(job.into(), action)))?;
        self.note(job, format!("user: {} {job}", action.name()));
        Ok(())
    }

    /// Reports whether all faults so far are over, including their aftermath.
    fn is_calm(&self) -> bool {
        let now = self.cluster.now();
        !self.record.faults.iter().any(|fault| fault.affects(now, now))
    }
}

/// Runs a scenario on an empty cluster, until all faults are repaired and all users have their results.
pub fn run_trial(scenario: &Scenario, cluster: &mut dyn Testbed) -> Observation {
    let start = cluster.now();
    let mut trial = Trial { cluster, record: Observation::default() };
    trial.record.origin = trial.cluster.unix_time().saturating_sub(start);
    let mut users: Vec<_> = scenario.workload.scripts.iter().map(|script| TrialUser::new(script)).collect();
    let mut operator = TrialOperator::new(scenario);
    let mut is_last_look = false;
    while trial.cluster.now() < trial.record.faults.last().map_or(start, |fault| fault.span.from) + PATIENCE {
        trial.record.runs = trial.cluster.runs();
        operator.act(&mut trial, &mut users);
        for user in &mut users {
            user.act(&mut trial);
        }
        if users.iter().all(TrialUser::is_done) && operator.is_done() && trial.is_calm() {
            if is_last_look {
                break;
            }
            // A later fault must not change a result that a user has seen.
            is_last_look = true;
            users.iter_mut().for_each(TrialUser::look_again);
        }
        trial.cluster.wait(TURN);
    }
    trial.record.runs = trial.cluster.runs();
    trial.record.hindered_launches = trial.cluster.hindered_launches();
    users.iter().for_each(|user| user.note_open_jobs(&mut trial));
    let of_users = users.iter().filter_map(|user| user.complaint(&trial));
    trial.record.unfinished = operator.complaint(&trial).into_iter().chain(of_users).collect();
    trial.record
}
