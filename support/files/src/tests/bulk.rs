//! Archives, and listings in pages.

use std::ffi::OsStr;
use std::io::{Read as _, Write as _};
use std::os::unix::ffi::OsStrExt;
use std::time::UNIX_EPOCH;

use libactor::http::HttpBody;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use protocol::archive::{FilePosition, SMALL_FILE_BYTES};

use super::list::ListLimits;
use super::*;

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

async fn whole(archive: SandboxArchive) -> Result<Vec<u8>, FilesError> {
    let mut bytes = Vec::new();
    let mut rest = Some(archive);
    while let Some(archive) = rest {
        let (part, next) = archive.next_part().await?;
        bytes.extend(part.bytes);
        rest = next;
    }
    Ok(bytes)
}

/// Returns the name and the content of each entry.
fn entries(archive: &[u8]) -> Vec<String> {
    let describe = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
        let mut entry = entry.unwrap();
        let mut text = format!("{}: ", entry.path().unwrap().display());
        entry.read_to_string(&mut text).unwrap();
        text
    };
    tar::Archive::new(archive).entries().unwrap().map(describe).collect()
}

#[tokio::test]
async fn archive_has_a_note_for_each_path_that_a_download_rejects() {
    let fixture = fixture();
    let long = "n".repeat(200);
    fixture.link("d/e/g", &long);
    fixture.link("../o", "out");
    mkfifo(&fixture.root().join("fifo"), Mode::S_IRUSR).unwrap();
    let absolute = fixture.outside("o/secret");
    let paths = ["f", "out/secret", "../o/secret", "fifo", absolute.to_str().unwrap(), "d", &long];
    let entries = entries(&whole(fixture.files.archive("/r", strings(&paths), None).unwrap()).await.unwrap());
    assert_eq!([&entries[0], &entries[6]], ["f: f's text", &format!("{long}: g's text")]);
    for (entry, status) in entries[1..].iter().zip([403, 403, 403, 404, 400]) {
        assert!(entry.contains(&format!(r#"comment=meseta {{"skipped":{{"status":{status},"#)), "{entry}");
    }
}

#[tokio::test]
async fn archive_continues_only_in_the_same_file() {
    let fixture = fixture();
    let path = fixture.root().join("large");
    let text = "0123456".repeat(SMALL_FILE_BYTES as usize / 2);
    fs::write(&path, &text).unwrap();
    let archive = |position| fixture.files.archive("/r", strings(&["large", "f"]), position);
    let (start, progress) = archive(None).unwrap().single_part().await.unwrap();
    let rest = || whole(archive(progress.position.clone()).unwrap());

    fs::File::options().append(true).open(&path).unwrap().write_all(b" has grown").unwrap();
    let continued = entries(&[start.bytes.to_vec(), rest().await.unwrap()].concat());
    assert!(continued[1..] == [format!("large: {text}"), "f: f's text".to_owned()]);

    let (head, tail) = text.split_at(text.len() / 2);
    for rewritten in [text[1..].to_owned(), format!("{head}x{}", &tail[1..]), format!("{head}longer{tail}")] {
        fs::write(&path, rewritten).unwrap();
        // The clock of the file system may not have advanced.
        fs::File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert!(matches!(rest().await, Err(FilesError::Changed(_))));
    }
    fs::write(fixture.root().join("new"), &text).unwrap();
    fs::rename(fixture.root().join("new"), &path).unwrap();
    assert!(matches!(rest().await, Err(FilesError::Changed(_))));
    let beyond = FilePosition { version: String::new(), size: 1, offset: 2 };
    assert!(matches!(archive(Some(beyond)), Err(FilesError::Invalid(_))));
}

#[tokio::test]
async fn downloads_limit_whole_archives_but_not_relayed_parts() {
    let fixture = fixture();
    let _places = Vec::from_iter(std::iter::from_fn(|| fixture.files.reserve_download().ok()));
    let archive = || fixture.files.archive("/r", strings(&["f"]), None).unwrap();
    assert!(matches!(archive().response(PartReporter::default()).await, Err(FilesError::Busy(_))));
    assert_eq!(archive().single_part().await.unwrap().1.finished, 1);
}

#[tokio::test]
async fn archive_is_subject_to_the_write_timeout() {
    let fixture = fixture();
    let archive = fixture.files.archive("/r", strings(&["f"]), None).unwrap();
    let response = archive.response(PartReporter::default()).await.unwrap();
    assert!(matches!(response.body, HttpBody::Abortable(_)));
}

#[tokio::test]
async fn denied_paths_are_named_for_the_audit_log() {
    let fixture = fixture();
    fixture.link("../o", "out");
    let paths = strings(&["f", "none", "out"]);
    let (part, _) = fixture.files.archive("/r", paths.clone(), None).unwrap().single_part().await.unwrap();
    let page = fixture.files.list_page("/r", PageQuery { directories: paths, ..PageQuery::default() }).await;
    assert_eq!([part.denied, page.unwrap().denied], [["out"]; 2]);
}

#[test]
fn page_ends_after_a_directory_with_too_many_entries() {
    let fixture = fixture();
    let query = PageQuery { directories: strings(&[""; 3]), ..PageQuery::default() };
    let page =
        pages::list_within(&fixture.files, "/r", query, ListLimits { entries: 99, bytes: 999, links: 99 }, 1);
    assert!(matches!(page.listings[..], [Err(FilesError::Invalid(_))]), "{page:?}");
}

#[test]
fn pages_have_each_entry_once_and_follow_all_links() {
    let fixture = fixture();
    for name in ["l1", "l2", "l3"] {
        fixture.link("f", name);
    }
    fs::write(fixture.root().join(OsStr::from_bytes(b"no\xff")), "").unwrap();
    for (entries, bytes, links, expected) in [(2, 99, 9, 3), (9, 1, 9, 6), (9, 99, 1, 4), (9, 99, 9, 1)] {
        let mut query = PageQuery { directories: strings(&[""]), ..PageQuery::default() };
        let mut listed = Vec::new();
        for page_number in 1..=expected {
            let page = pages::list_within(
                &fixture.files,
                "/r",
                query.clone(),
                ListLimits { entries, bytes, links },
                99,
            );
            let infos = page.listings.into_iter().flat_map(Result::unwrap);
            listed.extend(infos.map(|info| format!("{}{}", &info.mode_text()[..1], info.path)));
            assert_eq!(page.after.is_none(), page_number == expected, "{listed:?}");
            query.after = page.after;
        }
        assert_eq!(listed, ["dd", "-f", "-l1", "-l2", "-l3", "-no%FF"]);
    }
}

#[tokio::test]
async fn page_lists_several_directories_and_nothing_outside() {
    let fixture = fixture();
    fixture.link("../o", "out");
    let list = async |directories: &[&str], name: Option<&str>| {
        let query =
            PageQuery { directories: strings(directories), after: None, name: name.map(String::from) };
        let listings = fixture.files.list_page("/r", query).await.unwrap().listings;
        let describe = |listing: Result<Vec<FileInfo>, FilesError>| match listing {
            Ok(infos) => Vec::from_iter(infos.into_iter().map(|info| info.path)).join(" "),
            Err(error) => error.status().as_u16().to_string(),
        };
        Vec::from_iter(listings.into_iter().map(describe))
    };
    assert_eq!(
        list(&["d/e", "out", "..", "none", "f", ""], None).await,
        ["g", "403", "403", "404", "", "d f out"]
    );
    assert_eq!(list(&["", "d"], Some("f")).await, ["f", ""]);
    for name in ["..", "out/secret", "/", ""] {
        assert_eq!(list(&[""], Some(name)).await, [""], "{name}");
    }
}
