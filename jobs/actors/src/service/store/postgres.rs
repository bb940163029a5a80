//! The state of a service in PostgreSQL.
//!
//! Each operation is one statement. A task that is suspended or cut off thus holds no lock that could delay its successor.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::net::IpAddr;
use std::sync::Arc;

use protocol::actor_store::{KeyRange, READ_BYTES, RangePage, read_ranges};
use protocol::store::StoreEntry;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Row};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use super::{StateStore, StoreFuture, StoreUse};
use crate::service::core::{Commit, CommitOutcome, StoreFailure};
use crate::service::limits::STORE_TIMEOUT;
use crate::service::records::{Epoch, ShardId};

/// A commit that waits for a claim must see its result, and a confirmed commit must survive a crash. All statements use
/// the primary keys, also while the statistics show empty tables.
const SESSION_SETTINGS: &str = "
    SET default_transaction_isolation = 'read committed';
    SET statement_timeout = '8s';
    SET enable_seqscan = off;
    SET jit = off;
    SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'";

/// The lock serializes tasks that start together. Its number is the ASCII code of `meseta`.
const CREATE_TABLES: &str = r#"
    SELECT pg_advisory_xact_lock(120282512979041);
    CREATE TABLE IF NOT EXISTS meseta_shards (
        service text NOT NULL, shard smallint NOT NULL, epoch bigint NOT NULL, PRIMARY KEY (service, shard));
    CREATE TABLE IF NOT EXISTS meseta_state (
        service text COLLATE "C" NOT NULL, key text COLLATE "C" NOT NULL, value bytea NOT NULL, PRIMARY KEY (service, key))
        WITH (fillfactor = 80)"#;

const ADD_SHARDS: &str =
    "INSERT INTO meseta_shards SELECT $1, shard, 0 FROM generate_series(0, 255) AS shard";

const COUNT_SHARDS: &str = "SELECT count(*) FROM meseta_shards WHERE service = $1";

const REMOVE_SERVICE: &str = "WITH state AS (DELETE FROM meseta_state WHERE service = $1) DELETE FROM meseta_shards WHERE service = $1";

/// Claims and commits lock their shards in the same order, so that they cannot deadlock.
const CLAIM: &str = "
    WITH locked AS (SELECT shard FROM meseta_shards WHERE service = $1 AND shard = ANY($2) ORDER BY shard FOR UPDATE)
    UPDATE meseta_shards SET epoch = epoch + 1 WHERE service = $1 AND shard IN (SELECT shard FROM locked)
    RETURNING shard, epoch";

const CONFIRM: &str = "SELECT shard, epoch FROM meseta_shards WHERE service = $1 AND shard = ANY($2)";

/// The shared locks delay a claim until this transaction has ended, so the next owner reads its writes.
const COMMIT: &str = "
    WITH locked AS MATERIALIZED (
        SELECT shard, epoch FROM meseta_shards WHERE service = $1 AND shard = ANY($2) ORDER BY shard FOR SHARE),
    fence AS (
        SELECT count(*) = cardinality($2) AS holds FROM locked JOIN unnest($2, $3) AS own(shard, epoch) USING (shard, epoch)),
    removed AS (DELETE FROM meseta_state WHERE service = $1 AND key = ANY($4) AND (SELECT holds FROM fence)),
    written AS (
        INSERT INTO meseta_state SELECT $1, key, value FROM unnest($5, $6) AS new(key, value) WHERE (SELECT holds FROM fence)
        ON CONFLICT (service, key) DO UPDATE SET value = excluded.value)
    SELECT shard, epoch FROM locked";

/// The running sum counts less than `read_ranges` does, so it returns at least the rows that this function takes.
const READ: &str = "
    SELECT position, key, value FROM (
        SELECT position, found.key, found.value,
            sum(octet_length(found.value)) OVER (ORDER BY position, found.key) - octet_length(found.value) AS earlier
        FROM unnest($2, $3, $4) WITH ORDINALITY AS range(first, last, count, position),
        LATERAL (
            SELECT key, value FROM meseta_state WHERE service = $1 AND key BETWEEN first AND last ORDER BY key LIMIT count
        ) AS found
    ) AS rows WHERE earlier < $5 ORDER BY position, key";

const SIZE: &str = "SELECT pg_total_relation_size('meseta_state')";

type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

#[derive(Debug, thiserror::Error)]
enum QueryError {
    #[error("{0}{cause}", cause = .0.source().map(|cause| format!(": {cause}")).unwrap_or_default())]
    Database(#[from] tokio_postgres::Error),
    #[error("no response within {STORE_TIMEOUT:?}")]
    TimedOut,
}

impl QueryError {
    fn has_code(&self, code: &SqlState) -> bool {
        matches!(self, Self::Database(error) if error.code() == Some(code))
    }
}

/// Reason why no connection can be attempted.
#[derive(Debug, thiserror::Error)]
pub(super) enum DatabaseAddressError {
    /// The error of the parser could quote the password.
    #[error(
        "the address of PostgreSQL must look like postgres://USER:PASSWORD@HOST/DATABASE?sslmode=require; \
         write %40 for an @ in the password"
    )]
    Malformed,
    #[error("cannot prepare TLS for PostgreSQL: {0}")]
    Tls(#[from] rustls::Error),
}

struct PostgresConnection {
    client: Client,
    _driver: AbortOnDropHandle<()>,
}

pub(super) struct PostgresState {
    config: Config,
    tls: MakeRustlsConnect,
    /// The value of the column `service` in the rows of this state.
    id: String,
    reader: Mutex<Option<PostgresConnection>>,
    writer: Mutex<Option<PostgresConnection>>,
}

/// Verifies servers with the authorities of the system, or with those in `SSL_CERT_FILE`.
fn tls_connector() -> Result<MakeRustlsConnect, rustls::Error> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    #[expect(deprecated, reason = "ring is the only library of cryptography in the program")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(MakeRustlsConnect::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

fn shard_numbers(shards: impl IntoIterator<Item = ShardId>) -> Vec<i16> {
    shards.into_iter().map(|shard| shard.0.into()).collect()
}

fn epochs_in(rows: &[Row]) -> Result<BTreeMap<ShardId, Epoch>, QueryError> {
    let of_row =
        |row: &Row| Ok((ShardId(row.try_get::<_, i16>(0)? as u8), Epoch(row.try_get::<_, i64>(1)? as u64)));
    rows.iter().map(of_row).collect()
}

/// Returns the result of a statement that counts.
fn number_in(rows: &[Row]) -> Result<i64, QueryError> {
    Ok(rows.first().map(|row| row.try_get(0)).transpose()?.unwrap_or(0))
}

/// Returns the entries of [`READ`] by the positions of their ranges.
fn entries_in(rows: &[Row]) -> Result<BTreeMap<i64, Vec<StoreEntry>>, QueryError> {
    let mut found: BTreeMap<i64, Vec<StoreEntry>> = BTreeMap::new();
    for row in rows {
        let entry =
            StoreEntry { key: row.try_get(1)?, value: row.try_get::<_, Vec<u8>>(2)?.into(), version: 0 };
        found.entry(row.try_get(0)?).or_default().push(entry);
    }
    Ok(found)
}

/// Returns `USER@HOST:PORT/DATABASE`, without the password and the options.
fn public_address(config: &Config) -> String {
    let mut hosts = Vec::new();
    for host in config.get_hosts() {
        hosts.push(match host {
            Host::Tcp(name) => name.clone(),
            Host::Unix(directory) => directory.display().to_string(),
        });
    }
    let user = config.get_user().unwrap_or_default();
    let port = config.get_ports().first().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{user}@{}{port}/{}", hosts.join(","), config.get_dbname().unwrap_or(user))
}

/// Reports whether the connections stay within this host, so that they need no encryption.
fn is_on_this_host(config: &Config) -> bool {
    let is_local = |host: &Host| match host {
        Host::Tcp(name) => name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()),
        Host::Unix(_) => true,
    };
    config.get_hosts().iter().all(is_local) && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
}

/// Returns an address whose first parameter requires TLS. The parser lets a later `sslmode` replace that one.
fn with_tls_by_default(address: &str) -> String {
    const DEFAULT: &str = "sslmode=require";
    if !["postgres://", "postgresql://"].iter().any(|scheme| address.starts_with(scheme)) {
        return format!("{DEFAULT} {address}");
    }
    // A password may contain a question mark.
    let (login, server) = address.split_at(address.find('@').unwrap_or(0));
    let (place, parameters) = server.split_once('?').unwrap_or((server, ""));
    format!("{login}{place}?{DEFAULT}&{parameters}")
}

impl PostgresState {
    /// Does not connect yet.
    pub(super) fn new(url: &str, id: String) -> Result<Self, DatabaseAddressError> {
        // The parser ends the password of a URL at its first `@`, and errors would show the rest.
        if url.contains("://") && url.matches('@').count() > 1 {
            return Err(DatabaseAddressError::Malformed);
        }
        let mut config: Config = url.trim().parse().map_err(|_| DatabaseAddressError::Malformed)?;
        if !is_on_this_host(&config) {
            config = with_tls_by_default(url.trim()).parse().map_err(|_| DatabaseAddressError::Malformed)?;
        }
        config.application_name("meseta").target_session_attrs(TargetSessionAttrs::ReadWrite);
        let tls = tls_connector()?;
        Ok(Self { config, tls, id, reader: Mutex::default(), writer: Mutex::default() })
    }

    async fn connect(&self) -> Result<PostgresConnection, tokio_postgres::Error> {
        let mut connected = self.config.connect(self.tls.clone()).await;
        // As in libpq, this mode does not fail because of a certificate.
        if connected.as_ref().is_err_and(|error| error.code().is_none())
            && self.config.get_ssl_mode() == SslMode::Prefer
        {
            connected = self.config.clone().ssl_mode(SslMode::Disable).connect(self.tls.clone()).await;
        }
        let (client, driver) = connected?;
        let driver = AbortOnDropHandle::new(libactor::task::spawn(async move {
            if let Err(error) = driver.await {
                tracing::debug!(%error, "connection to PostgreSQL ended");
            }
        }));
        client.batch_execute(SESSION_SETTINGS).await?;
        Ok(PostgresConnection { client, _driver: driver })
    }

    /// Runs a statement whose first parameter is the ID of the state. After an error, the next statement connects again.
    async fn query(
        &self,
        lane: &Mutex<Option<PostgresConnection>>,
        statement: &str,
        further: &[Parameter<'_>],
    ) -> Result<Vec<Row>, QueryError> {
        let parameters = [&[(&self.id as _, Type::TEXT)], further].concat();
        let run = async {
            let mut slot = lane.lock().await;
            let connection = match slot.take().filter(|open| !open.client.is_closed()) {
                Some(open) => open,
                None => self.connect().await?,
            };
            let rows = connection.client.query_typed(statement, &parameters).await?;
            *slot = Some(connection);
            Ok(rows)
        };
        timeout(STORE_TIMEOUT, run).await.map_err(|_| QueryError::TimedOut)?
    }

    fn failure(&self, error: impl Into<QueryError>) -> StoreFailure {
        StoreFailure(format!(
            "PostgreSQL is not available at {}: {}",
            public_address(&self.config),
            error.into()
        ))
    }

    /// Reports whether the database has the rows of this state.
    pub(super) async fn exists(&self) -> Result<bool, StoreFailure> {
        match self.query(&self.reader, COUNT_SHARDS, &[]).await.and_then(|rows| number_in(&rows)) {
            Err(error) if error.has_code(&SqlState::UNDEFINED_TABLE) => Ok(false),
            shards => Ok(shards.map_err(|error| self.failure(error))? == 256),
        }
    }

    /// Creates an empty state, and the tables if they are missing.
    pub(super) async fn create(&self) -> Result<(), StoreFailure> {
        if self.query(&self.reader, COUNT_SHARDS, &[]).await.is_err() {
            let create = async { self.connect().await?.client.batch_execute(CREATE_TABLES).await };
            let created =
                timeout(STORE_TIMEOUT, create).await.map_err(|_| self.failure(QueryError::TimedOut))?;
            created.map_err(|error| self.failure(error))?;
        }
        self.query(&self.writer, ADD_SHARDS, &[]).await.map(drop).map_err(|error| self.failure(error))
    }

    pub(super) async fn remove(&self) -> Result<(), StoreFailure> {
        self.query(&self.writer, REMOVE_SERVICE, &[]).await.map(drop).map_err(|error| self.failure(error))
    }

    async fn write(&self, commit: &Commit, shards: &Vec<i16>) -> Result<Vec<Row>, QueryError> {
        let epochs: Vec<i64> = commit.epochs.values().map(|epoch| epoch.0 as i64).collect();
        let mut removed: Vec<&str> = Vec::new();
        let mut keys: Vec<&str> = Vec::new();
        let mut values: Vec<&[u8]> = Vec::new();
        for (key, value) in &commit.writes {
            if let Some(value) = value {
                keys.push(key);
                values.push(value);
            } else {
                removed.push(key);
            }
        }
        let parameters: [Parameter<'_>; 5] = [
            (shards, Type::INT2_ARRAY),
            (&epochs, Type::INT8_ARRAY),
            (&removed, Type::TEXT_ARRAY),
            (&keys, Type::TEXT_ARRAY),
            (&values, Type::BYTEA_ARRAY),
        ];
        self.query(&self.writer, COMMIT, &parameters).await
    }
}

impl StateStore for PostgresState {
    fn claim(&self, shards: Vec<ShardId>) -> StoreFuture<'_, BTreeMap<ShardId, Epoch>> {
        Box::pin(async move {
            let numbers = shard_numbers(shards);
            let rows = self.query(&self.writer, CLAIM, &[(&numbers, Type::INT2_ARRAY)]).await;
            let epochs = rows.and_then(|rows| epochs_in(&rows)).map_err(|error| self.failure(error))?;
            if epochs.len() < numbers.len() {
                return Err(StoreFailure(format!(
                    "PostgreSQL has lost the rows of '{}' in meseta_shards",
                    self.id
                )));
            }
            Ok(epochs)
        })
    }

    fn read(&self, ranges: Vec<KeyRange>) -> StoreFuture<'_, Vec<RangePage>> {
        Box::pin(async move {
            let firsts: Vec<&str> = ranges.iter().map(|range| range.first.as_str()).collect();
            let lasts: Vec<&str> = ranges.iter().map(|range| range.last.as_str()).collect();
            let limits: Vec<i64> = ranges.iter().map(|range| range.limit.into()).collect();
            let parameters: [Parameter<'_>; 4] = [
                (&firsts, Type::TEXT_ARRAY),
                (&lasts, Type::TEXT_ARRAY),
                (&limits, Type::INT8_ARRAY),
                (&(READ_BYTES as i64), Type::INT8),
            ];
            let rows = self.query(&self.reader, READ, &parameters).await;
            let mut found = rows.and_then(|rows| entries_in(&rows)).map_err(|error| self.failure(error))?;
            let mut position = 0;
            Ok(read_ranges(&ranges, |_| {
                position += 1;
                found.remove(&position).unwrap_or_default()
            }))
        })
    }

    fn commit(&self, commit: Commit) -> StoreFuture<'_, CommitOutcome> {
        Box::pin(async move {
            let shards = shard_numbers(commit.epochs.keys().copied());
            let result = if commit.writes.is_empty() {
                self.query(&self.writer, CONFIRM, &[(&shards, Type::INT2_ARRAY)]).await
            } else {
                self.write(&commit, &shards).await
            };
            let current = match result {
                Err(error) if error.has_code(&SqlState::DISK_FULL) => {
                    return Ok(CommitOutcome::Full(format!("the disk of PostgreSQL is full: {error}")));
                }
                rows => rows.and_then(|rows| epochs_in(&rows)).map_err(|error| self.failure(error))?,
            };
            let stale = commit.epochs.iter().filter(|(shard, epoch)| current.get(shard) != Some(epoch));
            let stale: Vec<ShardId> = stale.map(|(shard, _)| *shard).collect();
            Ok(if stale.is_empty() { CommitOutcome::Stored } else { CommitOutcome::Fenced(stale) })
        })
    }

    fn usage(&self) -> StoreFuture<'_, StoreUse> {
        Box::pin(async {
            let rows = self.query(&self.reader, SIZE, &[]).await;
            let used = rows.and_then(|rows| number_in(&rows)).map_err(|error| self.failure(error))?;
            Ok(StoreUse { used: used as u64, quota: None })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_hosts_need_tls_unless_the_address_says_otherwise() {
        for (rest, mode) in [
            ("db/bank", SslMode::Require),
            ("localhost/bank?hostaddr=192.0.2.1", SslMode::Require),
            ("db/bank?sslmode=disable", SslMode::Disable),
            ("db/bank?sslmode=prefer", SslMode::Prefer),
            ("db/bank?options=sslmode=prefer", SslMode::Require),
            ("db/sslmode=prefer", SslMode::Require),
            ("127.0.0.1/bank", SslMode::Prefer),
        ] {
            let state = PostgresState::new(&format!("postgres://bank@{rest}"), String::new()).unwrap();
            assert_eq!(state.config.get_ssl_mode(), mode, "{rest}");
        }
        for (address, mode) in [
            ("postgres://bank:?sslmode=prefer@db", SslMode::Require),
            ("host=db password='sslmode=prefer'", SslMode::Require),
            ("host=db sslmode = prefer", SslMode::Prefer),
        ] {
            let state = PostgresState::new(address, String::new()).unwrap();
            assert_eq!(state.config.get_ssl_mode(), mode, "{address}");
        }
    }

    #[test]
    fn password_with_an_at_sign_must_be_encoded() {
        let open = |password: &str| {
            PostgresState::new(&format!("postgres://bank:{password}@db/bank"), String::new())
        };
        for password in ["p@ssw0rd", "p@ss/w0rd"] {
            assert!(matches!(open(password), Err(DatabaseAddressError::Malformed)), "{password}");
        }
        assert_eq!(public_address(&open("p%40ssw0rd").unwrap().config), "bank@db:5432/bank");
        assert!(PostgresState::new("postgres://bank:secret@db/bank%40eu", String::new()).is_ok());
    }
}
