//! The actor `store`, which serves the key-value store to drivers and over HTTP. Requests go to the replica: the master machine is
//! not involved. `docs/programming/frameworks.md` describes the endpoints.

mod actor_services;
mod sealing;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use access::record_keys::RecordKeys;
use access::{AccessState, Action, ActionKind, Level, RequestSlots, SharedPolicy, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use libactor::turns::Turns;
use libactor::{Clock, Identity, Install, RequestOf, SpawnError, Stateless};
use protocol::TeamName;
use protocol::actor_store::ActorStoreAccess;
use protocol::store::{
    MAX_KEY_BYTES, SEAL_BYTES, STORE, StoreError, StorePage, StoreRequest, StoreResult, Transaction,
    WATCH_TIMEOUT, is_sealed,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::actor_services::{ActorStoreResult, ServiceRates};
use self::sealing::StoreSealer;
use super::MasterContext;
use super::admin::masters::ReplicaRequests;
use super::leader::{Leader, redirect_to};
use super::responses::unavailable_reason;
use registry::limits::ADMINISTRATORS_QUOTA;
use registry::replication::{MembersRequest, ReplicaResponse};
use registry::{ACTOR_SERVICES, ADMINISTRATORS, Keyspace, StoreWrite, is_client_record};

/// Maximum number of waiting watches.
const MAX_WATCHES: usize = 512;
/// Number of the members' requests that the replica handles at a time. The largest ones must leave room for the
/// scheduler's writes among the uncommitted entries, even if four times as many members take turns.
const MEMBER_PLACES: usize = 4;
/// Maximum number of the members' writes that wait for a place.
const MAX_WAITING_WRITES: usize = 512;
/// Maximum number of the members' reads that wait for a place.
const MAX_WAITING_READS: usize = 32_768;

/// Start of the owner of a shared team's keys. It separates them from those of a principal.
const TEAM_OWNER: char = ':';

/// The revision of each owner's keys, as this master has applied them.
pub(crate) type Revisions = BTreeMap<String, u64>;

/// The form in which a read returns values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueForm {
    Opened,
    /// For a list of keys, which must also work if the masters have lost the key of the values.
    Stored,
}

struct StoreServer {
    replica: Arc<ReplicaRequests>,
    leader: watch::Receiver<Leader>,
    revisions: watch::Receiver<Revisions>,
    clock: Clock,
    policy: SharedPolicy,
    sealer: StoreSealer,
    /// Maximum size of a principal's keys, in bytes.
    quota: Arc<AtomicU64>,
    watches: RequestSlots,
    reads: RequestSlots,
    writes: RequestSlots,
    /// The requests of members that the replica is handling, by the owners of their keys.
    turns: Turns<String>,
    rates: Mutex<ServiceRates>,
    /// Measures the rates. A test that pauses the other clock must not stop its actor services.
    real_clock: Clock,
}

/// Starts the actor.
pub(crate) fn start(
    site: &MasterContext,
    revisions: watch::Receiver<Revisions>,
    access: watch::Receiver<Arc<AccessState>>,
    quota: Arc<AtomicU64>,
) -> Result<(), SpawnError> {
    let replica = site.replica.clone();
    let leader = site.leader.clone();
    let clock = site.node.clock().clone();
    let server = Arc::new(StoreServer {
        replica,
        leader,
        revisions,
        clock,
        policy: site.policy.clone(),
        sealer: StoreSealer { secrets: site.secrets.clone(), access },
        quota,
        watches: RequestSlots::new(MAX_WATCHES),
        reads: RequestSlots::new(MAX_WAITING_READS),
        writes: RequestSlots::new(MAX_WAITING_WRITES),
        turns: Turns::new(MEMBER_PLACES, MEMBER_PLACES),
        rates: Mutex::default(),
        real_clock: Clock::real(),
    });
    let install = |install: &mut Install<Stateless>| {
        for (path, help) in [
            (
                "/keys",
                "keys of frameworks: GET, PUT, DELETE /keys/KEY. Parameters: version; prefix, after, watch",
            ),
            ("/transaction", "changes several keys at once. Body: expect, put, remove"),
        ] {
            let server = server.clone();
            install.route(path, help, move |request| server.clone().respond(request));
        }
        let for_services = server.clone();
        install.request_with::<RequestOf<ActorStoreAccess, ActorStoreResult>>(
            move |_, request, (_, identity), reply, _| {
                if identity != Identity::Trusted {
                    return reply.send(Err(StoreError::Forbidden));
                }
                let server = for_services.clone();
                libactor::task::spawn_local(async move {
                    reply.send(server.serve_service(request.message).await)
                });
            },
        );
        install.request_with::<RequestOf<StoreRequest, StoreResult>>(
            move |_, request, (_, identity), reply, _| {
                let server = server.clone();
                libactor::task::spawn_local(async move {
                    reply.send(server.serve(&identity, request.message).await)
                });
            },
        );
    };
    site.node.spawn_with(STORE, |_| Stateless, install).map(drop)
}

impl StoreServer {
    /// Returns the owner of the keys in a request, if the subject may use them.
    fn owner(&self, subject: &Subject, request: &StoreRequest) -> Result<String, StoreError> {
        let policy = self.policy.current();
        if policy.separates_teams()
            && let Some(team) = named_team(request)?
        {
            let may_deploy =
                decide(&policy, subject, &Action::all(ActionKind::Deploy).in_team(&team)).allowed;
            let is_shared = policy.directory.teams.contains_key(&team);
            return (may_deploy && is_shared)
                .then(|| format!("{TEAM_OWNER}{team}"))
                .ok_or(StoreError::Forbidden);
        }
        if subject.is_admin() {
            return Ok(ADMINISTRATORS.to_owned());
        }
        let principal =
            subject.principal.clone().filter(|name| name != ADMINISTRATORS && !name.starts_with(TEAM_OWNER));
        principal.filter(|_| subject.level >= Some(Level::Framework)).ok_or(StoreError::Forbidden)
    }

    async fn serve(&self, identity: &Identity, request: StoreRequest) -> StoreResult {
        self.serve_in_form(identity, request, ValueForm::Opened).await
    }

    async fn serve_in_form(
        &self,
        identity: &Identity,
        request: StoreRequest,
        form: ValueForm,
    ) -> StoreResult {
        let subject = Subject::new(identity.role(), identity.principal());
        let owner = self.owner(&subject, &request)?;
        let quota =
            if owner == ADMINISTRATORS { ADMINISTRATORS_QUOTA } else { self.quota.load(Ordering::Relaxed) };
        let slots = match request {
            StoreRequest::Get(_) | StoreRequest::List { .. } => Some(&self.reads),
            StoreRequest::Write(_) => Some(&self.writes),
            StoreRequest::Watch { .. } => None,
        };
        let too_many = || StoreError::Unavailable("too many requests are waiting already".to_owned());
        let slot = slots.filter(|_| self.is_member(&owner)).map(|slots| slots.try_acquire(subject.clone()));
        let _slot = slot.map(|slot| slot.ok_or_else(too_many)).transpose()?;
        let key_bytes = match &request {
            StoreRequest::Get(key) => key.len(),
            StoreRequest::List { prefix, after } => prefix.len().max(after.len()),
            StoreRequest::Write(_) | StoreRequest::Watch { .. } => 0,
        };
        // A waiting read retains its key.
        if key_bytes > MAX_KEY_BYTES {
            return Err(StoreError::Invalid(format!("a key has at most {MAX_KEY_BYTES} bytes")));
        }
        let revision = match request {
            StoreRequest::Get(key) => return self.read_page(&owner, form, |keys| keys.get(&key)).await,
            StoreRequest::List { prefix, after } => {
                return self.read_page(&owner, form, |keys| keys.list(&prefix, &after)).await;
            }
            StoreRequest::Watch { prefix, revision } => {
                let too_many = || StoreError::Unavailable("too many watches are waiting already".to_owned());
                let _slot = self.watches.try_acquire(subject).ok_or_else(too_many)?;
                self.watch(&owner, &prefix, revision).await?
            }
            StoreRequest::Write(transaction) => {
                transaction.validate()?;
                let write = StoreWrite { owner: owner.clone(), quota, transaction };
                match self.ask(&owner, MembersRequest::WriteStore(write)).await {
                    ReplicaResponse::Written(result) => result?,
                    other => return Err(other.into_store_error()),
                }
            }
        };
        Ok(StorePage { revision, ..StorePage::default() })
    }

    fn is_member(&self, owner: &str) -> bool {
        owner.starts_with(ACTOR_SERVICES)
            || (owner != ADMINISTRATORS && self.policy.current().separates_teams())
    }

    /// Passes a request to the replica. Members take turns, because the scheduler's term ends if its write is rejected.
    async fn ask(&self, owner: &str, mut request: MembersRequest) -> ReplicaResponse {
        let replica = self.replica.clone();
        let sealer = self.sealer.clone();
        let response = async move {
            if let MembersRequest::WriteStore(write) = &mut request
                && let Err(error) = sealer.seal(write)
            {
                return ReplicaResponse::Written(Err(error));
            }
            let response = replica.ask(request).await;
            response.unwrap_or_else(|error| ReplicaResponse::Rejected(unavailable_reason(error).to_owned()))
        };
        if !self.is_member(owner) {
            return response.await;
        }
        let turn = self.turns.acquire(owner.to_owned()).await;
        // The replica continues if the client leaves, so the place must stay occupied too.
        let detached = libactor::task::spawn(async move {
            let _turn = turn;
            response.await
        });
        detached.await.unwrap_or_else(|_| ReplicaResponse::Rejected("the master is stopping".to_owned()))
    }

    /// Returns the keys of an owner, with every transaction that was committed before the call, and the keys that open
    /// their values.
    async fn read(&self, owner: &str) -> Result<(Arc<Keyspace>, RecordKeys), StoreError> {
        // A rotation can add or retire a key meanwhile.
        let earlier = self.sealer.keys()?;
        let state = match self.ask(owner, MembersRequest::Registry).await {
            ReplicaResponse::Registry(state) => state,
            other => return Err(other.into_store_error()),
        };
        let mut sealing = self.sealer.keys_for(&state.access)?;
        sealing.0.extend(earlier.0);
        Ok((state.store.get(owner).cloned().unwrap_or_default(), sealing))
    }

    async fn read_page(
        &self,
        owner: &str,
        form: ValueForm,
        select: impl FnOnce(&Keyspace) -> StorePage,
    ) -> StoreResult {
        let (keys, sealing) = self.read(owner).await?;
        let mut page = select(&keys);
        if form == ValueForm::Stored {
            return Ok(page);
        }
        // The scheduler opens its private records itself, so no administrator reads them here.
        for entry in page.entries.iter_mut().filter(|entry| is_client_record(owner, &entry.key)) {
            sealing::open(&sealing, &entry.key, &mut entry.value)?;
        }
        Ok(page)
    }

    /// Returns the current revision after a change, or `known` after the timeout.
    async fn watch(&self, owner: &str, prefix: &str, known: u64) -> Result<u64, StoreError> {
        if prefix.len() > MAX_KEY_BYTES {
            return Err(StoreError::Invalid(format!("a prefix has at most {MAX_KEY_BYTES} bytes")));
        }
        let mut revisions = self.revisions.clone();
        let mut seen = known;
        let deadline = self.clock.now() + WATCH_TIMEOUT;
        loop {
            let is_newer =
                |revisions: &Revisions| revisions.get(owner).is_some_and(|revision| *revision > seen);
            let has_advanced = tokio::select! {
                result = revisions.wait_for(is_newer) => result.is_ok(),
                () = self.clock.sleep_until(deadline) => false,
            };
            if !has_advanced {
                return Ok(known);
            }
            let (keys, _) = self.read(owner).await?;
            seen = keys.revision;
            if keys.has_changed(prefix, known) {
                return Ok(seen);
            }
        }
    }

    async fn respond(self: Arc<Self>, request: HttpRequest) -> HttpResponse {
        if let Leader::Elsewhere(address) = &*self.leader.borrow() {
            return redirect_to(address, &request.target);
        }
        self.serve_http(&request).await.unwrap_or_else(|error| {
            let status = match error {
                StoreError::Conflict { .. } => StatusCode::CONFLICT,
                StoreError::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
                StoreError::Invalid(_) => StatusCode::BAD_REQUEST,
                StoreError::Forbidden => StatusCode::FORBIDDEN,
                StoreError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            };
            HttpResponse::text(status, error.to_string())
        })
    }

    async fn serve_http(&self, request: &HttpRequest) -> Result<HttpResponse, StoreError> {
        let key = request.rest.trim_start_matches('/');
        let expected = number(request, "version")?.map(|version| (key.to_owned(), version));
        let guarded = Transaction { expected: expected.into_iter().collect(), writes: Vec::new() };
        let transaction = match (request.path.starts_with("/keys"), &request.method) {
            (true, &Method::GET) if key.is_empty() => return self.list(request).await,
            (true, &Method::GET) => {
                let mut page = self.serve(&request.identity, StoreRequest::Get(key.to_owned())).await?;
                return Ok(page.entries.pop().map_or_else(HttpResponse::not_found, |entry| {
                    HttpResponse::new(StatusCode::OK, "application/octet-stream", entry.value)
                        .with_header("meseta-version", &entry.version.to_string())
                }));
            }
            (true, &Method::PUT) => guarded.put(key, request.body.clone()),
            (true, &Method::DELETE) => guarded.remove(key),
            (true, other) => {
                return Ok(HttpResponse::method_not_allowed(
                    &[Method::GET, Method::PUT, Method::DELETE],
                    other,
                ));
            }
            (false, &Method::POST) => {
                let invalid = |error| StoreError::Invalid(format!("The body is not valid: {error}"));
                request.json::<TransactionBody>().map_err(invalid)?.into()
            }
            (false, other) => return Ok(HttpResponse::method_not_allowed(&[Method::POST], other)),
        };
        let page = self.serve(&request.identity, StoreRequest::Write(transaction)).await?;
        Ok(HttpResponse::json(&CommittedBody { revision: page.revision }))
    }

    async fn list(&self, request: &HttpRequest) -> Result<HttpResponse, StoreError> {
        let [prefix, after] =
            ["prefix", "after"].map(|name| request.query.get(name).cloned().unwrap_or_default());
        if let Some(revision) = number(request, "watch")? {
            self.serve(&request.identity, StoreRequest::Watch { prefix: prefix.clone(), revision }).await?;
        }
        let StorePage { revision, entries, more } = self
            .serve_in_form(&request.identity, StoreRequest::List { prefix, after }, ValueForm::Stored)
            .await?;
        let keys = entries.iter().map(|entry| ListedKey {
            key: &entry.key,
            version: entry.version,
            bytes: entry.value.len() - if is_sealed(&entry.value) { SEAL_BYTES } else { 0 },
        });
        Ok(HttpResponse::json(&KeyListBody { revision, keys: keys.collect(), more }))
    }
}

/// Returns the shared team whose keys a request uses. They start with `@TEAM/`.
fn named_team(request: &StoreRequest) -> Result<Option<TeamName>, StoreError> {
    let keys: Vec<&String> = match request {
        StoreRequest::Get(key) => vec![key],
        StoreRequest::List { prefix, .. } | StoreRequest::Watch { prefix, .. } => vec![prefix],
        StoreRequest::Write(Transaction { expected, writes }) => {
            expected.iter().map(|(key, _)| key).chain(writes.iter().map(|(key, _)| key)).collect()
        }
    };
    let mut teams = keys.iter().map(|key| key.strip_prefix('@')?.split('/').next());
    let first = teams.next().flatten();
    if teams.any(|team| team != first) {
        return Err(StoreError::Invalid("all keys of a transaction must belong to one team".to_owned()));
    }
    first.map(str::parse::<TeamName>).transpose().map_err(|invalid| StoreError::Invalid(invalid.0))
}

/// The response to a change.
#[derive(Serialize)]
struct CommittedBody {
    revision: u64,
}

/// The response to a request for keys.
#[derive(Serialize)]
struct KeyListBody<'a> {
    revision: u64,
    keys: Vec<ListedKey<'a>>,
    /// Whether further keys follow the last one.
    more: bool,
}

#[derive(Serialize)]
struct ListedKey<'a> {
    key: &'a str,
    version: u64,
    /// Size of the value.
    bytes: usize,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TransactionBody {
    expect: BTreeMap<String, u64>,
    put: BTreeMap<String, String>,
    remove: Vec<String>,
}

impl From<TransactionBody> for Transaction {
    fn from(body: TransactionBody) -> Self {
        let put = body.put.into_iter().map(|(key, value)| (key, Some(value.into())));
        let writes = body.remove.into_iter().map(|key| (key, None)).chain(put).collect();
        Self { expected: body.expect.into_iter().collect(), writes }
    }
}

fn number(request: &HttpRequest, name: &str) -> Result<Option<u64>, StoreError> {
    let invalid = |_| StoreError::Invalid(format!("the parameter '{name}' must be a whole number"));
    request.query.get(name).map(|text| text.parse().map_err(invalid)).transpose()
}
