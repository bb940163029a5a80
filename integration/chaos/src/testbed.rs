//! A real cluster for the [`comparison`], with the checks that only real processes need.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::jobs::{AgentNotices, ChangeRequest, JobAction, JobDetails, JobState};
use comparison::{
    Anomaly, HostNumber, Intervention, JobFeature, Observation, ProgramRun, RequestFailure, ResultFile,
    Scenario, Testbed, chosen_attempts, recorded_results,
};
use libactor::Random;
use programs::{RunRecorder, read_results};
use serde_json::{Value, json};
use ureq::http::Method;

use crate::cluster::{AGENTS, LONG_COMMAND, LabCluster, SHORT_COMMAND, position};
use crate::counter::StoreCounter;
use crate::faults::{FaultFamily, FaultForm, FaultInjector};
use crate::system::{eventually, remove_directory};

pub(crate) struct RealTestbed {
    pub(crate) cluster: LabCluster,
    pub(crate) injector: FaultInjector,
    pub(crate) counter: StoreCounter,
    recorder: RunRecorder,
    /// The times at which hosts have lost their disks, and with them the results of their tasks.
    erased_at: BTreeMap<String, Duration>,
    /// The hosts whose agents have had a full disk, and may have removed sandboxes to make room.
    filled: BTreeSet<String>,
    /// The first violation of each of the testbed's own rules.
    breaches: BTreeMap<&'static str, String>,
    /// Lines for the story, by their times.
    notes: RefCell<BTreeMap<Duration, String>>,
}

impl RealTestbed {
    pub(crate) fn start(mut cluster: LabCluster, scenario: &Scenario, random: Random) -> Result<Self> {
        cluster.found()?;
        Ok(Self {
            recorder: RunRecorder::listen(&cluster.recorder_socket())?,
            counter: StoreCounter::start(&cluster),
            cluster,
            injector: FaultInjector::new(random, scenario.uses(JobFeature::Schedule)),
            erased_at: BTreeMap::new(),
            filled: BTreeSet::new(),
            breaches: BTreeMap::new(),
            notes: RefCell::default(),
        })
    }

    /// Logs a step with the time of the daemons' logs, and with that of the story.
    fn log(&self, text: &str) {
        println!("{:.3} {:6.1} {text}", jiff::Timestamp::now(), self.now().as_secs_f64());
    }

    /// Adds a line to the log and to the story.
    pub(crate) fn note(&self, text: String) {
        self.log(&text);
        self.notes.borrow_mut().insert(self.now(), text);
    }

    fn object(&mut self, rule: &'static str, text: String) {
        if !self.breaches.contains_key(rule) {
            self.note(format!("{rule}: {text}"));
            self.breaches.insert(rule, text);
        }
    }

    /// Checks that all nodes are back, and that no program and no container outlives the removal of all jobs.
    pub(crate) fn check_leaks(&mut self) {
        if let Err(error) =
            eventually(|| self.cluster.check_nodes().and_then(|()| self.cluster.check_activity()))
        {
            self.object("nodes", format!("{error:#}"));
        } else if let Err(error) = self.remove_jobs().and_then(|()| eventually(|| self.check_emptiness())) {
            self.object("leaks", format!("{error:#}"));
        }
    }

    /// Removes all jobs in rounds, because the cluster refuses to remove a parent before its scheduled children.
    fn remove_jobs(&self) -> Result<()> {
        let mut remaining: BTreeSet<_> = self.runs().into_iter().map(|run| run.program.job).collect();
        eventually(|| {
            self.cluster.find_leader()?;
            let mut failures = Vec::new();
            for job in remaining.clone() {
                let action = JobAction::Remove { volumes: true };
                let request = json!(ChangeRequest::new(job.as_str().into(), action));
                match self.cluster.send(Method::POST, api::jobs::CHANGE, &request.to_string()) {
                    Ok(_) | Err(RequestFailure::NotFound) => {
                        remaining.remove(&job);
                    }
                    Err(failure) => failures.push(format!("{job}: {failure}")),
                }
            }
            ensure!(failures.is_empty(), "cannot remove jobs: {}", failures.join("; "));
            Ok(())
        })
    }

    fn check_emptiness(&self) -> Result<()> {
        for run in self.runs() {
            ensure!(run.end.is_some(), "{run} outlives its job");
        }
        for host in &self.cluster.hosts[AGENTS] {
            let cgroups = host.container_cgroups()?;
            ensure!(cgroups.is_empty(), "cgroups outlive their containers: {cgroups}");
        }
        Ok(())
    }

    fn switch_off(&mut self) -> Result<()> {
        for host in 0..self.cluster.hosts.len() {
            self.cluster.power_off(host)?;
        }
        // The copies of the program fill much memory, and are no evidence.
        self.cluster
            .daemons
            .iter()
            .try_for_each(|daemon| remove_directory(&daemon.work_dir().join("programs")))
    }

    fn check_logs(&mut self) -> Result<()> {
        for daemon in 0..self.cluster.daemons.len() {
            if let Some(line) = self.cluster.daemons[daemon].logged_crash()? {
                self.object("daemons", format!("{} has crashed: {line}", self.cluster.daemons[daemon].name));
            }
        }
        Ok(())
    }

    /// Switches the cluster off, completes the story, and returns the violations of the testbed's own rules.
    pub(crate) fn finish(&mut self, observation: &mut Observation) -> Vec<Anomaly> {
        for error in [self.switch_off(), self.check_logs()].into_iter().filter_map(Result::err) {
            self.object("testbed", format!("{error:#}"));
        }
        self.check_store();
        if self.counter.history().writes == 0 {
            self.object("store", "no write has succeeded".to_owned());
        }
        for (at, text) in self.notes.take() {
            observation.note(at, "", format!("testbed: {text}"));
        }
        let breaches = std::mem::take(&mut self.breaches).into_iter();
        breaches.map(|(rule, text)| Anomaly { rule, job: String::new(), text }).collect()
    }

    /// Ends brief faults, and starts the daemons that have ended by themselves, as systemd would.
    fn supervise(&mut self) -> Result<()> {
        self.injector.repair_due(&mut self.cluster)?;
        for number in 0..self.cluster.daemons.len() {
            let daemon = &mut self.cluster.daemons[number];
            let Some(status) = daemon.take_exit()? else { continue };
            let text = format!("{} has ended with {status}", daemon.name);
            if daemon.may_exit_with(status) {
                self.note(text);
            } else {
                self.object("daemons", text);
            }
            self.cluster.start(number)?;
        }
        Ok(())
    }

    fn check_store(&mut self) {
        let breach = self.counter.history().breach.take();
        if let Some(text) = breach {
            self.object("store", text);
        }
    }

    fn inject(&mut self, family: FaultFamily, daemon: usize) -> Result<()> {
        let floor = self.counter.history().floor;
        let form = self.injector.choose(family, &self.cluster);
        self.note(format!("{form:?} of {}", self.cluster.daemons[daemon].name));
        if matches!(form, FaultForm::RestoreSurvivor) {
            self.counter.history().note_backup(floor);
        }
        if matches!(form, FaultForm::FullDisk) && matches!(family, FaultFamily::BrokenAgent) {
            self.filled.insert(HostNumber::ALL[daemon].to_string());
        }
        let result = self.injector.inject(form, daemon, &mut self.cluster);
        // The operator's next attempt may take another form, which must not hide this failure.
        if let Err(error) = &result
            && !error.is::<RequestFailure>()
        {
            self.object("runbooks", format!("{form:?} has failed: {error:#}"));
        }
        result
    }

    fn carry_out(&mut self, intervention: &Intervention) -> Result<()> {
        use Intervention::*;
        let cluster = &mut self.cluster;
        let loses_state = matches!(intervention, RestoreBackup | RestoreCopies | EraseMasters);
        if loses_state || matches!(intervention, Disconnect(_) | RestartLeader | CopyMasters | EraseKeys) {
            self.injector.repair_all(cluster)?;
        }
        let floor = self.counter.history().floor;
        if loses_state {
            self.counter.history().begin_restore();
        }
        match *intervention {
            KillAgent(host) => self.inject(FaultFamily::AgentRestart, position(host))?,
            StartAgent(host) => {
                cluster.daemons[position(host)].repair()?;
                cluster.start(position(host))?;
            }
            PowerOff(host) => {
                self.recorder.expect_power_loss(host);
                cluster.power_off(position(host))?;
            }
            PowerOn(host) => cluster.power_on(position(host))?,
            Disconnect(host) => self.inject(FaultFamily::Partition, position(host))?,
            Reconnect(host) => cluster.hosts[position(host)].reconnect()?,
            BreakAgent(host) => self.inject(FaultFamily::BrokenAgent, position(host))?,
            RepairAgent(host) => cluster.daemons[position(host)].lock_sandboxes(false)?,
            HangLaunches(_) | ResumeLaunches(_) | StopDirectory | StartDirectory => {
                bail!("this testbed has no directory server or file server")
            }
            Drain(host) => cluster.administer(SHORT_COMMAND, &["host", "drain", &host.to_string()])?,
            ForceDrain(host) => {
                let command = ["host", "drain", &host.to_string(), "--max_grace_period=1secs"];
                cluster.administer(SHORT_COMMAND, &command)?;
            }
            Reactivate(host) => cluster.reactivate(host)?,
            MarkGone(host) => {
                self.erased_at.insert(host.to_string(), self.recorder.now());
                cluster.mark_gone(position(host))?;
            }
            MoveLeader(host) => {
                let id = cluster.id_of(cluster.masters().start + position(host));
                cluster.administer(SHORT_COMMAND, &["cluster", "master", "transfer", &id.to_string()])?;
            }
            RestartLeader => {
                let master = self.injector.choose_master(cluster)?;
                self.inject(FaultFamily::NewLeader, master)?;
            }
            BackUp => cluster.back_up()?,
            RestoreBackup => self.inject(FaultFamily::Restore, self.cluster.masters().start)?,
            CopyMasters => cluster.copy_masters()?,
            RestoreCopies => cluster.restore_copies()?,
            EraseMasters => cluster.erase_masters()?,
            EraseKeys => cluster.erase_keys()?,
            ConfirmRecovery => cluster.administer(SHORT_COMMAND, &["cluster", "recovery", "confirm"])?,
            SetSecret { ref name, value } => {
                let value = Some(value.to_string());
                let request = api::secrets::SetSecret { name: name.clone(), value, ..Default::default() };
                self.post(api::secrets::SET, json!(request))?;
            }
            CrashService(ref name) => self.recorder.crash(name)?,
        }
        if loses_state {
            self.counter.history().finish_restore();
        } else if matches!(intervention, BackUp | CopyMasters) {
            self.counter.history().note_backup(floor);
            self.injector.note_backup();
        }
        Ok(())
    }

    fn copy_results(&self, job: &JobDetails) -> Result<Vec<ResultFile>> {
        let directory = tempfile::tempdir_in(&self.cluster.root)?;
        let into = format!("--into={}", directory.path().display());
        self.cluster.administer(LONG_COMMAND, &["job", "results", job.summary.name.as_str(), &into])?;
        read_results(directory.path())
    }

    /// Reports whether the sandbox of a chosen attempt was on a disk that has been erased since.
    fn has_lost_sandbox(&self, job: &JobDetails) -> bool {
        let runs = self.runs();
        chosen_attempts(job).iter().any(|task| {
            let starts_after =
                |at: Duration| runs.iter().any(|run| run.task == task.id && at < run.started_at);
            self.erased_at.get(&task.host).is_some_and(|at| !starts_after(*at))
        })
    }
}

impl Testbed for RealTestbed {
    fn now(&self) -> Duration {
        self.recorder.now()
    }

    fn unix_time(&self) -> Duration {
        std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn wait(&mut self, time: Duration) {
        std::thread::sleep(time);
        if let Err(error) = self.supervise() {
            self.object("testbed", format!("{error:#}"));
        }
        self.check_store();
        let has_leader = self.cluster.known_leader().or_else(|_| self.cluster.find_leader()).is_ok();
        if has_leader && let Err(error) = self.cluster.spread_trust() {
            self.log(&format!("{error:#}"));
        }
    }

    fn post(&mut self, path: &'static str, body: Value) -> Result<(), RequestFailure> {
        let result = self.cluster.send(Method::POST, path, &body.to_string());
        result.map(drop).inspect_err(|failure| self.log(&format!("{path}: {failure}")))
    }

    fn status(&self, job: &str) -> Result<JobDetails, RequestFailure> {
        self.cluster.read(&format!("{}?name={job}", api::jobs::STATUS))
    }

    fn results(&self, job: &JobDetails) -> Vec<ResultFile> {
        let is_promised = job.summary.state == JobState::Succeeded && !job.spec.results().is_empty();
        // The command needs the agents of the job, with their sandboxes.
        if !is_promised
            || self.has_lost_sandbox(job)
            || self.injector.has_brief_faults()
            || !self.has_all_agents()
        {
            return recorded_results(job, &self.runs());
        }
        self.copy_results(job).unwrap_or_else(|error| {
            let text = format!("{error:#}");
            let is_collected = |line: &str| {
                self.filled.iter().any(|host| line.contains(&format!(" on {host}: The sandbox was removed")))
            };
            let mut failures =
                text.lines().filter(|line| line.contains("cannot read the results")).peekable();
            let was_collected = failures.peek().is_some() && failures.all(is_collected);
            self.note(text);
            if was_collected { recorded_results(job, &self.runs()) } else { Vec::new() }
        })
    }

    fn intervene(&mut self, intervention: &Intervention) -> Result<(), RequestFailure> {
        let result = self.carry_out(intervention).map_err(|error| {
            error.downcast().unwrap_or_else(|error| RequestFailure::Refused(format!("{error:#}")))
        });
        self.log(&format!("{intervention:?}: {result:?}"));
        result
    }

    fn leader(&self) -> Option<HostNumber> {
        HostNumber::ALL.get(self.cluster.daemons[self.cluster.find_leader().ok()?].host).copied()
    }

    fn notices(&self) -> Result<AgentNotices, RequestFailure> {
        self.cluster.read(api::jobs::AGENTS)
    }

    fn has_all_agents(&self) -> bool {
        self.cluster.check_agents().is_ok()
    }

    fn runs(&self) -> Vec<ProgramRun> {
        self.recorder.runs()
    }
}
