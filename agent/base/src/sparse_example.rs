//! A sparse file for the tests of this crate and of the containerizer.

/// Returns an archive with the empty file `sparse`, whose list of holes fills this number of further blocks.
pub(crate) fn archive_with_holes(blocks: usize) -> Vec<u8> {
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
