//! Replaces the HTTP server in builds without the feature `http`.

use std::sync::Arc;

use crate::Node;
use crate::incident::Incident;
use crate::net::Sniffed;

/// Closes every HTTP connection.
pub(crate) struct HttpServer(Node);

impl HttpServer {
    pub(crate) fn new(node: &Node) -> Arc<Self> {
        Arc::new(Self(node.clone()))
    }

    pub(crate) async fn serve(&self, sniffed: Sniffed) {
        let about =
            format_args!("{} uses HTTP, but libactor lacks the feature 'http'", sniffed.client.address);
        self.0.report_incident(Incident::BadPreface, &about);
    }
}
