//! HAProxy's configuration as a plain function.
//!
//! Every user who submits jobs chooses host names and paths. [`api::job_file::PortBalancing`] has validated them, so
//! none can add words or lines of its own.
//!
//! # A request costs the same for any number of routes
//! HAProxy finds the backend in a map of host names and paths. While two jobs claim the same route, its host name
//! gets rules instead, because the job with instances then has precedence. So does a route with more than 128
//! combinations of host names and paths. `meseta cluster lb --print` prints rules for all routes, so that its output
//! needs no second file.
//!
//! Requests share the connections to an instance only if HAProxy can repeat them: GET and HEAD without a body. Any
//! other request gets a new connection, because a server may close an idle connection just as a request arrives, and
//! nobody could tell whether it has processed that request.
//!
//! Each line `server` names its pools itself, because many versions of HAProxy lose that setting when a server
//! inherits it.
//!
//! # Instances that close their connections
//! If an instance closes its connection without a response, HAProxy often closes the client's connection too, or sends
//! `REFUSED_STREAM`, and the client repeats the request. No setting prevents that, and rules do not run in all of these
//! cases. But the last callback of a filter does, so the filter in `runs_once.lua` sends the missing response. A printed
//! configuration has no script. It closes each connection after one request, because clients of HTTP/1 repeat a request
//! only on a connection that they have used before.
//!
//! Version 2.6.12 can lose a response that arrives while it still sends the body. That happens when an instance
//! answers without reading the body, as a simple webhook does. A request of up to about 15 kB therefore waits in
//! HAProxy's buffer for at most a minute until its body is complete, and goes out in one piece.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::limits::{KEEP_ALIVE, MAX_CLIENT_CONNECTIONS, SPARE_SLOTS};
use super::routing::{BackendPool, Routing};
use super::sites::SiteTable;

/// Streams may be idle for HAProxy's longest timeout. TCP's probes detect the peers that have vanished.
const DEFAULTS: &str = "defaults
  retries 10
  option redispatch 1
  default-server check inter 2s downinter 500ms rise 1 observe layer4 error-limit 3 on-error mark-down tcp-ut 60s
  option tcpka
  clitcpka-idle 60s
  clitcpka-intvl 10s
  srvtcpka-idle 10s
  srvtcpka-intvl 5s
  timeout connect 2s
  timeout client 24d
  timeout server 24d
  timeout client-fin 1m
  timeout http-request 15s
.if version_atleast(2.9)
  timeout client-hs 15s
.endif";
/// Counts the connections of each address, for all ports together.
const CLIENT_TABLE: &str = "\nbackend clients\n  stick-table type ipv6 size 100k expire 10s store conn_cur";
/// The networks in which one address may be a load balancer that brings all clients.
const PRIVATE_NETWORKS: &str =
    "10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 172.16.0.0/12 192.168.0.0/16 ::1 fc00::/7";
/// The option lets a previous process answer one more request on an idle connection, rather than race with it.
const HTTP_FRONTEND: &str = "  mode http\n  option idle-close-on-response";
/// With a final slash in the variable, one comparison matches `/api` and `/api/users`, but not `/apis`.
const SITE_VARIABLES: &str = "  http-request set-var(txn.host) req.hdr(host),field(1,:),rtrim(.),lower
  http-request set-var(txn.path) path,concat(/)";
const HTTP_BACKEND: &str = "  mode http
  option forwardfor
  option abortonclose
  retry-on conn-failure empty-response
  http-request disable-l7-retry unless METH_GET";
/// A request on a reused connection can race with the server's idle timeout, so only the requests that HAProxy repeats
/// share connections. HAProxy has a pool of idle connections for each name, and the pool `once` stays empty, because each
/// of its requests closes its connection. A request for an upgrade cannot do so, and gets a name that no other one has.
/// Before 2.6.10, HAProxy repeats no request after a reset.
const SHARED_CONNECTIONS: &str = ".if version_before(2.6.10)
  option http-server-close
.endif
  http-reuse always
  acl has_body req.hdr_cnt(content-length) gt 0
  acl has_body req.hdr_cnt(transfer-encoding) gt 0
  http-request set-var(txn.pool) str(once) if !METH_GET or has_body
  http-request set-header Connection close if { var(txn.pool) -m found } !{ req.hdr(upgrade) -m found }
  http-request set-var(txn.pool) uuid if { var(txn.pool) -m found } { req.hdr(upgrade) -m found }
  default-server pool-purge-delay 1s";
/// The end of a line `server` that names its pools. Many versions since 3.0 lose this setting if a server inherits it from
/// `default-server` or `server-template`.
const POOL_NAME: &str = r#" "$MESETA_POOL_KEYWORD" var(txn.pool)"#;
/// In older versions, the setting for SNI names the pools, also without TLS.
const POOL_KEYWORD: &str = ".if version_atleast(3.0)
  setenv MESETA_POOL_KEYWORD pool-conn-name
.else
  setenv MESETA_POOL_KEYWORD sni
.endif";
/// The action and the filter that give each request other than GET and HEAD a response.
pub(super) const LUA_SCRIPT: &str = include_str!("runs_once.lua");
/// The rule of a frontend that selects requests for the filter of their backend.
const RUNS_ONCE: &str = "  http-request lua.runs_once unless METH_GET";
/// The lines of a backend that attach the filter, and tell it about a final response. While HAProxy waits for a body, it
/// sends `100 Continue`, which simple servers omit.
const UNANSWERED_REQUESTS: &str = "  filter lua.ensure_response
  http-request wait-for-body time 1m if !METH_GET { req.hdr_val(content-length) 1:15000 }
  http-request wait-for-body time 15s at-least 1 if !METH_GET { req.hdr(expect) -m found }
  http-after-response set-var(txn.is_answered) bool(1) unless { status 100 102:199 }";
/// Rejects `/public/../private` in all its spellings, with which a client would leave the paths of a route.
const NO_PARENT_PATHS: &str = r"  http-request deny deny_status 400 if { path -m reg -i '(/|\\|%2f|%5c)([.]|%2e){2}(/|\\|;|%2f|%5c|%3b|$)' }";
const UNKNOWN_SITE: &str = "
backend unknown
  mode http
  http-request return status 404 content-type text/plain string \"No service has a route for this host name and path.\\n\"";
/// The headers with which a client could pretend to have passed another proxy.
const PROXY_HEADERS: [&str; 6] = [
    "Forwarded",
    "X-Forwarded-For",
    "X-Forwarded-Host",
    "X-Forwarded-Port",
    "X-Forwarded-Proto",
    "X-Real-IP",
];

/// A port with the rest of its line `bind`.
#[derive(Clone, Debug)]
pub(super) struct BoundPort {
    pub(super) number: u16,
    pub(super) socket: String,
}

/// The parts of the configuration that do not come from jobs.
#[derive(Debug, Default)]
pub(super) struct ProxyFrontends {
    pub(super) http: Option<BoundPort>,
    pub(super) https: Option<BoundPort>,
    /// The rest of the line `bind` for each service port that is open.
    pub(super) own: BTreeMap<u16, String>,
    pub(super) acme_hosts: BTreeSet<String>,
    pub(super) thumbprint: Option<String>,
    /// The lines with which the requests of routes are logged.
    pub(super) logging: Vec<String>,
    /// The path of the file with [`SiteTable::map`]. Without it, the configuration has a rule for each route.
    pub(super) site_map: Option<String>,
    /// The path of the file with [`LUA_SCRIPT`]. Without it, clients cannot reuse their connections.
    pub(super) script: Option<String>,
}

/// Whether a configuration lists the instances.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ServerLines {
    Included,
    /// The text then changes only if HAProxy needs a reload.
    Omitted,
}

/// Returns the number of servers in a new backend. The spare ones get addresses through the runtime API.
pub(super) fn slot_count(instances: usize) -> usize {
    instances + instances.max(SPARE_SLOTS)
}

/// Returns all sections, without the global settings of the process.
pub(super) fn configuration(
    routing: &Routing<'_>,
    frontends: &ProxyFrontends,
    servers: ServerLines,
) -> String {
    let mut lines = vec!["global".to_owned(), POOL_KEYWORD.to_owned()];
    lines.extend(frontends.script.as_deref().map(load_script));
    lines.push(format!("\n{DEFAULTS}\n  timeout http-keep-alive {}s", KEEP_ALIVE.as_secs()));
    lines.push(CLIENT_TABLE.to_owned());
    if frontends.http.is_some() || frontends.https.is_some() {
        add_sites(&mut lines, routing, frontends);
    }
    for (number, socket) in &frontends.own {
        let Some(pool) = routing.owner_of(*number) else { continue };
        lines.push(format!("\nfrontend port_{number}\n  bind {socket}\n  default_backend {}", pool.name));
        limit_clients(&mut lines);
        if pool.is_http() {
            add_http_mode(&mut lines, frontends);
        }
    }
    for pool in &routing.pools {
        lines.push(format!("\nbackend {}\n  balance {}", pool.name, pool.rules.algorithm));
        let is_http =
            pool.is_http() || frontends.http.as_ref().is_some_and(|http| pool.own_port == Some(http.number));
        if is_http {
            add_http_rules(&mut lines, pool, frontends);
        }
        add_waiting_room(&mut lines, pool);
        if servers == ServerLines::Included {
            add_servers(&mut lines, pool, if is_http { POOL_NAME } else { "" });
        }
    }
    lines.join("\n") + "\n"
}

/// Returns the global lines that load a script. Newer versions warn unless the conversion is chosen.
fn load_script(path: &str) -> String {
    format!(
        ".if version_atleast(3.2)
  tune.lua.bool-sample-conversion normal
.endif
  lua-load-per-thread {path}"
    )
}

/// Keeps one client from occupying all connections, which may be idle for weeks.
fn limit_clients(lines: &mut Vec<String>) {
    lines.extend([
        format!("  tcp-request connection accept if {{ src {PRIVATE_NETWORKS} }}"),
        "  tcp-request connection track-sc0 src table clients".to_owned(),
        format!("  tcp-request connection reject if {{ sc0_conn_cur gt {MAX_CLIENT_CONNECTIONS} }}"),
    ]);
}

/// Lets a frontend serve HTTP in such a way that its clients repeat no request.
fn add_http_mode(lines: &mut Vec<String>, frontends: &ProxyFrontends) {
    let guard = if frontends.script.is_some() { RUNS_ONCE } else { "  option httpclose" };
    lines.extend([HTTP_FRONTEND, guard].map(str::to_owned));
}

/// Adds the frontend that chooses a backend by the host name and the path.
fn add_sites(lines: &mut Vec<String>, routing: &Routing<'_>, frontends: &ProxyFrontends) {
    lines.push("\nfrontend sites".to_owned());
    lines.extend(frontends.http.iter().chain(&frontends.https).map(|port| format!("  bind {}", port.socket)));
    limit_clients(lines);
    add_http_mode(lines, frontends);
    lines.push(SITE_VARIABLES.to_owned());
    lines.extend_from_slice(&frontends.logging);
    if let Some(thumbprint) = frontends.thumbprint.as_ref().filter(|_| !frontends.acme_hosts.is_empty()) {
        lines.extend(
            frontends.acme_hosts.iter().map(|host| format!("  acl acme var(txn.host) -m str {host}")),
        );
        lines.push(format!(
            "  http-request return status 200 content-type text/plain lf-string %[path,field(4,/)].{thumbprint} \
             if {{ path_reg '^/[.]well-known/acme-challenge/[-_a-zA-Z0-9]+$' }} acme"
        ));
    }
    SiteTable::new(routing).add_rules(lines, frontends.site_map.as_deref());
    let sharing = frontends.http.as_ref().and_then(|http| routing.owner_of(http.number));
    if let Some(pool) = sharing.filter(|pool| !pool.rules.secures_service_port()) {
        lines.push(format!("  use_backend {} unless {{ ssl_fc }}", pool.name));
    }
    lines.extend(["  default_backend unknown", UNKNOWN_SITE].map(str::to_owned));
}

fn add_http_rules(lines: &mut Vec<String>, pool: &BackendPool<'_>, frontends: &ProxyFrontends) {
    let rules = &pool.rules;
    let route = &rules.route;
    lines.push(HTTP_BACKEND.to_owned());
    if !route.paths.is_empty() {
        lines.push(NO_PARENT_PATHS.to_owned());
    }
    lines.push(if route.http2 { "  default-server proto h2" } else { SHARED_CONNECTIONS }.to_owned());
    if route.redirects() {
        let other_port = frontends.https.as_ref().filter(|https| https.number != api::ingress::HTTPS_PORT);
        let suffix = other_port.map(|https| format!(":{}", https.number)).unwrap_or_default();
        let code = if rules.is_labeled { 301 } else { 308 };
        lines.push(format!(
            "  http-request redirect code {code} prefix https://%[var(txn.host)]{suffix} if !{{ ssl_fc }} {{ var(txn.host) -m found }}"
        ));
    }
    if frontends.script.is_some() {
        lines.push(UNANSWERED_REQUESTS.to_owned());
    }
    // Plain HTTP may come from a proxy that has terminated TLS, so its headers remain.
    lines.extend(PROXY_HEADERS.map(|header| format!("  http-request del-header {header} if {{ ssl_fc }}")));
    lines.push("  http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)] unless { req.hdr(x-forwarded-proto) -m found }".to_owned());
    if route.strip_path {
        let mut paths = Vec::from_iter(route.path_prefixes());
        paths.sort_by_key(|path| Reverse(path.len()));
        lines.push(format!(
            "  http-request replace-path '^({})(/|$)(.*)' '/\\3'",
            paths.join("|").replace('.', "[.]")
        ));
    }
    if route.hsts {
        lines.push(
            "  http-response set-header Strict-Transport-Security max-age=15768000 if { ssl_fc }".to_owned(),
        );
    }
    if rules.is_sticky {
        lines.push(
            "  cookie meseta_server insert indirect nocache dynamic\n  dynamic-cookie-key meseta".to_owned(),
        );
    }
}

fn add_waiting_room(lines: &mut Vec<String>, pool: &BackendPool<'_>) {
    let Some(address) = pool.waiting_room.filter(|_| pool.start_timeout().is_some()) else { return };
    // An upload can stall for the whole wait, so it has no timeout for unacknowledged data.
    let mut server = format!("  server wait {address} backup no-check observe none pool-max-conn 0 tcp-ut 0");
    if pool.rules.is_sticky {
        server += " cookie wait\n  ignore-persist if { req.cook(meseta_server) -m str wait }";
    }
    lines.push(server);
}

fn add_servers(lines: &mut Vec<String>, pool: &BackendPool<'_>, options: &str) {
    let addresses = &pool.port.addresses;
    for slot in 0..slot_count(addresses.len()) {
        lines.push(match addresses.get(slot) {
            Some(address) => format!("  server s{slot} {address}{options}"),
            None => format!("  server s{slot} 127.0.0.1:1 disabled{options}"),
        });
    }
}
