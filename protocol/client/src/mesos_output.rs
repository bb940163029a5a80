//! Reads the output of a task from an agent of Apache Mesos, which only serves plain files.

use protocol::output::{OutputPart, OutputRequest, OutputState, Piece, Stream, start_of_last_lines};
use protocol::wire::Format;
use protocol::wire::v1::agent::{Call, Response, call, response};

use crate::http::ServerConnection;
use crate::mesos::API_V1;
use crate::sandbox::ask_agent;
use crate::{ClientError, Request};

/// Answers a request with the call READ_FILE of an agent. `sandbox` is a virtual path.
pub(crate) fn read(
    agent: &ServerConnection,
    sandbox: &str,
    request: &OutputRequest,
) -> Result<OutputPart, ClientError> {
    let mut pieces = Vec::new();
    let mut data = Vec::new();
    let mut next = request.cursor;
    let mut more = false;
    for stream in Stream::ALL {
        let Some(mut offset) = request.cursor.offset(stream).filter(|offset| *offset < u64::MAX) else {
            continue;
        };
        let read = |offset, length| read_file(agent, format!("{sandbox}/{}", stream.name()), offset, length);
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
    agent: &ServerConnection,
    path: String,
    offset: u64,
    length: Option<u64>,
) -> Result<response::ReadFile, ClientError> {
    let call = Call {
        r#type: Some(call::Type::ReadFile.into()),
        read_file: Some(call::ReadFile { path, offset, length }),
        ..Default::default()
    };
    let response = ask_agent(agent, Request::post_message(API_V1, &call))?.accepted()?;
    let response: Response = response.message(Format::Protobuf)?;
    response.read_file.ok_or_else(|| ClientError::invalid_response("it has no 'read_file'"))
}
