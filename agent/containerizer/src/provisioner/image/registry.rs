//! Client for a repository in a registry. Source: the OCI distribution specification, and Docker's token authentication.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use http::Uri;
use libactor::sync::lock;
use net_client::proxies::{bare_host, is_loopback};
use net_client::services::is_same_origin;
use serde::Deserialize;

use super::digest::{Digest, Hashing};
use super::login;
use super::manifest::{self, Descriptor};
use super::progress::PullProgress;
use super::puller::Puller;
use super::reach::PullReach;
use super::reference::ImageName;
use crate::downloads::http::{Fetch, Reply, WebClient, escape, read_document};
use crate::downloads::retry::{RETRY_TIME, Retries, Trouble};

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// An image as its registry describes it.
pub(super) struct Resolution {
    /// Digest of the first document: the index if the image has one, so that it is valid for all architectures.
    pub(super) digest: Digest,
    pub(super) config: Vec<u8>,
    pub(super) layers: Vec<Descriptor>,
}

/// The response of a server for tokens. Docker names the field `token`, and OAuth `access_token`.
#[derive(Default, Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

pub(super) struct Repository {
    client: WebClient,
    /// Present if the operator has listed the registry as insecure, which covers its token server. Source: Docker.
    for_insecure_tokens: Option<ClientSettings>,
    /// Scheme, host and port.
    origin: String,
    name: String,
    /// Header with the user name and password.
    basic: Option<String>,
    /// Header that answers the latest challenge.
    authorization: Mutex<Option<String>>,
}

/// The settings of the clients for one registry or URL.
struct ClientSettings {
    stall_timeout: Duration,
    reach: PullReach,
}

impl ClientSettings {
    fn of(source: &str, puller: &Puller<'_>) -> Self {
        let settings = &puller.store.settings;
        Self { stall_timeout: settings.stall_timeout, reach: PullReach::of(puller.team, source, settings) }
    }

    fn client(&self, unverified_host: Option<String>) -> WebClient {
        WebClient::new(self.stall_timeout, unverified_host, self.reach.clone())
    }
}

fn is_listed_as_insecure(registry: &str, puller: &Puller<'_>) -> bool {
    puller
        .store
        .settings
        .insecure_registries
        .iter()
        .any(|listed| login::host(listed) == login::host(registry))
}

fn host_of(url: &str) -> Option<String> {
    Some(bare_host(&url.parse().ok()?).to_owned())
}

/// Returns the host of a registry that may lack a valid certificate, or TLS: one that the operator has listed, or one on
/// the loopback interface that is named without a scheme. Source: Docker.
fn insecure_host(registry: &str, puller: &Puller<'_>) -> Option<String> {
    host_of(&format!("https://{}/", login::host(registry))).filter(|host| {
        is_listed_as_insecure(registry, puller) || (is_loopback(host) && !registry.contains("://"))
    })
}

/// Returns a client for a registry or URL, with the reach of the pull's team.
pub(super) fn web_client(source: &str, puller: &Puller<'_>) -> WebClient {
    ClientSettings::of(source, puller).client(insecure_host(source, puller))
}

impl Repository {
    /// Prepares requests to a registry, which is a URL or a host.
    pub(super) fn new(registry: &str, name: String, puller: &Puller<'_>) -> io::Result<Self> {
        let unverified_host = insecure_host(registry, puller);
        let may_be_plain = unverified_host.is_some();
        let settings = ClientSettings::of(registry, puller);
        let client = settings.client(unverified_host);
        let origin = if registry.contains("://") {
            registry.trim_end_matches('/').to_owned()
        } else if may_be_plain && client.get(&format!("https://{registry}/v2/"), &[]).is_err() {
            format!("http://{registry}")
        } else {
            format!("https://{registry}")
        };
        Ok(Self {
            client,
            for_insecure_tokens: is_listed_as_insecure(registry, puller).then_some(settings),
            origin,
            name,
            basic: puller.logins.basic(registry)?,
            authorization: Mutex::default(),
        })
    }

    /// Reads the documents of an image. Each one is requested again after passing errors, for up to `retry_time`.
    pub(super) fn resolve(
        &self,
        image: &ImageName,
        progress: &PullProgress,
        retry_time: Duration,
    ) -> io::Result<Resolution> {
        let document = |path: String| {
            progress.retry(retry_time, || {
                read_document(progress.watch(self.get(&path, ("accept", MANIFEST_TYPES))?.into_reader()))
            })
        };
        let first = document(format!("manifests/{}", image.version()))?;
        let digest = Digest::of(&first);
        image.digest.iter().try_for_each(|requested| requested.verify(&digest))?;
        let (config_digest, layers) =
            manifest::select(first, |digest| document(format!("manifests/{digest}")))?;
        let config = document(format!("blobs/{config_digest}"))?;
        config_digest.verify(&Digest::of(&config))?;
        Ok(Resolution { digest, config, layers })
    }

    /// Reports whether the registry confirms that a tag names a build. Docker Hub does not count this as a pull.
    pub(super) fn confirms(&self, image: &ImageName, build: &Digest) -> io::Result<bool> {
        let path = format!("manifests/{}", image.version());
        let reply = self.send(Fetch::Headers, &path, ("accept", MANIFEST_TYPES))?;
        Ok(reply.header("docker-content-digest") == Some(build.to_string().as_str()))
    }

    fn get(&self, path: &str, header: (&str, &str)) -> io::Result<Reply> {
        self.send(Fetch::Content, path, header)
    }

    /// Sends a request, and logs in if the registry demands it. Tokens may expire during a pull.
    fn send(&self, fetch: Fetch, path: &str, header: (&str, &str)) -> io::Result<Reply> {
        let url = format!("{}/v2/{}/{path}", self.origin, self.name);
        let send = |url: &str, authorization: Option<String>| {
            let authorization = authorization.as_deref().map(|value| ("authorization", value));
            self.client
                .send(fetch, url, &Vec::from_iter(authorization.into_iter().chain([header])))?
                .unless_busy()
        };
        let latest = lock(&self.authorization).clone();
        let mut reply = send(&url, latest)?;
        let origin: Uri = self.origin.parse().map_err(io::Error::other)?;
        if let Some(challenge) = reply.challenge().filter(|_| is_same_origin(reply.url(), &origin)) {
            let answer = self.answer(challenge, self.basic.as_deref(), self.for_insecure_tokens.as_ref())?;
            lock(&self.authorization).clone_from(&answer);
            reply = send(&url, answer)?;
        }
        if let Some(challenge) = reply.challenge().filter(|_| !is_same_origin(reply.url(), &origin)) {
            // A redirect has led to another registry, which must not get the login of this one.
            reply = send(&reply.url().to_string(), self.answer(challenge, None, None)?)?;
        }
        reply.success()
    }

    /// Returns the header `Authorization` that answers a challenge. `basic` is the header with the user name and password.
    fn answer(
        &self,
        challenge: &str,
        basic: Option<&str>,
        insecure: Option<&ClientSettings>,
    ) -> io::Result<Option<String>> {
        let Some((_, parameters)) =
            challenge.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        else {
            return Ok(basic.map(str::to_owned));
        };
        let parameter = |name: &str| {
            let mut all = parameters.split(',').filter_map(|part| part.trim().split_once('='));
            all.find(|(key, _)| key.eq_ignore_ascii_case(name))
                .map_or("", |(_, value)| value.trim_matches('"'))
        };
        let realm = parameter("realm");
        if self.origin.starts_with("https://") && !realm.starts_with("https://") {
            return Err(io::Error::other("the registry demands a login without TLS"));
        }
        let service = escape(parameter("service"));
        // After a redirect, only the challenge has the name of the repository.
        let named = parameter("scope").strip_prefix("repository:").and_then(|scope| scope.rsplit_once(':'));
        let scope =
            escape(&format!("repository:{}:pull", named.map_or(self.name.as_str(), |(name, _)| name)));
        let url =
            format!("{realm}{}service={service}&scope={scope}", if realm.contains('?') { '&' } else { '?' });
        let login = basic.map(|value| ("authorization", value));
        let unverified = insecure.map(|settings| settings.client(host_of(realm)));
        let client = unverified.as_ref().unwrap_or(&self.client);
        let reply = client.get(&url, login.as_slice())?.unless_busy()?.success()?.json()?;
        let TokenResponse { token, access_token } = Option::deserialize(reply)?.unwrap_or_default();
        Ok(token.or(access_token).map(|token| format!("Bearer {token}")))
    }

    /// Downloads a layer, or its rest if the file exists, and checks its digest.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(super) fn download(&self, layer: &Descriptor, path: &Path, puller: &Puller<'_>) -> io::Result<()> {
        let file = File::options().append(true).create(true).open(path)?;
        puller.progress.add(file.metadata()?.len());
        let mut retries = Retries::new(RETRY_TIME);
        while let Err(error) = self.resume(layer, &file, path, puller) {
            retries.advance_to(file.metadata()?.len());
            puller.progress.wait(&mut retries, error)?;
        }
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn resume(&self, layer: &Descriptor, file: &File, path: &Path, puller: &Puller<'_>) -> io::Result<()> {
        let present = || file.metadata().map(|metadata| metadata.len());
        if present()? < layer.size {
            let range = format!("bytes={}-", present()?);
            let header = if present()? > 0 { ("range", range.as_str()) } else { ("accept", "*/*") };
            let reply = self.get(&format!("blobs/{}", layer.digest), header)?;
            if reply.status() != 206 {
                file.set_len(0)?;
            }
            let rest = puller.progress.watch(reply.into_reader()).take(layer.size - present()?);
            puller.copy_download(rest, file, |count| puller.progress.add(count))?;
        }
        if present()? < layer.size {
            return Err(Trouble::Interrupted.error(format!(
                "received {} of {} bytes",
                present()?,
                layer.size
            )));
        }
        let actual = Hashing::new(File::open(path)?).finish()?;
        if let Err(error) = layer.digest.verify(&actual) {
            file.set_len(0)?;
            return Err(Trouble::Damaged.error(error));
        }
        Ok(())
    }
}
