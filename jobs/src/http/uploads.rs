//! The paths for uploads. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::collections::BTreeSet;

use access::ActionKind;
use api::job_file::JobFile;
use api::uploads::{self, ChunkList, MAX_LISTED_CHUNKS, UploadQuery, UploadSalt};
use api::{ApiError, Empty, ErrorCode};
use protocol::TeamName;
use protocol::upload::{ChunkHash, MAX_CHUNK_BYTES, UploadError};
use router::{Failure, Json, Original, Query};
use utoipa::OpenApi;

use super::{Caller, ClientSession, OWN_JOB_ONLY, Timing};
use crate::core::{InspectedUploads, Refusal};
use crate::limits::MAX_JOB_UPLOADS;
use crate::uploads::Quorum;

const NO_STORE: &str = "this cluster accepts no uploads; use a shared file system, an image, or a URL";
const NO_PROJECT: &str = "a job with workplace = \"upload\" needs a 'project'; submit it with 'meseta submit' from \
    the project's directory";

#[derive(OpenApi)]
#[openapi(paths(missing, store, salt))]
pub(super) struct UploadsApi;

fn failure(error: UploadError) -> ApiError {
    let code = match error {
        UploadError::Unavailable => ErrorCode::Unavailable,
        UploadError::Lost | UploadError::Rejected(_) | UploadError::Private => ErrorCode::Conflict,
    };
    ApiError::new(code, error)
}

impl Caller<'_> {
    fn upload_team(&self, named: Option<TeamName>) -> Result<TeamName, Refusal> {
        if self.own_job.is_some() {
            return Err(Refusal::Forbidden(OWN_JOB_ONLY.to_owned()));
        }
        // A job of `sbatch --account` stays in the home team of a client who may only charge the account.
        let team = named.filter(|team| !self.only_charges(team)).unwrap_or_else(|| self.home_team());
        self.require(ActionKind::Deploy, None, &team)?;
        self.require_team(&team)?;
        Ok(team)
    }

    /// Lets the admission use the facts that [`ClientSession::secure_uploads`] has found.
    pub(super) fn with_uploads(&mut self, uploads: InspectedUploads) -> &mut Self {
        self.requester.uploads = uploads;
        self
    }

    fn upload_salt(&self, named: Option<TeamName>) -> Result<UploadSalt, Refusal> {
        let team = self.upload_team(named)?;
        Ok(UploadSalt { salt: self.jobs.digest_key.upload_salt(&team, self.principal().as_deref()) })
    }
}

/// The chunks of a team in which the client may deploy.
struct TeamAccess {
    team: TeamName,
    masters: Quorum,
}

impl ClientSession {
    async fn access_uploads(self, named: Option<TeamName>) -> Result<TeamAccess, Failure> {
        let uploads = self.scheduler.uploads();
        let timing = Timing { responds_at_once: true, ..Timing::default() };
        let Json(team) = self.ask(timing, |caller| caller.upload_team(named)).await?;
        let uploads = uploads.ok_or_else(|| ApiError::invalid(NO_STORE))?;
        let masters = uploads.quorum().await.map_err(failure)?;
        Ok(TeamAccess { team, masters })
    }

    /// Ensures that a majority of the masters has the uploads of a job that is about to be submitted, and inspects them.
    pub(super) async fn secure_uploads(
        self,
        file: &JobFile,
        facts: &mut InspectedUploads,
    ) -> Result<(), Failure> {
        let task = file.draft().task;
        if task.works_in_upload() && task.project.is_none() {
            return Err(ApiError::invalid(NO_PROJECT).into());
        }
        let mut volumes = task.all_volumes();
        if volumes.any(|volume| volume.local.is_some() && volume.upload.is_none()) {
            return Err(ApiError::invalid("a volume has 'local' but no 'upload'; use 'meseta submit'").into());
        }
        let uploads: BTreeSet<ChunkHash> = task.uploads().collect();
        if uploads.is_empty() {
            return Ok(());
        }
        if uploads.len() > MAX_JOB_UPLOADS {
            let message =
                format!("a job can have at most {MAX_JOB_UPLOADS} uploads; put the files into one directory");
            return Err(ApiError::invalid(message).into());
        }
        let TeamAccess { team, masters } = self.clone().access_uploads(file.named_team()).await?;
        for upload in &uploads {
            masters.secure(&team, *upload).await.map_err(failure)?;
            if masters.is_sealed(&team, *upload).await.map_err(failure)? {
                facts.sealed.insert(*upload);
            }
        }
        if facts.sealed.is_disjoint(&uploads) {
            return Ok(());
        }
        // The job retains a stored upload with the same content, unless that one is lost.
        let name = file.name.in_team(&team);
        let stored_uploads = move |caller: &mut Caller<'_>| {
            let current = caller.jobs.tables().find_current(&name);
            Ok(BTreeSet::from_iter(current.iter().flat_map(|version| version.spec.task.uploads())))
        };
        let Json(stored) =
            self.ask(Timing { responds_at_once: true, ..Timing::default() }, stored_uploads).await?;
        for upload in stored.difference(&uploads) {
            match masters.secure(&team, *upload).await {
                Err(UploadError::Lost) => facts.lost.extend([*upload]),
                secured => secured.map_err(failure)?,
            }
        }
        Ok(())
    }
}

/// Returns the chunks of an upload that you still have to send.
///
/// The masters keep the other chunks for another 15 minutes by default, even if no job uses them.
#[utoipa::path(post, path = uploads::MISSING, tag = "jobs", operation_id = "find_missing_chunks", params(UploadQuery),
    request_body = ChunkList, responses((status = OK, body = ChunkList), (status = "default", body = ApiError)))]
pub(super) async fn missing(
    session: ClientSession,
    Query(query): Query<UploadQuery>,
    Json(list): Json<ChunkList>,
) -> Result<Json<ChunkList>, Failure> {
    if list.chunks.len() > MAX_LISTED_CHUNKS {
        return Err(
            ApiError::invalid(format!("a request can list at most {MAX_LISTED_CHUNKS} chunks")).into()
        );
    }
    let TeamAccess { team, masters } = session.access_uploads(query.team).await?;
    Ok(Json(ChunkList { chunks: masters.missing(&team, &list.chunks).await }))
}

/// Stores a chunk of up to 1 MB on a majority of the masters.
///
/// To upload a project, split a tar archive into chunks and store each of them. Then store an index, which is a chunk
/// with their binary SHA-256 hashes in order. The hash of that index is the `project` of your job.
#[utoipa::path(post, path = uploads::STORE, tag = "jobs", operation_id = "store_chunk", params(UploadQuery),
    request_body(description = "The content of the chunk", content_type = "application/octet-stream"),
    responses((status = OK, body = Empty), (status = "default", body = ApiError)))]
pub(super) async fn store(
    session: ClientSession,
    Query(query): Query<UploadQuery>,
    Original(request): Original,
) -> Result<Json<Empty>, Failure> {
    if request.body.len() > MAX_CHUNK_BYTES {
        let message = format!("a chunk can have at most {MAX_CHUNK_BYTES} bytes");
        return Err(ApiError::new(ErrorCode::TooLarge, message).into());
    }
    let TeamAccess { team, masters } = session.access_uploads(query.team).await?;
    masters.write(&team, request.body.clone()).await.map_err(failure)?;
    Ok(Json(Empty {}))
}

/// Returns your secret for the encryption of uploads.
///
/// The command line encrypts each upload that contains a file which other users cannot read.
#[utoipa::path(get, path = uploads::SALT, tag = "jobs", operation_id = "get_upload_salt", params(UploadQuery),
    responses((status = OK, body = UploadSalt), (status = "default", body = ApiError)))]
pub(super) async fn salt(
    session: ClientSession,
    Query(query): Query<UploadQuery>,
) -> Result<Json<UploadSalt>, Failure> {
    let timing = Timing { responds_at_once: true, ..Timing::default() };
    session.ask(timing, |caller| caller.upload_salt(query.team)).await
}
