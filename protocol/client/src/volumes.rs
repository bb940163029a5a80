//! The calls on persistent volumes and their files.

use std::io::Read;
use std::time::Duration;

use api::Empty;
use api::backups::StoredBackup;
use api::tickets::{TicketRequest, TicketScope};
use api::volumes::{
    self, BackupChoice, ExportOptions, ImportOptions, ReplacementRequest, VolumeAction, VolumeAddress,
    VolumeBackupList, VolumeList, VolumeQuery, VolumeReplacement, VolumeRequest, VolumeSummary, VolumeUsage,
};
use ureq::http::header;
use ureq::{AsSendBody, Body, SendBody};

use crate::http::MAX_PART_BYTES;
use crate::{Client, ClientError, ContainerEndpoint, Request};

/// Time for an agent to count the files of a volume.
const USAGE_TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// Lists the volumes that this client may see. `name` selects those with an ID, or those of a job.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn volumes(&self, name: Option<&str>) -> Result<Vec<VolumeSummary>, ClientError> {
        let mut query =
            VolumeQuery { name: name.map(str::to_owned), team: self.selected_team().cloned(), after: None };
        let mut all = Vec::new();
        loop {
            let page: VolumeList = self.ask_scheduler(&Request::get(volumes::LIST).with_query(&query))?;
            all.extend(page.volumes);
            if page.next.is_none() {
                return Ok(all);
            }
            query.after = page.next;
        }
    }

    /// Starts a change of a volume. [`Self::volumes`] shows its result.
    ///
    /// # Errors
    /// The code is `conflict` if the state of the volume or of its agent prevents the change.
    pub fn change_volume(&self, volume: &VolumeAddress, action: VolumeAction) -> Result<(), ClientError> {
        let request = VolumeRequest { volume: volume.clone(), action };
        self.ask_scheduler(&Request::post(volumes::CHANGE, &request)).map(|Empty {}| ())
    }

    /// Takes a step in the replacement of volumes.
    ///
    /// # Errors
    /// The code is `conflict` if no agent has room, or if the replacement has ended.
    pub fn replace_volume(&self, request: &ReplacementRequest) -> Result<VolumeReplacement, ClientError> {
        self.ask_scheduler(&Request::post(volumes::REPLACE, request))
    }

    /// Lists the backups of a volume, the newest first.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn volume_backups(&self, volume: &VolumeAddress) -> Result<Vec<StoredBackup>, ClientError> {
        let request = Request::get(volumes::BACKUPS).with_query(volume).with_timeout(USAGE_TIMEOUT);
        Ok(self.send(&request)?.json::<VolumeBackupList>()?.backups)
    }

    /// Returns a backup as a compressed tar archive. The reader fails if the archive is damaged.
    ///
    /// # Errors
    /// The backup does not exist, or its storage cannot be reached.
    pub fn read_volume_backup(
        &self,
        volume: &VolumeAddress,
        name: &str,
    ) -> Result<impl Read + Send + use<>, ClientError> {
        let endpoint = ContainerEndpoint::through_master(self, &volume.agent_id)?;
        let files = VolumeFiles { endpoint, volume: volume.clone() };
        let request =
            files.request(volumes::READ_BACKUP).with_query(&BackupChoice { backup: name.to_owned() });
        files.post(&request, "").map(Body::into_reader)
    }
}

/// The files of one volume.
#[derive(Debug)]
pub struct VolumeFiles {
    endpoint: ContainerEndpoint,
    volume: VolumeAddress,
}

impl VolumeFiles {
    /// Connects to the volume's agent, or to the leading master if the agent cannot be used directly.
    ///
    /// # Errors
    /// Neither can be reached.
    pub fn connect(client: &Client, summary: &VolumeSummary) -> Result<Self, ClientError> {
        let volume = summary.address.clone();
        if let Some(address) = &summary.agent_address {
            let wanted = TicketRequest {
                agent_id: volume.agent_id.clone(),
                scope: TicketScope::Volume(volume.clone()),
            };
            match ContainerEndpoint::with_ticket(client, address, wanted) {
                Ok(endpoint) => return Ok(Self { endpoint, volume }),
                Err(error) => tracing::debug!(%error, "using the master as a relay"),
            }
        }
        Ok(Self { endpoint: ContainerEndpoint::through_master(client, &volume.agent_id)?, volume })
    }

    fn request(&self, path: &str) -> Request {
        Request::get(path).with_query(&self.volume)
    }

    /// Measures the files.
    ///
    /// # Errors
    /// The agent rejects the request, or needs more than a minute.
    pub fn usage(&self) -> Result<VolumeUsage, ClientError> {
        let request =
            self.request(volumes::USAGE).with_timeout(USAGE_TIMEOUT).with_max_response_bytes(MAX_PART_BYTES);
        let connection = self.endpoint.logged_in()?;
        connection.exchange(&request).map_err(|error| error.at(&connection.address))?.accepted()?.json()
    }

    /// Returns the files as a tar archive. The reader fails if the archive is incomplete.
    ///
    /// # Errors
    /// The code is `unavailable` while a container has the volume, unless the export is live.
    pub fn export(&self, options: ExportOptions) -> Result<impl Read + Send + use<>, ClientError> {
        self.post(&self.request(volumes::EXPORT).with_query(&options), "").map(Body::into_reader)
    }

    /// Checks that an import could start. A rejection of the import itself may get lost while the archive is sent.
    ///
    /// # Errors
    /// The code is `unavailable` while a container has the volume, and `conflict` if the volume has files.
    pub fn check_import(&self, replace: bool) -> Result<(), ClientError> {
        self.post(&self.request(volumes::IMPORT).with_query(&ImportOptions { replace, dry_run: true }), "")
            .map(drop)
    }

    /// Replaces all files by those of a tar archive, which may be compressed with gzip or zstd.
    ///
    /// # Errors
    /// As [`Self::check_import`], or the archive is invalid or too large. After a rejection, the volume is unchanged.
    pub fn import(&self, archive: &mut dyn Read, replace: bool) -> Result<VolumeUsage, ClientError> {
        let request = self.request(volumes::IMPORT).with_query(&ImportOptions { replace, dry_run: false });
        let body = self.post(&request, SendBody::from_reader(archive))?;
        serde_json::from_reader(body.into_reader().take(MAX_PART_BYTES))
            .map_err(ClientError::invalid_response)
    }

    /// Sends a request without a timeout, because a volume can have any size.
    fn post(&self, request: &Request, body: impl AsSendBody) -> Result<Body, ClientError> {
        let post = self.endpoint.logged_in()?.post(&request.target, None).content_type(volumes::TAR);
        self.endpoint.accepted(post.header(header::CONNECTION, "close").send(body))
    }
}
