//! The conventions between the command line and a container for shells, forwarded ports and file transfers.
//! Not in Mesos.
//!
//! The shell of `meseta run -it` is the task itself, with `tty`, so it survives a restart of its agent. The table
//! `session` carries the size of the terminal, and makes the terminal retain its first output for the client. Without
//! a terminal, the input arrives through a named pipe in the sandbox.
//!
//! Each forwarded connection and each SSH channel is a session, as for `meseta exec`, so the agent has no further
//! endpoint or permission. The commands of these sessions (`protocol::interactive::SessionTool`) are part of the
//! launcher, which runs them inside the container after it has become the task's user. The agent must not connect by
//! itself: masters identify local clients by the owner of their socket.

use serde::{Deserialize, Serialize};

use crate::{Command, CommandInfo};

/// The named pipe in the sandbox through which a task receives the input of its client.
pub const INPUT_PIPE: &str = ".meseta-input";
/// Maximum size of a record in the output of [`SessionTool::Connect`], in bytes.
pub const MAX_TUNNEL_RECORD_BYTES: usize = 32 << 10;

/// The state in which the sessions of a task start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionStart {
    /// The working directory, in place of that of the container. A relative path starts at the sandbox.
    pub directory: Option<String>,
    /// The umask, in place of 022.
    pub umask: Option<u32>,
}

/// A command of a session that is part of the agent's launcher, so that an image needs no program for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionTool {
    /// Runs the user's shell with these arguments.
    Shell(Vec<String>),
    /// Relays a TCP connection. The output is RecordIO: an empty record when the connection is open, the received
    /// data, and another empty record at its end. The input may continue after that.
    Connect {
        /// A name or an address, as the container sees it.
        host: String,
        /// The port at that host.
        port: u16,
    },
    /// Relays a connection to the Unix socket at this path, in the same way. A relative path starts at the sandbox.
    ConnectSocket(String),
    /// Serves SFTP on its standard streams.
    Sftp,
    /// Copies its input to [`INPUT_PIPE`].
    Input,
}

impl SessionTool {
    /// Returns the command that requests the tool. Agents of Mesos report that its program does not exist.
    pub fn to_command(&self) -> CommandInfo {
        let (name, mut words) = match self {
            Self::Shell(arguments) => ("meseta:shell", arguments.clone()),
            Self::Connect { host, port } => ("meseta:connect", vec![host.clone(), port.to_string()]),
            Self::ConnectSocket(path) => ("meseta:connect", vec![path.clone()]),
            Self::Sftp => ("meseta:sftp", Vec::new()),
            Self::Input => ("meseta:input", Vec::new()),
        };
        words.insert(0, name.to_owned());
        CommandInfo::argv(name, words)
    }

    /// Returns the tool that a command requests, if any.
    pub fn of(command: &Command) -> Option<Self> {
        let Command::Argv { path, arguments } = command else { return None };
        match (path.as_str(), arguments.get(1..)?) {
            ("meseta:shell", arguments) => Some(Self::Shell(arguments.to_vec())),
            ("meseta:connect", [host, port]) => {
                Some(Self::Connect { host: host.clone(), port: port.parse().ok()? })
            }
            ("meseta:connect", [path]) => Some(Self::ConnectSocket(path.clone())),
            ("meseta:sftp", []) => Some(Self::Sftp),
            ("meseta:input", []) => Some(Self::Input),
            _ => None,
        }
    }
}
