//! The calls that upload files for jobs. All of them can be repeated.

use std::time::Duration;

use api::uploads::{self, ChunkList, MAX_LISTED_CHUNKS, UploadQuery, UploadSalt};
use api::{ApiError, Empty, ErrorCode};
use protocol::sealed_upload::UploadSecret;
use protocol::upload::ChunkHash;
use serde::de::DeserializeOwned;

use crate::{Client, ClientError, Request, if_served};

/// Time for one request, which may cross a slow link and then wait for the disks of several masters.
const TIMEOUT: Duration = Duration::from_secs(90);
const NO_UPLOADS: &str = "the master accepts no uploads; it must not have the flag --no-jobs";

impl Client {
    /// Returns those chunks that the masters lack, and postpones the removal of the others.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may deploy in the team.
    pub fn missing_chunks(
        &self,
        owner: &UploadQuery,
        chunks: &[ChunkHash],
    ) -> Result<Vec<ChunkHash>, ClientError> {
        let mut missing = Vec::new();
        for page in chunks.chunks(MAX_LISTED_CHUNKS) {
            let request = Request::post(uploads::MISSING, &ChunkList { chunks: page.to_vec() });
            missing.extend(self.ask_for_upload::<ChunkList>(owner, request)?.chunks);
        }
        Ok(missing)
    }

    /// Stores a chunk on a majority of the masters.
    ///
    /// # Errors
    /// The code is `conflict` if the team or the masters have no room for it.
    pub fn store_chunk(&self, owner: &UploadQuery, content: &[u8]) -> Result<(), ClientError> {
        self.ask_for_upload(owner, Request::post_bytes(uploads::STORE, content)).map(|Empty {}| ())
    }

    /// Returns the salt for the uploads that contain private files.
    ///
    /// # Errors
    /// The code is `forbidden` unless this client may deploy in the team.
    pub fn upload_salt(&self, owner: &UploadQuery) -> Result<UploadSecret, ClientError> {
        self.ask_for_upload(owner, Request::get(uploads::SALT)).map(|UploadSalt { salt }| salt)
    }

    fn ask_for_upload<T: DeserializeOwned>(
        &self,
        owner: &UploadQuery,
        request: Request,
    ) -> Result<T, ClientError> {
        let response = if_served(self.send(&request.with_query(owner).with_timeout(TIMEOUT)))?;
        response.ok_or_else(|| ApiError::new(ErrorCode::UnknownEndpoint, NO_UPLOADS))?.json()
    }
}
