//! Single requests to single masters. Unlike Meseta's own client, this one neither retries nor follows redirects, so
//! that it can read from a master that wrongly believes to lead.

use std::fs::File;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use comparison::RequestFailure;
use nix::sched::{CloneFlags, setns};
use serde::de::DeserializeOwned;
use ureq::http::{Method, Request, StatusCode};

/// Time for each phase of a request.
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(2));

pub(crate) struct MasterAnswer {
    /// The version of a key of the store.
    pub(crate) version: Option<String>,
    pub(crate) body: String,
    status: StatusCode,
}

impl MasterAnswer {
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, RequestFailure> {
        serde_json::from_str(&self.body)
            .map_err(|error| RequestFailure::Refused(format!("invalid response: {error}")))
    }
}

/// The client of a host's current boot, for all threads. It is absent while the host has no power.
#[derive(Clone, Default)]
pub(crate) struct BootClient(Arc<Mutex<Option<Arc<PlainClient>>>>);

impl BootClient {
    pub(crate) fn get(&self) -> Option<Arc<PlainClient>> {
        self.0.lock().expect("no thread must panic").clone()
    }

    pub(crate) fn set(&self, client: Option<PlainClient>) {
        *self.0.lock().expect("no thread must panic") = client.map(Arc::new);
    }
}

/// A client in the network of one host. Root is an administrator there, even after the masters have lost all tokens.
pub(crate) struct PlainClient {
    agent: ureq::Agent,
    own_network: File,
    host_network: File,
}

impl PlainClient {
    /// Creates a client in the network of a process.
    pub(crate) fn beside(pid: u32) -> Result<Self> {
        let config = ureq::Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
        let config =
            config.timeout_connect(TIMEOUT).timeout_recv_response(TIMEOUT).timeout_recv_body(TIMEOUT);
        Ok(Self {
            agent: config.build().into(),
            own_network: File::open("/proc/thread-self/ns/net")?,
            host_network: File::open(format!("/proc/{pid}/ns/net"))?,
        })
    }

    pub(crate) fn send(&self, method: Method, url: &str, body: &str) -> Result<MasterAnswer, RequestFailure> {
        let enter =
            |network: &File| setns(network, CloneFlags::CLONE_NEWNET).expect("root may enter a network");
        enter(&self.host_network);
        let result = self.exchange(method, url, body);
        enter(&self.own_network);
        match result {
            Ok(answer) if answer.status.is_success() => Ok(answer),
            Ok(answer) if answer.status == StatusCode::NOT_FOUND => Err(RequestFailure::NotFound),
            Ok(answer) if answer.status.is_client_error() => Err(RequestFailure::Refused(answer.body)),
            Ok(_) | Err(_) => Err(RequestFailure::Unavailable),
        }
    }

    fn exchange(&self, method: Method, url: &str, body: &str) -> Result<MasterAnswer> {
        let request = Request::builder().method(method).uri(url);
        let mut response = if body.is_empty() {
            self.agent.run(request.body(())?)?
        } else {
            self.agent.run(request.header("Content-Type", "application/json").body(body)?)?
        };
        let version = response
            .headers()
            .get("Meseta-Version")
            .map(|value| value.to_str())
            .transpose()?
            .map(str::to_owned);
        Ok(MasterAnswer { status: response.status(), version, body: response.body_mut().read_to_string()? })
    }
}
