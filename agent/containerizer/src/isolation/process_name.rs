//! Names of processes, for messages and logs.

use std::fs;

/// Returns the name of a process, or `None` if there is no such process. A process can choose any name for
/// itself, so characters that could forge or garble a log line are escaped.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(super) fn process_name(pid: impl std::fmt::Display) -> Option<String> {
    fs::read(format!("/proc/{pid}/comm")).ok().map(|name| escape(&name))
}

fn escape(name: &[u8]) -> String {
    let name = name.strip_suffix(b"\n").unwrap_or(name);
    String::from_utf8_lossy(name).chars().flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_text_are_escaped() {
        assert_eq!(escape(b"tail\n"), "tail");
        assert_eq!(escape(b"a\nERROR b\n"), "a\\nERROR b");
        assert_eq!(escape(b"\x1b[2Jx\n"), "\\u{1b}[2Jx");
        assert_eq!(escape(b"\xff\xfe\n"), "\u{fffd}\u{fffd}");
        assert!(process_name(std::process::id()).is_some_and(|name| !name.is_empty()));
        assert_eq!(process_name(i32::MAX), None);
    }
}
