//! The limits on idle sessions and GPUs that apply to an owner.

use std::time::Duration;

use protocol::Owner;

use crate::directory::Directory;
use crate::team::QueueLimits;

/// The times for which the jobs of one submitter in one team may be idle. An absent value means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdleLimits {
    /// The limit for interactive sessions.
    pub session: Option<Duration>,
    /// The limit for the GPUs of batch jobs.
    pub gpus: Option<Duration>,
}

impl IdleLimits {
    /// Returns the stricter ones of the team's and the submitter's limits.
    pub fn of(directory: &Directory, owner: &Owner) -> Self {
        let of_team = (!owner.team.is_default()).then(|| directory.team(&owner.team).queue);
        let of_user =
            owner.submitter.as_ref().and_then(|name| directory.users.get(name)).map(|user| user.queue);
        Self::strictest(of_team.into_iter().chain(of_user))
    }

    /// Returns the strictest limits that any team or user has.
    pub fn of_anyone(directory: &Directory) -> Self {
        let personal = directory.users.values().filter_map(|user| user.personal_team.as_deref());
        let teams = directory.teams.values().chain(personal).chain([&directory.personal_defaults]);
        Self::strictest(teams.map(|team| team.queue).chain(directory.users.values().map(|user| user.queue)))
    }

    /// Returns the shorter one of the two limits.
    pub fn shortest(self) -> Option<Duration> {
        self.session.into_iter().chain(self.gpus).min()
    }

    fn strictest(all: impl Iterator<Item = QueueLimits> + Clone) -> Self {
        Self {
            session: all.clone().filter_map(|limits| limits.idle_session_secs).min().map(Duration::from_secs),
            gpus: all.filter_map(|limits| limits.idle_gpu_secs).min().map(Duration::from_secs),
        }
    }
}
