//! Tickets: logins that only one agent accepts, for one purpose and a short time.
//!
//! A master authenticates the client, and asks the agent to sign a ticket. No other node has the agent's key, so no
//! other node accepts the ticket. Only the agent's clock counts, so the clocks of the hosts may differ.

use std::sync::Arc;
use std::time::Duration;

use libactor::{Identity, Time, VerifiedIdentity};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::JwtKey;

/// Start of the header `Authorization` with a ticket.
pub const SCHEME: &str = "Ticket ";
/// Role of a client with a ticket. It has no level, so endpoints that ignore tickets reject the client.
pub const ROLE: &str = "ticket";
/// Time for which a ticket can start requests. It outlasts a failover of the masters.
pub const LIFETIME: Duration = Duration::from_secs(300);
/// The only claim of the token. The tokens of executors have other claims, so neither passes as the other.
const CLAIM: &str = "ticket";

/// The content of a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTicket<S> {
    /// The client, as the master has authenticated it.
    pub holder: VerifiedIdentity,
    /// The requests for which the ticket is valid.
    pub scope: S,
    /// End of the validity, in nanoseconds since 1970.
    expires_nanos: u64,
}

impl<S: Serialize> AgentTicket<S> {
    /// Returns a signed ticket.
    pub fn issue(key: &JwtKey, holder: VerifiedIdentity, scope: S, now: Time) -> String {
        let ticket = Self { holder, scope, expires_nanos: (now.time_of_day() + LIFETIME).as_nanos() };
        let json = serde_json::to_string(&ticket).expect("a scope must have a JSON form");
        key.sign(&[(CLAIM.to_owned(), json)].into())
    }
}

impl<S: DeserializeOwned> AgentTicket<S> {
    /// Returns the ticket in the value of a header `Authorization`, if this key has signed it. It may have expired.
    pub fn verify(key: &JwtKey, authorization: &str) -> Option<Self> {
        serde_json::from_slice(key.verify(authorization.strip_prefix(SCHEME)?)?.get(CLAIM)?.as_bytes()).ok()
    }
}

/// Returns the identity of a client with a valid ticket. It is revoked together with the login of the holder.
pub fn log_in(key: &JwtKey, authorization: &str, now: Time) -> Option<Identity> {
    let ticket = AgentTicket::<serde::de::IgnoredAny>::verify(key, authorization)?;
    let identity = VerifiedIdentity { role: ROLE.to_owned(), ..ticket.holder };
    (now.time_of_day().as_nanos() < ticket.expires_nanos).then(|| Identity::Verified(Arc::new(identity)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_is_valid_only_at_its_agent_and_until_it_expires() {
        let key = JwtKey::new(b"one agent");
        let Identity::Verified(admin) = Identity::verified("admin", None) else { unreachable!() };
        let now = Time::from_nanos(5);
        let header = format!("{SCHEME}{}", AgentTicket::issue(&key, (*admin).clone(), (), now));
        assert_eq!(log_in(&key, &header, now).unwrap().role(), ROLE);
        assert_eq!(log_in(&key, &header, now + LIFETIME), None);
        assert_eq!(log_in(&JwtKey::new(b"another agent"), &header, now), None);
    }
}
