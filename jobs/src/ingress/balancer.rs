//! The server of `meseta cluster lb`, which is one copy of the ingress.
//!
//! Reading the services, reporting, and controlling HAProxy are separate loops, so a silent leader delays nothing here.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api::ingress::{HTTP_PORT, IngressCopy, IngressInstructions, IngressReport};
use api::jobs::ServiceEndpoints;
use client::Client;
use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;

use super::haproxy::{self, BoundPort, ProxyFrontends, ServerLines};
use super::limits::{POLL_INTERVAL, REPORT_INTERVAL};
use super::process::{ProxyError, check};
use super::proxy::Haproxy;
use super::request_log::RequestLog;
use super::routing::Routing;
use super::settings::BalancerSettings;
use crate::discovery::{AskError, ask};

/// Time for open requests when a copy stops. Its successor may start only afterwards.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// The reason why the load balancer has not started.
#[derive(Debug, thiserror::Error)]
pub enum BalancerError {
    /// The services could not be listed.
    #[error("cannot list the services")]
    Cluster(#[from] AskError),
    /// HAProxy is not installed.
    #[error(transparent)]
    Proxy(#[from] ProxyError),
}

/// Returns HAProxy's configuration for the present tasks, without the ports that need certificates.
///
/// # Errors
/// The services cannot be listed.
pub async fn configuration(settings: &BalancerSettings, client: &Client) -> Result<String, BalancerError> {
    let services = ask(client, Client::service_endpoints).await?;
    let routing = Routing::new(&services, settings.served_groups());
    for warning in &routing.warnings {
        tracing::warn!("{warning}");
    }
    let socket = |port| SocketAddr::new(settings.bind, port).to_string();
    let shared = routing.has_hosts().then_some(settings.http_port.unwrap_or(HTTP_PORT));
    let plain =
        routing.pools.iter().filter(|pool| !pool.rules.secures_service_port() && pool.own_port != shared);
    let frontends = ProxyFrontends {
        http: shared.map(|number| BoundPort { number, socket: socket(number) }),
        own: plain.filter_map(|pool| pool.own_port).map(|number| (number, socket(number))).collect(),
        ..ProxyFrontends::default()
    };
    Ok(haproxy::configuration(&routing, &frontends, ServerLines::Included))
}

/// The newest values that the loops of a copy exchange.
struct LeaderExchange<'a> {
    settings: &'a BalancerSettings,
    client: Client,
    services: watch::Sender<Arc<Vec<ServiceEndpoints>>>,
    instructions: watch::Sender<Arc<IngressInstructions>>,
    report: watch::Sender<IngressReport>,
    requests: RequestLog,
}

/// Runs HAProxy until `stop` completes. If the masters become unreachable, it continues with the last configuration.
///
/// # Errors
/// The services cannot be listed at the start, or HAProxy is not installed.
pub fn serve(
    settings: BalancerSettings,
    client: Client,
    stop: LocalBoxFuture<'_, ()>,
) -> LocalBoxFuture<'_, Result<(), BalancerError>> {
    // With the boxes, this crate compiles the balancer, and not the caller.
    Box::pin(run(settings, client, stop))
}

async fn run(
    settings: BalancerSettings,
    client: Client,
    stop: impl Future<Output = ()>,
) -> Result<(), BalancerError> {
    let mut stop = pin!(stop);
    let exchange = tokio::select! {
        exchange = LeaderExchange::start(&settings, client) => exchange?,
        () = &mut stop => return Ok(()),
    };
    let proxy = Haproxy::new(&settings, &exchange.requests, exchange.report.borrow().clone())
        .map_err(ProxyError::from)?;
    tracing::info!(services = exchange.services.borrow().len(), "load balancer started");
    let read = repeat(&exchange.client, POLL_INTERVAL, "continuing with the last routes", async || {
        exchange.services.send_replace(Arc::new(ask(&exchange.client, Client::service_endpoints).await?));
        Ok(())
    });
    let report = repeat(&exchange.client, REPORT_INTERVAL, "cannot report or get certificates", async || {
        exchange.send_report().await
    });
    tokio::select! {
        () = exchange.control(proxy, stop) => Ok(()),
        never = read => match never {},
        never = report => match never {},
    }
}

/// Repeats a request, and logs the start of each outage.
async fn repeat(
    client: &Client,
    interval: Duration,
    effect: &str,
    request: impl AsyncFn() -> Result<(), AskError>,
) -> Infallible {
    let mut has_failed = false;
    loop {
        let result = request().await;
        let had_failed = std::mem::replace(&mut has_failed, result.is_err());
        if !had_failed && let Err(error) = result {
            tracing::warn!("{effect}: {error}");
        }
        client.clock().sleep(interval).await;
    }
}

impl<'a> LeaderExchange<'a> {
    async fn start(settings: &'a BalancerSettings, client: Client) -> Result<Self, BalancerError> {
        let services = ask(&client, Client::service_endpoints).await?;
        let host = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        // The leader replaces this name by the ID of the task.
        let name = format!("lb-{:x}", driver::seed());
        let copy = IngressCopy { name, host, ..IngressCopy::default() };
        let own = IngressInstructions {
            http_port: settings.http_port,
            https_port: settings.https_port,
            ..IngressInstructions::default()
        };
        let exchange = Self {
            settings,
            requests: RequestLog::start(client.clock().clone()).map_err(ProxyError::from)?,
            client: client.without_retries(),
            services: watch::Sender::new(Arc::new(services)),
            instructions: watch::Sender::new(Arc::new(own)),
            report: watch::Sender::new(IngressReport { copy, ..IngressReport::default() }),
        };
        if settings.is_job {
            exchange.send_report().await?;
        } else if let Err(error @ ProxyError::Missing { .. }) = check(&settings.haproxy, "") {
            return Err(error.into());
        }
        Ok(exchange)
    }

    async fn send_report(&self) -> Result<(), AskError> {
        let now = self.client.clock().now();
        let report = IngressReport { requests: self.requests.take(now), ..self.report.borrow().clone() };
        let logged: Vec<_> = report.requests.keys().cloned().collect();
        let response = ask(&self.client, move |client| client.report_ingress(&report)).await;
        let received = response.inspect_err(|_| self.requests.note_loss(&logged, now))?;
        self.instructions.send_modify(|known| {
            let known = Arc::make_mut(known);
            if self.settings.is_job {
                known.version = received.version;
                known.http_port = received.http_port;
                known.https_port = received.https_port;
            }
            known.certificates = received.certificates.or(known.certificates.take());
        });
        Ok(())
    }

    async fn control(&self, mut proxy: Haproxy<'_>, mut stop: impl Future<Output = ()> + Unpin) {
        let clock = self.client.clock();
        let mut changes = self.services.subscribe();
        loop {
            let services = changes.borrow_and_update().clone();
            let instructions = self.instructions.borrow().clone();
            proxy.update(&services, &instructions, clock.now()).await;
            self.report.send_replace(proxy.report.clone());
            tokio::select! {
                () = &mut stop => break,
                _ = changes.changed() => {}
                () = clock.sleep(REPORT_INTERVAL) => {}
            }
        }
        let deadline = clock.now() + STOP_GRACE;
        proxy.stop_accepting(clock.now());
        loop {
            clock.sleep(STOP_GRACE / 20).await;
            if proxy.drain(clock.now()).await == 0 || clock.now() >= deadline {
                return;
            }
        }
    }
}
