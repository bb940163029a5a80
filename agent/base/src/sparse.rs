//! The limit of sparse files in tar archives. The library reads their holes in quadratic time.

use std::io;

/// Maximum size of the headers of a sparse file, in bytes. It suffices for about 2,600 holes.
const MAX_SPARSE_HEADER_BYTES: u64 = 64 << 10;

/// Rejects a sparse file whose headers, which list its holes, had too many bytes.
pub fn check_holes(header: &tar::Header, header_bytes: u64) -> io::Result<()> {
    if header.entry_type().is_gnu_sparse() && header_bytes > MAX_SPARSE_HEADER_BYTES {
        let problem = "a sparse file has too many holes; create the archive without --sparse";
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    Ok(())
}
