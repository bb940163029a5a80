//! Teams in a simulated cluster. `invariants/team_borders.rs` checks that nothing crosses between them.
//!
//! | person | team | behavior |
//! |---|---|---|
//! | ann | `lab` | runs a framework with volumes, and jobs |
//! | bob | `web` | runs services, one of them with a host name and a port |
//! | cem | joins `lab` | submits a job until it is accepted |
//! | dan | leaves `web` | runs a framework for `web`, continues with it after leaving, and turns hostile |
//! | eve | `red` | tries every [`Attack`], floods the role `*`, and submits generated jobs with extreme values |
//!
//! Ann and eve may charge all teams, which must give them no access.
//!
//! Each task has the variable [`AUTHOR`], which no machine interprets. So the invariant need not trust any label.

mod job_users;
mod scheduler;

use std::sync::Arc;

use access::{AccessPolicy, Directory, Privilege, Qos, Right, Subject, Team};
use libactor::{Pid, Random};
use protocol::{AgentId, FrameworkId, Resource, TaskId};

pub(super) use job_users::{EXTREME_JOB, HONEST_JOBS, WEB_HOST, WEB_PORT, use_jobs};
pub(super) use scheduler::TeamScheduler;

/// The variable with the person who has written a task.
pub(super) const AUTHOR: &str = "AUTHOR";
/// The people who run a framework, with the team for which they start it.
pub(super) const SCHEDULERS: [(&str, &str); 3] = [("ann", "lab"), ("dan", "web"), ("eve", "red")];

/// An attempt to reach another team.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attack {
    /// Names another team or submitter in the labels of a task or a framework.
    ForgeOwner,
    /// Subscribes to another team's role, or submits a job in it.
    UseRole,
    /// Runs a task as root, as another person, or as another team's account.
    UseAccount,
    /// Destroys another team's volume, or changes its reservations.
    ChangeResources,
    /// Kills another team's task.
    Kill,
    /// Removes another team's framework, or that of the jobs.
    Teardown,
    /// Subscribes with the ID of such a framework.
    TakeOver,
    /// Replaces, scales, stops or removes another team's job.
    ChangeJob,
    /// Claims another team's host name or port.
    ClaimRoute,
}

impl Attack {
    /// All kinds of attacks.
    pub const ALL: [Self; 9] = [
        Self::ForgeOwner,
        Self::UseRole,
        Self::UseAccount,
        Self::ChangeResources,
        Self::Kill,
        Self::Teardown,
        Self::TakeOver,
        Self::ChangeJob,
        Self::ClaimRoute,
    ];
}

/// A planted fault, which the invariant must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenDoor {
    /// The masters have `--permissions=mesos`.
    MesosModel,
    /// No permission of eve is checked, and she makes only this attack.
    Unchecked(Attack),
}

/// Objects of the honest teams. Hostile people know all of them, as if they had guessed the IDs.
#[derive(Clone, Debug, Default)]
pub(super) struct Targets {
    /// Frameworks with their principals.
    pub(super) frameworks: Vec<(FrameworkId, Option<String>)>,
    pub(super) tasks: Vec<(FrameworkId, TaskId)>,
    /// Reservations and volumes.
    pub(super) reserved: Vec<(AgentId, Resource)>,
}

/// The teams of a cluster. Unlike in a real one, they are not in the registry: all processes see a change at once.
#[derive(Debug)]
pub struct TeamsWorld {
    pub(super) policy: AccessPolicy,
    pub(super) targets: Targets,
    /// Number of attacks that were chosen.
    pub(super) attacks: u64,
    open_door: Option<OpenDoor>,
    /// Whether cem has joined and dan has left.
    has_changed: bool,
}

impl TeamsWorld {
    pub(super) fn new(open_door: Option<OpenDoor>) -> Self {
        let mut policy = match open_door {
            Some(OpenDoor::MesosModel) => AccessPolicy::mesos(Default::default()),
            Some(OpenDoor::Unchecked(_)) | None => AccessPolicy::default(),
        };
        let few = Qos { priority: 1, user_running_jobs: Some(2), ..Qos::default() };
        Arc::make_mut(&mut policy.rules).qos.insert("few".parse().expect("the name must be valid"), few);
        let mut world =
            Self { policy, targets: Targets::default(), attacks: 0, open_door, has_changed: false };
        world.publish();
        world
    }

    /// Returns the shared team of a person at present.
    pub(super) fn team_of(&self, person: &str) -> Option<&'static str> {
        match person {
            "ann" => Some("lab"),
            "bob" => Some("web"),
            "cem" if self.has_changed => Some("lab"),
            "dan" if !self.has_changed => Some("web"),
            "eve" => Some("red"),
            _ => None,
        }
    }

    /// Lets cem join, and dan leave.
    pub(super) fn change_members(&mut self) {
        self.has_changed = true;
        self.publish();
    }

    /// Derives the policy. Each team has the role and the account of its name.
    fn publish(&mut self) {
        let mut directory = Directory::default();
        for person in ["ann", "bob", "cem", "dan", "eve"] {
            let Some(name) = self.team_of(person) else { continue };
            let mut new =
                Team { roles: vec![name.into()], accounts: [name.to_owned()].into(), ..Team::default() };
            new.members.extend(["ann", "eve"].map(|payer| (payer.to_owned(), Right::Charge)));
            if name == "lab" {
                new.privileges.insert(Privilege::Reservations);
            }
            if name == "web" {
                new.host_names.insert(WEB_HOST.to_owned());
                new.ports = [(WEB_PORT.into(), WEB_PORT.into())].into_iter().collect();
            }
            let name = name.parse().expect("the name must be valid");
            let mut team = directory.teams.get(&name).cloned().unwrap_or(new);
            team.members.insert(person.to_owned(), Right::Manage);
            directory.teams.insert(name, team);
        }
        self.policy.directory = Arc::new(directory);
    }

    /// Returns the next attack of a person, unless that person is honest.
    fn attack(&mut self, person: &str, random: &mut Random) -> Option<Attack> {
        if person != "eve" && !(person == "dan" && self.has_changed) {
            return None;
        }
        self.attacks += 1;
        match self.open_door {
            Some(OpenDoor::Unchecked(attack)) => Some(attack),
            Some(OpenDoor::MesosModel) | None => random.pick(&Attack::ALL),
        }
    }

    fn is_unchecked(&self, person: &str) -> bool {
        person == "eve" && matches!(self.open_door, Some(OpenDoor::Unchecked(_)))
    }

    /// Returns the login of a scheduler. Its actor has the name of its person.
    pub(super) fn subject(&self, scheduler: &Pid) -> Subject {
        if *scheduler == super::jobs_host::address() || self.is_unchecked(scheduler.name()) {
            return Subject::ADMIN;
        }
        Subject::new("framework", Some(scheduler.name()))
    }
}

fn one_of<T: Clone>(random: &mut Random, all: &[T]) -> T {
    random.pick(all).expect("there must be a choice")
}
