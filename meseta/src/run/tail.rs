//! Follows an output file of a task while its agent rotates it.
//!
//! The agent moves the content of `stdout` to `stdout.1`, that of `stdout.1` to `stdout.2`, and so on. A position in the output is
//! therefore a file, an offset, and the last bytes before it: each read includes these bytes again, and if they have changed,
//! the position is searched for in all files.

use std::fmt::Write as _;

use crate::exit::ExitError;
use crate::master_client::FilePart;

/// Number of bytes before the position that identify it. Not in Mesos.
const OVERLAP_BYTES: usize = 512;
/// Maximum number of rotated files that are searched. Not in Mesos.
const MAX_ROTATED_FILES: usize = 100;
/// Maximum number of reads to find a position again: 1 GB of output. Not in Mesos.
const MAX_SEARCH_READS: usize = 16 * 1024;
/// Number of bytes that are searched for line breaks at a time: agents return no more at once.
const SEARCH_BYTES: u64 = 64 << 10;
/// Maximum number of files that one call of [`Tail::next`] passes. Not in Mesos.
const MAX_STEPS: usize = 8;

/// Reads a file of a sandbox by its name, from an offset. Returns `None` if there is no such file.
pub type ReadFile<'a> = dyn FnMut(&str, u64) -> Result<Option<FilePart>, ExitError> + 'a;

/// Position in the output of a task.
#[derive(Debug)]
pub struct Tail {
    name: &'static str,
    /// Number of the rotated file; 0 is the current one.
    rotated: usize,
    offset: u64,
    /// Last bytes that were returned.
    recent: Vec<u8>,
    has_gap: bool,
    /// Whether the last part has reached the end of the output.
    pub is_at_end: bool,
}

impl Tail {
    /// Starts at the beginning of the output file `name`.
    pub fn new(name: &'static str) -> Self {
        Self { name, rotated: 0, offset: 0, recent: Vec::new(), has_gap: false, is_at_end: false }
    }

    /// Moves from the beginning of the output to its last lines.
    ///
    /// # Errors
    /// Returns the error of `read`. The position stays the same.
    pub fn skip_to_last(&mut self, lines: u64, read: &mut ReadFile<'_>) -> Result<(), ExitError> {
        // Ends of lines that were passed. The last byte ends a line, whatever it is.
        let mut ends = 0;
        for rotated in 0..=MAX_ROTATED_FILES {
            let name = self.file(rotated);
            let Some(FilePart { size: mut end, .. }) = read(&name, 0)? else { break };
            while end > 0 {
                let start = end.saturating_sub(SEARCH_BYTES);
                let data = read_range(read, &name, start, end)?;
                let found = data.iter().rposition(|byte| {
                    ends += u64::from(ends == 0 || *byte == b'\n');
                    ends > lines
                });
                if let Some(index) = found {
                    let offset = start + index as u64 + 1;
                    self.recent =
                        read_range(read, &name, offset.saturating_sub(OVERLAP_BYTES as u64), offset)?;
                    (self.rotated, self.offset) = (rotated, offset);
                    return Ok(());
                }
                end = start;
            }
        }
        Ok(())
    }

    /// Returns the next part of the output, which is empty if there is no more at the moment.
    ///
    /// # Errors
    /// Returns the error of `read`. The position stays the same.
    pub fn next(&mut self, read: &mut ReadFile<'_>) -> Result<Vec<u8>, ExitError> {
        for _ in 0..MAX_STEPS {
            let overlap = self.recent.len().min(usize::try_from(self.offset).unwrap_or(usize::MAX));
            let part = read(&self.file(self.rotated), self.offset - overlap as u64)?;
            if self.recent.is_empty() && self.rotated == 0 && read(&self.file(1), 0)?.is_some() {
                // The file was rotated before the first read.
                self.rotated = self.count_rotated(read)?;
                continue;
            }
            match part {
                Some(part) if self.precedes(&part.data, overlap) => {
                    let data = &part.data[overlap..];
                    if !data.is_empty() {
                        self.advance(data);
                        self.is_at_end = self.rotated == 0 && self.offset >= part.size;
                        return Ok(data.to_vec());
                    }
                    if self.rotated == 0 {
                        return Ok(Vec::new());
                    }
                    (self.rotated, self.offset) = (self.rotated - 1, 0);
                }
                // The task has not written anything yet, or has removed the file.
                None if self.rotated == 0 && self.count_rotated(read)? == 0 => return Ok(Vec::new()),
                _ => self.search(read)?,
            }
        }
        Ok(Vec::new())
    }

    /// Returns whether output was removed before it could be read, since the last call.
    pub fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap)
    }

    fn file(&self, rotated: usize) -> String {
        let mut name = self.name.to_owned();
        if rotated > 0 {
            let _ = write!(name, ".{rotated}");
        }
        name
    }

    /// Returns whether the first `overlap` bytes are the last ones that were returned. An agent may also free the space of old
    /// output without changing offsets; it then reads as zeros.
    fn precedes(&self, data: &[u8], overlap: usize) -> bool {
        let Some(start) = data.get(..overlap) else { return false };
        let freed = start.iter().take_while(|byte| **byte == 0).count();
        start[freed..] == self.recent[self.recent.len() - overlap + freed..]
    }

    fn advance(&mut self, data: &[u8]) {
        self.offset += data.len() as u64;
        self.recent.extend(data);
        let excess = self.recent.len().saturating_sub(OVERLAP_BYTES);
        self.recent.drain(..excess);
    }

    fn count_rotated(&self, read: &mut ReadFile<'_>) -> Result<usize, ExitError> {
        let mut count = 0;
        while count < MAX_ROTATED_FILES && read(&self.file(count + 1), 0)?.is_some() {
            count += 1;
        }
        Ok(count)
    }

    /// Finds the position again after a rotation. If its surroundings are gone, continues with the oldest file.
    fn search(&mut self, read: &mut ReadFile<'_>) -> Result<(), ExitError> {
        let oldest = self.count_rotated(read)?;
        let overlap = self.recent.len().min(usize::try_from(self.offset).unwrap_or(usize::MAX));
        // Mostly the whole file was moved, so that the offset is still the same.
        if self.rotated < oldest
            && let Some(part) = read(&self.file(self.rotated + 1), self.offset - overlap as u64)?
            && overlap > 0
            && part.data.get(..overlap) == Some(&self.recent[self.recent.len() - overlap..])
        {
            self.rotated += 1;
            return Ok(());
        }
        let mut reads = 0;
        // End of the previous part, because the wanted bytes may be divided among two parts or files.
        let mut before: Vec<u8> = Vec::new();
        for rotated in (0..=oldest).rev() {
            let mut offset = 0;
            while reads < MAX_SEARCH_READS
                && let Some(part) = read(&self.file(rotated), offset)?
                && !part.data.is_empty()
            {
                reads += 1;
                let known = before.len();
                before.extend(&part.data);
                if let Some(start) = find(&before, &self.recent) {
                    let end = start + self.recent.len();
                    (self.rotated, self.offset) = (rotated, offset + end.saturating_sub(known) as u64);
                    return Ok(());
                }
                offset += part.data.len() as u64;
                let excess = before.len().saturating_sub(self.recent.len().saturating_sub(1));
                before.drain(..excess);
            }
        }
        self.has_gap = true;
        self.recent.clear();
        (self.rotated, self.offset) = (oldest, 0);
        Ok(())
    }
}

fn read_range(read: &mut ReadFile<'_>, name: &str, start: u64, end: u64) -> Result<Vec<u8>, ExitError> {
    let mut data = Vec::new();
    while start + (data.len() as u64) < end
        && let Some(part) = read(name, start + data.len() as u64)?
        && !part.data.is_empty()
    {
        data.extend(part.data);
    }
    data.truncate((end - start) as usize);
    Ok(data)
}

fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    let first = *wanted.first()?;
    let starts = text.iter().enumerate().filter(|(_, byte)| **byte == first).map(|(index, _)| index);
    starts
        .take_while(|start| start + wanted.len() <= text.len())
        .find(|start| text[*start..].starts_with(wanted))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const READ_BYTES: usize = 1000;

    /// Files of a sandbox that are rotated like those of an agent.
    #[derive(Default)]
    struct Sandbox(BTreeMap<String, Vec<u8>>);

    impl Sandbox {
        fn write(&mut self, text: &str) {
            self.0.entry("stdout".into()).or_default().extend(text.as_bytes());
        }

        fn read(&self, name: &str, offset: u64) -> Option<FilePart> {
            let file = self.0.get(name)?;
            let start = usize::try_from(offset).unwrap().min(file.len());
            let end = (start + READ_BYTES).min(file.len());
            Some(FilePart { size: file.len() as u64, data: file[start..end].to_vec() })
        }

        /// Moves the first `moved` bytes to `stdout.1`, and keeps two rotated files.
        fn rotate(&mut self, moved: usize) {
            if let Some(file) = self.0.remove("stdout.1") {
                self.0.insert("stdout.2".into(), file);
            }
            let file = self.0.get_mut("stdout").unwrap();
            let rest = file.split_off(moved.min(file.len()));
            let first = std::mem::replace(file, rest);
            self.0.insert("stdout.1".into(), first);
        }

        fn next(&self, tail: &mut Tail) -> String {
            let read = &mut |name: &str, offset: u64| Ok(self.read(name, offset));
            String::from_utf8(tail.next(read).unwrap()).unwrap()
        }

        fn rest(&self, tail: &mut Tail) -> String {
            let parts = std::iter::from_fn(|| Some(self.next(tail)).filter(|part| !part.is_empty()));
            parts.collect()
        }
    }

    fn lines(range: std::ops::Range<u32>) -> String {
        range.map(|number| format!("line {number}\n")).collect()
    }

    #[test]
    fn output_is_complete_across_rotations() {
        // Numbers of bytes that stay in the file: none, some that were read, and some that were not.
        for kept in [0, 7, 300, 1000, 2500] {
            let (mut sandbox, mut tail) = (Sandbox::default(), Tail::new("stdout"));
            assert_eq!(sandbox.next(&mut tail), "");
            let mut output = String::new();
            for round in 0..20 {
                sandbox.write(&lines(round * 300..round * 300 + 200));
                output += &sandbox.rest(&mut tail);
                sandbox.write(&lines(round * 300 + 200..round * 300 + 300));
                sandbox.rotate(sandbox.0["stdout"].len() - kept);
            }
            output += &sandbox.rest(&mut tail);
            assert!(output == lines(0..6000) && !tail.take_gap(), "{kept}");
        }
    }

    #[test]
    fn files_that_were_rotated_before_the_first_read_are_included() {
        let (mut sandbox, mut tail) = (Sandbox::default(), Tail::new("stdout"));
        for round in 0..3 {
            sandbox.write(&lines(round * 200..round * 200 + 200));
            if round < 2 {
                sandbox.rotate(usize::MAX);
            }
        }
        assert_eq!(sandbox.rest(&mut tail), lines(0..600));
    }

    #[test]
    fn output_that_was_removed_unread_is_reported_as_a_gap() {
        let (mut sandbox, mut tail) = (Sandbox::default(), Tail::new("stdout"));
        sandbox.write(&lines(0..100));
        sandbox.rest(&mut tail);
        for round in 1..5 {
            sandbox.rotate(usize::MAX);
            sandbox.write(&lines(round * 1000..round * 1000 + 100));
        }
        let rest = sandbox.rest(&mut tail);
        assert!(rest.starts_with("line 2000\n") && rest.ends_with("line 4099\n"), "{rest}");
        assert!(tail.take_gap() && !tail.take_gap());
    }

    #[test]
    fn last_lines_are_found_across_rotated_files() {
        let mut sandbox = Sandbox::default();
        sandbox.write(&lines(0..9000));
        sandbox.rotate(usize::MAX);
        sandbox.write(&lines(9000..9003));
        for count in [0, 1, 3, 4, 8000, 9003, 20_000_u32] {
            let mut tail = Tail::new("stdout");
            tail.skip_to_last(count.into(), &mut |name, offset| Ok(sandbox.read(name, offset))).unwrap();
            assert!(sandbox.rest(&mut tail) == lines(9003_u32.saturating_sub(count)..9003), "{count}");
        }
    }

    #[test]
    fn freed_space_that_reads_as_zeros_changes_nothing() {
        let (mut sandbox, mut tail) = (Sandbox::default(), Tail::new("stdout"));
        sandbox.write(&lines(0..100));
        sandbox.rest(&mut tail);
        sandbox.0.get_mut("stdout").unwrap().fill(0);
        sandbox.write("more\n");
        assert_eq!(sandbox.rest(&mut tail), "more\n");
    }
}
