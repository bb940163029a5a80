//! The work of the cluster during the faults: services, arrays, a schedule, a volume, and a counter in the store.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use anyhow::{Result, anyhow, ensure};
use api::job_file::JobFile;
use api::jobs::{JobState, JobSummary, SubmitRequest};
use ureq::http::{Method, StatusCode};

use crate::cluster::LabCluster;
use crate::history::{HistoryFile, Observation};
use crate::requests::PlainClient;
use crate::system::{POLL_INTERVAL, eventually, processes_where};

/// Number of tasks of each array. Each one runs for as many seconds as its index says.
const ARRAY_TASKS: u32 = 3;
/// The names of the services.
const SERVICES: [&str; 3] = ["web", "single", "database"];
/// The key of the counter in the store.
const COUNTER_PATH: &str = "/store/keys/chaos/counter";

pub(crate) struct LabWorkload {
    script: PathBuf,
    /// The file that each scheduled run creates.
    schedule_mark: PathBuf,
    /// Counts the arrays and the versions of the service `web`.
    submissions: u64,
    open_arrays: Vec<String>,
}

impl LabWorkload {
    pub(crate) fn start(cluster: &LabCluster) -> Result<Self> {
        let script = cluster.root.join("task.sh");
        std::fs::write(&script, include_str!("task.sh"))?;
        let schedule_mark = cluster.root.join("schedule-has-run");
        let mut workload = Self { script, schedule_mark, submissions: 0, open_arrays: Vec::new() };
        workload.submit(cluster, "single", "single", "type='service'\nsingle=true")?;
        workload.submit(
            cluster,
            "database",
            "database",
            "type='service'\nvolumes=[{path='data',size='5MB'}]",
        )?;
        workload.submit(cluster, "tick", "scheduled", "type='scheduled'\nschedule={interval='3s'}")?;
        workload.update_service(cluster)?;
        Ok(workload)
    }

    fn submit(&mut self, cluster: &LabCluster, name: &str, arguments: &str, lines: &str) -> Result<()> {
        self.submissions += 1;
        let command = format!("exec sh {} {arguments}", self.script.display());
        let file = format!("name='{name}'\nuser='root'\ncommand='{command}'\nresources.cpus=0.2\n{lines}");
        let token = Some(format!("submission-{}", self.submissions));
        let request = SubmitRequest { token, ..SubmitRequest::new(JobFile::parse(&file)?) };
        let body = serde_json::to_string(&request)?;
        eventually(|| {
            let address = cluster.hosts[cluster.leader()?].address();
            cluster.client.send(Method::POST, &address, api::jobs::SUBMIT, &body)?.success()
        })?;
        Ok(())
    }

    /// Starts a rolling update.
    pub(crate) fn update_service(&mut self, cluster: &LabCluster) -> Result<()> {
        let lines = "type='service'\ninstances=3\nupdate.min_healthy_time='1s'";
        self.submit(cluster, "web", &format!("web -v{}", self.submissions), lines)
    }

    /// Submits an array without retries: no fault of the cluster may let it fail.
    pub(crate) fn add_array(&mut self, cluster: &LabCluster) -> Result<()> {
        let name = format!("array-{}", self.submissions);
        self.submit(cluster, &name, "array", &format!("type='batch'\narray='0-{}%2'", ARRAY_TASKS - 1))?;
        self.open_arrays.push(name);
        Ok(())
    }

    /// Checks that all arrays have succeeded, and that the services have exactly the wanted processes.
    pub(crate) fn check_jobs(&self, cluster: &LabCluster) -> Result<()> {
        let expect = |name: &str, state: JobState| {
            let job: JobSummary = cluster.read(&format!("{}?name={name}", api::jobs::SUMMARY))?;
            ensure!(job.state == state, "{name} is {:?}: {}", job.state, job.message);
            Ok(job)
        };
        for name in &self.open_arrays {
            expect(name, JobState::Succeeded)?;
        }
        let mut wanted = 0;
        for name in SERVICES {
            let job = expect(name, JobState::Running)?;
            ensure!(
                job.healthy == job.desired,
                "{name} has {} ready instances: {}",
                job.healthy,
                job.message
            );
            wanted += job.desired;
        }
        let is_instance =
            |path: &Path| std::fs::read(path.join("cmdline")).is_ok_and(|line| line == b"sleep\x00999d\0");
        let found = processes_where(is_instance)?.len();
        ensure!(found as u64 == wanted, "the services have {found} processes instead of {wanted}");
        Ok(())
    }

    /// Waits until the cluster is whole, all work is done, and the schedule has run once more.
    pub(crate) fn settle(&mut self, cluster: &mut LabCluster) -> Result<()> {
        if self.schedule_mark.exists() {
            std::fs::remove_file(&self.schedule_mark)?;
        }
        eventually(|| {
            cluster.restart_exited()?;
            cluster.check_nodes()?;
            cluster.lift_quarantines()?;
            self.check_jobs(cluster)?;
            ensure!(self.schedule_mark.exists(), "the schedule does not run");
            Ok(())
        })?;
        for job in self.open_arrays.drain(..) {
            cluster.history.record(&Observation::Succeeded { job, tasks: ARRAY_TASKS })?;
        }
        cluster.history.record(&Observation::Settled)
    }
}

/// A thread that increments a counter in the store, through each master in turn.
pub(crate) struct CounterClient {
    must_stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

impl CounterClient {
    pub(crate) fn start(cluster: &LabCluster) -> Self {
        let must_stop = Arc::new(AtomicBool::new(false));
        let stop_request = must_stop.clone();
        let client = cluster.client.clone();
        let history = cluster.history.clone();
        let addresses = cluster.master_addresses();
        let thread = std::thread::spawn(move || {
            while !stop_request.load(Ordering::Relaxed) {
                for address in &addresses {
                    increment(&client, address, &history)?;
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            Ok(())
        });
        Self { must_stop, thread }
    }

    pub(crate) fn stop(self) -> Result<()> {
        self.must_stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the client of the store has panicked"))?
    }
}

/// Tries to increment the counter. A request that fails says nothing about the store, and is not recorded.
fn increment(client: &PlainClient, address: &str, history: &HistoryFile) -> Result<()> {
    let Ok(answer) = client.send(Method::GET, address, COUNTER_PATH, "") else { return Ok(()) };
    let old = match answer.status {
        StatusCode::OK => answer.body.parse()?,
        StatusCode::NOT_FOUND => 0,
        _ => return Ok(()),
    };
    history.record(&Observation::StoreValue { value: old })?;
    let value = old + 1;
    history.record(&Observation::StoreAttempt { value })?;
    let path = format!("{COUNTER_PATH}?version={}", answer.version.as_deref().unwrap_or("0"));
    if client
        .send(Method::PUT, address, &path, &value.to_string())
        .is_ok_and(|answer| answer.status.is_success())
    {
        history.record(&Observation::StoreValue { value })?;
    }
    Ok(())
}
