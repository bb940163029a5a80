//! Parser for `/proc/<pid>/stat`.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Larger than the longest line, in bytes.
const MAX_LINE_BYTES: usize = 2048;

/// Flag of kernel threads (`PF_KTHREAD`).
const KERNEL_THREAD: u32 = 0x0020_0000;

/// Status of a process, from `/proc/<pid>/stat`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    pub pid: i32,
    /// State letter of proc(5), for example `b'S'`.
    pub state: u8,
    /// Parent process ID, or 0 if the parent is outside this PID namespace.
    pub parent: i32,
    /// Process group ID.
    pub group: i32,
    /// ID of the session.
    pub session: i32,
    /// Kernel flags (`PF_...`).
    pub flags: u32,
    /// CPU time in user mode, in clock ticks. Includes children that were waited for.
    pub user_ticks: u64,
    /// CPU time in kernel mode, in clock ticks. Includes children that were waited for.
    pub system_ticks: u64,
    /// Number of threads.
    pub threads: u32,
    /// Start time in clock ticks since boot. With the process ID it identifies a process: IDs are reused.
    pub start_time: u64,
    /// Resident memory, in pages.
    pub resident_pages: u64,
    /// Addresses of the program's code and stack. They differ after each `exec`, which sets the code address last. 0 during an
    /// `exec`, after the process has exited, and if this user may not read them.
    pub program: (u64, u64),
    /// Status as `waitpid` reports it. 0 if this user may not read it.
    pub wait_status: i32,
}

impl Stat {
    /// Reads the status of a process. Returns `None` if it does not exist.
    pub fn read(pid: i32) -> Option<Self> {
        Self::read_from(&File::open(format!("/proc/{pid}/stat")).ok()?).ok()
    }

    /// Reads the present status from an open file.
    ///
    /// # Errors
    /// `ESRCH` if the process has been reaped.
    pub fn read_from(file: &File) -> io::Result<Self> {
        // The kernel returns the whole line in one read.
        let mut line = [0; MAX_LINE_BYTES];
        let length = file.read_at(&mut line, 0)?;
        line.get(..length).and_then(Self::parse).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// Parses `pid (name) state parent ...`. The name may contain anything, including parentheses and spaces.
    fn parse(line: &[u8]) -> Option<Self> {
        let end = line.iter().rposition(|byte| *byte == b')')?;
        let head = std::str::from_utf8(line.split(|byte| *byte == b' ').next()?).ok()?;
        let tail = std::str::from_utf8(line.get(end + 1..)?).ok()?;
        let mut fields = [""; 50];
        let mut count = 0;
        for (slot, field) in fields.iter_mut().zip(tail.split_ascii_whitespace()) {
            *slot = field;
            count += 1;
        }
        // By the numbers of proc(5).
        let field = |number: usize| fields.get(..count)?.get(number - 3).copied();
        let time = |own: usize, children: usize| -> Option<u64> {
            let all: [i64; 2] = [field(own)?.parse().ok()?, field(children)?.parse().ok()?];
            Some(all.into_iter().filter_map(|ticks| u64::try_from(ticks).ok()).fold(0, u64::saturating_add))
        };
        Some(Self {
            pid: head.parse().ok()?,
            state: *field(3)?.as_bytes().first()?,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            flags: field(9)?.parse().ok()?,
            user_ticks: time(14, 16)?,
            system_ticks: time(15, 17)?,
            threads: field(20)?.parse().ok()?,
            start_time: field(22)?.parse().ok()?,
            resident_pages: field(24)?.parse().ok()?,
            program: (field(27)?.parse().ok()?, field(28)?.parse().ok()?),
            wait_status: field(52).and_then(|status| status.parse().ok()).unwrap_or_default(),
        })
    }

    /// Whether any thread of the process is alive.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state, b'Z' | b'X') || self.main_thread_exited()
    }

    /// Whether the main thread has exited while others are alive. The kernel reports such a process as a zombie.
    pub fn main_thread_exited(&self) -> bool {
        self.state == b'Z' && self.threads > 1
    }

    /// Whether the process has exited, but its parent has not waited for it yet.
    pub fn is_zombie(&self) -> bool {
        self.state == b'Z' && !self.main_thread_exited()
    }

    pub fn is_kernel_thread(&self) -> bool {
        self.flags & KERNEL_THREAD != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "42 (a) b) S 7 41 40 0 -1 4194560 100 0 0 0 150 25 50 5 20 0 3 0 12345 1000000 256 \
                        18446744073709551615 1 2 77 0 0 0 0 0 0 0 0 0 17 1 0 0 0 0 0 3 4 5 6 7 8 9 256";

    #[test]
    fn parses_all_fields() {
        let stat = Stat::parse(LINE.as_bytes()).unwrap();
        let expected = Stat {
            pid: 42,
            state: b'S',
            parent: 7,
            group: 41,
            session: 40,
            flags: 4_194_560,
            user_ticks: 200,
            system_ticks: 30,
            threads: 3,
            start_time: 12345,
            resident_pages: 256,
            program: (2, 77),
            wait_status: 256,
        };
        assert_eq!(stat, expected);
        assert!(stat.is_alive() && !stat.is_kernel_thread() && !stat.is_zombie());
    }

    #[test]
    fn name_may_contain_any_bytes() {
        for name in [&b"a) Z 1 (b"[..], b"\xff\xfe", b"", b" ", b"\n) S"] {
            let line = [b"42 (", name, &LINE.as_bytes()[8..]].concat();
            assert_eq!(Stat::parse(&line), Stat::parse(LINE.as_bytes()), "{name:?}");
        }
    }

    #[test]
    fn rejects_truncated_lines() {
        // Everything up to the program addresses is required.
        let required = LINE.find(" 77 ").unwrap();
        for length in 0..=required {
            assert_eq!(Stat::parse(&LINE.as_bytes()[..length]), None, "{length}");
        }
        let short = Stat::parse(&LINE.as_bytes()[..required + 3]).unwrap();
        assert_eq!((short.program, short.wait_status), ((2, 77), 0));
        assert_eq!(Stat::parse(b"42 (sh) Z 7 42 40 0"), None);
    }

    #[test]
    fn process_without_main_thread_is_alive() {
        let stat = |state, threads| Stat { state, threads, ..Stat::default() };
        assert!(stat(b'T', 1).is_alive());
        assert!(!stat(b'Z', 1).is_alive() && stat(b'Z', 1).is_zombie());
        assert!(stat(b'Z', 2).is_alive() && !stat(b'Z', 2).is_zombie());
        assert!(!stat(b'X', 0).is_alive());
    }

    #[test]
    fn reads_this_process() {
        let own = Stat::read(std::process::id().cast_signed()).unwrap();
        assert!(
            own.is_alive()
                && own.threads > 1
                && own.resident_pages > 0
                && own.start_time > 0
                && own.program.0 != 0
        );
        assert_eq!(Stat::read(i32::MAX), None);
    }
}
