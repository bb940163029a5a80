//! The decisions of a caller: whether to repeat a request, and what its failure means.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::service::ServiceError;
use crate::service::limits::{FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE};
use crate::service::messages::{Call, CallOutcome, Copies};
use crate::service::records::ClusterTime;

const EXPIRED: &str = "the actor no longer remembers requests of that age";

#[derive(Debug)]
pub(crate) enum AttemptStep {
    Finish(Result<Bytes, ServiceError>),
    /// Read the layout again, and repeat the request after this pause.
    Repeat(Duration),
    /// Make a new request to the type with this name. The service has no actors under the other one.
    Redirect(Arc<str>),
}

/// The attempts of one request. Only the outcome of the latest attempt counts.
#[derive(Debug)]
pub(crate) struct Attempts {
    call: Call,
    /// Whether an attempt before the latest one may have taken effect, or may still do so.
    is_uncertain: bool,
    is_open: bool,
    /// Lies in the future if the actor has seen a clock that was ahead.
    earliest_issue: ClusterTime,
    pause: Duration,
    /// The reason why the last attempt has failed.
    obstacle: Option<String>,
    /// Whether that reason is the lack of a task, which the start of another attempt disproves.
    was_unsent: bool,
}

impl Attempts {
    pub(crate) fn new(call: Call) -> Self {
        Self {
            call,
            is_uncertain: false,
            is_open: false,
            earliest_issue: ClusterTime::default(),
            pause: FIRST_RETRY_PAUSE,
            obstacle: None,
            was_unsent: false,
        }
    }

    /// Returns the message for the next attempt.
    pub(crate) fn start(&mut self, now: ClusterTime) -> Call {
        if self.is_uncertain {
            self.call.copies = Copies::Repeated;
        } else {
            self.call.issued = now.max(self.earliest_issue);
        }
        if self.was_unsent {
            self.obstacle = None;
        }
        self.is_open = true;
        self.call.clone()
    }

    pub(crate) fn finish(&mut self, outcome: CallOutcome) -> AttemptStep {
        self.was_unsent = !std::mem::take(&mut self.is_open);
        let obstacle = match outcome {
            CallOutcome::Replied(reply) => return AttemptStep::Finish(Ok(reply)),
            CallOutcome::ReplyForgotten => {
                let reason = "this is a repetition, and the actor had no room to remember the first reply";
                return AttemptStep::Finish(Err(ServiceError::ReplyLost(reason.to_owned())));
            }
            CallOutcome::Refused(refusal) if self.is_uncertain => return self.uncertain(&refusal.message),
            CallOutcome::Refused(refusal) => return AttemptStep::Finish(Err(ServiceError::Refused(refusal))),
            CallOutcome::Expired(_) if self.is_uncertain => return self.uncertain(EXPIRED),
            CallOutcome::Expired(forgotten_until) => {
                self.earliest_issue = forgotten_until.next();
                EXPIRED.to_owned()
            }
            CallOutcome::Renamed(stored_name) => return AttemptStep::Redirect(stored_name),
            CallOutcome::Postponed(reason) => reason,
            CallOutcome::Interrupted(reason) => {
                self.is_uncertain = true;
                reason
            }
        };
        self.obstacle = Some(obstacle);
        let pause = self.pause;
        self.pause = (2 * pause).min(MAX_RETRY_PAUSE);
        AttemptStep::Repeat(pause)
    }

    fn uncertain(&self, reason: &str) -> AttemptStep {
        let reason = format!("its repetition was refused: {reason}");
        AttemptStep::Finish(Err(ServiceError::Uncertain(reason)))
    }

    /// Returns the error of a request whose time is over.
    pub(crate) fn give_up(self, timeout: Duration) -> ServiceError {
        let mut reason = format!("{} has not replied within {timeout:?}", self.call.to);
        if let Some(obstacle) = self.obstacle {
            let separator = if self.is_open { "; an earlier attempt has failed" } else { "" };
            reason += &format!("{separator}: {obstacle}");
        }
        if self.is_uncertain || self.is_open {
            ServiceError::Uncertain(reason)
        } else {
            ServiceError::Unavailable(reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::messages::CallContent;
    use crate::service::records::{ActorAddress, RequestId};

    #[test]
    fn call_that_has_reached_a_task_does_not_blame_the_lack_of_tasks() {
        let mut attempts = Attempts::new(Call {
            to: ActorAddress::new("Peer", "b"),
            content: CallContent::Delete,
            id: RequestId { session: 1, number: 1 },
            first_open: 1,
            issued: ClusterTime::default(),
            copies: Copies::None,
        });
        attempts.finish(CallOutcome::Postponed("no task of the service is running".to_owned()));
        attempts.start(ClusterTime(1));
        let expected = ServiceError::Uncertain("Peer 'b' has not replied within 1s".to_owned());
        assert_eq!(attempts.give_up(Duration::from_secs(1)), expected);
    }
}
