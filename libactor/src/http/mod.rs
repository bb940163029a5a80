//! HTTP on the node's port: routes of actors and endpoints of every node.
//!
//! | path | content |
//! |---|---|
//! | `/{actor}/...` | routes that the actor has installed with [`Install::route`](crate::Install::route) |
//! | `/help`, `/help/{actor}`, `/help/{actor}/{route}` | the routes; as JSON with `?format=json` |
//! | `/__processes__` | the actors, with the types of the messages that wait, and the number of handled messages |
//! | `/metrics/snapshot`, `/metrics` | the metrics, as JSON and in Prometheus text format |
//! | `/version`, `/health` | version of the program; status 200 while it runs |
//! | `/ready` | status 200, or 503 with the reasons why the process cannot work: see [`Readiness`](crate::Readiness) |
//! | `/system/stats.json` | load and memory of the host |
//! | `/logging/toggle?level=1&duration=10secs` | sets the log level temporarily; without a query, shows it |
//! | `/profiler/start`, `/profiler/stop` | CPU time of the threads and messages of the actors between the two requests |
//! | `/memory-profiler/statistics` | memory of the process |
//! | `/` | the delegate's route `/index.html`, or else a page with links to all of these |
//!
//! Paths that do not start with the name of an actor are served by the delegate
//! ([`NodeConfig::delegate`](crate::NodeConfig::delegate)). Responses are produced beside the actors, so a
//! slow client delays no actor.
//!
//! | response | created by |
//! |---|---|
//! | small | [`HttpResponse::json`], [`HttpResponse::text`] |
//! | large and requested by many clients | [`SharedBody::produce`] |
//! | events as they occur | [`stream`] |
//! | events of a machine for its subscribers | [`EventStreams`] |
//! | data from another source at its own pace | [`HttpResponse::stream`] |
//! | the response of another node to this node | [`relay`] |
//! | the response of another node to the client | [`forward`] |
//!
//! Pages of other sites cannot use a node through the browser of an operator: see [`BrowserAccess`].
//!
//! The server adds gzip, JSONP, `HEAD` and `Content-Length` to all of them. Large request bodies are decoded
//! with [`Readers`].

mod body_memory;
mod browser;
mod builtin;
mod bulk;
mod connection;
mod event_streams;
pub(crate) mod forward;
mod gzip;
mod head;
mod labeled_metrics;
#[cfg(feature = "libprocess")]
pub mod libprocess;
mod limits;
mod lists;
mod message;
mod page;
mod path;
mod profiler;
mod readers;
mod relay;
mod report;
mod request_stream;
mod respond;
mod route;
mod serve;
mod shared;
mod stream;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

pub use browser::BrowserAccess;
pub use event_streams::{EventEncoder, EventStreams, NewStream};
pub use forward::forward;
pub use hyper::{HeaderMap, Method, StatusCode};
pub use labeled_metrics::LabeledMetrics;
pub use limits::HttpLimits;
pub use message::{CallName, HttpBody, HttpRequest, HttpResponse, RequestPart, RequestParts};
pub use path::{escape_invalid, unescape_invalid};
pub use readers::Readers;
pub use relay::{RelayTarget, relay};
pub use report::PartReporter;
pub use request_stream::RequestStream;
pub(crate) use route::serve_route;
pub(crate) use serve::HttpServer;
pub use shared::{SharedBody, WeakBody};
pub use stream::{StreamBody, StreamCut, StreamLimits, StreamSender, stream};

use crate::actor::ActorEntry;
use crate::net::Sniffed;

/// Handler of a route, which is called with the actor that has installed it.
pub(crate) type Handler = Arc<
    dyn Fn(&Arc<ActorEntry>, HttpRequest) -> Pin<Box<dyn Future<Output = HttpResponse> + Send>> + Send + Sync,
>;
