//! The memory for the bodies of one request and its response.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::head::RequestError;
use super::{HttpBody, HttpLimits, HttpResponse, Method, StatusCode};
use crate::limits::{HTTP_LARGE_BODY_BYTES, SHARE_RESPONSES_FACTOR};
use crate::net::shares::Charge;

/// Size of the responses that can confirm a change, in bytes. Larger ones answer reads.
const MAX_UNCHARGED_BYTES: usize = 512 << 10;

/// The bytes of a body that count against the share of its client. Dropping this releases them.
#[derive(Default)]
pub(super) struct ChargedBytes {
    /// Absent if the client has no share.
    share: Option<Arc<Semaphore>>,
    /// Bytes of the node's memory for bodies that are left to the clients without a share.
    reserve: usize,
    taken: Option<OwnedSemaphorePermit>,
}

/// The share of a client has no room for more bytes of bodies.
pub(super) struct ShareExceeded;

impl From<ShareExceeded> for RequestError {
    fn from(_: ShareExceeded) -> Self {
        Self::new(
            StatusCode::TOO_MANY_REQUESTS,
            "Too many large requests at once: send them one after another",
        )
    }
}

impl ChargedBytes {
    /// Uses a share that has room for two bodies of the maximum size.
    pub(super) fn new(charge: &Charge, limits: &HttpLimits) -> Self {
        Self {
            share: Some(charge.limit("bodies", limits.body_bytes.saturating_mul(2))),
            reserve: limits.bodies_bytes.saturating_sub(limits.body_bytes) / 8,
            taken: None,
        }
    }

    /// Charges bytes that were just taken from the node's `memory`.
    pub(super) fn add(&mut self, bytes: usize, memory: &Semaphore) -> Result<(), ShareExceeded> {
        let Some(share) = self.share.clone() else { return Ok(()) };
        let more = share.try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX)).ok();
        let mut more = more.filter(|_| memory.available_permits() >= self.reserve).ok_or(ShareExceeded)?;
        if let Some(taken) = self.taken.take() {
            more.merge(taken);
        }
        self.taken = Some(more);
        Ok(())
    }

    /// Releases the bytes of a body, before the next one on the same connection.
    #[cfg(feature = "libprocess")]
    pub(super) fn release(&mut self) {
        self.taken = None;
    }
}

/// Counts a large response against the share of its client until it is sent. Returns the response, or a rejection if
/// the client has too many unread ones. A request other than GET may have had an effect, so it still gets a
/// response of moderate size.
pub(super) fn charge_response(
    charge: &mut Charge,
    limits: &HttpLimits,
    method: &Method,
    response: HttpResponse,
) -> HttpResponse {
    let bytes = match &response.body {
        HttpBody::Full(body) if body.len() > HTTP_LARGE_BODY_BYTES => body.len(),
        _ => return response,
    };
    let share_bytes = limits.body_bytes.saturating_mul(SHARE_RESPONSES_FACTOR);
    let permits = u32::try_from(bytes.min(share_bytes)).unwrap_or(u32::MAX);
    match charge.limit("responses", share_bytes).try_acquire_many_owned(permits) {
        Ok(permit) => charge.hold(permit),
        Err(_) if method == Method::GET || bytes > MAX_UNCHARGED_BYTES => {
            return RequestError::from(ShareExceeded).into();
        }
        Err(_) => {}
    }
    response
}
