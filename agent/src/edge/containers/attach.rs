//! Streams of input and output, as records of `ProcessIO`.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_base::interface::{Container, ContainerApi, ContainerCallError, ContainerInput, OutputChunk};
use agent_base::reading;
use bytes::Bytes;
use files::{Files, ReadRights};
use libactor::http::{HttpBody, HttpRequest, HttpResponse, RequestStream, StatusCode};
use linux::task_dir::TaskFile;
use protocol::ContainerId;
use protocol::wire::negotiate::{BodyFormat, RECORDIO};
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::process_io::{Type, control, data};
use protocol::wire::{self, Format, process_io, recordio};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::edge::LARGE_BODIES;
use crate::edge::error_response::ErrorResponse;
use crate::edge::limits::{MAX_RECORD_BYTES, MAX_TEAM_RECORD_BYTES};

/// Interval of heartbeats in idle output. They keep proxies from closing the connection, and reveal dead clients.
/// Source: Mesos, `--http_heartbeat_interval`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between two reads of output files that have not grown. Not in Mesos.
const FILE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The calls in a streaming request.
pub(in crate::edge) struct CallStream {
    format: Format,
    /// The principal in whose turn large records are decoded.
    client: Option<String>,
    /// The part of the body that has been received but not decoded.
    received: Bytes,
    rest: Option<RequestStream>,
    decoder: recordio::Decoder,
    records: VecDeque<Bytes>,
}

impl CallStream {
    pub(in crate::edge) fn new(request: &HttpRequest, format: Format, has_teams: bool) -> Self {
        let max_bytes = if has_teams { MAX_TEAM_RECORD_BYTES } else { MAX_RECORD_BYTES };
        let received = request.body.clone();
        let rest = request.stream.clone();
        Self {
            format,
            client: request.identity.principal().map(str::to_owned),
            received,
            rest,
            decoder: recordio::Decoder::new(max_bytes),
            records: VecDeque::new(),
        }
    }

    /// Returns the next call, or `None` at the end of the request.
    pub(in crate::edge) async fn next(&mut self) -> Result<Option<Call>, ErrorResponse> {
        /// Maximum number of bytes that are split into records at a time.
        const PIECE_BYTES: usize = 64 << 10;
        loop {
            if let Some(record) = self.records.pop_front() {
                let format = self.format;
                let bytes = record.len();
                let decode = move || wire::decode::<Call>(format, &record);
                let decoded = LARGE_BODIES.read_for(self.client.as_deref(), bytes, decode).await;
                let decoded = decoded.ok_or_else(ErrorResponse::unavailable)?;
                return decoded.map(Some).map_err(|error| ErrorResponse::bad_request(error.on_agent()));
            }
            if let (true, Some(rest)) = (self.received.is_empty(), &self.rest) {
                self.received = rest.next().await.map_err(ErrorResponse::bad_request)?.unwrap_or_default();
            }
            if self.received.is_empty() {
                return if self.decoder.is_within_record() { Err(Self::truncated()) } else { Ok(None) };
            }
            let piece = self.received.split_to(self.received.len().min(PIECE_BYTES));
            self.records.extend(self.decoder.feed(&piece).map_err(ErrorResponse::bad_request)?);
        }
    }

    /// Returns the response to a request that ends too early. Source: Mesos.
    pub(in crate::edge) fn truncated() -> ErrorResponse {
        ErrorResponse::bad_request("Received EOF while reading request body")
    }
}

/// Passes the records of a request to a container, until one of them ends.
pub(super) async fn input(
    containers: &dyn ContainerApi,
    id: &ContainerId,
    calls: Option<CallStream>,
    on_data: impl Fn() + Send,
) -> Result<(), ErrorResponse> {
    let calls = calls.ok_or_else(|| {
        // Source: Mesos.
        let text = format!("Expecting 'Content-Type' to be {RECORDIO} for ATTACH_CONTAINER_INPUT call");
        ErrorResponse::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text)
    })?;
    let container = containers.find(id)?;
    let attachment = container.attach_input().await?;
    tokio::select! {
        copied = copy_input(calls, attachment, on_data) => copied,
        _ = container.ended() => Ok(()),
    }
}

async fn copy_input(
    mut calls: CallStream,
    mut attachment: Box<dyn ContainerInput + '_>,
    on_data: impl Fn() + Send,
) -> Result<(), ErrorResponse> {
    let expecting = |text| ErrorResponse::bad_request(format_args!("Expecting {text}"));
    while let Some(call) = calls.next().await? {
        let message = call.attach_container_input.and_then(|input| input.process_io);
        let message =
            message.ok_or_else(|| expecting("'attach_container_input.process_io' to be present"))?;
        match (message.r#type(), message.data, message.control) {
            (Type::Data, Some(input), _) if input.r#type() == data::Type::Stdin => {
                on_data();
                match attachment.write(input.data()).await {
                    // The container reads no more. Its output still counts, so the client must see no error.
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                    written => written.map_err(|error| {
                        ContainerCallError::Failed(format!("Failed to write to stdin: {error}"))
                    })?,
                }
            }
            (Type::Control, _, Some(control)) if control.r#type() == control::Type::Heartbeat => {}
            (Type::Control, _, Some(control)) => {
                let info = control.tty_info.filter(|info| info.window_size.is_some());
                let info = info.ok_or_else(|| expecting("'tty_info.window_size' to be present"))?;
                let resized = attachment.resize(info.into());
                resized.map_err(|error| {
                    ErrorResponse::bad_request(format_args!("Unable to set the window size: {error}"))
                })?;
            }
            _ => return Err(expecting("'process_io' to have 'data' of type STDIN, or 'control'")),
        }
    }
    Ok(())
}

/// Responds with the output of a container from now on.
pub(super) async fn output(
    containers: &dyn ContainerApi,
    files: &Files,
    id: &ContainerId,
    accept: BodyFormat,
) -> Result<HttpResponse, ErrorResponse> {
    let container = containers.find(id)?;
    if let Some(output) = container.attach_output().await? {
        return Ok(stream_output(output, accept));
    }
    let files =
        files.without_attachments().charged_to(container.origin().team.as_str()).with_rights(OutputRights);
    let failed = |error: &dyn std::error::Error| ContainerCallError::Failed(error.to_string());
    let sandbox = container.sandbox_without_links().map_err(|error| failed(&error))?;
    files.attach_known("/sandbox", sandbox).map_err(|error| failed(&error))?;
    let (client, output) = mpsc::channel(1);
    for (stream, path) in [(data::Type::Stdout, "/sandbox/stdout"), (data::Type::Stderr, "/sandbox/stderr")] {
        let offset = files.read(path, None, None).await?.size;
        libactor::task::spawn(
            OutputFile { files: files.clone(), stream, path, offset }
                .follow(container.clone(), client.clone()),
        );
    }
    Ok(stream_output(output, accept))
}

/// Reads output with the rights of the container's user, whatever file the container has put in its place.
#[derive(Debug)]
struct OutputRights;

impl ReadRights for OutputRights {
    fn locate(&self, _: &Path, root: &TaskFile, path: &Path) -> io::Result<TaskFile> {
        // A link could lead into a nested sandbox, which has another user.
        let is_own = path.iter().count() == 1;
        reading::locate(root, path, |_| is_own)
    }
}

/// A position in `stdout` or `stderr` of a sandbox.
struct OutputFile {
    files: Files,
    stream: data::Type,
    path: &'static str,
    offset: u64,
}

impl OutputFile {
    async fn follow(mut self, container: Arc<dyn Container>, client: mpsc::Sender<OutputChunk>) {
        while let Ok(slot) = client.reserve().await {
            let has_ended = container.has_ended();
            match self.files.read(self.path, Some(self.offset), None).await {
                Err(error) => return slot.send(Err(io::Error::other(error))),
                Ok(read) if !read.data.is_empty() => {
                    self.offset += read.data.len() as u64;
                    slot.send(Ok((self.stream, read.data)));
                }
                Ok(_) if has_ended => return,
                Ok(_) => {
                    drop(slot);
                    tokio::time::sleep(FILE_POLL_INTERVAL).await;
                }
            }
        }
    }
}

/// Responds with a stream of output. Drops the receiver when the client disconnects.
pub(super) fn stream_output(mut output: mpsc::Receiver<OutputChunk>, accept: BodyFormat) -> HttpResponse {
    let (records, body) = mpsc::channel(1);
    libactor::task::spawn(async move {
        while let Ok(slot) = records.reserve().await {
            let message = tokio::select! {
                () = records.closed() => return,
                next = timeout(HEARTBEAT_INTERVAL, output.recv()) => match next {
                    Ok(None) => return,
                    Ok(Some(chunk)) => chunk.map(|(stream, bytes)| process_io::data(stream, bytes)),
                    Err(_) => Ok(process_io::heartbeat(HEARTBEAT_INTERVAL)),
                },
            };
            slot.send(message.map(|message| recordio::record(&wire::encode(accept.format(), &message))));
        }
    });
    let response = HttpResponse::of(StatusCode::OK, accept.content_type(), HttpBody::Interactive(body));
    match accept.message_content_type() {
        Some(kind) => response.with_header("message-content-type", kind),
        None => response,
    }
}

#[cfg(test)]
mod tests {
    use libactor::Identity;
    use libactor::http::Method;
    use protocol::wire::v1::agent::call;

    use super::*;

    /// Reports whether a stream of alice yields its only record, which has about this size.
    async fn is_decoded(bytes: usize, has_teams: bool) -> bool {
        let list_files = Some(call::ListFiles { path: "x".repeat(bytes) });
        let call = wire::encode(Format::Protobuf, &Call { list_files, ..Call::default() });
        let request = HttpRequest {
            identity: Identity::verified("framework", Some("alice".into())),
            body: recordio::record(&call),
            ..HttpRequest::for_test(Method::POST, "/api/v1")
        };
        matches!(CallStream::new(&request, Format::Protobuf, has_teams).next().await, Ok(Some(_)))
    }

    #[tokio::test]
    async fn large_record_is_decoded_in_the_turn_of_its_client() {
        let (finish, finished) = std::sync::mpsc::sync_channel(1);
        let slow = LARGE_BODIES.read(usize::MAX, move || finished.recv_timeout(Duration::from_secs(60)));
        let other = async {
            assert!(is_decoded(200_000, true).await);
            finish.send(())
        };
        assert_eq!(tokio::join!(biased; slow, other), (Some(Ok(())), Ok(())));
    }

    #[tokio::test]
    async fn records_of_teams_are_small() {
        assert!(!is_decoded(1 << 20, true).await);
        assert!(is_decoded(1 << 20, false).await);
    }
}
