//! The copy of a daemon's log that commands and the web interface read.
//!
//! Threads append lines in memory, and a thread of its own moves them to files in the work directory. A slow or
//! full disk thus never delays the daemon, and the newest lines stay readable. A file is named after the offset
//! of its first byte, so that a reader can continue after a rotation or a restart.
//!
//! The buffer holds 4 MiB, and there are four files of 8 MiB. The log never takes the last space from the journal. An
//! offset counts all bytes that were ever logged in the work directory. Readers poll with an offset, so the servers
//! keep no state, and a reader can continue through any master.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, OnceLock};
use std::time::Duration;

use api::diagnosis::{LogPart, LogSelection};
use libactor::sync::lock;
use linux::if_present;
use nix::sys::statvfs::statvfs;

/// Size of the lines in memory above which the oldest are dropped, in bytes.
const MAX_MEMORY_BYTES: usize = 4 << 20;
/// Size from which on a file is complete, in bytes. On a small disk, it is a thousandth of the disk.
const FILE_BYTES: u64 = 8 << 20;
/// Number of files above which the oldest is removed.
const MAX_FILES: usize = 4;
/// Size after which a part ends with the current line, in bytes.
const PART_BYTES: u64 = 256 << 10;
/// Free space that the log leaves to the daemon's records, in bytes; a fiftieth of a small disk. Both are
/// twice the reserve of an agent.
const SPARED_BYTES: u64 = 128 << 20;
/// Number of free inodes that the log leaves to the daemon's records.
const SPARED_INODES: u64 = 64;
/// Pause between two writes. SIGKILL loses the lines of this time.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// Pause after a write has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a process that ends waits for the last write.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The stored log of this process.
pub static STORE: LogStore = LogStore::new();

/// The files that one daemon has in `<work_dir>/log`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogDirectory {
    path: PathBuf,
    /// `master` or `agent`. Both may have the same work directory.
    component: String,
}

/// A file with the bytes of the log between two offsets.
struct Segment {
    start: u64,
    end: u64,
}

impl LogDirectory {
    /// Returns the directory of a component, which need not exist.
    pub fn new(work_dir: &Path, component: &str) -> Self {
        Self { path: work_dir.join("log"), component: component.to_owned() }
    }

    /// Returns the path of the last crash report.
    pub fn crash_file(&self) -> PathBuf {
        self.path.join(format!("{}.crash", self.component))
    }

    /// Returns the path of the description of the last process.
    pub fn run_file(&self) -> PathBuf {
        self.path.join(format!("{}.json", self.component))
    }

    /// Creates the directory, and returns the size of its disk in bytes.
    ///
    /// # Errors
    /// The disk is nearly full, or cannot be written.
    pub fn prepare(&self) -> io::Result<u64> {
        let disk = statvfs(self.path.parent().unwrap_or(&self.path))?;
        let total = disk.blocks() * disk.fragment_size();
        let lacks_bytes = disk.blocks_available() * disk.fragment_size() < SPARED_BYTES.min(total / 50);
        if lacks_bytes || (disk.files() > 0 && disk.files_available() < SPARED_INODES) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if !self.path.exists() {
            fs::create_dir_all(&self.path)?;
        }
        Ok(total)
    }

    fn segment_file(&self, start: u64) -> PathBuf {
        self.path.join(format!("{}-{start:016}.log", self.component))
    }

    /// Lists the files of the log, the oldest first.
    fn segments(&self) -> io::Result<Vec<Segment>> {
        let Some(entries) = if_present(fs::read_dir(&self.path))? else { return Ok(Vec::new()) };
        let segment = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            let digits = name.strip_prefix(&self.component)?.strip_prefix('-')?.strip_suffix(".log")?;
            let start: u64 = digits.parse().ok().filter(|_| digits.len() == 16)?;
            Some(Segment { start, end: start + entry.metadata().ok()?.len() })
        };
        let mut segments: Vec<Segment> = entries.flatten().filter_map(segment).collect();
        segments.sort_by_key(|segment| segment.start);
        Ok(segments)
    }

    /// Writes the bytes that start at an offset. After a failure, the same bytes can be written again.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file_bytes = match self.prepare()? {
            0 => FILE_BYTES,
            disk_bytes => FILE_BYTES.min(disk_bytes / 1000),
        };
        let segments = self.segments()?;
        let start = match segments.last() {
            Some(last) if (last.start..=last.end).contains(&offset) && offset - last.start < file_bytes => {
                last.start
            }
            _ => {
                for old in segments.iter().rev().skip(MAX_FILES - 1) {
                    fs::remove_file(self.segment_file(old.start))?;
                }
                offset
            }
        };
        let mut file =
            OpenOptions::new().create(true).write(true).truncate(false).open(self.segment_file(start))?;
        file.seek(SeekFrom::Start(offset - start))?;
        file.write_all(bytes)
    }

    /// Reads a part of the log from the files alone, as another process does.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&self, selection: LogSelection) -> io::Result<LogPart> {
        OpenLog { pieces: self.open(u64::MAX)? }.read(selection)
    }

    /// Opens the files with the bytes before an offset.
    fn open(&self, before: u64) -> io::Result<Vec<LogPiece>> {
        let mut pieces = Vec::new();
        for Segment { start, end } in self.segments()?.into_iter().filter(|segment| segment.start < before) {
            match File::open(self.segment_file(start)) {
                // The writer has just removed the oldest file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => pieces.push(LogPiece { start, end: end.min(before), content: Box::new(file?) }),
            }
        }
        Ok(pieces)
    }
}

trait PieceContent: io::Read + io::Seek {}

impl<T: io::Read + io::Seek> PieceContent for T {}

/// The bytes of the log between two offsets, in a file or in memory.
struct LogPiece {
    start: u64,
    end: u64,
    content: Box<dyn PieceContent>,
}

/// The pieces of a log in their order. Lost lines leave gaps between them.
struct OpenLog {
    pieces: Vec<LogPiece>,
}

impl OpenLog {
    fn read(mut self, selection: LogSelection) -> io::Result<LogPart> {
        let end = self.pieces.last().map_or(0, |piece| piece.end);
        let wanted = match selection.tail {
            Some(lines) => self.start_of_last(lines)?,
            None => selection.offset.unwrap_or_default(),
        };
        let Some(piece) = self.pieces.iter_mut().find(|piece| wanted.max(piece.start) < piece.end) else {
            return Ok(LogPart { offset: end, next: end, end, text: String::new() });
        };
        let offset = wanted.max(piece.start);
        piece.content.seek(SeekFrom::Start(offset - piece.start))?;
        let mut reader = BufReader::new(&mut piece.content).take((piece.end - offset).min(2 * PART_BYTES));
        let mut bytes = Vec::new();
        (&mut reader).take(PART_BYTES).read_to_end(&mut bytes)?;
        reader.read_until(b'\n', &mut bytes)?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Ok(LogPart { offset, next: offset + bytes.len() as u64, end, text })
    }

    /// Returns the offset of a number of last lines.
    fn start_of_last(&mut self, mut lines: u64) -> io::Result<u64> {
        for piece in self.pieces.iter_mut().rev() {
            let mut end = piece.end;
            while end > piece.start {
                let start = end.saturating_sub(PART_BYTES).max(piece.start);
                let mut bytes = vec![0; (end - start) as usize];
                piece.content.seek(SeekFrom::Start(start - piece.start))?;
                piece.content.read_exact(&mut bytes)?;
                for (index, _) in bytes.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
                    if lines == 0 {
                        return Ok(start + index as u64 + 1);
                    }
                    lines -= 1;
                }
                end = start;
            }
        }
        Ok(0)
    }
}

/// The lines that no file has yet.
#[derive(Clone, Debug)]
struct UnwrittenLines {
    start: u64,
    bytes: VecDeque<u8>,
}

impl UnwrittenLines {
    fn drop_before(&mut self, offset: u64) {
        self.bytes.drain(..offset.saturating_sub(self.start) as usize);
        self.start = self.start.max(offset);
    }
}

/// The newest lines of a log in memory, and the older ones in files.
#[derive(Debug)]
pub struct LogStore {
    unwritten: Mutex<UnwrittenLines>,
    /// Signals that the first line was appended, or that lines were written.
    changed: Condvar,
    directory: OnceLock<LogDirectory>,
}

impl LogStore {
    const fn new() -> Self {
        Self {
            unwritten: Mutex::new(UnwrittenLines { start: 0, bytes: VecDeque::new() }),
            changed: Condvar::new(),
            directory: OnceLock::new(),
        }
    }

    /// Continues the log in a directory. Without this call, only the memory holds it.
    ///
    /// # Errors
    /// The directory cannot be read, or no thread can be started.
    pub fn persist(&'static self, directory: LogDirectory) -> io::Result<()> {
        let directory = self.attach(directory)?;
        std::thread::Builder::new().name("log".to_owned()).spawn(|| self.write_forever(directory))?;
        Ok(())
    }

    fn attach(&self, directory: LogDirectory) -> io::Result<&LogDirectory> {
        let end = directory.segments()?.last().map_or(0, |segment| segment.end);
        lock(&self.unwritten).start = end;
        Ok(self.directory.get_or_init(|| directory))
    }

    /// Appends whole lines.
    pub fn append(&self, lines: &[u8]) {
        let mut unwritten = lock(&self.unwritten);
        if unwritten.bytes.is_empty() {
            self.changed.notify_all();
        }
        unwritten.bytes.extend(lines);
        if let Some(excess) = unwritten.bytes.len().checked_sub(MAX_MEMORY_BYTES + 1) {
            let rest_of_line = unwritten.bytes.range(excess..).position(|byte| *byte == b'\n');
            let offset = unwritten.start + (excess + rest_of_line.unwrap_or_default() + 1) as u64;
            unwritten.drop_before(offset);
        }
    }

    /// Waits for a short time until the files have the lines that were appended so far.
    pub fn wait_for_write(&self) {
        let unwritten = lock(&self.unwritten);
        let end = unwritten.start + unwritten.bytes.len() as u64;
        if self.directory.get().is_some() {
            drop(self.changed.wait_timeout_while(unwritten, FINAL_WRITE_TIMEOUT, |lines| lines.start < end));
        }
    }

    /// Reads a part of the log.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&self, selection: LogSelection) -> io::Result<LogPart> {
        let UnwrittenLines { start, bytes } = lock(&self.unwritten).clone();
        let mut pieces = self.directory.get().map(|files| files.open(start)).transpose()?.unwrap_or_default();
        let end = start + bytes.len() as u64;
        pieces.push(LogPiece { start, end, content: Box::new(io::Cursor::new(Vec::from(bytes))) });
        OpenLog { pieces }.read(selection)
    }

    fn write_files(&self, directory: &LogDirectory) -> io::Result<()> {
        let UnwrittenLines { start, mut bytes } = lock(&self.unwritten).clone();
        directory.write(start, bytes.make_contiguous())?;
        lock(&self.unwritten).drop_before(start + bytes.len() as u64);
        self.changed.notify_all();
        Ok(())
    }

    #[allow(clippy::disallowed_methods, reason = "the pause collects the lines for the next write")]
    fn write_forever(&self, directory: &LogDirectory) {
        let mut has_failed = false;
        loop {
            drop(self.changed.wait_while(lock(&self.unwritten), |lines| lines.bytes.is_empty()));
            let result = self.write_files(directory);
            if let Err(error) = &result
                && !has_failed
            {
                let path = directory.path.display();
                tracing::warn!(%path, %error, "cannot store the log; keeping its newest lines in memory");
            }
            has_failed = result.is_err();
            std::thread::sleep(if has_failed { RETRY_INTERVAL } else { WRITE_INTERVAL });
        }
    }
}

impl Write for &LogStore {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started(directory: &LogDirectory) -> LogStore {
        let store = LogStore::new();
        store.attach(directory.clone()).unwrap();
        store
    }

    fn from(offset: u64) -> LogSelection {
        LogSelection { offset: Some(offset), tail: None }
    }

    #[test]
    fn offsets_and_tails_span_files_memory_and_restarts() {
        let work_dir = tempfile::tempdir().unwrap();
        let directory = LogDirectory::new(work_dir.path(), "agent");
        let previous = started(&directory);
        previous.append(b"one\ntwo\n");
        previous.write_files(&directory).unwrap();
        let store = started(&directory);
        store.append(b"three\n");
        for (lines, text, next) in
            [(0, "", 14), (1, "three\n", 14), (2, "two\n", 8), (u64::MAX, "one\ntwo\n", 8)]
        {
            let part = store.read(LogSelection { offset: None, tail: Some(lines) }).unwrap();
            assert_eq!((part.text.as_str(), part.next, part.end), (text, next, 14));
        }
        assert_eq!(store.read(from(8)).unwrap().text, "three\n");
        assert_eq!(store.read(from(u64::MAX)).unwrap().offset, 14);
        store.write_files(&directory).unwrap();
        assert_eq!(directory.read(from(4)).unwrap().text, "two\nthree\n");
        assert_eq!(LogDirectory::new(work_dir.path(), "master").read(from(0)).unwrap().end, 0);
    }

    #[test]
    fn oldest_files_are_removed_and_parts_have_whole_lines() {
        let work_dir = tempfile::tempdir().unwrap();
        let directory = LogDirectory::new(work_dir.path(), "agent");
        let store = started(&directory);
        let line = format!("{}\n", "é".repeat(500));
        for _ in 0..14 {
            store.append(line.repeat(3000).as_bytes());
            store.write_files(&directory).unwrap();
        }
        assert_eq!(directory.segments().unwrap().len(), MAX_FILES);
        let part = store.read(from(0)).unwrap();
        assert!(part.offset > 0);
        assert_eq!(part.text, line.repeat(262));
    }

    #[test]
    fn newest_lines_stay_readable_while_the_disk_fails() {
        let work_dir = tempfile::tempdir().unwrap();
        let missing = work_dir.path().join("missing");
        let directory = LogDirectory::new(&missing, "agent");
        let store = started(&directory);
        store.append("older line\n".repeat(500_000).as_bytes());
        assert!(store.write_files(&directory).is_err());
        let part = store.read(from(0)).unwrap();
        assert!(part.text.starts_with("older line\n") && part.end - part.offset <= MAX_MEMORY_BYTES as u64);
        fs::create_dir(&missing).unwrap();
        store.write_files(&directory).unwrap();
        assert!(directory.read(from(0)).unwrap() == part);
    }
}
