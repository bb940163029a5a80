//! gzip compression and decompression; the only module that uses flate2. Large bodies are processed on other
//! threads.

use std::future::poll_fn;
use std::io::{self, Read, Write};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::HeaderMap;
use super::body_memory::ChargedBytes;
use super::shared::{Chunks, SharedReader, worker, workers};
use crate::limits::{GZIP_INLINE_BYTES, SHARED_CHUNK_BYTES};

/// Limits the number of threads of this process that process whole bodies. Streamed bodies are not limited.
static WORKERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(workers()));

/// Whether the client prefers gzip, according to its `Accept-Encoding`.
pub(crate) fn is_accepted(headers: &HeaderMap) -> bool {
    let mut gzip = None;
    let mut any = None;
    let mut identity = None;
    for value in headers.get_all("accept-encoding") {
        for offer in value.to_str().unwrap_or_default().split(',') {
            let (name, weight) = offer.split_once(';').unwrap_or((offer, ""));
            let name = name.trim();
            let slot = if name.eq_ignore_ascii_case("gzip") || name.eq_ignore_ascii_case("x-gzip") {
                &mut gzip
            } else if name.eq_ignore_ascii_case("identity") {
                &mut identity
            } else if name == "*" {
                &mut any
            } else {
                continue;
            };
            *slot = Some(thousandths(weight));
        }
    }
    let gzip = gzip.or(any).unwrap_or(0);
    gzip > 0 && gzip >= identity.unwrap_or(0)
}

/// Parses a weight such as `q=0.5`. An invalid one counts as 1.
fn thousandths(weight: &str) -> u16 {
    let Some((name, value)) = weight.split(';').find_map(|part| part.split_once('=')) else { return 1000 };
    if !name.trim().eq_ignore_ascii_case("q") {
        return 1000;
    }
    value.trim().parse::<f32>().map_or(1000, |q| (q.clamp(0.0, 1.0) * 1000.0) as u16)
}

/// Compresses a whole body.
pub(crate) async fn compress(body: Bytes) -> io::Result<Bytes> {
    if body.len() <= GZIP_INLINE_BYTES {
        return compress_now(&body);
    }
    let worker = WORKERS.acquire().await.expect("the semaphore is never closed");
    let made = tokio::task::spawn_blocking(move || {
        let _worker = worker;
        compress_now(&body)
    });
    made.await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn compress_now(body: &[u8]) -> io::Result<Bytes> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    encoder.write_all(body)?;
    Ok(encoder.finish()?.into())
}

/// Compresses a body that is still being produced. Stops when nobody reads it any more.
pub(crate) fn pieces(mut plain: SharedReader) -> Arc<Chunks> {
    let pieces = Arc::new(Chunks::default());
    let made = Arc::downgrade(&pieces);
    let gone = pieces.gone();
    crate::task::spawn(async move {
        let mut encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
        while let Some(mut gzip) = encoder.take() {
            // Waiting here for the plain body alone would keep its producer running.
            let piece = tokio::select! {
                biased;
                () = gone.cancelled() => return,
                piece = poll_fn(|cx| plain.poll_chunk(cx)) => piece.transpose(),
            };
            let worker = worker().await;
            let step = tokio::task::spawn_blocking(move || {
                let _worker = worker;
                match piece? {
                    Some(piece) => {
                        gzip.write_all(&piece)?;
                        let enough = gzip.get_ref().len() >= SHARED_CHUNK_BYTES / 4;
                        let out = if enough { std::mem::take(gzip.get_mut()) } else { Vec::new() };
                        Ok((Some(gzip), out))
                    }
                    None => Ok((None, gzip.finish()?)),
                }
            });
            let step: io::Result<_> = step.await.unwrap_or_else(|error| Err(io::Error::other(error)));
            let Some(pieces) = made.upgrade() else { return };
            let stored = step.and_then(|(gzip, out)| pieces.push(out.into()).map(|()| gzip));
            match stored {
                Ok(None) => pieces.end(Ok(())),
                Ok(more) => encoder = more,
                Err(error) => pieces.end(Err(error)),
            }
        }
    });
    pieces
}

/// Reason why a body cannot be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecompressError {
    /// The body is not valid gzip, or incomplete.
    Garbage,
    /// The decompressed body is too large.
    TooLarge,
    /// There is no memory for the body at the moment.
    NoRoom,
    /// The share of the client has no room for the body.
    ShareExceeded,
}

/// Decompresses the body of a request, within a limit in bytes and the memory that all bodies share. Charges each
/// piece at once, so that small requests cannot inflate beyond the share of their client.
pub(super) async fn decompress(
    body: Bytes,
    limit: usize,
    memory: &Arc<Semaphore>,
    charged: &mut ChargedBytes,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), DecompressError> {
    let worker = WORKERS.acquire().await.expect("the semaphore is never closed");
    let memory = memory.clone();
    // The thread continues if the client leaves, so it owns the charge meanwhile.
    let mut moved = std::mem::take(charged);
    let unpacked = tokio::task::spawn_blocking(move || {
        let _worker = worker;
        (decompress_now(&body, limit, &memory, &mut moved), moved)
    });
    let (result, moved) = unpacked.await.map_err(|_| DecompressError::Garbage)?;
    *charged = moved;
    result
}

fn decompress_now(
    body: &[u8],
    limit: usize,
    memory: &Arc<Semaphore>,
    charged: &mut ChargedBytes,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), DecompressError> {
    let mut decoder = MultiGzDecoder::new(body);
    let mut whole = Vec::new();
    let mut taken: Option<OwnedSemaphorePermit> = None;
    let mut piece = vec![0; 64 << 10];
    loop {
        let count = decoder.read(&mut piece).map_err(|_| DecompressError::Garbage)?;
        if count == 0 {
            return Ok((whole.into(), taken));
        }
        if whole.len() + count > limit {
            return Err(DecompressError::TooLarge);
        }
        let more =
            memory.clone().try_acquire_many_owned(count as u32).map_err(|_| DecompressError::NoRoom)?;
        charged.add(count, memory).map_err(|_| DecompressError::ShareExceeded)?;
        match &mut taken {
            Some(taken) => taken.merge(more),
            None => taken = Some(more),
        }
        whole.extend_from_slice(&piece[..count]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_encoding_selects_gzip() {
        let cases = [
            ("gzip", true),
            ("deflate, gzip;q=1.0, *;q=0.5", true),
            ("GZIP ; q=0.001", true),
            ("x-gzip", true),
            ("*", true),
            ("gzip;q=0", false),
            ("gzip;q=0.0, *", false),
            ("*;q=0", false),
            ("identity;q=1, gzip;q=0.5", false),
            ("identity;q=0.5, gzip", true),
            ("br, deflate", false),
            ("", false),
            ("gzip;q=nonsense", true),
        ];
        for (value, welcome) in cases {
            let headers = HeaderMap::from_iter([(hyper::header::ACCEPT_ENCODING, value.parse().unwrap())]);
            assert_eq!(is_accepted(&headers), welcome, "{value}");
        }
        assert!(!is_accepted(&HeaderMap::new()));
    }

    #[test]
    fn decompressed_bodies_are_limited() {
        let memory = Arc::new(Semaphore::new(3000));
        let packed = compress_now(&[7; 2000]).unwrap();
        let (whole, permit) = decompress_now(&packed, 2000, &memory, &mut ChargedBytes::default()).unwrap();
        assert_eq!(whole, vec![7; 2000]);
        assert_eq!(memory.available_permits(), 1000);
        assert_eq!(
            decompress_now(&packed, 2000, &memory, &mut ChargedBytes::default()).unwrap_err(),
            DecompressError::NoRoom
        );
        drop(permit);
        assert_eq!(
            decompress_now(&packed, 1999, &memory, &mut ChargedBytes::default()).unwrap_err(),
            DecompressError::TooLarge
        );
        assert_eq!(
            decompress_now(b"nope", 2000, &memory, &mut ChargedBytes::default()).unwrap_err(),
            DecompressError::Garbage
        );
        assert_eq!(
            decompress_now(&packed[..packed.len() - 9], 2000, &memory, &mut ChargedBytes::default())
                .unwrap_err(),
            DecompressError::Garbage
        );
        assert_eq!(memory.available_permits(), 3000);
    }
}
