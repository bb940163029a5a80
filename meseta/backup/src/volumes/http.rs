//! The paths of the backups of volumes. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::io::{self, Read};
use std::sync::Arc;

use api::backups::{BackupKeyRequest, StoredBackup};
use api::volumes::{self, BackupChoice, VolumeAddress, VolumeBackupList};
use api::{ApiError, ErrorCode};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use bytes::Bytes;
use jobs::core::BackupSeries;
use libactor::http::{HttpBody, HttpRequest, HttpResponse, StatusCode};
use libactor::sync::lock;
use libactor::{Install, Stateless};
use protocol::TeamName;
use router::{Failure, Json, Original, Query, Raw};
use tokio::sync::mpsc;
use utoipa::OpenApi;

use super::bridge::NodeBridge;
use super::shelf::{self, Shelf, folder_of};
use super::{VolumeBackups, unavailable};
use crate::archive::decrypt;
use crate::catalog::BackupName;
use crate::limits::{MAX_READS_OF_TEAM, MAX_VOLUME_COPIES, PEER_PART_BYTES};

#[derive(OpenApi)]
#[openapi(paths(list_volume_backups, read_volume_backup))]
struct VolumeBackupApi;

pub(crate) fn openapi() -> utoipa::openapi::OpenApi {
    VolumeBackupApi::openapi()
}

/// The permission to read the backups of a volume.
struct SeriesPermit {
    series: BackupSeries,
    _slot: Arc<TeamName>,
}

impl VolumeBackups {
    /// Adds the paths of these backups to the actor [`router::ACTOR`].
    pub fn install_routes(self: Arc<Self>, install: &mut Install<Stateless>) {
        let routes = Router::new()
            .route(volumes::BACKUPS, get(list_volume_backups))
            .route(volumes::READ_BACKUP, post(read_volume_backup))
            .with_state(self);
        install.route(
            "/v1/volume-backups",
            "the backups of volumes; see 'meseta help reference/api'",
            move |request| router::serve(routes.clone(), request),
        );
    }

    async fn permit(&self, request: &HttpRequest, volume: VolumeAddress) -> Result<SeriesPermit, Failure> {
        let scheduler =
            self.active_scheduler().ok_or_else(|| unavailable("this master does not run the scheduler"))?;
        let subject = access::Subject::new(request.identity.role(), request.identity.principal());
        let series = scheduler.readable_series(subject, volume).await?;
        let mut readers = lock(&self.readers);
        readers.retain(|slot| slot.strong_count() > 0);
        let own =
            readers.iter().filter(|slot| slot.upgrade().is_some_and(|team| *team == series.team)).count();
        if own >= MAX_READS_OF_TEAM || readers.len() >= MAX_VOLUME_COPIES {
            return Err(ApiError::new(
                ErrorCode::Unavailable,
                "too many backups are being read; try again later",
            )
            .into());
        }
        let slot = Arc::new(series.team.clone());
        readers.push(Arc::downgrade(&slot));
        Ok(SeriesPermit { series, _slot: slot })
    }
}

/// Lists the backups of a volume. Send the request to the leading master.
#[utoipa::path(get, path = volumes::BACKUPS, tag = "volumes", params(VolumeAddress),
    responses((status = OK, body = VolumeBackupList), (status = "default", body = ApiError)))]
async fn list_volume_backups(
    State(service): State<Arc<VolumeBackups>>,
    Original(request): Original,
    Query(volume): Query<VolumeAddress>,
) -> Result<Json<VolumeBackupList>, Failure> {
    let permit = service.permit(&request, volume).await?;
    // The slot must last as long as the thread, even if the client leaves.
    let listing = libactor::task::spawn(async move {
        let permit = permit;
        service.list(&permit.series).await
    });
    let all = listing.await.map_err(|_| unavailable("the master is stopping"))??.into_iter().rev();
    let backups = all.map(|(name, bytes)| StoredBackup {
        name: name.to_string(),
        created_at: name.created_at(),
        bytes,
    });
    Ok(Json(VolumeBackupList { backups: backups.collect() }))
}

/// Returns a backup of a volume as a tar archive that is compressed with gzip. Send the request to the leading master.
///
/// If the backup is missing or damaged, the response is aborted.
#[utoipa::path(post, path = volumes::READ_BACKUP, tag = "volumes", params(VolumeAddress, BackupChoice),
    responses((status = OK, description = "The archive", content(("application/gzip"))), (status = "default", body = ApiError)))]
async fn read_volume_backup(
    State(service): State<Arc<VolumeBackups>>,
    Original(request): Original,
    Query(volume): Query<VolumeAddress>,
    Query(choice): Query<BackupChoice>,
) -> Result<Raw, Failure> {
    let permit = service.permit(&request, volume).await?;
    let name =
        BackupName::parse(&choice.backup).ok_or_else(|| ApiError::invalid("this is no name of a backup"))?;
    let keys = service.backups.keys(&BackupKeyRequest::default()).await?;
    let (client, body) = mpsc::channel(1);
    let bridge = service.bridge.clone();
    let chunks = client.clone();
    let copy = move |shelf: &dyn Shelf| {
        let permit = permit;
        let folder = folder_of(&permit.series);
        let path = format!("{folder}/{name}");
        let size = shelf.list(&folder)?.remove(&path).ok_or(io::ErrorKind::NotFound)?;
        let mut sent = 0;
        loop {
            let archive = decrypt(&keys, shelf::open(shelf, &path, size)).map_err(io::Error::other);
            match archive.and_then(|archive| send(archive, &mut sent, &bridge, &chunks)) {
                Err(error) if !chunks.is_closed() && shelf.use_next_copy() => {
                    tracing::warn!(path, %error, "cannot read a backup; trying another copy")
                }
                result => return result,
            }
        }
    };
    libactor::task::spawn(async move {
        if let Err(error) = service.with_shelf(copy).await {
            tracing::warn!(%name, %error, "cannot send the backup of a volume");
            // An error means that the client has left.
            let _ = client.send(Err(io::Error::other(error))).await;
        }
    });
    Ok(Raw(HttpResponse::of(StatusCode::OK, "application/gzip", HttpBody::Interactive(body))))
}

/// Sends the rest of an archive, of which the client has `sent` bytes.
fn send(
    mut archive: impl Read,
    sent: &mut u64,
    bridge: &NodeBridge,
    client: &mpsc::Sender<io::Result<Bytes>>,
) -> io::Result<()> {
    io::copy(&mut (&mut archive).take(*sent), &mut io::sink())?;
    loop {
        let mut chunk = Vec::new();
        if (&mut archive).take(PEER_PART_BYTES as u64).read_to_end(&mut chunk)? == 0 {
            return Ok(());
        }
        let count = chunk.len() as u64;
        let client = client.clone();
        bridge
            .wait(async move { client.send(Ok(chunk.into())).await })?
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        *sent += count;
    }
}
