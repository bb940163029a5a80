//! Repeats downloads after passing errors. Pulls of images and the fetcher share these rules.
//!
//! The pauses double, unless the server names one in `Retry-After`. The attempts are limited for each [`Trouble`], and so is
//! the sum of the pauses. Both counts start again when a download has advanced.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::{Duration, UNIX_EPOCH};

use libactor::Clock;

use crate::host::context::StepError;

/// Default for the sum of the pauses between attempts that make no progress. Not in Mesos.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(120);
/// Pause after the first failed attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// Time between two checks whether a pause was cancelled.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of new bytes that count as progress. With fewer, a server could prolong a download almost without limit.
const MIN_PROGRESS_BYTES: u64 = 16 << 10;

/// A reason to expect that a later attempt succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// The server has reported an overload or a failure of its own, perhaps with the time to wait.
    Busy(Option<Duration>),
    /// The connection has ended too early.
    Interrupted,
    /// No connection was made. The cause is often a wrong name, which users should learn soon.
    Unreachable,
    /// The server was silent until a timeout, which has taken long already.
    Silent,
    /// The content has the wrong checksum.
    Damaged,
}

/// The content of an [`io::Error`] whose kind does not show that it may pass.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct PassingError {
    trouble: Trouble,
    message: String,
}

/// The last error of a download whose trouble has outlasted all attempts.
#[derive(Debug, thiserror::Error)]
#[error("temporary error: {0}")]
struct TemporaryError(String);

/// Reports whether [`Retries`] has given up on a download that may succeed later.
pub(crate) fn is_temporary(error: &(dyn Error + 'static)) -> bool {
    if let Some(inner) = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        return is_temporary(inner);
    }
    match error.downcast_ref::<StepError>() {
        Some(step) => is_temporary(&*step.cause),
        None => error.is::<TemporaryError>(),
    }
}

impl Trouble {
    /// Returns the trouble that a response reports, or `None` if a repetition would get the same response.
    pub(crate) fn of_response(status: http::StatusCode, headers: &http::HeaderMap) -> Option<Self> {
        let retry_after = headers.get("retry-after").and_then(|value| value.to_str().ok());
        // Cloudflare reports failures of the server behind it with 520 to 524.
        let is_passing = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..=524);
        is_passing.then(|| Self::Busy(retry_after.and_then(parse_retry_after)))
    }

    /// Returns the trouble behind an error, or `None` if the error is final.
    pub(crate) fn of_error(error: &io::Error) -> Option<Self> {
        if let Some(passing) = error.get_ref().and_then(|inner| inner.downcast_ref::<PassingError>()) {
            return Some(passing.trouble);
        }
        match kind_of(error) {
            ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe => Some(Self::Interrupted),
            ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::NetworkDown => Some(Self::Unreachable),
            ErrorKind::TimedOut => Some(Self::Silent),
            _ => None,
        }
    }

    /// Returns an error that [`Retries`] recognizes as passing.
    pub(crate) fn error(self, message: impl ToString) -> io::Error {
        io::Error::other(PassingError { trouble: self, message: message.to_string() })
    }

    fn max_attempts(self) -> u32 {
        match self {
            Self::Busy(_) | Self::Interrupted => 8,
            Self::Unreachable => 6,
            Self::Silent | Self::Damaged => 3,
        }
    }
}

/// Parses a number of seconds or a date. Source: RFC 9110, section 10.2.3.
fn parse_retry_after(value: &str) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(date.saturating_sub(Duration::from_nanos(Clock::real().now().as_nanos())))
}

/// The failed attempts of one download.
#[derive(Debug)]
pub(crate) struct Retries {
    /// Maximum of `paused`. With zero, the first error is returned unchanged.
    retry_time: Duration,
    paused: Duration,
    failures: u32,
    /// Length of the download at its last progress, in bytes.
    reached_bytes: u64,
}

impl Retries {
    pub(crate) fn new(retry_time: Duration) -> Self {
        Self { retry_time, paused: Duration::ZERO, failures: 0, reached_bytes: 0 }
    }

    /// Notes the present length of the download.
    pub(crate) fn advance_to(&mut self, bytes: u64) {
        if bytes.saturating_sub(self.reached_bytes) >= MIN_PROGRESS_BYTES {
            *self = Self { reached_bytes: bytes, ..Self::new(self.retry_time) };
        }
    }

    /// Waits until the next attempt is due. Calls `waiting` with the error now and then, which ends the wait by failing.
    ///
    /// # Errors
    /// The error is final, a limit is reached, or `waiting` has failed.
    pub(crate) fn wait(
        &mut self,
        error: io::Error,
        waiting: impl Fn(&str) -> io::Result<()>,
    ) -> io::Result<()> {
        let message = error.to_string();
        let pause = self.next_pause(error)?;
        // Agents that have failed together must not return together.
        let jitter = pause / 1000 * (driver::seed() % 250) as u32;
        let mut remaining = pause + jitter;
        tracing::info!(error = message, pause = ?remaining, "download failed; retrying");
        while !remaining.is_zero() {
            waiting(&message)?;
            let step = remaining.min(CHECK_INTERVAL);
            #[allow(clippy::disallowed_methods, reason = "a blocking download has no event to wait for")]
            std::thread::sleep(step);
            remaining -= step;
        }
        Ok(())
    }

    /// Counts a failed attempt, and returns the pause before the next one.
    fn next_pause(&mut self, error: io::Error) -> io::Result<Duration> {
        let Some(trouble) = Trouble::of_error(&error).filter(|_| !self.retry_time.is_zero()) else {
            return Err(error);
        };
        let mut pause = FIRST_PAUSE * (1 << self.failures);
        let remaining = self.retry_time.saturating_sub(self.paused);
        self.failures += 1;
        if let Trouble::Busy(Some(requested)) = trouble {
            if requested > remaining {
                let seconds = requested.as_secs();
                return Err(io::Error::other(TemporaryError(format!(
                    "{error}; the server asks to try again in {seconds} s"
                ))));
            }
            pause = pause.max(requested);
        }
        if self.failures >= trouble.max_attempts() || pause > remaining {
            return Err(io::Error::other(TemporaryError(format!(
                "{error}, after {} attempts",
                self.failures
            ))));
        }
        self.paused += pause;
        Ok(pause)
    }
}

/// Returns the kind of an error, also for those errors of the HTTP client that have none.
fn kind_of(error: &io::Error) -> ErrorKind {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<ureq::Error>()) {
        Some(ureq::Error::Timeout(_)) => ErrorKind::TimedOut,
        Some(
            ureq::Error::HostNotFound | ureq::Error::ConnectionFailed | ureq::Error::ConnectProxyFailed(_),
        ) => ErrorKind::HostUnreachable,
        Some(_) => ErrorKind::Other,
        // The standard library reports failures of name resolution only by this text.
        None if error.to_string().starts_with("failed to lookup address") => ErrorKind::HostUnreachable,
        None => error.kind(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::context::During;

    /// Returns all pauses in milliseconds, and the last error.
    fn pauses(retries: &mut Retries, trouble: Trouble) -> (Vec<u128>, io::Error) {
        let mut all = Vec::new();
        loop {
            match retries.next_pause(trouble.error("failed")) {
                Ok(pause) => all.push(pause.as_millis()),
                Err(error) => return (all, error),
            }
        }
    }

    #[test]
    fn pauses_double_follow_the_server_and_are_bounded() {
        let busy = |seconds| Trouble::Busy(Some(Duration::from_secs(seconds)));
        for (trouble, expected, message) in [
            (Trouble::Busy(None), &[250, 500, 1000, 2000, 4000, 8000, 16_000][..], "after 8 attempts"),
            (Trouble::Silent, &[250, 500], "after 3 attempts"),
            (busy(50), &[50_000, 50_000], "try again in 50 s"),
            (busy(u64::MAX), &[], "try again in"),
        ] {
            let (all, error) = pauses(&mut Retries::new(RETRY_TIME), trouble);
            assert_eq!(all, expected);
            assert!(error.to_string().contains(message), "{error}");
            assert_eq!(Trouble::of_error(&error), None, "no caller starts the attempts again");
        }
        assert!(Retries::new(RETRY_TIME).next_pause(ErrorKind::NotFound.into()).is_err());
    }

    #[test]
    fn type_of_an_error_makes_it_temporary_and_its_text_does_not() {
        let (_, error) = pauses(&mut Retries::new(RETRY_TIME), Trouble::Silent);
        assert!(!is_temporary(&io::Error::other(error.to_string())));
        let wrapped = Err::<(), _>(error).during("cannot pull").unwrap_err();
        assert!(is_temporary(&io::Error::from(wrapped)));
    }

    #[test]
    fn only_real_progress_allows_further_attempts() {
        let mut retries = Retries::new(RETRY_TIME);
        pauses(&mut retries, Trouble::Interrupted);
        retries.advance_to(1);
        assert_eq!(pauses(&mut retries, Trouble::Interrupted).0.len(), 0);
        retries.advance_to(MIN_PROGRESS_BYTES);
        assert_eq!(pauses(&mut retries, Trouble::Interrupted).0.len(), 7);
    }

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        assert_eq!(parse_retry_after("7"), Some(Duration::from_secs(7)));
        assert_eq!(parse_retry_after("Thu, 01 Jan 1970 00:00:00 GMT"), Some(Duration::ZERO));
        assert!(parse_retry_after("Fri, 31 Dec 9999 23:59:59 GMT") > Some(RETRY_TIME));
        assert_eq!(parse_retry_after("soon"), None);
    }
}
