//! The paths of backups. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::sync::Arc;

use api::backups::{self, BackupKeyFile, BackupKeyRequest, BackupPart, BackupStatus, CreatedBackup};
use api::{ApiError, Empty, ErrorCode};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use libactor::{Context, Install};
use router::{Failure, Json, Query};
use utoipa::OpenApi;

use crate::bucket::read_part;
use crate::catalog::BackupName;
use crate::error::failed;
use crate::{BackupError, Backups};

#[derive(OpenApi)]
#[openapi(paths(status, create, read, key))]
struct BackupApi;

/// Returns the part of the OpenAPI document that describes backups.
pub fn openapi() -> utoipa::openapi::OpenApi {
    BackupApi::openapi().merge_from(crate::volumes::openapi())
}

impl Backups {
    /// Adds the paths of backups to the actor [`router::ACTOR`].
    pub fn install_routes<A: actix::Actor<Context = Context<A>>>(self: Arc<Self>, install: &mut Install<A>) {
        let routes = Router::new()
            .route(backups::STATUS, get(status))
            .route(backups::CREATE, post(create))
            .route(backups::READ, get(read))
            .route(backups::KEY, post(key))
            .with_state(self);
        install.route(
            "/v1/backups",
            "the backups of this master; see 'meseta help reference/api'",
            move |request| {
                let routes = routes.clone();
                async move {
                    // A backup and its key give control over the whole cluster, so no ACL can grant them to others.
                    if !access::Subject::new(request.identity.role(), request.identity.principal()).is_admin()
                    {
                        return router::error_response(&ApiError::new(
                            ErrorCode::Forbidden,
                            "only administrators can use backups",
                        ));
                    }
                    router::serve(routes, request).await
                }
            },
        );
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let code = match error {
            BackupError::NotLeading | BackupError::Unavailable(_) => ErrorCode::Unavailable,
            _ => ErrorCode::Internal,
        };
        ApiError::new(code, error).into()
    }
}

/// Returns this master's backups, backup schedule and most recent backup problem.
#[utoipa::path(get, path = backups::STATUS, tag = "backups", operation_id = "list_backups",
    responses((status = OK, body = BackupStatus)))]
async fn status(State(backups): State<Arc<Backups>>) -> Result<Json<BackupStatus>, Failure> {
    Ok(Json(backups.status().await?))
}

/// Creates a backup in this master's backup directory.
#[utoipa::path(post, path = backups::CREATE, tag = "backups", operation_id = "create_backup", request_body = Empty,
    responses((status = OK, body = CreatedBackup)))]
async fn create(
    State(backups): State<Arc<Backups>>,
    Json(_): Json<Empty>,
) -> Result<Json<CreatedBackup>, Failure> {
    Ok(Json(backups.create().await?))
}

/// Reads up to 8 MB of a backup stored on this master. An empty response marks the end of the file.
#[utoipa::path(get, path = backups::READ, tag = "backups", operation_id = "read_backup", params(BackupPart),
    responses((status = OK, content_type = "application/octet-stream")))]
async fn read(
    State(backups): State<Arc<Backups>>,
    Query(part): Query<BackupPart>,
) -> Result<Vec<u8>, Failure> {
    let unknown = || {
        ApiError::new(
            ErrorCode::NotFound,
            "this master has no such backup; it has expired, or is on another master",
        )
    };
    let name = BackupName::parse(&part.name).ok_or_else(unknown)?;
    let work = move |backups: &Backups| {
        let path = backups.config.directory.join(name.to_string());
        if !path.exists() {
            return Ok(None);
        }
        let mut file = File::open(&path).map_err(failed("open", &path))?;
        file.seek(SeekFrom::Start(part.offset))
            .and_then(|_| read_part(&file))
            .map(Some)
            .map_err(failed("read", &path))
    };
    Ok(backups.on_thread(work).await?.ok_or_else(unknown)?)
}

/// Returns the keys that decrypt the backups. You can also use this request to add a new key, or to record
/// that you have saved a copy of the keys.
#[utoipa::path(post, path = backups::KEY, tag = "backups", operation_id = "export_backup_key", request_body = BackupKeyRequest,
    responses((status = OK, body = BackupKeyFile)))]
async fn key(
    State(backups): State<Arc<Backups>>,
    Json(request): Json<BackupKeyRequest>,
) -> Result<Json<BackupKeyFile>, Failure> {
    Ok(Json(backups.keys(&request).await?.file()))
}
