use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::PathBuf;
use std::time::Duration;

use linux::task_dir::TaskDir;
use protocol::UnixTime;
use protocol::output::Stream::{self, Stderr, Stdout};
use protocol::output::{Cursor, OutputPart, OutputRequest, OutputState};
use tempfile::TempDir;

use super::hold::LEASE;
use super::layout::{ACKNOWLEDGED, DIRECTORY, IndexRecord};
use super::settings::{LoggerSettings, MIN_BYTES, OutputMode};
use super::writer::{Now, OutputWriter};
use agent_base::output::reader::{read_output, read_stream};

use proptest::prelude::*;

struct Sandbox(TempDir);

impl Sandbox {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn writer(&self, max_rotated_files: u64, is_attached: bool) -> OutputWriter {
        self.writer_in(if is_attached { OutputMode::Attached } else { OutputMode::Log }, max_rotated_files)
    }

    fn writer_in(&self, mode: OutputMode, max_rotated_files: u64) -> OutputWriter {
        let settings = LoggerSettings {
            rotate: true,
            max_stdout_bytes: MIN_BYTES,
            max_stderr_bytes: MIN_BYTES,
            max_rotated_files,
        };
        OutputWriter::create(TaskDir::open(self.0.path()).unwrap(), &settings, mode).unwrap()
    }

    fn read(&self, request: &OutputRequest) -> OutputPart {
        read_output(&TaskDir::open(self.0.path()).unwrap(), request).unwrap()
    }

    /// Returns the output as text: each change of the stream starts with its name, and missing bytes are a number.
    fn transcript(&self, mut request: OutputRequest) -> String {
        let mut text = String::new();
        let mut current = None;
        loop {
            let part = self.read(&request);
            for (piece, bytes) in part.contents() {
                if current.replace(piece.stream) != Some(piece.stream) {
                    text += &format!("<{}>", piece.stream.name());
                }
                if piece.missing {
                    text += &format!("[{}]", piece.length);
                }
                text += str::from_utf8(bytes).unwrap();
            }
            if !part.more {
                return text;
            }
            request.cursor = part.next;
            request.tail = None;
        }
    }
}

fn everything() -> OutputRequest {
    OutputRequest { cursor: Cursor::start_of(&Stream::ALL), ..OutputRequest::default() }
}

fn at(seconds: u64) -> Now {
    Now { time_of_day: UnixTime(seconds * 1_000_000_000), uptime: Duration::from_secs(seconds) }
}

/// Returns numbered lines of ten bytes each.
fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number:09}\n")).collect()
}

#[test]
fn no_line_is_lost_or_cut_in_two() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(20, false);
    let text = lines(0..50_000);
    for block in text.as_bytes().chunks(4096) {
        assert_eq!(writer.append(Stdout, block, at(1)), block.len());
    }
    let names = (1..=20).rev().map(|number| format!("stdout.{number}")).chain(["stdout".to_owned()]);
    let files: Vec<String> = names.filter_map(|name| fs::read_to_string(sandbox.path(&name)).ok()).collect();
    assert!(
        files.len() > 7 && files.iter().all(|file| file.ends_with('\n') && file.len() as u64 <= MIN_BYTES)
    );
    assert!(files.concat() == text);
    assert!(sandbox.transcript(everything()) == format!("<stdout>{text}"));
}

#[test]
fn output_of_a_batch_task_is_whole_up_to_its_limit_and_a_loss_is_reported_once() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer_in(OutputMode::Whole { max_bytes: 1 << 20 }, 1);
    assert!(agent_base::output::reader::is_silent(&TaskDir::open(sandbox.0.path()).unwrap()));
    let text = lines(0..100_000);
    assert_eq!(writer.append(Stdout, text.as_bytes(), at(1)), text.len());
    assert!(!agent_base::output::reader::is_silent(&TaskDir::open(sandbox.0.path()).unwrap()));
    assert!(writer.take_loss().is_none());
    assert!(sandbox.transcript(everything()) == format!("<stdout>{text}"));

    writer.append(Stdout, text.as_bytes(), at(2));
    assert!(writer.take_loss().unwrap().to_string().starts_with("Its stdout exceeded 1"));
    writer.append(Stdout, text.as_bytes(), at(3));
    assert!(writer.take_loss().is_none());
    assert!(fs::metadata(sandbox.path("stdout.1")).unwrap().len() <= MIN_BYTES);
}

#[test]
fn streams_are_read_in_the_order_of_their_arrival() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(1, false);
    // The order does not depend on the clock, which may stand still or go back.
    for (stream, text, time) in [(Stderr, "a", 5), (Stdout, "b", 5), (Stderr, "c", 5), (Stdout, "d", 1)] {
        writer.append(stream, text.as_bytes(), at(time));
    }
    assert_eq!(sandbox.transcript(everything()), "<stderr>a<stdout>b<stderr>c<stdout>d");
    let only_errors = OutputRequest { cursor: Cursor::start_of(&[Stderr]), ..everything() };
    assert_eq!(sandbox.transcript(only_errors), "<stderr>ac");
}

#[test]
fn reader_that_is_behind_is_told_how_many_bytes_it_has_missed() {
    for max_rotated_files in [0, 1, 3] {
        let sandbox = Sandbox::new();
        let text = lines(0..50_000);
        sandbox.writer(max_rotated_files, false).append(Stdout, text.as_bytes(), at(1));
        let files = fs::read_dir(sandbox.0.path()).unwrap().flatten();
        let sizes: Vec<usize> = files
            .filter(|file| file.file_name().to_string_lossy().starts_with("stdout"))
            .map(|file| file.metadata().unwrap().len() as usize)
            .collect();
        assert_eq!(sizes.len() as u64, max_rotated_files + 1);
        let missed = text.len() - sizes.iter().sum::<usize>();
        assert!(sandbox.transcript(everything()) == format!("<stdout>[{missed}]{}", &text[missed..]));

        let directory = TaskDir::open(sandbox.0.path()).unwrap();
        let part = read_stream(&directory, Stdout, Some(3), 10).unwrap().unwrap();
        assert_eq!((part.offset, part.size), (missed as u64, text.len() as u64));
        assert_eq!(part.data, text[missed..][..10]);
    }
}

#[test]
#[ignore = "system test: needs root"]
fn output_that_a_full_disk_has_lost_is_counted() {
    use nix::mount::{MsFlags, mount, umount2};
    let sandbox = Sandbox::new();
    // The mount exists only for this thread.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
    mount(Some("disk"), sandbox.0.path(), Some("tmpfs"), MsFlags::empty(), Some("size=256k")).unwrap();
    let mut writer = sandbox.writer(2, false);
    // A whole page, so that no further byte fits without a new one.
    let before = "a".repeat(4096);
    writer.append(Stdout, before.as_bytes(), at(1));
    fs::write(sandbox.path("filler"), vec![0; 1 << 20]).unwrap_err();
    assert_eq!(writer.append(Stdout, lines(0..500).as_bytes(), at(2)), 5000);
    fs::remove_file(sandbox.path("filler")).unwrap();
    writer.append(Stdout, b"after", at(3));
    writer.finish().unwrap();
    assert_eq!(sandbox.transcript(everything()), format!("<stdout>{before}[5000]after"));
    umount2(sandbox.0.path(), nix::mount::MntFlags::MNT_DETACH).unwrap();
}

#[test]
fn output_is_selected_by_time_and_by_last_lines() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(9, false);
    for second in 0..30 {
        writer.append(Stdout, lines(second * 1000..(second + 1) * 1000).as_bytes(), at(100 + second as u64));
    }
    for (since, tail, first_line) in [
        (Some(1), None, 0),
        (Some(107), None, 7000),
        (Some(129), None, 29_000),
        (None, Some(10_000), 20_000),
        (Some(128), Some(10_000), 28_000),
        (Some(107), Some(1), 29_999),
    ] {
        let request = OutputRequest { since: since.map(|time| at(time).time_of_day), tail, ..everything() };
        let expected = format!("<stdout>{}", lines(first_line..30_000));
        assert!(sandbox.transcript(request) == expected, "{since:?} {tail:?}");
    }
    assert_eq!(sandbox.transcript(OutputRequest { since: Some(at(130).time_of_day), ..everything() }), "");
    assert_eq!(sandbox.read(&everything()).pieces[1].time, Some(at(101).time_of_day));
}

#[test]
fn attached_container_waits_for_its_reader_but_not_for_ever() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(1, true);
    let text = lines(0..100_000);
    let mut accepted = writer.append(Stdout, text.as_bytes(), at(0));
    assert!(accepted as u64 <= 2 * MIN_BYTES);

    // Another reader does not count.
    let cursor = sandbox.read(&everything()).next;
    sandbox.read(&OutputRequest { cursor, ..everything() });
    assert_eq!(writer.append(Stdout, &text.as_bytes()[accepted..], at(1)), 0);
    assert_eq!(writer.append(Stderr, b"the other stream continues", at(1)), 26);

    sandbox.read(&OutputRequest { cursor, attached: true, ..everything() });
    let further = writer.append(Stdout, &text.as_bytes()[accepted..], at(2));
    assert!(further > 0 && further as u64 <= 2 * MIN_BYTES);
    accepted += further;

    // A request without progress renews the lease.
    let lease = LEASE.as_secs();
    sandbox.read(&OutputRequest { length: Some(0), attached: true, ..everything() });
    assert_eq!(writer.append(Stdout, &text.as_bytes()[accepted..], at(lease + 10)), 0);
    assert_eq!(
        writer.append(Stdout, &text.as_bytes()[accepted..], at(2 * lease + 10)),
        text.len() - accepted
    );
}

#[test]
fn last_output_of_an_attached_container_is_kept_beyond_the_limit() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(0, true);
    let text = lines(0..20_000);
    let accepted = writer.append(Stdout, text.as_bytes(), at(0));
    writer.begin_finishing();
    writer.append(Stdout, &text.as_bytes()[accepted..], at(0));
    assert!(sandbox.transcript(everything()) == format!("<stdout>{text}"));
}

#[test]
fn readers_learn_whether_the_output_is_complete() {
    let sandbox = Sandbox::new();
    fs::write(sandbox.path("stdout"), "plain\n").unwrap();
    assert_eq!(sandbox.read(&everything()).state, OutputState::Unrecorded);
    let mut writer = sandbox.writer(1, false);
    writer.append(Stdout, b"piped\n", at(1));
    assert_eq!(sandbox.read(&everything()).state, OutputState::Open);
    writer.finish().unwrap();
    assert_eq!(sandbox.read(&everything()).state, OutputState::Complete);
    assert_eq!(sandbox.transcript(everything()), "<stdout>plain\npiped\n");

    let killed = Sandbox::new();
    drop(killed.writer(1, false));
    // Waits for a process that another test has forked, and that has a copy of the lock until its `exec`.
    File::open(killed.path(DIRECTORY)).unwrap().lock_shared().unwrap();
    assert_eq!(killed.read(&everything()).state, OutputState::Interrupted);
}

#[test]
fn output_continues_whatever_the_task_does_to_its_files() {
    let append = |path: PathBuf| File::options().append(true).open(path).unwrap();
    type Change = Box<dyn Fn(&Sandbox)>;
    let cases: [(Change, &str); 4] = [
        (
            Box::new(move |sandbox| append(sandbox.path("stdout")).write_all(b"own\n").unwrap()),
            "first\nown\nlast\n",
        ),
        (Box::new(|sandbox| fs::write(sandbox.path("stdout"), "own\n").unwrap()), "[6]own\nlast\n"),
        (Box::new(|sandbox| fs::remove_file(sandbox.path("stdout")).unwrap()), "first\nlast\n"),
        (Box::new(|sandbox| fs::create_dir_all(sandbox.path("stdout.1/x")).unwrap()), "first\nlast\n"),
    ];
    for (change, expected) in cases {
        let sandbox = Sandbox::new();
        let mut writer = sandbox.writer(1, false);
        writer.append(Stdout, b"first\n", at(1));
        change(&sandbox);
        writer.append(Stdout, b"last\n", at(2));
        assert_eq!(sandbox.transcript(everything()), format!("<stdout>{expected}"));
        let text = lines(0..20_000);
        writer.append(Stdout, text.as_bytes(), at(3));
        assert!(text.ends_with(&fs::read_to_string(sandbox.path("stdout")).unwrap()), "{expected}");
    }
}

#[test]
fn huge_sparse_file_is_rotated_without_reading_it() {
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(1, false);
    File::options().write(true).open(sandbox.path("stdout")).unwrap().set_len(1 << 40).unwrap();
    writer.append(Stdout, b"after\n", at(1));
    assert_eq!(fs::read_to_string(sandbox.path("stdout")).unwrap(), "after\n");
    assert_eq!(sandbox.read(&everything()).data.len() as u64, protocol::output::MAX_PART_BYTES);
}

#[test]
fn links_of_the_task_lead_neither_the_logger_nor_the_agent_to_other_files() {
    let outside = Sandbox::new();
    let secret = outside.path("secret");
    let content = "x".repeat(24);
    fs::write(&secret, &content).unwrap();
    let sandbox = Sandbox::new();
    symlink(&secret, sandbox.path("stdout")).unwrap();
    let mut writer = sandbox.writer(1, true);
    fs::remove_file(sandbox.path("stderr")).unwrap();
    symlink(&secret, sandbox.path("stderr")).unwrap();
    assert_eq!(sandbox.transcript(everything()), "");
    writer.append(Stdout, b"a", at(1));
    writer.append(Stderr, b"b", at(1));
    let replace = |name: &str, link: fn(&PathBuf, PathBuf) -> std::io::Result<()>| {
        let path = sandbox.path(DIRECTORY).join(name);
        fs::remove_file(&path).unwrap();
        link(&secret, path).unwrap();
    };
    replace("stdout.0", |target, path| symlink(target, path));
    replace(ACKNOWLEDGED, |target, path| fs::hard_link(target, path));
    assert_eq!(sandbox.transcript(OutputRequest { attached: true, ..everything() }), "<stderr>b");
    assert_eq!(fs::read_to_string(&secret).unwrap(), content);
}

#[test]
fn reader_beside_a_writer_sees_every_byte_once_and_in_order() {
    const LINES: usize = 30_000;
    let sandbox = Sandbox::new();
    let mut writer = sandbox.writer(1, true);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for number in 0..LINES {
                let stream = if number % 7 < 2 { Stderr } else { Stdout };
                let line = lines(number..number + 1);
                while writer.append(stream, line.as_bytes(), at(1)) == 0 {
                    std::thread::yield_now();
                }
            }
            writer.finish().unwrap();
        });
        let mut request = OutputRequest { attached: true, ..everything() };
        let mut received = Vec::new();
        loop {
            let part = sandbox.read(&request);
            received.extend_from_slice(&part.data);
            request.cursor = part.next;
            if part.state != OutputState::Open && !part.more {
                break;
            }
        }
        assert!(received == lines(0..LINES).as_bytes());
    });
}

#[test]
fn search_for_the_last_line_skips_the_records_of_an_index_and_gives_up_after_many_gaps() {
    const BYTES: u64 = 50_000;
    for (distance, expected) in [(1, 2), (2, 0)] {
        let sandbox = Sandbox::new();
        fs::create_dir(sandbox.path(DIRECTORY)).unwrap();
        let text = format!("a\n{}", "b".repeat(BYTES as usize - 2));
        let record =
            |position| IndexRecord { offset: position * distance, position, sequence: position, time: None };
        let index = Vec::from_iter((0..BYTES).flat_map(|position| record(position).encode()));
        for (name, content) in [("stdout.0", text.as_bytes()), ("stdout.0.index", &index)] {
            let path = sandbox.path(DIRECTORY).join(name);
            fs::write(&path, content).unwrap();
            fs::set_permissions(path, PermissionsExt::from_mode(0o644)).unwrap();
        }
        let part = sandbox.read(&OutputRequest { tail: Some(1), length: Some(0), ..everything() });
        assert_eq!(part.next.stdout, Some(expected));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_index_makes_a_reader_panic_or_exceed_its_limits(
        numbers in prop::collection::vec(prop_oneof![0..40_u64, Just(u64::MAX), any::<u64>()], 0..24),
        offset in prop_oneof![0..40_u64, Just(u64::MAX)],
        tail in prop::option::of(0..3_u64),
        since in prop::option::of(0..40_u64),
    ) {
        let sandbox = Sandbox::new();
        sandbox.writer(1, false).append(Stdout, b"one\ntwo\nthree\n", at(1));
        let index = File::options().write(true).open(sandbox.path(DIRECTORY).join("stdout.0.index")).unwrap();
        index.write_all_at(&Vec::from_iter(numbers.into_iter().flat_map(u64::to_le_bytes)), 0).unwrap();
        let directory = TaskDir::open(sandbox.0.path()).unwrap();
        let cursor = Cursor { stdout: Some(offset), stderr: None };
        let request = OutputRequest { cursor, tail, since: since.map(UnixTime), length: Some(8), attached: false };
        if let Ok(part) = read_output(&directory, &request) {
            prop_assert!(part.data.len() <= 8 && OutputPart::decode(&part.encode()).is_ok());
        }
        if let Ok(Some(part)) = read_stream(&directory, Stdout, Some(offset), 8) {
            prop_assert!(part.data.len() <= 8 && part.offset >= offset);
        }
    }
}
