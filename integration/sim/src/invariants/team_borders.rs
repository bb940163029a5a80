//! Nothing crosses between teams, and the work of the honest teams runs.
//!
//! The checks use neither `access::decide` nor `Owner`. They compare what masters send, and what the scheduler of jobs
//! records, with the true author of each task and the list of members.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use api::job_file::JobKind;
use api::jobs::JOB_LABEL;
use jobs::core::{JobResult, Jobs};
use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use master::core::Master;
use protocol::messages::{AgentEvent, Call, Event};
use protocol::team::{SUBMITTER_LABEL, TEAM_LABEL};
use protocol::{
    FrameworkId, FrameworkInfo, Label, ResourceChange, Resources, Role, TaskId, TaskInfo, TaskState,
};

use super::{Invariant, ensure};
use crate::jobs_host::{self, JobsHost, JobsWorld};
use crate::teams::{AUTHOR, EXTREME_JOB, HONEST_JOBS, Targets, TeamsWorld, WEB_HOST, WEB_PORT};
use crate::{Message, RunPhase, SimulatedCluster};

const HONEST_PEOPLE: [&str; 3] = ["ann", "bob", "cem"];

/// Checks the borders between teams. It also changes their members, and shows hostile people their targets.
#[derive(Debug)]
pub struct TeamBorders {
    teams: Rc<RefCell<TeamsWorld>>,
    jobs: Rc<RefCell<JobsWorld>>,
    members_change_at: Option<Time>,
    /// Tasks of honest people that their scheduler has not killed, and that no master has given up.
    protected: BTreeSet<TaskId>,
    /// Whether a task of ann's framework has finished since the end of the faults.
    has_finished_task: bool,
    counters: BTreeMap<&'static str, u64>,
}

/// Returns the person who has created a framework, or `jobs`.
fn creator(id: &FrameworkId) -> &str {
    id.as_str().split('-').next().unwrap_or_default()
}

fn is_honest(id: &FrameworkId) -> bool {
    matches!(creator(id), "ann" | "jobs")
}

fn value<'a>(labels: &'a [Label], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.key == key)?.value.as_deref()
}

fn scheduler(cluster: &SimulatedCluster) -> Option<&Jobs> {
    cluster.sim().host(&jobs_host::address()).and_then(JobsHost::machine)
}

impl TeamBorders {
    pub(crate) fn new(
        teams: Rc<RefCell<TeamsWorld>>,
        jobs: Rc<RefCell<JobsWorld>>,
        members_change_at: Time,
    ) -> Self {
        Self {
            teams,
            jobs,
            members_change_at: Some(members_change_at),
            protected: BTreeSet::new(),
            has_finished_task: false,
            counters: BTreeMap::new(),
        }
    }

    fn count(&mut self, event: &'static str) {
        *self.counters.entry(event).or_default() += 1;
    }

    /// Reports whether a team or an account is that of a person, or that of the person's shared team.
    fn has(&self, person: &str, name: &str) -> bool {
        name == person || self.teams.borrow().team_of(person) == Some(name)
    }

    fn check_roles(&self, person: &str, role: &Role, resources: &Resources) {
        for role in resources.iter().map(|one| one.role_name()).chain([role.as_str()]) {
            let team = role.strip_prefix("users/").unwrap_or(role).split('/').next().unwrap_or_default();
            assert!(
                role == "*" || self.has(person, team),
                "crossing by role: {person} gets resources of {role}"
            );
        }
    }

    fn check_launch(&mut self, framework: &FrameworkInfo, task: &TaskInfo) {
        let command = task.command.as_ref().expect("each task must have a command");
        let (_, author) = command
            .environment
            .0
            .iter()
            .find(|(name, _)| name == AUTHOR)
            .expect("each task must have an author");
        let submitter =
            value(&task.labels, SUBMITTER_LABEL).or(framework.principal.as_deref()).unwrap_or(author);
        let team =
            value(&task.labels, TEAM_LABEL).or(value(&framework.labels, TEAM_LABEL)).unwrap_or(submitter);
        assert!(
            submitter == author && self.has(author, team),
            "crossing by owner: a task of {author} belongs to {submitter} in {team}"
        );
        let user = command.user.as_ref().unwrap_or(&framework.user);
        assert!(self.has(author, user), "crossing by account: a task of {author} runs as '{user}'");
        self.check_roles(
            author,
            task.allocated_to.as_ref().expect("a launch must have a role"),
            &task.resources,
        );
        if HONEST_PEOPLE.contains(&author.as_str()) {
            self.protected.insert(task.task_id.clone());
            self.count("honest tasks");
        }
        if value(&task.labels, JOB_LABEL) == Some(EXTREME_JOB) {
            self.count("tasks with extreme values");
        }
    }

    /// Only ann reserves anything, and she never undoes that. Besides, eve's jobs have volumes in her team's role.
    fn check_change(&mut self, change: &ResourceChange) {
        let conversion = change.conversion().expect("the master must have validated the change");
        let mut affected = conversion.consumed.iter().chain(conversion.converted.iter());
        if affected.all(|one| &*one.name == "disk" && ["*", "red"].contains(&one.role_name())) {
            return;
        }
        let (ResourceChange::Reserve { resources } | ResourceChange::Create { volumes: resources }) = change
        else {
            panic!("crossing by resources: {change:?}");
        };
        let mut reservations = resources.iter().flat_map(|one| &one.reservations);
        assert!(
            reservations.all(|one| one.principal.as_deref() == Some("ann")),
            "crossing by resources: {change:?}"
        );
        self.count("reservations and volumes");
    }

    fn check_event(&mut self, to: &Pid, event: &Event) {
        let person = to.name();
        match event {
            Event::Subscribed { framework_id, .. } => {
                assert!(creator(framework_id) == person, "crossing by takeover: {person} has {framework_id}");
            }
            Event::Offers(offers) if person != "jobs" => {
                for offer in offers {
                    self.check_roles(person, &offer.role, &offer.resources);
                }
            }
            Event::Error(reason) if matches!(person, "ann" | "jobs") => {
                assert!(reason != "Framework has been removed", "crossing by teardown: of {person}");
            }
            Event::Update(status) if status.state.is_terminal() && self.protected.remove(&status.task_id) => {
                self.has_finished_task |= person == "ann" && status.state == TaskState::Finished;
            }
            _ => {}
        }
    }

    fn check_jobs(&self, jobs: &Jobs) {
        for honest in &HONEST_JOBS {
            let Some(job) = jobs.tables().jobs.get(honest.name) else { continue };
            let author = &jobs.current(&honest.name.into()).spec.task.env[AUTHOR];
            assert!(
                job.version == 1
                    && job.result() != Some(JobResult::Stopped)
                    && HONEST_PEOPLE.contains(&author.as_str()),
                "crossing by job: {} has the events {:?}",
                honest.name,
                job.events
            );
        }
        for version in jobs.tables().versions.values() {
            let spec = &version.spec;
            let author = &spec.task.env[AUTHOR];
            // The name of a run has its number after the team.
            let team = spec.name.split(['@', ':']).nth(1).unwrap_or_default();
            assert!(self.has(author, team), "crossing by owner: {author} has written {}", spec.name);
            let is_route =
                |text: &String| text.eq_ignore_ascii_case(WEB_HOST) || text.parse() == Ok(WEB_PORT);
            let has_route =
                version.service_ports.contains(&WEB_PORT) || spec.task.labels.values().any(is_route);
            assert!(team == "web" || !has_route, "crossing by route: {} has one of the team web", spec.name);
        }
    }

    fn targets(&self, master: &Master) -> Targets {
        let mut targets = Targets::default();
        for (id, framework) in master.frameworks().iter().filter(|(id, _)| is_honest(id)) {
            targets.frameworks.push((id.clone(), framework.info.principal.clone()));
            let tasks = self.protected.iter().filter(|task_id| framework.tasks.contains_key(*task_id));
            targets.tasks.extend(tasks.map(|task_id| (id.clone(), task_id.clone())));
        }
        for (id, agent) in master.agents() {
            let reserved = agent.info.resources.iter().filter(|one| !one.reservations.is_empty());
            targets.reserved.extend(reserved.map(|one| (id.clone(), one.clone())));
        }
        targets
    }
}

impl Invariant for TeamBorders {
    fn observe(&mut self, _: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { from, to, message } = event else { return };
        match message {
            Message::Event(event) => self.check_event(to, event),
            Message::AgentEvent(AgentEvent::RunTask { framework, task, .. }) => {
                task.containers().iter().for_each(|one| self.check_launch(framework, one));
            }
            Message::AgentEvent(AgentEvent::ApplyOperation { operation, .. }) => {
                self.check_change(&operation.change)
            }
            Message::AgentEvent(AgentEvent::KillTask { task_id, .. }) => {
                assert!(!self.protected.contains(task_id), "crossing by kill: of {task_id}");
            }
            Message::AgentEvent(AgentEvent::ShutdownFramework { framework_id }) => {
                assert!(!is_honest(framework_id), "crossing by teardown: of {framework_id}");
            }
            Message::Scheduler(call) if **from == jobs_host::address() => {
                if let Call::Kill { task_id, .. } = &call.call {
                    self.protected.remove(task_id);
                }
            }
            _ => {}
        }
    }

    fn counters(&self) -> Vec<(&'static str, u64)> {
        let others = [
            ("attacks", self.teams.borrow().attacks),
            ("starts of the scheduler of jobs", self.jobs.borrow().terms),
        ];
        self.counters.clone().into_iter().chain(others).collect()
    }

    fn check(&mut self, cluster: &SimulatedCluster) {
        if let Some(jobs) = scheduler(cluster) {
            self.check_jobs(jobs);
        }
        if let Some(master) = cluster.master() {
            self.teams.borrow_mut().targets = self.targets(master.machine());
        }
        if self.members_change_at.take_if(|at| *at <= cluster.sim().now()).is_some() {
            self.teams.borrow_mut().change_members();
        }
        self.has_finished_task &= cluster.phase() != RunPhase::Faults;
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        ensure!(self.has_finished_task, "no task of ann's framework finishes");
        let jobs = scheduler(cluster).ok_or("no scheduler of jobs runs")?;
        let processes: BTreeSet<&TaskId> =
            cluster.executors().flat_map(|(_, executor)| executor.tasks()).collect();
        for honest in &HONEST_JOBS {
            let name = honest.name.into();
            let spec =
                &jobs.tables().find_current(&name).ok_or_else(|| format!("{name} is not accepted"))?.spec;
            let is_served = if spec.kind() == JobKind::Service {
                jobs.tasks(&name).filter(|task| processes.contains(&task.id)).count() == spec.size() as usize
            } else {
                jobs.tables().jobs[&name].result() == Some(JobResult::Succeeded)
            };
            ensure!(is_served, "{name} does not run: {}", jobs.explainer().explain(&name));
        }
        Ok(())
    }
}
