//! Calls `grpc.health.v1.Health/Check` over HTTP/2 without TLS.
//!
//! A single small call needs neither flow control nor decompression of headers: the result is in the response's message,
//! and a response without one is an error. Source: RFC 9113, RFC 7541, and gRPC's `health-checking.md`.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
/// Flags of frames.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
/// Maximum size of a frame's payload, in bytes. Source: RFC 9113.
const MAX_FRAME_BYTES: usize = 16 << 10;
/// Maximum number of frames that are read. A response has about six.
const MAX_FRAMES: usize = 64;

/// Checks that a service is serving. Its name must be shorter than 128 bytes.
pub(super) async fn check(address: SocketAddr, service: &str) -> Result<(), String> {
    let message =
        call(address, service).await.map_err(|error| format!("no gRPC response from {address}: {error}"))?;
    // A flag for compression and the length precede the message, whose first field is the status.
    match message[..] {
        [0, _, _, _, _, 0x08, 1, ..] => Ok(()),
        [0, _, _, _, _, 0x08, 2, ..] => Err("the status is NOT_SERVING".to_owned()),
        [] => Err(format!("the server has no health service, or does not know the service '{service}'")),
        _ => Err(format!("the server does not know the status of the service '{service}'")),
    }
}

/// Returns the body of the response.
async fn call(address: SocketAddr, service: &str) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&request(address, service)).await?;
    let mut body = Vec::new();
    for _ in 0..MAX_FRAMES {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(io::Error::other("the server does not speak HTTP/2 without TLS"));
        }
        let mut payload = vec![0; length];
        stream.read_exact(&mut payload).await?;
        match (kind, &payload[..]) {
            (DATA, [padding, rest @ ..]) if flags & PADDED != 0 => {
                body.extend(&rest[..rest.len().saturating_sub(usize::from(*padding))]);
            }
            (DATA, data) => body.extend(data),
            (SETTINGS, _) if flags & ACK == 0 => stream.write_all(&frame(SETTINGS, ACK, 0, &[])).await?,
            (RST_STREAM | GOAWAY, _) => return Err(io::Error::other("the server has rejected the call")),
            _ => {}
        }
        if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
            return Ok(body);
        }
    }
    Err(io::Error::other("the response does not end"))
}

fn request(address: SocketAddr, service: &str) -> Vec<u8> {
    let with_length = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/grpc.health.v1.Health/Check"),
        (":authority", &address.to_string()),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    // Literal fields without indexing.
    let headers = headers.map(|(name, value)| [vec![0], with_length(name), with_length(value)].concat());
    let message = [vec![0, 0, 0, 0, service.len() as u8 + 2, 0x0a], with_length(service)].concat();
    let settings = frame(SETTINGS, 0, 0, &[]);
    [
        PREFACE,
        &settings,
        &frame(HEADERS, END_HEADERS, 1, &headers.concat()),
        &frame(DATA, END_STREAM, 1, &message),
    ]
    .concat()
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn grpc_probes_pass_only_if_the_service_is_serving() {
        let reply = |status| {
            [frame(HEADERS, END_HEADERS, 1, &[0x88]), frame(DATA, END_STREAM, 1, &[0, 0, 0, 0, 2, 8, status])]
                .concat()
        };
        for (response, expected) in [
            (reply(1), "Ok"),
            (reply(2), "NOT_SERVING"),
            (frame(DATA, END_STREAM, 1, &[0; 5]), "does not know the status of the service 'shop'"),
            (frame(HEADERS, END_STREAM | END_HEADERS, 1, &[0x88]), "no health service"),
            (frame(DATA, PADDED, 1, &[200]).repeat(MAX_FRAMES), "does not end"),
            (b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(), "does not speak HTTP/2"),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\0\0\0\0\x06\x0a\x04shop") {
                    assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
                }
                stream.write_all(&response).await.unwrap();
                stream
            };
            let (result, _open) = tokio::join!(check(listener.local_addr().unwrap(), "shop"), serve);
            assert!(format!("{result:?}").contains(expected), "{result:?}");
        }
    }
}
