//! Reports each request to the policy of the node, even if its client leaves before the response.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Uri};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;

use super::body_memory::ChargedBytes;
use super::{CallName, HttpBody, HttpResponse, Method, Readers, RequestPart, RequestParts, StatusCode, path};
use crate::Identity;
use crate::limits::HTTP_LARGE_BODY_BYTES;
use crate::security::{Exchange, Policy, RemoteClient};
use crate::sync::lock;

/// Status of a request whose client has left. Source: nginx.
const CLIENT_LEFT: u16 = 499;

/// Reports the requests with large bodies, which the policy may parse.
static LARGE_BODIES: Readers = Readers::new(1);

/// The facts about a request, as far as it has been handled.
#[derive(Default)]
pub(super) struct RequestFacts {
    pub(super) method: Method,
    pub(super) uri: Uri,
    content_type: Option<HeaderValue>,
    pub(super) identity: Identity,
    pub(super) call: CallName,
    pub(super) parts: RequestParts,
    pub(super) body: Bytes,
    /// The node's memory for the body, before and after its decompression.
    pub(super) memory: [Option<OwnedSemaphorePermit>; 2],
    pub(super) charged: ChargedBytes,
    status: Option<StatusCode>,
    response: Bytes,
}

/// Reports a request when it is dropped.
pub(super) struct RequestReport {
    policy: Option<Arc<dyn Policy>>,
    pub(super) client: Arc<RemoteClient>,
    pub(super) facts: RequestFacts,
}

impl RequestReport {
    pub(super) fn new<B>(
        policy: Option<Arc<dyn Policy>>,
        client: Arc<RemoteClient>,
        request: &Request<B>,
    ) -> Self {
        let facts = RequestFacts {
            method: request.method().clone(),
            uri: request.uri().clone(),
            content_type: request.headers().get(CONTENT_TYPE).cloned(),
            ..RequestFacts::default()
        };
        Self { policy, client, facts }
    }

    /// Returns the reporter for the handler, once the client has been identified.
    pub(super) fn part_reporter(&self) -> PartReporter {
        let RequestFacts { method, uri, identity, .. } = &self.facts;
        PartReporter(self.policy.clone().map(|policy| ReportedRequest {
            policy,
            client: self.client.clone(),
            method: method.clone(),
            uri: uri.clone(),
            identity: identity.clone(),
        }))
    }

    /// Reports the request with its response.
    pub(super) fn finish(mut self, response: &HttpResponse) {
        self.facts.status = Some(response.status);
        if let HttpBody::Full(body) = &response.body
            && body.len() <= HTTP_LARGE_BODY_BYTES
        {
            self.facts.response = body.clone();
        }
    }
}

/// Reports single operations of a request besides the request itself, also while its response is being sent.
#[derive(Clone, Default)]
pub struct PartReporter(Option<ReportedRequest>);

#[derive(Clone)]
struct ReportedRequest {
    policy: Arc<dyn Policy>,
    client: Arc<RemoteClient>,
    method: Method,
    uri: Uri,
    identity: Identity,
}

impl PartReporter {
    /// Passes an operation to the node's policy, unless it names no object.
    pub fn report(&self, part: RequestPart) {
        let Some(request) = self.0.clone().filter(|_| !part.names.is_empty()) else { return };
        let ReportedRequest { policy, client, method, uri, identity } = request;
        let parts = Arc::new(Mutex::new(vec![part]));
        RequestFacts { method, uri, identity, parts, ..RequestFacts::default() }.report(&*policy, &client);
    }
}

impl std::fmt::Debug for PartReporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartReporter").finish_non_exhaustive()
    }
}

impl Drop for RequestReport {
    fn drop(&mut self) {
        let Some(policy) = self.policy.take() else { return };
        let facts = std::mem::take(&mut self.facts);
        let client = self.client.clone();
        let bytes = facts.body.len();
        let report = move || facts.report(policy.as_ref(), &client);
        match Handle::try_current() {
            Ok(runtime) if bytes > HTTP_LARGE_BODY_BYTES => {
                drop(runtime.spawn(LARGE_BODIES.read(bytes, report)))
            }
            _ => report(),
        }
    }
}

impl RequestFacts {
    fn report(self, policy: &dyn Policy, client: &RemoteClient) {
        let query: BTreeMap<_, _> = self.uri.query().and_then(path::query).unwrap_or_default();
        let parts = std::mem::take(&mut *lock(&self.parts));
        policy.responded(&Exchange {
            method: &self.method,
            path: self.uri.path(),
            query: &query,
            content_type: self.content_type.as_ref().and_then(|value| value.to_str().ok()),
            body: &self.body,
            response: &self.response,
            call: self.call.get().copied(),
            parts: &parts,
            client,
            identity: &self.identity,
            status: self
                .status
                .unwrap_or_else(|| StatusCode::from_u16(CLIENT_LEFT).expect("the status must be valid")),
        });
    }
}
