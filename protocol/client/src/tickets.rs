//! Tickets, which a client sends to agents in place of its token.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::tickets::{CREATE, IssuedTicket, TicketRequest};
use libactor::Time;
use libactor::sync::lock;

use crate::http::ServerConnection;
use crate::{Client, ClientError, Request};

/// Age at which a ticket is replaced. The rest of its lifetime bridges a failover of the masters.
const RENEWAL_AGE: Duration = Duration::from_secs(60);
/// Time without renewals after one has failed, so that waiting for masters does not delay each read.
const RENEWAL_PAUSE: Duration = Duration::from_secs(15);
/// Time for a renewal, during which the old ticket is still valid.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The tickets of a client. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TicketCache(Arc<Mutex<BTreeMap<TicketRequest, HeldTicket>>>);

#[derive(Clone, Debug)]
struct HeldTicket {
    issued: IssuedTicket,
    renew_at: Time,
    expires_at: Time,
}

impl TicketCache {
    /// Adds a valid ticket to the connections to an agent. A client without a token needs none: it logs in by its
    /// certificate or as a user of the host, and the agent cannot reuse either.
    pub(crate) fn log_in(
        &self,
        client: &Client,
        agent: ServerConnection,
        wanted: &TicketRequest,
    ) -> Result<ServerConnection, ClientError> {
        if client.token().is_none() {
            return Ok(agent);
        }
        let issued = self.current(wanted, client.clock().now(), |is_renewal| {
            let request = Request::post(CREATE, wanted);
            if is_renewal {
                client.without_retries().send(&request.with_timeout(RENEWAL_TIMEOUT))?.json()
            } else {
                client.send(&request)?.json()
            }
        })?;
        Ok(agent.with_ticket(&issued.ticket))
    }

    /// Returns a valid ticket. `request` asks the master, and learns whether an older ticket is still valid.
    fn current(
        &self,
        wanted: &TicketRequest,
        now: Time,
        request: impl FnOnce(bool) -> Result<IssuedTicket, ClientError>,
    ) -> Result<IssuedTicket, ClientError> {
        let mut tickets = lock(&self.0);
        let valid = tickets.get(wanted).filter(|held| now < held.expires_at).cloned();
        if let Some(held) = valid.as_ref().filter(|held| now < held.renew_at) {
            return Ok(held.issued.clone());
        }
        tickets.retain(|_, held| now < held.expires_at);
        match request(valid.is_some()) {
            Ok(issued) => {
                let lifetime = Duration::from_secs(issued.lifetime_secs).min(access::login::ticket::LIFETIME);
                let held = HeldTicket {
                    issued: issued.clone(),
                    renew_at: now + RENEWAL_AGE,
                    expires_at: now + lifetime,
                };
                tickets.insert(wanted.clone(), held);
                Ok(issued)
            }
            Err(error) => {
                tracing::debug!(%error, "no ticket received");
                let valid = valid.ok_or(error)?;
                for held in tickets.values_mut() {
                    held.renew_at = held.renew_at.max(now + RENEWAL_PAUSE);
                }
                Ok(valid.issued)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use api::tickets::TicketScope;

    use super::*;

    #[test]
    fn ticket_is_renewed_early_and_used_while_no_master_leads() {
        let cache = TicketCache::default();
        let wanted = TicketRequest { agent_id: "S0".into(), scope: TicketScope::Images };
        for (seconds, offered, used) in [
            (0, Some("a"), Some("a")),
            (59, Some("b"), Some("a")),
            (60, None, Some("a")),
            (61, Some("b"), Some("a")),
            (75, Some("b"), Some("b")),
            (374, None, Some("b")),
            (375, None, None),
        ] {
            let issued = offered.map(|ticket| IssuedTicket { ticket: ticket.to_owned(), lifetime_secs: 300 });
            let now = Time::default() + Duration::from_secs(seconds);
            let found = cache.current(&wanted, now, |_| issued.ok_or(ClientError::NoLeader(String::new())));
            assert_eq!(found.ok().map(|issued| issued.ticket).as_deref(), used, "after {seconds} s");
        }
    }
}
