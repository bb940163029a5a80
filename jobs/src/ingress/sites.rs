//! The choice of a backend by the host name and the path of a request.
//!
//! HAProxy finds the longest prefix in a map at the same cost for any number of routes, but tries rules one by one.
//! The rules follow the map, so only the requests that miss the map pay for them.

use std::collections::{BTreeMap, BTreeSet};

use super::routing::{BackendPool, Routing};

/// Number of combinations of host names and paths above which a route gets rules, which list each of them once.
const MAX_MAPPED_SITES: usize = 128;

/// The host names and the prefixes of the paths that one backend claims.
struct SiteClaim<'a> {
    backend: &'a str,
    hosts: Vec<String>,
    paths: Vec<String>,
}

impl<'a> SiteClaim<'a> {
    fn of(pool: &'a BackendPool<'_>) -> Self {
        let route = &pool.rules.route;
        let mut paths = route.paths.clone();
        if !pool.rules.is_labeled || paths.is_empty() {
            paths = route.path_prefixes().iter().map(|path| format!("{path}/")).collect();
        }
        Self { backend: &pool.name, hosts: route.host_names().into_iter().collect(), paths }
    }
}

/// The routes of all host names.
pub(super) struct SiteTable<'a> {
    claims: Vec<SiteClaim<'a>>,
    /// The host names that the map lacks: those of very large routes, and those with a path that is passing from one job
    /// to another. The choice between these jobs depends on their instances.
    unmapped: BTreeSet<String>,
}

impl<'a> SiteTable<'a> {
    pub(super) fn new(routing: &'a Routing<'_>) -> Self {
        let claims: Vec<SiteClaim<'a>> = routing.pools.iter().map(SiteClaim::of).collect();
        let mut unmapped = BTreeSet::new();
        let mut claimed = BTreeSet::new();
        for SiteClaim { hosts, paths, .. } in &claims {
            let is_large = hosts.len() * paths.len() > MAX_MAPPED_SITES;
            for host in hosts {
                if is_large || !paths.iter().all(|path| claimed.insert((host, path))) {
                    unmapped.insert(host.clone());
                }
            }
        }
        Self { claims, unmapped }
    }

    /// Returns the text of a map from `HOST/PATH` to the backend, with each path ahead of its own prefixes.
    pub(super) fn map(&self) -> String {
        let mut sites = BTreeMap::new();
        for SiteClaim { backend, hosts, paths } in &self.claims {
            for host in hosts.iter().filter(|host| !self.unmapped.contains(*host)) {
                sites.extend(paths.iter().map(|path| (format!("{host}{path}"), backend)));
            }
        }
        sites.iter().rev().map(|(site, backend)| format!("{site} {backend}\n")).collect()
    }

    /// Adds the rules of a frontend: the lookup in the map, and those for the host names that the map lacks.
    pub(super) fn add_rules(&self, lines: &mut Vec<String>, map_path: Option<&str>) {
        if let Some(path) = map_path {
            // A host name with a slash would pose as the start of a path.
            lines.push(format!(
                "  http-request set-var(txn.backend) var(txn.host),concat(,txn.path),map_beg({path}) \
                 unless {{ var(txn.host) -m sub / }}"
            ));
            lines.push("  use_backend %[var(txn.backend)] if { var(txn.backend) -m found }".to_owned());
        }
        let mut by_path: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for SiteClaim { backend, hosts, paths } in &self.claims {
            let needs_rule = |host: &&String| map_path.is_none() || self.unmapped.contains(*host);
            let hosts: Vec<&String> = hosts.iter().filter(needs_rule).collect();
            if hosts.is_empty() {
                continue;
            }
            lines.extend(hosts.iter().map(|host| format!("  acl {backend} var(txn.host) -m str {host}")));
            for path in paths {
                by_path.entry(path).or_default().push(backend);
            }
        }
        // A path sorts after every start of it.
        for (path, names) in by_path.iter().rev() {
            let rule = |name| format!("  use_backend {name} if {name} {{ var(txn.path) -m beg {path} }}");
            // While a route passes from one job to another, a job with instances has precedence.
            lines.extend(names.iter().map(|name| format!("{} {{ nbsrv({name}) gt 0 }}", rule(name))));
            lines.extend(names.iter().map(rule));
        }
    }
}
