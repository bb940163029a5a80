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

/// Returns an archive with the empty file `sparse`, whose list of holes fills this number of further blocks.
#[cfg(test)]
pub fn archive_with_holes(blocks: usize) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_path("sparse").unwrap();
    header.set_entry_type(tar::EntryType::GNUSparse);
    header.set_size(0);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    let gnu = header.as_gnu_mut().unwrap();
    gnu.set_real_size(0);
    gnu.set_is_extended(true);
    header.set_cksum();
    let mut archive = header.as_bytes().to_vec();
    for number in 1..=blocks {
        let mut block = tar::GnuExtSparseHeader::new();
        block.set_is_extended(number < blocks);
        archive.extend(block.as_bytes());
    }
    archive.extend([0; 1024]);
    archive
}
