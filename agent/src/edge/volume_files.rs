//! Measures, exports and imports the files of persistent volumes. A thread works on the files, and exchanges chunks
//! with the connection through a bounded channel.

use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;

use ::api::volumes::{self, ExportOptions, ImportOptions, VolumeAddress, VolumeUsage};
use access::{ActionKind, Level, RequestSlot};
use agent_base::volume_transfer::{ExportTerms, ImportTerms, TransferError, VolumeSnapshot, VolumeTransfer};
use bytes::{Buf, Bytes};
use libactor::http::{HttpBody, HttpRequest, HttpResponse, Method, StatusCode};
use linux::task_dir::TreeUsage;
use protocol::user::AGENT_USER;
use protocol::{ContainerId, TeamName};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::api::Api;
use super::containers::ContainerClient;
use super::error_response::ErrorResponse;
use super::limits::TRANSFER_STALL;
use super::policy::RequestPermit;
use super::tickets::RequestSender;

/// Size of a chunk of an export, in bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// Number of chunks between a thread and its connection.
const QUEUED_CHUNKS: usize = 4;

/// The part of a volume that a request needs.
#[derive(Clone, Copy, PartialEq)]
enum VolumeAccess {
    Size,
    Files,
}

/// A volume that a client may use.
struct PermittedVolume {
    address: VolumeAddress,
    transfer: VolumeTransfer,
    size_bytes: u64,
    /// The team whose files and IDs the volume has on this host.
    team: TeamName,
    permit: RequestPermit,
    _slot: RequestSlot,
}

impl PermittedVolume {
    async fn open(api: &Api, request: &HttpRequest, access: VolumeAccess) -> Result<Self, ErrorResponse> {
        let address: VolumeAddress = parameters(request)?;
        let VolumeAddress { agent_id, role, volume_id } = &address;
        let sender = RequestSender::of(&api.policy, request);
        sender.check_volume(&address)?;
        let subject = match ContainerClient::indirect(request) {
            Some(ContainerClient::Relayed(subject)) => subject,
            _ => sender.subject,
        };
        let policy = api.policy.current(&subject)?;
        let team = policy.directory.team_of_role(role);
        let mut permit = api.policy.permit(&subject, team.clone());
        permit.require(ActionKind::ViewTeam, None)?;
        permit.require(ActionKind::ViewRole, Some(role.as_str()))?;
        if access == VolumeAccess::Files {
            permit.require(ActionKind::Deploy, None)?;
            permit.require(ActionKind::RegisterFramework, Some(role.as_str()))?;
            // The audit log leaves out other methods.
            if request.method != Method::POST {
                return Err(ErrorResponse::new(StatusCode::METHOD_NOT_ALLOWED, "Expecting a POST request"));
            }
        }
        let snapshot = api.snapshot().await?;
        let total = &snapshot.config.info.resources;
        let resource =
            total.find_volume(role, volume_id).filter(|_| snapshot.id.as_ref() == Some(agent_id)).cloned();
        let resource = resource
            .ok_or_else(|| ErrorResponse::new(StatusCode::NOT_FOUND, "the agent has no such volume"))?;
        let is_creator = subject.principal.is_some()
            && resource.volume().is_some_and(|volume| volume.principal == subject.principal);
        if access == VolumeAccess::Files
            && !policy.separates_teams()
            && !is_creator
            && subject.level < Some(Level::Operator)
        {
            return Err(ErrorResponse::forbidden(
                "Only its creator and operators may access the files of a volume",
            ));
        }
        let slot = api.transfers.try_acquire(subject).ok_or_else(|| {
            ErrorResponse::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too many transfers of volumes are in progress on this agent",
            )
        })?;
        let first_id =
            api.containers.as_ref().ok_or_else(ErrorResponse::not_implemented)?.first_image_id()?;
        let is_unlimited = resource.is_unlimited_volume();
        let work_dir = api.work_dir.clone();
        let mut transfer = on_thread(move || VolumeTransfer::open(&work_dir, &resource, first_id)).await?;
        let team = api.policy.isolated_as(team);
        transfer.charge_to(team.clone());
        if access == VolumeAccess::Files && transfer.belongs_to_root() {
            let reason = "The volume belongs to root, and its team may not run tasks as root";
            permit
                .require(ActionKind::RunTask, Some(AGENT_USER))
                .map_err(|_| ErrorResponse::forbidden(reason))?;
        }
        let size_bytes =
            if is_unlimited { u64::MAX } else { volumes::to_bytes(total.volume_size(role, volume_id)) };
        Ok(Self { address, transfer, size_bytes, team, permit, _slot: slot })
    }

    /// Returns the containers of the executors that have the volume.
    async fn containers(&self, api: &Api) -> Result<Vec<ContainerId>, ErrorResponse> {
        let VolumeAddress { role, volume_id, .. } = &self.address;
        let snapshot = api.snapshot().await?;
        let executors = snapshot.frameworks.values().flat_map(|framework| framework.executors.values());
        let users = executors.filter(|executor| executor.volumes.find_volume(role, volume_id).is_some());
        Ok(users.map(|executor| executor.container_id.clone()).collect())
    }

    /// Checks that no container has the volume. The transfer itself detects the containers that start later.
    async fn check_unmounted(&self, api: &Api) -> Result<(), ErrorResponse> {
        if !self.containers(api).await?.is_empty() {
            return Err(ErrorResponse::retry_soon("a container still has the volume"));
        }
        Ok(())
    }

    /// Captures one moment of the volume, for which its containers may have to pause.
    async fn capture(
        self: &Arc<Self>,
        api: &Api,
        terms: ExportTerms,
    ) -> Result<VolumeSnapshot, ErrorResponse> {
        let containers = api.containers.clone().ok_or_else(ErrorResponse::not_implemented)?;
        let users = self.containers(api).await?;
        let (client, _presence) = tokio::sync::oneshot::channel::<()>();
        let captured = self.spawn(move |volume| {
            volume.transfer.snapshot(terms, || containers.pause(&users), &mut || !client.is_closed())
        });
        Ok(captured.await?)
    }

    /// Starts work on another thread, which occupies the slot until it ends.
    fn spawn<T: Send + 'static, F>(
        self: &Arc<Self>,
        work: F,
    ) -> impl Future<Output = Result<T, TransferError>> + use<T, F>
    where
        F: FnOnce(&Self) -> Result<T, TransferError> + Send + 'static,
    {
        let volume = self.clone();
        on_thread(move || work(&volume))
    }
}

fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TransferError> + Send + 'static,
) -> impl Future<Output = Result<T, TransferError>> {
    let thread = tokio::task::spawn_blocking(work);
    async { thread.await.map_err(io::Error::other)? }
}

fn parameters<T: DeserializeOwned>(request: &HttpRequest) -> Result<T, ErrorResponse> {
    // The decoded query counts, because the audit log has that.
    let query = serde_urlencoded::to_string(&request.query).map_err(ErrorResponse::bad_request)?;
    serde_urlencoded::from_str(&query).map_err(ErrorResponse::bad_request)
}

fn usage_response(usage: TreeUsage) -> HttpResponse {
    HttpResponse::json(&VolumeUsage {
        used_bytes: usage.bytes,
        files: usage.inodes,
        incomplete: usage.incomplete,
    })
}

/// Responds to [`volumes::USAGE`].
pub(super) async fn measure(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let volume = Arc::new(PermittedVolume::open(&api, &request, VolumeAccess::Size).await?);
    let (client, _presence) = tokio::sync::oneshot::channel::<()>();
    Ok(usage_response(
        volume.spawn(move |volume| volume.transfer.measure(&mut || !client.is_closed())).await?,
    ))
}

/// Responds to [`volumes::EXPORT`].
pub(super) async fn export(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let ExportOptions { live, prepared } = parameters(&request)?;
    let volume = Arc::new(PermittedVolume::open(&api, &request, VolumeAccess::Files).await?);
    if !live {
        volume.check_unmounted(&api).await?;
    }
    let mut permit = volume.permit.clone();
    let terms = ExportTerms {
        is_live: live,
        reads_as_root: permit.require(ActionKind::RunTask, Some(AGENT_USER)).is_ok(),
    };
    // Before the response, so that the client learns the reason of a failure.
    let snapshot = if live && !prepared { Some(volume.capture(&api, terms).await?) } else { None };
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let written = volume.spawn(move |volume| {
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkSender(sender));
        match snapshot {
            Some(snapshot) => snapshot.export(&volume.transfer, &mut out),
            None => volume.transfer.export(&mut out, terms),
        }
    });
    let (client, body) = mpsc::channel(1);
    let volume_id = volume.address.volume_id.clone();
    libactor::task::spawn(async move {
        let copy = async {
            while let Some(chunk) = chunks.recv().await {
                client
                    .send_timeout(Ok(chunk), TRANSFER_STALL)
                    .await
                    .map_err(|_| io::Error::other("the client has stopped reading"))?;
            }
            written.await
        };
        let Err(error) = copy.await else { return tracing::info!(volume_id, "volume exported") };
        tracing::warn!(volume_id, error = error.to_string(), "export of a volume failed");
        drop(chunks);
        // An error means that the client has disconnected.
        let _ = client.send(Err(io::Error::other(error))).await;
    });
    Ok(permit.guard(HttpResponse::of(StatusCode::OK, volumes::TAR, HttpBody::Interactive(body))))
}

/// Responds to [`volumes::IMPORT`].
pub(super) async fn import(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let ImportOptions { replace, dry_run } = parameters(&request)?;
    let volume = Arc::new(PermittedVolume::open(&api, &request, VolumeAccess::Files).await?);
    volume.check_unmounted(&api).await?;
    volume.spawn(move |volume| volume.transfer.check_import(replace)).await?;
    if dry_run {
        return Ok(usage_response(TreeUsage::default()));
    }
    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
    let archive = ChunkReceiver { chunks, current: Some(request.body.clone()) };
    let containers = api.containers.clone().ok_or_else(ErrorResponse::not_implemented)?;
    let imported = volume.spawn(move |volume| {
        let may_run_as = |user: &str| volume.permit.check(ActionKind::RunTask, Some(user)).is_ok();
        let terms = ImportTerms {
            max_bytes: volume.size_bytes,
            first_id: containers.first_image_id_of(&volume.team)?,
            acts_as_root: may_run_as(AGENT_USER),
            is_administrator: volume.permit.is_admin(),
            may_run_as: &may_run_as,
        };
        volume.transfer.import(archive, terms)
    });
    tokio::select! {
        received = receive(&request, sender) => received.map_err(TransferError::from)?,
        rejection = volume.permit.withdrawn() => return Err(rejection),
    }
    let usage = imported.await?;
    tracing::info!(volume_id = volume.address.volume_id, bytes = usage.bytes, "volume imported");
    Ok(usage_response(usage))
}

/// Passes a streamed body on. `None` marks its regular end.
async fn receive(request: &HttpRequest, thread: mpsc::Sender<Option<Bytes>>) -> io::Result<()> {
    loop {
        let chunk = match &request.stream {
            Some(stream) => timeout(TRANSFER_STALL, stream.next()).await??,
            None => None,
        };
        let is_end = chunk.is_none();
        // After a failure of the thread, the rest is discarded: clients read the reason only when they have sent all.
        let _ = thread.send(chunk).await;
        if is_end {
            return Ok(());
        }
    }
}

struct ChunkSender(mpsc::Sender<Bytes>);

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Bytes::copy_from_slice(bytes)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct ChunkReceiver {
    chunks: mpsc::Receiver<Option<Bytes>>,
    /// Absent after the end of the body.
    current: Option<Bytes>,
}

impl Read for ChunkReceiver {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.as_ref().is_some_and(Bytes::is_empty) {
            self.current = self.chunks.blocking_recv().ok_or(io::ErrorKind::ConnectionAborted)?;
        }
        self.current.as_mut().map_or(Ok(0), |chunk| chunk.reader().read(buffer))
    }
}

impl From<TransferError> for ErrorResponse {
    fn from(error: TransferError) -> Self {
        let status = match &error {
            TransferError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            TransferError::Io(source) if source.raw_os_error().is_some() => StatusCode::INTERNAL_SERVER_ERROR,
            TransferError::Io(_) | TransferError::File { .. } => StatusCode::BAD_REQUEST,
            TransferError::Disturbed(_)
            | TransferError::Busy(_)
            | TransferError::NotEmpty
            | TransferError::WholeDisk => StatusCode::CONFLICT,
        };
        Self::new(status, format!("{:.500}", error.to_string()))
    }
}
