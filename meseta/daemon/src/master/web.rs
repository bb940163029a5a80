//! Settings of the web interface.

use std::path::Path;

use master::WebSettings;

use crate::node::policy::DaemonPolicy;
use crate::program::Program;

/// Returns the settings of a master that serves the built-in files and has no audit log. An open master has
/// no policy, and needs no sessions.
pub fn settings(program: &Program, policy: Option<&DaemonPolicy>) -> WebSettings {
    WebSettings {
        files: program.web_files,
        directory: None,
        audit_log: None,
        sessions: policy.map(|policy| policy.sessions.clone()),
    }
}

/// Returns whether `--webui_dir` holds Meseta's web interface. Configurations of Mesos name the directory
/// with its own interface, which must not prevent the start.
pub fn is_usable(directory: &Path) -> bool {
    let is_usable = directory.join("main.js").is_file();
    if !is_usable {
        tracing::warn!(
            "--webui_dir has no effect: {} is no copy of Meseta's web interface",
            directory.display()
        );
    }
    is_usable
}
