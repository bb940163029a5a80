//! A connection that starts inside a container, for `meseta job port-forward`, `ssh -L` and pools of actors.

use std::collections::VecDeque;

use api::{ApiError, ErrorCode};
use protocol::interactive::MAX_TUNNEL_RECORD_BYTES;
use protocol::wire::recordio::Decoder;
use protocol::wire::v1::agent::process_io::data;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{InputSender, RemoteOutput, RemoteStreams, TransferError};
use crate::ClientError;

/// Size from which further text of an error is dropped, in bytes.
const MAX_ERROR_BYTES: usize = 4096;

/// An open connection.
pub struct Tunnel {
    input: InputSender,
    records: TunnelRecords,
}

struct TunnelRecords {
    output: RemoteOutput,
    decoder: Decoder,
    decoded: VecDeque<Vec<u8>>,
    stderr: String,
}

impl Tunnel {
    /// Waits until the session of a [tool](protocol::interactive::SessionTool::Connect) has connected.
    ///
    /// # Errors
    /// The tool cannot connect, or the session fails.
    pub async fn open(RemoteStreams { input, output }: RemoteStreams) -> Result<Self, ClientError> {
        let decoder = Decoder::new(MAX_TUNNEL_RECORD_BYTES);
        let mut records = TunnelRecords { output, decoder, decoded: VecDeque::new(), stderr: String::new() };
        records.next().await?;
        Ok(Self { input, records })
    }

    /// Copies both directions, each at the pace of its receiver, until both have ended.
    pub async fn relay(mut self, local: impl AsyncRead + AsyncWrite) -> Result<(), TransferError> {
        let (reader, writer) = tokio::io::split(local);
        tokio::select! {
            Err(error) = self.input.send_all(reader) => Err(error.into()),
            copied = self.records.copy_to(writer) => copied,
        }
    }
}

impl TunnelRecords {
    async fn next(&mut self) -> Result<Vec<u8>, ClientError> {
        loop {
            if let Some(record) = self.decoded.pop_front() {
                return Ok(record);
            }
            let Some(chunk) = self.output.next().await? else {
                let reason = self.stderr.lines().next_back().unwrap_or("the task has ended");
                return Err(ApiError::new(ErrorCode::BadGateway, reason).into());
            };
            if chunk.r#type() == data::Type::Stdout {
                let records = self.decoder.feed(chunk.data()).map_err(ClientError::invalid_response)?;
                self.decoded.extend(records.into_iter().map(Vec::from));
            } else if self.stderr.len() < MAX_ERROR_BYTES {
                self.stderr += &String::from_utf8_lossy(chunk.data());
            }
        }
    }

    async fn copy_to(&mut self, mut writer: impl AsyncWrite + Unpin) -> Result<(), TransferError> {
        loop {
            let record = self.next().await?;
            if record.is_empty() {
                break;
            }
            writer.write_all(&record).await?;
        }
        writer.shutdown().await?;
        // The session lasts until the other direction has ended too.
        while self.output.next().await?.is_some() {}
        Ok(())
    }
}
