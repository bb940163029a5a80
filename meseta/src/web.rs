//! The files of the web interface, and its settings.

use std::path::{Path, PathBuf};

use master::{WebFile, WebSettings};

use crate::flags::Flags;
use crate::security::policy::DaemonPolicy;

/// The content of `web/`, as listed by `build.rs`.
pub const FILES: &[WebFile] = include!(concat!(env!("OUT_DIR"), "/web_files.rs"));

/// Returns the settings of a master. A closed one has a policy, and an audit log if it has a work directory.
pub fn settings(flags: &Flags, policy: Option<&DaemonPolicy>, work_dir: Option<&Path>) -> WebSettings {
    WebSettings {
        files: FILES,
        directory: flags.text("webui_dir").map(PathBuf::from).filter(|directory| is_usable(directory)),
        audit_log: policy.and(work_dir).map(|directory| directory.join("audit.log")),
        sessions: policy.map(|policy| policy.sessions.clone()),
    }
}

/// Configurations of Mesos name the directory with its own interface, which must not prevent the start.
fn is_usable(directory: &Path) -> bool {
    let is_usable = directory.join("main.js").is_file();
    if !is_usable {
        tracing::warn!(
            "--webui_dir has no effect: {} is no copy of Meseta's web interface",
            directory.display()
        );
    }
    is_usable
}

#[cfg(test)]
mod tests {
    use super::FILES;

    #[test]
    fn web_interface_is_small() {
        assert!(FILES.iter().map(|file| file.content.len()).sum::<usize>() <= 300_000);
        for file in FILES {
            assert!(file.content.lines().count() <= 500, "split web/{}", file.path);
        }
    }
}
