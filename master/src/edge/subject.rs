//! The sender of a request.

use access::Subject;
use libactor::http::HttpRequest;

/// Returns the sender of a request.
pub(crate) fn subject(request: &HttpRequest) -> Subject {
    Subject::new(request.identity.role(), request.identity.principal())
}
