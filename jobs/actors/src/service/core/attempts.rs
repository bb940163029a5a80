//! The decisions of a caller: whether to repeat a request, and what its failure means.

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
        }
    }

    /// Returns the message for the next attempt.
    pub(crate) fn start(&mut self, now: ClusterTime) -> Call {
        if self.is_uncertain {
            self.call.copies = Copies::Repeated;
        } else {
            self.call.issued = now.max(self.earliest_issue);
        }
        self.is_open = true;
        self.call.clone()
    }

    pub(crate) fn finish(&mut self, outcome: CallOutcome) -> AttemptStep {
        self.is_open = false;
        let obstacle = match outcome {
            CallOutcome::Replied(reply) => return AttemptStep::Finish(Ok(reply)),
            CallOutcome::ReplyForgotten => {
                let reason = "the connection has failed, and the reply was too large to be remembered";
                return AttemptStep::Finish(Err(ServiceError::ReplyLost(reason.to_owned())));
            }
            CallOutcome::Refused(refusal) if self.is_uncertain => return self.uncertain(&refusal.message),
            CallOutcome::Refused(refusal) => return AttemptStep::Finish(Err(ServiceError::Refused(refusal))),
            CallOutcome::Expired(_) if self.is_uncertain => return self.uncertain(EXPIRED),
            CallOutcome::Expired(forgotten_until) => {
                self.earliest_issue = forgotten_until.next();
                EXPIRED.to_owned()
            }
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
            reason += &format!(": {obstacle}");
        }
        if self.is_uncertain || self.is_open {
            ServiceError::Uncertain(reason)
        } else {
            ServiceError::Unavailable(reason)
        }
    }
}
