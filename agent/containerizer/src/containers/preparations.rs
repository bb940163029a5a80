//! Limits the launches of a team that occupy a thread of their own, or the memory of a provided image.

use libactor::turns::{Turn, Turns};
use protocol::{ContainerId, TeamName};

use super::control::Control;
use super::error::StartError;

/// Maximum number of a team's executors that are prepared at a time, and of its nested containers. Not in Mesos.
const MAX_OF_TEAM: usize = 8;
/// Number of preparations from which on each further team gets only one. Not in Mesos.
const SHARED: usize = 8 * MAX_OF_TEAM;

/// The queues for networks, volumes and seeds. Downloads and pulls have their own, and must not hold a turn here.
pub(super) struct Preparations {
    outermost: Turns<TeamName>,
    /// Separate, so that pods need not wait for a burst of new executors.
    nested: Turns<TeamName>,
}

impl Default for Preparations {
    fn default() -> Self {
        Self { outermost: Turns::new(MAX_OF_TEAM, SHARED), nested: Turns::new(MAX_OF_TEAM, SHARED) }
    }
}

impl Preparations {
    /// Waits for the turn of a container. The team `default` needs none, so a plugin that hangs delays no other of its launches.
    ///
    /// # Errors
    /// The container is killed meanwhile.
    pub(super) async fn acquire(
        &self,
        team: &TeamName,
        container_id: &ContainerId,
        control: &Control,
    ) -> Result<Option<Turn<TeamName>>, StartError> {
        if team.is_default() {
            return Ok(None);
        }
        let queue = if container_id.parent().is_some() { &self.nested } else { &self.outermost };
        tokio::select! {
            biased;
            () = control.must_kill() => Err(StartError::Killed),
            turn = queue.acquire(team.clone()) => Ok(Some(turn)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn launches_of_a_team_wait_only_for_their_own_kind_and_can_be_killed_meanwhile() {
        let preparations = Preparations::default();
        let control = Control::default();
        let try_acquire = |team: &str, id: &str| {
            let team = team.parse().unwrap();
            let id = id.into();
            let turn = pin!(preparations.acquire(&team, &id, &control));
            turn.poll(&mut Context::from_waker(Waker::noop()))
        };
        let flood = Vec::from_iter((0..100).map(|_| try_acquire("red", "a.b")));
        assert_eq!(flood.iter().filter(|turn| turn.is_ready()).count(), MAX_OF_TEAM);
        assert!(try_acquire("red", "a").is_ready());
        assert!(try_acquire("blue", "a.b").is_ready());
        let of_default = Vec::from_iter((0..100).map(|_| try_acquire("default", "a.b")));
        assert!(of_default.iter().all(Poll::is_ready));
        control.kill();
        assert!(matches!(try_acquire("red", "a.b"), Poll::Ready(Err(StartError::Killed))));
    }
}
