//! Realms: parts of the HTTP API that have their own login. Source: Mesos.

use std::fmt;

use libactor::http::Method;

/// Part of the HTTP API of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Realm {
    /// Pages that show the state.
    ReadOnly,
    /// The operator API, and pages that change something.
    ReadWrite,
    Scheduler,
    Executor,
}

impl fmt::Display for Realm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadOnly => "readonly",
            Self::ReadWrite => "readwrite",
            Self::Scheduler => "scheduler",
            Self::Executor => "executor",
        })
    }
}

impl Realm {
    /// Returns the realm of a path. `None` if everyone can request it.
    pub fn of(method: &Method, path: &[String]) -> Option<Self> {
        match without_delegate(path)[..] {
            []
            | [
                "health" | "ready" | "version" | "redirect" | "help" | "__processes__" | "system"
                | "authority" | "favicon.ico",
                ..,
            ] => None,
            // These endpoints reject anonymous clients themselves. An open realm must not grant sessions for
            // the others.
            ["ui", "api", "login" | "link", ..] | ["login", ..] => None,
            ["ui", "api", ..] => Some(Self::ReadOnly),
            ["ui" | "index.html", ..] => None,
            ["api", "v1", "scheduler", ..] => Some(Self::Scheduler),
            ["api", "v1", "executor", ..] => Some(Self::Executor),
            ["api" | "teardown" | "weights" | "quota" | "machine" | "logging", ..]
            | ["reserve" | "unreserve" | "create-volumes" | "destroy-volumes", ..]
            | [
                "meseta",
                "v1",
                "backups" | "keys" | "tokens" | "nodes" | "secrets" | "teams" | "users" | "policy",
                ..,
            ]
            | ["maintenance", "schedule", ..] => Some(Self::ReadWrite),
            // These reads use POST only because they name many paths.
            ["files", "list" | "archive"] | ["meseta", "v1", "sandbox", "list" | "archive"] => {
                Some(Self::ReadOnly)
            }
            _ if !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS) => Some(Self::ReadWrite),
            _ => Some(Self::ReadOnly),
        }
    }
}

/// Returns the segments of a path without the name of the daemon's main actor, which clients may omit.
pub(crate) fn without_delegate(path: &[String]) -> Vec<&str> {
    let has_name = path.first().is_some_and(|first| first == "master" || first == "slave(1)");
    path.iter().skip(usize::from(has_name)).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_belong_to_the_realms_of_mesos() {
        let realm = |path: &str| {
            let segments: Vec<_> = path.split('/').filter(|part| !part.is_empty()).map(Into::into).collect();
            Realm::of(&Method::GET, &segments).map(|realm| realm.to_string()).unwrap_or_default()
        };
        for (paths, expected) in [
            (
                "/ /health /ready /master/health /version /redirect /help/master /system/stats.json /slave(1)/health",
                "",
            ),
            (
                "/state /master/state.json /slaves /metrics/snapshot /metrics /files/read /flags /masters/status",
                "readonly",
            ),
            ("/api/v1 /master/api/v1 /teardown /weights /master/machine/down /logging/toggle", "readwrite"),
            ("/meseta/v1/tokens /master/meseta/v1/secrets /meseta/v1/nodes/revoke", "readwrite"),
            ("/meseta/v1/jobs /meseta/v1/health", "readonly"),
            ("/index.html /ui/main.js /ui/api/login /master/ui/api/link", ""),
            ("/ui/api/watch /ui/api/session", "readonly"),
            ("/api/v1/scheduler /master/api/v1/scheduler", "scheduler"),
            ("/api/v1/executor /slave(1)/api/v1/executor", "executor"),
        ] {
            for path in paths.split(' ') {
                assert_eq!(realm(path), expected, "{path}");
            }
        }
        assert_eq!(Realm::of(&Method::POST, &["masters".into(), "add".into()]), Some(Realm::ReadWrite));
    }
}
