//! Tells schedulers that they need not upload their executors, because the test provides those.

use libactor::{Install, Node, RequestOf, SpawnError, Stateless};
use protocol::upload::{ACTOR, ProgramProgress, ProgramReply, ProgramRequest};

/// Starts the actor of a master that takes the place of its uploads.
pub(super) fn start(node: &Node) -> Result<(), SpawnError> {
    let install = |install: &mut Install<Stateless>| {
        install.request_with::<RequestOf<ProgramRequest, ProgramReply>>(|_, _, _, reply, _| {
            reply.send(Ok(ProgramProgress::Unneeded));
        });
    };
    node.spawn_with(ACTOR, |_| Stateless, install).map(drop)
}
