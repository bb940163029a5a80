//! Logins with CRAM-MD5.
//!
//! ```text
//!   client:  Authenticate(pid)             Start(CRAM-MD5)                 Step(response)
//!   master:                    Mechanisms                  Step(challenge)                Completed or Failed
//! ```
//!
//! A helper actor of the client logs in for the actor `pid` of the same process. Some clients use several connections, so the login
//! holds for all messages of `pid` that come from the same host, and on this host from the same user.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use access::login::CramKey;
use libactor::libprocess::{DropReason, ReceivedMessage};
use libactor::sync::lock;
use libactor::{Identity, Pid, Time};
use protocol::wire::convert::libprocess::{Packet, pack, short_name, unpack};
use protocol::wire::v1::internal;

use super::MasterWire;

pub(super) const ADVICE: &str = "log in with a principal and a secret of the master's --credentials";

/// Time within which a login must complete. Source: Mesos, `--authentication_v0_timeout`.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of unfinished logins of one source, so that it cannot exclude others.
const MAX_LOGINS_OF_SOURCE: usize = 64;
/// Maximum number of sources with unfinished logins.
const MAX_SOURCES: usize = 4096;
/// Maximum size of a message of a login, in bytes.
const MAX_MESSAGE_BYTES: usize = 4096;

/// The host of a sender, and its user if the host is this one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct LoginSource(IpAddr, Option<u32>);

impl LoginSource {
    fn of(message: &ReceivedMessage) -> Self {
        Self(message.client.address.ip(), message.client.user)
    }
}

pub(super) struct WireLogin {
    source: LoginSource,
    identity: Identity,
}

struct Challenge {
    helper: Pid,
    client: Pid,
    text: String,
    started_at: Time,
}

/// The unfinished logins of each source.
#[derive(Default)]
pub(super) struct Challenges(HashMap<LoginSource, Vec<Challenge>>);

impl Challenges {
    fn put(&mut self, source: LoginSource, challenge: Challenge, now: Time) -> Result<(), DropReason> {
        let is_valid = |open: &Challenge| now.since(open.started_at) < LOGIN_TIMEOUT;
        if self.0.len() >= MAX_SOURCES {
            self.0.retain(|_, open| open.iter().any(is_valid));
        }
        if self.0.len() < MAX_SOURCES {
            let open = self.0.entry(source).or_default();
            open.retain(|open| is_valid(open) && open.helper != challenge.helper);
            if open.len() < MAX_LOGINS_OF_SOURCE {
                open.push(challenge);
                return Ok(());
            }
        }
        Err(DropReason::Forbidden("too many logins are in progress".to_owned()))
    }

    fn take(&mut self, message: &ReceivedMessage, now: Time) -> Result<Challenge, DropReason> {
        let is_own =
            |open: &Challenge| open.helper == message.from && now.since(open.started_at) < LOGIN_TIMEOUT;
        let open = self.0.get_mut(&LoginSource::of(message));
        let challenge = open.and_then(|open| Some(open.swap_remove(open.iter().position(is_own)?)));
        challenge.ok_or_else(|| DropReason::Forbidden("no login is in progress".to_owned()))
    }
}

impl MasterWire {
    /// Returns the identity of a sender. Processes of the master's user on this host need no login, unless the operator requires one.
    pub(super) fn identify(
        &self,
        message: &ReceivedMessage,
        requires_login: Option<bool>,
    ) -> Option<Identity> {
        if self.endpoint.is_open() {
            return Some(Identity::Trusted);
        }
        match lock(&self.peers).get(&message.from).and_then(|peer| peer.login.as_ref()) {
            Some(login) if login.source == LoginSource::of(message) => {
                let is_removed = |name| self.api.policy.current().directory.is_removed(name);
                (!login.identity.principal().is_some_and(is_removed)).then(|| login.identity.clone())
            }
            _ => (message.identity == Identity::Trusted && requires_login != Some(true))
                .then_some(Identity::Trusted),
        }
    }

    pub(super) fn authenticate(&self, message: &ReceivedMessage) -> Result<(), DropReason> {
        let invalid = |reason: &str| DropReason::Invalid(reason.to_owned());
        if message.body.len() > MAX_MESSAGE_BYTES {
            return Err(invalid("too long for a login"));
        }
        let mut challenges = lock(&self.challenges);
        let source = LoginSource::of(message);
        let now = self.now();
        let reply = match short_name(&message.name) {
            "AuthenticateMessage" => {
                let internal::AuthenticateMessage { pid } =
                    unpack(&message.body).map_err(|invalid| DropReason::Invalid(invalid.0))?;
                let is_own =
                    |pid: &Pid| pid.address() == message.from.address() || message.comes_from(pid.address());
                let client = Pid::parse_libprocess(&pid)
                    .filter(is_own)
                    .ok_or_else(|| invalid("the login is for another host or user"))?;
                let random =
                    libactor::entropy().ok_or_else(|| invalid("the system provides no random numbers"))?;
                let text = format!("<{random}.{}@mesos>", now.as_nanos());
                challenges.put(
                    source,
                    Challenge { helper: message.from.clone(), client, text, started_at: now },
                    now,
                )?;
                pack(&internal::AuthenticationMechanismsMessage {
                    mechanisms: vec![CramKey::MECHANISM.to_owned()],
                })
            }
            "AuthenticationStartMessage" => {
                let start: internal::AuthenticationStartMessage =
                    unpack(&message.body).map_err(|invalid| DropReason::Invalid(invalid.0))?;
                let challenge = challenges.take(message, now)?;
                if start.mechanism == CramKey::MECHANISM {
                    let data = challenge.text.clone().into();
                    challenges.put(source, challenge, now)?;
                    pack(&internal::AuthenticationStepMessage { data })
                } else {
                    pack(&internal::AuthenticationErrorMessage {
                        error: Some("Only CRAM-MD5 is supported".to_owned()),
                    })
                }
            }
            "AuthenticationStepMessage" => self.finish_login(message, &challenges.take(message, now)?)?,
            _ => return Err(DropReason::Unknown),
        };
        self.reply(&message.from, &reply);
        Ok(())
    }

    fn finish_login(&self, message: &ReceivedMessage, challenge: &Challenge) -> Result<Packet, DropReason> {
        let internal::AuthenticationStepMessage { data } =
            unpack(&message.body).map_err(|invalid| DropReason::Invalid(invalid.0))?;
        let source = LoginSource::of(message);
        let client = &challenge.client;
        match self.endpoint.log_in(challenge.text.as_bytes(), &data, source.0) {
            Ok(identity) => {
                tracing::info!(%client, %identity, "libprocess client authenticated");
                lock(&self.peers).add(client, self.now())?.login = Some(WireLogin { source, identity });
                // The connection is needed anyway, and logins of many agents must not use up those for unknown clients.
                self.endpoint.link(client);
                Ok(pack(&internal::AuthenticationCompletedMessage {}))
            }
            Err(error) => {
                self.reply(&message.from, &pack(&internal::AuthenticationFailedMessage {}));
                Err(DropReason::Forbidden(format!("login rejected: {error}")))
            }
        }
    }
}
