//! Redirects of requests that only the leader can handle.

use std::sync::atomic::{AtomicBool, Ordering};

use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use tokio::sync::watch;

/// The leading master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    /// This master, with its address as `host:port`.
    Here(String),
    /// Another master, with its address as `host:port`.
    Elsewhere(String),
    /// No leader is known.
    Nobody,
}

/// Decides whether an actor `master` handles requests for the leader. A standby redirects them. A leading actor handles
/// them until the end of its term.
#[derive(Debug)]
pub(crate) struct LeaderGate {
    known: watch::Receiver<Leader>,
    /// Whether this actor handles requests for the leader.
    open: AtomicBool,
}

impl LeaderGate {
    /// Creates the gate of an actor; `open` says whether it leads.
    pub(crate) fn new(known: watch::Receiver<Leader>, open: bool) -> Self {
        Self { known, open: AtomicBool::new(open) }
    }

    /// Closes the gate at the end of the term.
    pub(crate) fn close(&self) {
        self.open.store(false, Ordering::Release);
    }

    /// Returns the redirect for a request that only the leader can handle; `None` if this actor handles it.
    pub(crate) fn redirect(&self, request: &HttpRequest) -> Option<HttpResponse> {
        if self.open.load(Ordering::Acquire) {
            return None;
        }
        Some(match &*self.known.borrow() {
            // This master is elected, but its machine has not started yet.
            Leader::Here(_) => {
                HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, "Master has not finished recovery")
            }
            Leader::Elsewhere(address) => redirect_to(address, &request.target),
            Leader::Nobody => no_leader(),
        })
    }

    /// Handles requests to `/redirect`.
    pub(crate) fn respond(&self) -> HttpResponse {
        match &*self.known.borrow() {
            Leader::Here(address) | Leader::Elsewhere(address) => redirect_to(address, ""),
            Leader::Nobody => no_leader(),
        }
    }
}

/// Redirects to the same path of another master.
pub(crate) fn redirect_to(address: &str, target: &str) -> HttpResponse {
    let mut response = HttpResponse::empty(StatusCode::TEMPORARY_REDIRECT);
    // An address that is not a valid header value would be unusable anyway.
    if let Ok(location) = format!("//{address}{target}").parse() {
        response.headers.insert("location", location);
    }
    response
}

/// Returns the response while no leader is known.
pub(crate) fn no_leader() -> HttpResponse {
    HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, "No leader elected")
}

#[cfg(test)]
mod tests {
    use libactor::http::Method;

    use super::*;

    fn asked(target: &str) -> HttpRequest {
        HttpRequest { actor: "master".to_owned(), ..HttpRequest::for_test(Method::POST, target) }
    }

    fn said(response: HttpResponse) -> (u16, String) {
        let location = response.headers.get("location").map(|value| value.to_str().unwrap().to_owned());
        let (status, text) = response.status_and_text();
        (status, location.unwrap_or(text))
    }

    #[test]
    fn requests_for_the_leader_are_redirected() {
        let target = "/master/state?limit=1&note=a%20b";
        let request = asked(target);
        let own = "10.0.0.1:5050".to_owned();
        let other = "10.0.0.2:5050".to_owned();
        let (tell, known) = watch::channel(Leader::Nobody);
        let standby = LeaderGate::new(known.clone(), false);
        let nobody = (503, "No leader elected".to_owned());
        assert_eq!(said(standby.redirect(&request).unwrap()), nobody);
        assert_eq!(said(standby.respond()), nobody);
        tell.send_replace(Leader::Elsewhere(other.clone()));
        assert_eq!(said(standby.redirect(&request).unwrap()), (307, format!("//{other}{target}")));
        assert_eq!(said(standby.respond()), (307, format!("//{other}")));
        // Elected, but not started yet.
        tell.send_replace(Leader::Here(own.clone()));
        let begins = (503, "Master has not finished recovery".to_owned());
        assert_eq!(said(standby.redirect(&request).unwrap()), begins);
        assert_eq!(said(standby.respond()), (307, format!("//{own}")));
        let leading = LeaderGate::new(known, true);
        assert!(leading.redirect(&request).is_none());
        assert_eq!(said(leading.respond()), (307, format!("//{own}")));
        leading.close();
        assert_eq!(said(leading.redirect(&request).unwrap()), begins);
        // An invalid header value is omitted.
        tell.send_replace(Leader::Elsewhere("a\nb".to_owned()));
        assert_eq!(said(standby.redirect(&request).unwrap()), (307, String::new()));
    }
}
