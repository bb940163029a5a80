use tar::Builder;

use super::*;

const LARGE_BYTES: usize = SMALL_FILE_BYTES as usize + 1000;

fn content(path: &str) -> Vec<u8> {
    if path == "large" { (0..LARGE_BYTES).map(|index| (index % 251) as u8).collect() } else { path.into() }
}

fn entry(kind: EntryType, name: &str, size: usize, content: &[u8]) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size as u64);
    let mut archive = Builder::new(Vec::new());
    archive.append_data(&mut header, name, content).unwrap();
    archive.get_ref().clone()
}

fn note(note: &SandboxNote) -> Vec<u8> {
    let text = format!(" comment={NOTE_PREFIX}{}\n", serde_json::to_string(note).unwrap());
    let record = format!("{}{text}", text.len() + 2);
    entry(EntryType::XGlobalHeader, "note", record.len(), record.as_bytes())
}

/// Answers as an agent does.
fn archive(request: &ArchiveRequest) -> Vec<u8> {
    let mut archive = Vec::new();
    for path in &request.paths {
        if path == "missing" {
            archive.extend(note(&SandboxNote::Skipped { status: 404, message: String::new() }));
            continue;
        }
        if path == "large" {
            archive.extend(note(&SandboxNote::Version("1".into())));
        }
        archive.extend(entry(EntryType::Regular, path, content(path).len(), &content(path)));
    }
    archive.extend([0; 2 * BLOCK_BYTES]);
    archive.split_off(request.resume.as_ref().map_or(0, |point| 3 * BLOCK_BYTES + point.offset as usize))
}

/// Returns the outcome for each path, until the stream fails.
fn fetch(
    paths: &[&str],
    mut server: impl FnMut(&ArchiveRequest, ArchiveRoute) -> Result<Vec<u8>, ClientError>,
) -> Vec<Result<Vec<u8>, String>> {
    let sandbox = TaskSandbox {
        framework_id: "f".into(),
        task_id: "t".into(),
        agent_id: "a".into(),
        agent: None,
        path: String::new(),
    };
    let paths = Vec::from_iter(paths.iter().map(ToString::to_string));
    let open: Box<OpenArchive<'_>> =
        Box::new(|request, route| Ok(Box::new(Cursor::new(server(request, route)?))));
    let mut stream = FileStream::new(&sandbox, &paths, Clock::real(), open);
    let mut outcomes = Vec::new();
    while outcomes.len() < paths.len() && !stream.has_failed() {
        let mut content = Vec::new();
        let size = stream.next_file().map_err(io::Error::other);
        let read = size.and_then(|_| stream.read_to_end(&mut content));
        outcomes.push(read.map(|_| content).map_err(|error| error.to_string()));
    }
    outcomes
}

#[test]
fn transfer_continues_after_a_break_at_any_point() {
    let long = "n".repeat(150);
    let paths = ["a", "missing", "large", &long];
    let whole = archive(&ArchiveRequest { paths: paths.map(String::from).into(), resume: None }).len();
    for cut in (0..4608).step_by(256).chain((whole - 4096..whole).step_by(128)) {
        let mut sent = Vec::new();
        let outcomes = fetch(&paths, |request, _| {
            let mut archive = archive(request);
            archive.truncate(if sent.is_empty() { cut } else { whole });
            sent.push(archive.len());
            Ok(archive)
        });
        assert!(outcomes[1].as_ref().unwrap_err().contains("has no file 'missing'"), "{cut}");
        assert!([0, 2, 3].iter().all(|&index| outcomes[index] == Ok(content(paths[index]))), "{cut}");
        assert!(sent.len() <= 2 && sent.iter().sum::<usize>() <= whole + 4 * BLOCK_BYTES, "{cut}: {sent:?}");
    }
}

#[test]
fn agent_that_sends_nothing_is_replaced_by_the_master() {
    let outcomes = fetch(&["a"], |request, route| {
        Ok(if route == ArchiveRoute::MasterOnly { archive(request) } else { Vec::new() })
    });
    assert_eq!(outcomes, [Ok(content("a"))]);
}

#[test]
fn file_that_has_changed_during_a_break_fails_alone() {
    let outcomes = fetch(&["large", "a"], |request, _| match request.resume {
        Some(_) => Err(ApiError::new(ErrorCode::Conflict, "replaced").into()),
        None => Ok(archive(request).into_iter().take(5000).collect()),
    });
    assert_eq!(outcomes, [Err("replaced".to_owned()), Ok(content("a"))]);
}

#[test]
fn invalid_or_incomplete_archive_yields_no_file() {
    for (archive, problem) in [
        (vec![0; 2 * BLOCK_BYTES], "lacks a requested file"),
        (entry(EntryType::Regular, "a", 600, b"short"), "keeps breaking off"),
        (entry(EntryType::Regular, "a", 1 << 40, b""), "oversized"),
        (entry(EntryType::GNULongName, "a", 1 << 40, b""), "oversized"),
        (entry(EntryType::Symlink, "a", 0, b""), "no regular file"),
        (entry(EntryType::XGlobalHeader, "a", 0, b""), "unknown note"),
        (note(&SandboxNote::Version(String::new())).repeat(9), "too many headers"),
    ] {
        let outcomes = fetch(&["a", "b"], |_, _| Ok(archive.clone()));
        assert!(matches!(&outcomes[..], [Err(error)] if error.contains(problem)), "{outcomes:?}");
    }
}

#[test]
fn many_paths_are_divided_among_requests() {
    let long = "\"".repeat(2000);
    let mut requests = 0;
    let outcomes = fetch(&[long.as_str(); 300], |request, _| {
        assert!(serde_json::to_vec(request).unwrap().len() <= MAX_REQUEST_BYTES);
        requests += 1;
        Ok(archive(request))
    });
    assert!(outcomes.iter().all(Result::is_ok));
    assert_eq!((outcomes.len(), requests), (300, 2));
}

#[test]
fn transfer_without_time_left_fails() {
    let mut credit = TimeCredit { clock: Clock::real(), remaining: Duration::ZERO };
    let error =
        ChargedReader { archive: &mut io::repeat(0), credit: &mut credit }.read(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
}
