//! Reads the output of a task from an agent that only serves plain files: one of Apache Mesos, or an older one of Meseta.

use protocol::output::{OutputPart, OutputRequest, OutputState, Piece, Stream, start_of_last_lines};
use protocol::wire::v1::agent::{Call, Response, call, response};
use protocol::wire::{self, Format};

use super::http::BlockingClient;
use crate::exit::{self, ExitError};

/// Answers a request with the call READ_FILE to the agent at `host:port`. `sandbox` is a virtual path.
pub(super) fn read(
    http: &BlockingClient,
    agent: &str,
    sandbox: &str,
    request: &OutputRequest,
) -> Result<OutputPart, ExitError> {
    let mut pieces = Vec::new();
    let mut data = Vec::new();
    let mut next = request.cursor;
    let mut more = false;
    for stream in Stream::ALL {
        let Some(mut offset) = request.cursor.offset(stream).filter(|offset| *offset < u64::MAX) else {
            continue;
        };
        let read =
            |offset, length| read_file(http, agent, format!("{sandbox}/{}", stream.name()), offset, length);
        if let Some(lines) = request.tail {
            let size = read(0, Some(0))?.size;
            let read_range = |start, length| read(start, Some(length)).map(|file| file.data.to_vec());
            offset = offset.max(start_of_last_lines(lines, 0, size, read_range)?);
        }
        let file = read(offset, request.length)?;
        let length = file.data.len() as u64;
        if length > 0 {
            pieces.push(Piece { stream, length, time: None, missing: false });
            data.extend_from_slice(&file.data);
        }
        next.set(stream, Some(offset.saturating_add(length)));
        more |= offset.saturating_add(length) < file.size;
    }
    Ok(OutputPart { pieces, next, more, state: OutputState::Unrecorded, data: data.into() })
}

fn read_file(
    http: &BlockingClient,
    agent: &str,
    path: String,
    offset: u64,
    length: Option<u64>,
) -> Result<response::ReadFile, ExitError> {
    let call = Call {
        r#type: Some(call::Type::ReadFile.into()),
        read_file: Some(call::ReadFile { path, offset, length }),
        ..Default::default()
    };
    let (status, body) = http
        .post_protobuf(agent, "/api/v1", &wire::encode(Format::Protobuf, &call))
        .map_err(|error| ExitError::new(exit::UNREACHABLE, error))?;
    if status != 200 {
        return Err(ExitError::of_http(
            status,
            format!("status {status}: {}", String::from_utf8_lossy(&body).trim()),
        ));
    }
    let response = wire::decode::<Response>(Format::Protobuf, &body)
        .map_err(|error| ExitError::new(exit::FAILED, error))?;
    response.read_file.ok_or_else(|| ExitError::new(exit::FAILED, "the response has no 'read_file'"))
}
