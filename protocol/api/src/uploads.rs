//! The upload of files for jobs. [`protocol::upload`] explains chunks and indices.

use protocol::TeamName;
use protocol::sealed_upload::UploadSecret;
use protocol::upload::ChunkHash;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// `POST` with an [`UploadQuery`] and a [`ChunkList`] returns the list of those chunks that must be sent.
pub const MISSING: &str = "/meseta/v1/jobs/uploads/missing";
/// `POST` with an [`UploadQuery`] stores its body as a chunk.
pub const STORE: &str = "/meseta/v1/jobs/uploads/store";
/// `GET` with an [`UploadQuery`] returns an [`UploadSalt`].
pub const SALT: &str = "/meseta/v1/jobs/uploads/salt";
/// Maximum length of a [`ChunkList`].
pub const MAX_LISTED_CHUNKS: usize = 4096;

/// Selects the owner of an upload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UploadQuery {
    /// The team whose jobs will use the upload. Default: your personal team.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
}

/// Parts of an upload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChunkList {
    /// The SHA-256 hashes of up to 4,096 chunks, in hexadecimal.
    #[schema(value_type = Vec<String>)]
    pub chunks: Vec<ChunkHash>,
}

/// The secret with which a client encrypts its uploads that contain private files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UploadSalt {
    /// 64 hexadecimal digits. They differ for each user and team.
    #[schema(value_type = String)]
    pub salt: UploadSecret,
}
