//! Masters of one cluster as processes.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::daemons::DaemonProcess;

/// Masters on this host. They are killed on drop.
pub(super) struct Masters {
    program: PathBuf,
    directory: PathBuf,
    pub(super) addresses: Vec<SocketAddr>,
    children: Vec<Option<DaemonProcess>>,
}

impl Masters {
    pub(super) fn start(program: &Path, directory: &Path, count: usize) -> anyhow::Result<Self> {
        // Ports are reserved together, so that they differ, and released before the masters use them.
        let listeners =
            (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>()?;
        let addresses = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
        drop(listeners);
        let children = (0..count).map(|_| None).collect();
        let mut masters =
            Self { program: program.to_owned(), directory: directory.to_owned(), addresses, children };
        for index in 0..count {
            masters.start_master(index)?;
        }
        Ok(masters)
    }

    /// Starts a master, also after it was killed.
    pub(super) fn start_master(&mut self, index: usize) -> anyhow::Result<()> {
        let peers: Vec<String> =
            (1..).zip(&self.addresses).map(|(id, address)| format!("{id}={address}")).collect();
        let id = index + 1;
        let child = Command::new(&self.program)
            .args(["master", "--ip=127.0.0.1", "--logging_level=ERROR"])
            .arg(format!("--port={}", self.addresses[index].port()))
            .arg(format!("--id={id}"))
            .arg(format!("--peers={}", peers.join(",")))
            .arg(format!("--work_dir={}", self.directory.join(format!("master-{id}")).display()))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()?;
        self.children[index] = Some(DaemonProcess(child));
        Ok(())
    }

    /// Kills a master with SIGKILL, and waits for its exit.
    pub(super) fn kill(&mut self, index: usize) {
        self.children[index] = None;
    }

    /// Returns the addresses in the form that `--master` and drivers accept.
    pub(super) fn address_list(&self) -> String {
        self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }
}
